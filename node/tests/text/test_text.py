"""The format `text` with a real nginx, in a bundle, and through a restore."""

import json
import os
import re
from pathlib import Path
from signal import SIGTERM

from harness import example, nginx, request, require, reserve_address, until
from harness.cluster import cluster
from harness.node import NO_SHEDDING, Node
from harness.processes import run, started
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
        assert "the check failed: " in first.call("publish", AT, "-", *options, stdin=broken, code=13).stderr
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


def test_nginx_with_the_layout_of_debian_serves_exactly_each_version(isolated, binary, start_node, tmp_path, keep):
    """The reload script and the command line are those of the guide."""
    require("nginx", "pgrep")
    node = start_node()
    (tmp_path / "nginx.key").write_text(node.create_environment(AT))
    home, address = tmp_path / "nginx", reserve_address()
    (home / "sites-enabled").mkdir(parents=True)
    program = f"nginx -p {home} -e stderr -c nginx.conf"

    def sites(**texts):
        return "".join(f"server {{ listen {address}; server_name {name}; return 200 {text}; }}\n" for name, text in texts.items())

    def answers():
        return [request(address, "/", headers={"host": name}).text for name in ("shop", "admin")]

    def serves(*expected):
        until(lambda: answers() == list(expected), f"nginx serves {expected}", despite=OSError)
        run(*program.split(), "-t")
        assert sorted(os.listdir(home / "sites-enabled")) == ["default", "shop"]

    def publish(text, code=0):
        return node.call("publish", AT, "-", "--format", "text", "--wait", "--wait-for", "1m", stdin=text, code=code)

    def follow():
        places = {"/usr/bin/meridian": binary, "/usr/local/bin|/etc/meridian|/var/lib": tmp_path, "/etc/nginx": home, r"\\\n": ""}
        command = re.search("ExecStart=(.*)", example("guide/follow.md", "ini", places))[1].split()

        def is_counted():
            return "1 of 1 connected clients" in node.meridian("rollout", "status", AT)

        return started(command, is_counted, SIGTERM, MERIDIAN_ENDPOINTS=node.grpc)

    (home / "sites-enabled/default").write_text(f"server {{ listen {address} default_server; return 200 none; }}")
    (home / "sites-enabled/shop").write_text(sites(shop="by-hand", admin="by-hand"))
    keep(nginx(home, "user root;\nhttp {\n\tinclude sites-enabled/*;\n}", answers))
    script = tmp_path / "reload-nginx"
    script.write_text(example("guide/follow.md", "bash", {"(?m)^nginx": program, "/run": home}))
    script.chmod(0o755)

    publish(sites(shop="one", admin="one"))
    with follow():
        serves("one", "one")
        assert [edited.read_text() for edited in tmp_path.glob("meridian-follow/*/edited")] == [
            sites(shop="by-hand", admin="by-hand")
        ]
        publish(sites(shop="two"))
        serves("two", "none")
        assert 'unknown directive "retrun"' in publish(sites(shop="three").replace("return", "retrun"), code=13).stderr
        assert 'unknown directive "retrun"' in node.meridian("status")
        serves("two", "none")
        node.meridian("rollback", AT, "--to", "1", "--wait")
        serves("one", "one")
    publish(sites(shop="five"))
    with follow():
        serves("five", "none")
