"""The steps of docs/operations/upgrading.md, forward, back and forward again, during a rollout and with stopped flags."""

import hashlib
import json
import threading
from collections import defaultdict
from functools import partial

from harness.background import repeating
from harness.checks import until
from harness.client import Client
from harness.cluster import cluster
from harness.loopback import request
from harness.node import NO_SHEDDING, REGIONS, Node
from harness.processes import ENVIRONMENT, Daemon
from harness.timers import NO_ELECTIONS
from releases import state_version
from samples import statsig_shop

LIVE, BUSY = "shop/live", "shop/busy"
EARLY, LATE, _ = REGIONS


def download(server, key):
    response = request(server.http, f"/v2/download_config_specs/{key}.json")
    assert response.status == 200, f"{server.log.stem}: {response.text}"
    return response.headers["meridian-digest"], response.text


def read_file(path):
    content = path.read_bytes()
    return hashlib.sha256(content).hexdigest(), content.decode()


def test_upgrade_and_downgrade_during_a_rollout_lose_nothing(binary, words, tmp_path, keep):
    old, new = words[0], binary
    nodes = Node.voters([old] * 3, tmp_path, raft=NO_ELECTIONS, limits=NO_SHEDDING, drain={"window_ms": 500})
    keep(cluster(nodes))
    operators = {program: Client(program, ",".join(node.grpc for node in nodes)) for program in (old, new)}
    admin, project = operators[old], statsig_shop()
    admin.meridian("project", "create", "shop")
    key, _ = admin.create_environment(LIVE), admin.create_environment(BUSY)
    token = admin.run("operator", "create", "edge", "--role", "edge")["token"]
    acknowledged = [admin.publish(LIVE, project, "statsig")]
    assert acknowledged[0]["size_bytes"] > 20 * 1024
    admin.meridian("rollout", "policy", "set", "slow", "--stages", EARLY, "--bake", "1h")
    admin.meridian("rollout", "use", LIVE, "slow")
    project["feature_gates"]["staff"]["salt"] = "staged"
    acknowledged.append(admin.publish(LIVE, project, "statsig"))
    stops = {"level": admin.run("flag", "stop", LIVE, "level", "--now", "--reason", "before the upgrade")}
    readers, edges, samples, downloads, sampling = {}, {}, defaultdict(list), defaultdict(dict), threading.Lock()

    def start_clients(name, program, region, upstreams):
        endpoints = ",".join(node.grpc for node in upstreams)
        home = ["--region", region]
        agent, file = Node.agent(operators[program], tmp_path / f"agent-{name}", key, endpoints), tmp_path / f"{name}.json"
        agent.configure(limits=NO_SHEDDING)
        agent.command += home
        keep(agent).wait_until_ready()
        follow = [program, "follow", LIVE, file, "--endpoints", endpoints, *home]
        keep(Daemon(follow, tmp_path / f"follow-{name}.log", ENVIRONMENT | {"MERIDIAN_TOKEN": key})).wait_for(file.exists)
        with sampling:
            readers[region, f"agent-{name}"] = partial(download, agent, key)
            readers[region, f"follow-{name}"] = partial(read_file, file)

    for release, program in ("old", old), ("new", new):
        for region, upstreams in (EARLY, nodes), (LATE, nodes[1:]):
            name = f"{release}-{region}"
            start_clients(name, program, region, upstreams)
            edges[name] = Node.edge(operators[program], tmp_path / f"edge-{name}", token, region=region, limits=NO_SHEDDING)
            keep(edges[name]).wait_until_ready()
            readers[region, f"edge-{name}"] = partial(download, edges[name], key)

    def sample():
        with sampling:
            for client, read in readers.items():
                if [found := read()] != samples[client][-1:]:
                    samples[client].append(found)

    def publish_and_read():
        number = len(acknowledged)
        writer, reader = (old, new) if number % 2 else (new, old)
        acknowledged.append(operators[writer].publish(BUSY, [number]))
        assert operators[reader].meridian("get", BUSY, "--linearizable") == f"[{number}]"

    def history(environment):
        return {row["version"]: row["digest"] for row in admin.run("history", environment, "--limit", 1000)["releases"]}

    def wait_for_clients(versions):
        digests = history(LIVE)
        for (region, name), read in readers.items():
            until(lambda read=read, wanted=digests[versions[region]]: read()[0] == wanted, f"{name} has {versions[region]}")

    def roll(program, stop):
        for member in sorted(admin.members(), key=lambda member: member["is_leader"]):
            node = nodes[member["id"] - 1]
            operators[program].meridian("drain", member["id"])
            node.stop()
            node.command[0] = program
            node.launch()
            operators[program].meridian("undrain", member["id"])
            operators[program].meridian("status", "--wait=healthy", "--timeout=60s")
            for node in nodes:
                digest, text = download(node, key)
                assert "checksum" in json.loads(text)
                downloads[digest].setdefault(text, set()).add(node.command[0])
        wait_for_clients({EARLY: stop["newest_version"], LATE: stop["version"]})

    with repeating(sample, 0.1), repeating(publish_and_read, 0.3):
        roll(new, stops["level"])
        stops["tags"] = stop = operators[new].run("flag", "stop", LIVE, "tags", "--now", "--reason", "before going back")
        wait_for_clients({EARLY: stop["newest_version"], LATE: stop["version"]})
        roll(old, stop)
        roll(new, stop)
        admin = operators[new]
        # The first stage's node holds the rollout back from clients that name a later region.
        start_clients("failed-over", new, LATE, nodes[:1])
        if state_version(old) < state_version(new):
            assert "upgrade-needed" in admin.call("upgrade", "finish", "--output=json", code=1).stderr
        for name in f"old-{EARLY}", f"old-{LATE}":
            with sampling:
                edges[name].command[0] = new
                edges[name].restart()
        # A node counts an older edge for ten seconds after its last report.
        finish = partial(admin.call, "upgrade", "finish", code=None)
        until(lambda: finish().returncode == 0, "the nodes forget the older edges", interval_s=1)
        assert admin.run("upgrade", "finish")["state_version"] == state_version(new)
        sample()
        with sampling:
            in_first_stage = [(name, text) for (region, name), seen in samples.items() if region == LATE for _, text in seen]
        for _ in range(2):
            admin.meridian("rollout", "advance", LIVE, "--reason", "the upgrade is finished")
        admin.meridian("rollout", "wait", LIVE)
        wait_for_clients(dict.fromkeys(REGIONS, stop["newest_version"]))
    sample()

    digests = {"live": history(LIVE), "busy": history(BUSY)}
    for publish in *acknowledged, *stops.values():
        assert digests[publish["environment"]][publish["version"]] == publish["digest"]
    assert [name for name, text in in_first_stage if json.loads(text)["feature_gates"]["staff"]["salt"] == "staged"] == []
    version_of = {digest: version for version, digest in digests["live"].items()}
    for client, seen in samples.items():
        versions = [version_of[digest] for digest, _ in seen]
        assert versions == sorted(set(versions)) and versions[-1] == max(digests["live"]), client
        gates = [json.loads(text)["feature_gates"] for _, text in seen]
        assert not any(gate["level"]["enabled"] for gate in gates), client
        assert [gate["tags"]["enabled"] for gate in gates] == [version < stop["version"] for version in versions], client
        assert gates[-1]["staff"]["salt"] == "staged", client
    # Each version has one response, and nodes of both releases have served it.
    served = {version_of[digest]: list(responses.values()) for digest, responses in downloads.items()}
    assert all(len(responses) == 1 for responses in served.values())
    for version in stops["level"]["version"], stop["version"], stop["newest_version"]:
        assert served[version] == [{old, new}], version
