"""Gives an instrumented program the usual work of a cluster, for `node/packaging/pgo.sh`: training.py path/to/meridian

The compiler optimises for size what this does not run. The sizes, seeds and loads differ from those of the benchmarks.
"""

import argparse
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from everyday import FORMATS, WORK, Team, generated
from nodes import NO_SHEDDING, Node, cluster, create, document, key, report
from sizing import (
    Client,
    Clients,
    EventStream,
    GrpcStream,
    Poller,
    bearer,
    config_path,
    statsig_stream,
    unchanged_specs_path,
    watcher,
)

FLAGS = 1_300
SEED = 20
CLIENTS = 60
POLLING_S = 10
GZIP = {"accept-encoding": "gzip"}
GRPC_GZIP = {"grpc-accept-encoding": "gzip"}


def publish(node: Node) -> None:
    for clients, size in (3, 600), (100, 1_700), (2, 90_000):
        report(node.bench("publish", clients=clients, size=size, seconds=8))


def serve(node: Node) -> None:
    for name, size in ("small", 2_500), ("large", 60_000):
        create(node, name, "json", document(size))
        for since in (0, 1):
            report(node.flood(name, closed=True, connections=CLIENTS, in_flight=CLIENTS, since=since, duration="3s"))
    report(node.bench("watch", streams=800, connections=400, size=2_500, publishes=60, every="100ms"))


def work_on_flags(node: Node, file: Path) -> None:
    """Each change also reaches the streams of the SDKs. The projects are named after their formats."""
    teams = [Team(node, name, name, generated(FLAGS, SEED), file) for name in FORMATS]
    streams: list[Callable[[], Client]] = [
        partial(statsig_stream, node, "statsig", GRPC_GZIP),
        partial(GrpcStream, node, "/flagd.sync.v1.FlagSyncService/SyncFlags", b"", bearer("flagd") | GRPC_GZIP),
        partial(EventStream, node, "/api/client/streaming", {"authorization": key("unleash")}),
    ]
    for team, stream in zip(teams, streams, strict=True):
        for work in WORK:
            for _ in range(2):
                work.prepare(team)
                work.timed(team)
        with Clients() as clients:
            opened = clients.open(CLIENTS // 6, stream) + clients.open(5, partial(watcher, node, team.project, takes_patch=True))
            for _ in range(5):
                team.change()
                clients.await_next(opened)


def poll(node: Node) -> None:
    with Clients() as clients:
        [first] = clients.open(1, partial(Poller, node, config_path("small"), bearer("small")))
        [features] = clients.open(1, partial(Poller, node, "/api/client/features", {"authorization": key("unleash")}))
        requests = [
            (unchanged_specs_path(node, "statsig"), GZIP),
            (config_path("small"), bearer("small") | {"if-none-match": first.headers["etag"]}),
            (config_path("small"), bearer("small") | GZIP),
            ("/api/client/features", {"authorization": key("unleash"), "if-none-match": features.headers["etag"]}),
        ]
        pollers = [poller for request in requests for poller in clients.open(CLIENTS, partial(Poller, node, *request))]
        end = time.monotonic() + POLLING_S
        while time.monotonic() < end:
            clients.poll(pollers)


def train(binary: str) -> None:
    with cluster(binary, NO_SHEDDING) as node, tempfile.TemporaryDirectory() as directory:
        print("training: reads", flush=True)
        serve(node)
        print("training: daily work", flush=True)
        work_on_flags(node, Path(directory, "flags.json"))
        poll(node)
        print("training: publishes", flush=True)
        publish(node)
        # A program writes its counters only if it ends in order.
        for member in node.cluster.nodes:
            member.stop()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    train(parser.parse_args().binary)
