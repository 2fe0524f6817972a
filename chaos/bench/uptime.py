"""Ages running processes by thousands of distinct releases, and checks that they hold no more than young ones.

- agent: one agent for each coding follows a large Statsig project, and a poller downloads each release.
- restart: a node, an edge and an agent serve all protocols and codings, while keys, clients and environments come and go.
  Each is then compared with itself after a restart and a few releases.
"""

import argparse
import http.client
import json
import re
import sys
import time
import uuid
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from statistics import median

from evaluation import FRONTEND, USER, features, flag_set
from harness import TOKEN, fetch, until
from nodes import NO_SHEDDING, Node, cluster, create, document, key
from polls import project
from results import Figures, Results, main
from sizing import Client, Clients, EventStream, GrpcStream, Headers, bearer, config_path, specs_path, statsig_project, watcher
from year import backup_bytes

CODINGS = ("identity", "gzip", "zstd")
# Each is also the name of a project.
FORMATS = ("statsig", "flagd", "unleash")
# A round changes each project this often, with new clients.
CHANGES_PER_ROUND = 20
# Idle threads end after 10 s.
SETTLING_S = 15
# By default, an idle process keeps up to 20 MB of freed memory for an unpredictable time, which would look like a leak.
RETURNS_FREED_MEMORY = {"MIMALLOC_PURGE_DELAY": "0"}
MEMORY = "MB of memory"
# The log is cut in chunks, so its size depends on the moment.
LOG_MB = 48
# What an old process may have above a tenth more than a young one. Other figures may have 1 MB more.
ALLOWANCES = {MEMORY: 8, "descriptors": 4, "tasks": 4, "meridian_log_bytes": LOG_MB, "meridian_data_bytes": LOG_MB}


def read(server: Node, path: str, headers: Headers, body: str | None = None) -> http.client.HTTPMessage:
    """Returns the headers of a successful response."""
    with closing(http.client.HTTPConnection(server.http, timeout=60)) as connection:
        connection.request("POST" if body else "GET", path, body, headers)
        response = connection.getresponse()
        content = response.read()
    if response.status != 200:
        raise OSError(f"{path}: {response.status} {content[:200]!r}")
    return response.headers


def merge(node: Node, name: str, flag: str, patch: object) -> None:
    body = json.dumps({"merge": {flag: patch}, "request_id": str(uuid.uuid4())})
    fetch(node.admin, f"/objects/{name}/live", body, {"authorization": f"Bearer {TOKEN}"})


def download(agent: Node, coding: str, since_ms: int) -> int:
    """Polls like Statsig's SDKs until it gets a newer release. Returns the time of that."""

    def newer() -> int:
        headers = read(agent, f"{specs_path('statsig')}?sinceTime={since_ms}", {"accept-encoding": coding})
        if (time_ms := int(headers["x-since-time"])) <= since_ms:
            return 0
        assert headers.get("content-encoding", "identity") == coding, headers
        return time_ms

    return until(newer, "a new release at the agent", interval_s=0.01)


def agents(args: argparse.Namespace, results: Results) -> None:
    codings = args.codings.split(",")
    text = statsig_project(args)
    gates = [name for name, gate in json.loads(text)["feature_gates"].items() if gate["entity"] == "feature_gate"]
    memory_mb = {coding: list[float]() for coding in codings}
    with cluster(args.binary, NO_SHEDDING, size=1) as node, ExitStack() as stack, ThreadPoolExecutor() as pool:
        secret = create(node, "statsig", "statsig", text)
        sidecars = [stack.enter_context(Node.agent(node, node.data_dir.with_name(coding), secret)) for coding in codings]
        for agent in sidecars:
            agent.wait_until_ready()
        times_ms = list(pool.map(download, sidecars, codings, [0] * len(codings)))
        for number in range(args.releases):
            merge(node, "statsig", f"gate/{gates[number % len(gates)]}", {"salt": str(uuid.uuid4())})
            times_ms = list(pool.map(download, sidecars, codings, times_ms))
            for coding, agent in zip(codings, sidecars, strict=True):
                memory_mb[coding].append(agent.memory_mb("RssAnon"))
    young = args.releases // 10
    for coding, samples in memory_mb.items():
        # Medians, because the allocator returns memory in bursts.
        young_mb = median(samples[young // 2 : young])
        old_mb = median(samples[-young // 2 :])
        results.row(f"agent, {coding}: memory after {young} releases", young_mb, "MB")
        # An agent's memory can rise once by 3 MB, which is a seventh. A leak of 3 KB for each release exceeds the bound.
        bound_mb = min(40, 1.25 * young_mb)
        results.row(f"agent, {coding}: memory after {args.releases} releases", old_mb, "MB", aim=1.1 * young_mb, at_most=bound_mb)
        results.row(f"agent, {coding}: most memory", max(samples), "MB")
    results.details["agents"] = memory_mb


def change(node: Node, name: str) -> None:
    text = uuid.uuid4().hex
    changes = {
        "statsig": ("gate/gate_1", {"salt": text}),
        "flagd": ("flag/flag-1", {"metadata": {"note": text}}),
        "unleash": ("feature/feature-1", {"description": text}),
    }
    merge(node, name, *changes[name])


def open_streams(clients: Clients, server: Node, name: str) -> list[Client]:
    gzip = {"grpc-accept-encoding": "gzip"}
    request = bytes([0x0A, len(key(name))]) + key(name).encode() + bytes([0x18, 2])
    foreign: dict[str, Callable[[], Client]] = {
        "statsig": partial(GrpcStream, server, "/statsig_forward_proxy.StatsigForwardProxy/StreamConfigSpec", request, gzip),
        "flagd": partial(GrpcStream, server, "/flagd.sync.v1.FlagSyncService/SyncFlags", b"", bearer(name) | gzip),
        "unleash": partial(EventStream, server, "/api/client/streaming", {"authorization": key(name)}),
    }
    return [
        *clients.open(1, foreign[name]),
        *clients.open(1, partial(watcher, server, name, takes_patch=True)),
        *clients.open(1, partial(EventStream, server, f"{config_path(name)}/stream", bearer(name))),
    ]


def evaluate_statsig(server: Node, secret: str) -> None:
    read(server, "/v1/initialize", {"statsig-api-key": secret}, json.dumps({"user": {"userID": uuid.uuid4().hex}}))


def poll(server: Node, name: str, coding: str) -> None:
    accepted = {"accept-encoding": coding}
    read(server, config_path(name), bearer(name) | accepted)
    if name == "statsig":
        read(server, specs_path(name), accepted)
        evaluate_statsig(server, key(name))
    elif name == "flagd":
        read(server, "/ofrep/v1/evaluate/flags", bearer(name), USER)
    else:
        read(server, "/api/client/features", {"authorization": key(name)} | accepted)
        read(server, FRONTEND, {"authorization": key(name)})


def one_round(node: Node, edge: Node, agent: Node) -> None:
    servers = {"statsig": [node, edge, agent], "flagd": [node, edge], "unleash": [node, edge]}
    guest = f"statsig/guest-{uuid.uuid4().hex}"
    guest_key = node.create_environment(guest)
    node.publish(guest, document(100_000))
    bound = node.run("key", "create", "statsig/live", "--target", uuid.uuid4().hex)
    for name in FORMATS:
        with Clients() as clients:
            streams = [stream for server in servers[name] for stream in open_streams(clients, server, name)]
            for number in range(CHANGES_PER_ROUND):
                change(node, name)
                clients.await_next(streams)
                for server in servers[name]:
                    poll(server, name, CODINGS[number % len(CODINGS)])
    for server in node, edge:
        read(server, config_path("statsig"), {"authorization": f"Bearer {bound['secret']}"})
        read(server, f"/v1/projects/{guest.replace('/', '/environments/')}/config", {"authorization": f"Bearer {guest_key}"})
    node.run("key", "revoke", bound["id"])
    node.run("env", "delete", guest, "--force", "--reason", "bench")
    node.run("env", "purge", guest)
    backup_bytes(node)


def figures(server: Node) -> Figures:
    """Includes each gauge of a size, in MB."""
    metrics = server.metrics()
    sizes = {name: value / 1e6 for name, value in metrics.items() if name.partition("{")[0].endswith("_bytes")}
    return {
        MEMORY: server.memory_mb("RssAnon"),
        "descriptors": metrics["process_open_fds"],
        "tasks": metrics["meridian_runtime_tasks"],
    } | {name: value for name, value in sizes.items() if not re.search("^process_|free|per_second", name)}


def restart(args: argparse.Namespace, results: Results) -> None:
    def after(rounds: int) -> dict[str, Figures]:
        for server in servers.values():
            server.variables |= RETURNS_FREED_MEMORY
            server.restart()
        for _ in range(rounds):
            one_round(**servers)
        time.sleep(SETTLING_S)
        return {name: figures(server) for name, server in servers.items()}

    with cluster(args.binary, NO_SHEDDING, size=1) as node:
        # About 50 KB each.
        for name, text in zip(FORMATS, (project(100), flag_set(250), features(170)), strict=True):
            create(node, name, name, text)
        edge = Node.edge(node, node.data_dir.with_name("edge"), node.run("operator", "create", "edge", "--role", "edge")["token"])
        edge.variables |= NO_SHEDDING
        with edge, Node.agent(edge, node.data_dir.with_name("agent"), key("statsig")) as agent:
            agent.wait_until_ready()
            servers = {"node": node, "edge": edge, "agent": agent}
            old = after(-(-args.releases // (CHANGES_PER_ROUND * len(FORMATS))))
            young = after(2)
    for name in servers:
        for figure, value in old[name].items():
            restarted = young[name].get(figure, 0)
            if max(value, restarted) >= 0.1:
                limit = 1.1 * restarted + ALLOWANCES.get(figure, 1)
                results.row(f"{name}: {figure} ({restarted:.1f} after a restart)", value, at_most=limit)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--releases", type=int, default=2_000)
    parser.add_argument("--codings", default=",".join(CODINGS), help="of the part `agent`; default: %(default)s")
    parser.add_argument("--document", type=Path, help="a Statsig project for the part `agent`; default: a generated one")
    sys.exit(main(parser, {"agent": agents, "restart": restart}, enforce=True))
