"""The format `text` with a real nginx, in a bundle, and through a restore."""

import json
from pathlib import Path
from signal import SIGTERM

from harness import nginx, request, require, reserve_address, until
from harness.cluster import cluster
from harness.node import NO_SHEDDING, Node
from harness.processes import started
from harness.timers import NO_ELECTIONS

AT = "shop/nginx"


def test_nginx_gets_its_configuration_and_the_first_region_reverts_a_broken_one(isolated, binary, tmp_path, keep):
    require("nginx")
    nodes = Node.voters([binary] * 3, tmp_path, raft=NO_ELECTIONS, limits=NO_SHEDDING)
    keep(cluster(nodes))
    first = nodes[0]
    first.meridian("project", "create", "shop")
    key = first.create_environment(AT)

    # The hosts share the text, and each includes its own address.
    hosts = {tmp_path / node.config["region"]: reserve_address() for node in nodes}
    for node, (home, address) in zip(nodes, hosts.items(), strict=True):
        home.mkdir()
        (home / "listen.conf").write_text(f"listen {address};")
        config = "user root;\nhttp {\n\tserver { include listen.conf; return 200 one; }\n}"
        keep(nginx(home, config, lambda address=address: request(address, "/").text == "one"))
        program = f"nginx -p {home} -e stderr -c {{}}"
        hooks = ["--check", f"cat {{}} >> {home}/seen; {program} -t", "--reload", f"{program} -s reload"]
        command = [binary, "follow", AT, home / "nginx.conf", *hooks]
        keep(started(command, ending=SIGTERM, MERIDIAN_ENDPOINTS=node.grpc, MERIDIAN_TOKEN=key))

    def answers():
        return {request(address, "/").text for address in hosts.values()}

    sound = (home / "nginx.conf").read_text().replace("200 one", "200 two")
    first.publish(AT, sound, "text")
    until(lambda: answers() == {"two"}, "the reloads", despite=OSError)

    policy = ["--stages", first.config["region"], "--bake", "1h", "--guard", "service-level=off"]
    first.meridian("rollout", "policy", "set", "default", *policy)
    options = ["--format", "text", "--accept", "emptied", "--wait", "--wait-for", "2m"]
    for broken in sound.replace("return", "retrun"), "":
        assert "the check failed: nginx" in first.call("publish", AT, "-", *options, stdin=broken, code=13).stderr
        assert first.meridian("get", AT, "--linearizable") == sound
    assert ["retrun" in (home / "seen").read_text() for home in hosts] == [True, False, False]
    assert {(home / "nginx.conf").read_text() for home in hosts} == {sound}
    assert answers() == {"two"}


def test_bundle_and_backup_keep_each_byte(start_node, tmp_path):
    node = start_node()
    key = node.create_environment(AT)
    # So long that a snapshot stores the older one as a patch.
    texts = ["\ufeff" + "".join(f"größe{line}: {line**3}\r\n" for line in range(count)) for count in (5_000, 5_001)]
    for text in texts:
        node.publish(AT, text, "text")
    node.meridian("backup", "backup")
    public_key = node.meridian("bundle", "key", "bundle.pem", "--new").strip()
    node.stop()
    node.configure(data_dir=str(tmp_path / "restored"), bundle={"key_file": str(tmp_path / "bundle.pem")})
    node.meridian("restore", "backup", "--config", node.config_file)
    node.restart()
    assert [node.run("get", AT, "--version", version)["document"] for version in (1, 2)] == texts

    bundle = request(node.http, "/v1/projects/shop/environments/nginx/bundle", headers={"authorization": f"Bearer {key}"}).text
    _, header, _, document = bundle.split("\n", 3)
    assert (json.loads(header)["format"], document) == ("text", texts[1])
    Path("bundle").write_bytes(bundle.encode())
    node.meridian("bundle", "verify", "bundle", "--key", public_key)
