"""Measures how fast the leader of three nodes serves, beside bare servers that repeat its response.

Servers take turns under the same load, and the median of the rounds' ratios counts. Keys, metrics and tracing
are at their defaults. `meridian-baseline` must be in the directory of `meridian`.
"""

import argparse
import math
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

from harness import Process, running, until
from nodes import HIGH_LIMITS, Node, Server, cluster, key, lap, next_line, report, spawn, unserved
from results import Figures, Results, in_turns, main, ratios

# Streams arrive all at once here; shedding them is the subject of overload.py.
STREAM_LIMITS = HIGH_LIMITS | {"MERIDIAN_LIMITS__SHED_STREAMS_AFTER_MS": "0"}
SIZES = {"1 KB": 1_000, "100 KB": 100_000, "1 MB": 1_000_000}
# Connections and requests in flight. SDKs have a connection each, so that shape comes first.
BUSY = (16, 16)
CASES = [("1 KB", shape) for shape in ((200, 200), (64, 64), BUSY, (2, 64), (1, 16), (1, 1))] + [("100 KB", BUSY), ("1 MB", BUSY)]
# A single load generator would be the bottleneck.
GENERATORS = 2
WARM_UP_S = 0.3


@contextmanager
def bare(kind: str, node: Node, project: str) -> Iterator[Server]:
    with running(spawn(Path(node.binary).with_name("meridian-baseline"), "serve", kind, node.grpc, key(project))) as process:
        server = Server(node.binary, next_line(process))
        server.process = process
        yield server


@contextmanager
def warm_load(server: Server, project: str, shape: tuple[int, int], **options: object) -> Iterator[list[Process]]:
    generators = min(GENERATORS, shape[0])
    options |= {"connections": shape[0] // generators, "in_flight": shape[1] // generators, "interactive": True}
    with ExitStack() as stack:
        floods = [stack.enter_context(running(server.flood(project, network, **options))) for network in range(generators)]
        lap(floods)
        time.sleep(WARM_UP_S)
        lap(floods)
        yield floods


def full_speed(server: Server, project: str, shape: tuple[int, int], time_ms: int, **options: object) -> Figures:
    with warm_load(server, project, shape, closed=True, **options) as floods:
        cpu = server.cpu_seconds()
        time.sleep(time_ms / 1e3)
        cpu, laps = server.cpu_seconds() - cpu, lap(floods)
    served = sum(one["served"]["count"] for one in laps)
    assert served, f"no request was served: {laps}"
    rate = sum(one["served"]["count"] / one["seconds"] for one in laps)
    return {"rate": rate, "cpu": 1e6 * cpu / served, "unserved": sum(map(unserved, laps))}


def fetch(args: argparse.Namespace, results: Results) -> None:
    bars: dict[str, list[float]] = {"rate": [], "cpu": []}
    labels = [f"{size}, {connections}x{in_flight}" for size, (connections, in_flight) in CASES]
    with cluster(args.binary, HIGH_LIMITS) as node:
        for number, (size, shape) in enumerate(CASES):
            project = f"fetched-{number}"
            node.create([project], SIZES[size])
            measure = partial(full_speed, project=project, shape=shape, time_ms=args.time_ms)
            with ExitStack() as stack:
                contenders = {"Meridian": partial(measure, node)}
                for kind in ("tonic", "shared", "hyper") if shape == BUSY else ("tonic",):
                    contenders[kind] = partial(measure, stack.enter_context(bare(kind, node, project)))
                if number == 0:
                    contenders["not modified"] = partial(measure, node, since=1)
                seen = in_turns(args.rounds, contenders)
            # A single client mostly waits for the kernel.
            min_rates = {"Meridian": 0.95 if shape == (1, 1) else 1.0, "not modified": 0.9}
            for name in contenders:
                what = f"fetch {labels[number]}, {name}"
                if any(seen[name, "unserved"]):
                    results.row(f"{what}: not served", sum(seen[name, "unserved"]), at_most=0)
                if name in ("Meridian", "tonic"):
                    results.row(f"{what}: rate", seen[name, "rate"], "/s")
                    results.row(f"{what}: processor time", seen[name, "cpu"], "us")
                if name != "tonic":
                    rate, cpu = (ratios(seen[name, figure], seen["tonic", figure]) for figure in bars)
                    results.row(f"{what}: rate beside tonic", rate, "x", at_least=min_rates.get(name, -math.inf))
                    results.row(f"{what}: processor time beside tonic", cpu, "x", at_most=1.1 if name == "Meridian" else math.inf)
            for figure, values in bars.items():
                values.append(median(ratios(seen["Meridian", figure], seen["tonic", figure])))
    for figure, title in ("rate", "Fetches per second (more is better)"), ("cpu", "Processor time per fetch (less is better)"):
        series = {"Meridian": bars[figure], "bare tonic": [1.0] * len(CASES)}
        results.chart("fetch.svg", f"{title}, by size and connections x requests in flight", series, labels)


def previous(args: argparse.Namespace, results: Results) -> None:
    """Fetches of 1 KB, as SDKs connect, beside an earlier program."""
    if not args.previous:
        print("SKIPPED fetches beside an earlier program: give it with --previous")
        return
    contenders = {}
    with ExitStack() as stack:
        for name, binary in ("Meridian", args.binary), ("previous", args.previous):
            node = stack.enter_context(cluster(binary, HIGH_LIMITS))
            node.create(["fetched"])
            # Both get the same load generator.
            node.binary = args.binary
            contenders[name] = partial(full_speed, node, "fetched", (200, 200), args.time_ms)
        seen = in_turns(args.rounds, contenders)
    what = "fetch 1 KB, 200x200"
    rate, cpu = (ratios(seen["Meridian", figure], seen["previous", figure]) for figure in ("rate", "cpu"))
    results.row(f"{what}: rate beside the previous program", rate, "x", at_least=0.97)
    results.row(f"{what}: processor time beside the previous program", cpu, "x")
    results.row(f"{what}: not served", sum(seen["Meridian", "unserved"] + seen["previous", "unserved"]), at_most=0)


def half(args: argparse.Namespace, results: Results) -> None:
    """Latency at half of the node's capacity: by its own histogram, and at the client."""

    def buckets() -> list[float]:
        parts = ("meridian_grpc_answer_seconds_bucket", 'ConfigService/GetConfig"', 'outcome="ok"')
        fetches = {name: count for name, count in node.metrics().items() if all(part in name for part in parts)}
        return [next(count for name, count in fetches.items() if f'le="{bound}"' in name) for bound in ("0.0002", "+Inf")]

    def measure(server: Server) -> Figures:
        with warm_load(server, "half", (BUSY[0], 2_000), rate=math.ceil(capacity / 2 / GENERATORS)) as floods:
            before = buckets()
            time.sleep(args.time_ms / 1e3)
            laps = lap(floods)
            fast, total = (now - then for now, then in zip(buckets(), before, strict=True))
        p99 = {figure: max(one[figure]["p99_ms"] for one in laps) for figure in ("served", "late")}
        return p99 | {"fast": 100 * fast / max(total, 1)}

    with cluster(args.binary, HIGH_LIMITS) as node:
        node.create(["half"])
        capacity = full_speed(node, "half", BUSY, args.time_ms)["rate"]
        with bare("tonic", node, "half") as tonic:
            seen = in_turns(args.rounds, {"node": partial(measure, node), "tonic": partial(measure, tonic)})
    results.row("half load: responses of 1 KB ready within 200 us", seen["node", "fast"], "%", at_least=99)
    results.row("half load: p99 at the client", seen["node", "served"], "ms")
    results.row("half load: p99 at the client of tonic", seen["tonic", "served"], "ms")
    results.row("half load: p99 of the load generator's own delay", seen["node", "late"], "ms")


def publish_to(server: Server, streams: int, connections: int, size_bytes: int) -> Figures:
    # Latency counts from the due time, so the interval must outlast a fan-out.
    every = f"{250 + streams * size_bytes // 300_000}ms"
    seen = report(server.bench("watch", streams=streams, connections=connections, size=size_bytes, publishes=5, every=every))
    return {figure: seen[figure]["p50_ms"] for figure in ("acknowledged", "received", "last")} | {
        "peak": server.memory_mb("VmHWM")
    }


def fan_out(args: argparse.Namespace, results: Results) -> None:
    """Each watcher has its own connection. The node commits before it pushes; the bare server stores nothing."""
    for size, max_ratio in ("1 KB", 1.25), ("100 KB", 1.2):
        # A new cluster for each size, because the kernel keeps one memory peak per process.
        with cluster(args.binary, STREAM_LIMITS) as node:
            node.create(["watched"])
            with bare("shared", node, "watched") as shared:
                servers = {"Meridian": node, "bare tonic": shared}
                before = {name: server.memory_mb() for name, server in servers.items()}
                load = (args.watchers, args.watchers, SIZES[size])
                seen = in_turns(args.rounds, {name: partial(publish_to, server, *load) for name, server in servers.items()})
        what, last = f"{size} to {args.watchers} watchers", seen["Meridian", "last"]
        results.row(
            f"{what}: last receiver, beside one shared message", ratios(last, seen["bare tonic", "last"]), "x", at_most=max_ratio
        )
        results.row(f"{what}: last receiver", last, "ms")
        results.row(f"{what}: acknowledged", seen["Meridian", "acknowledged"], "ms", at_most=15)
        for name, max_mb in zip(servers, (100, math.inf), strict=True):
            results.row(f"{what}: memory added to {name}", seen[name, "peak"][0] - before[name], "MB", at_most=max_mb)
        series = {name: [median(seen[name, figure]) for figure in ("received", "last")] for name in servers}
        results.chart("fan-out.svg", f"{what}: ms from publish to arrival", series, ("median watcher", "last watcher"))
    with cluster(args.binary, STREAM_LIMITS) as node:
        loads = {"many": (2 * args.watchers, args.watchers), "one": (1, 1)}
        seen = in_turns(args.rounds, {name: partial(publish_to, node, *load, 1_000) for name, load in loads.items()})
    slowdown = ratios(seen["many", "acknowledged"], seen["one", "acknowledged"])
    results.row(f"publish with {2 * args.watchers} watchers: latency beside one watcher", slowdown, "x", at_most=2)


def idle(args: argparse.Namespace, results: Results) -> None:
    with cluster(args.binary, STREAM_LIMITS) as node:
        # A key may open 10,000 streams.
        keys = node.create(["idle"], keys=args.streams // 10_000 + 1)
        before = node.memory_mb()
        options: dict[str, Any] = {"in_flight": args.streams, "connections": math.ceil(args.streams / 250), "rate": 5_000}
        with running(node.flood("idle", more_keys=keys, streams=True, interactive=True, **options)) as flood:
            until(lambda: lap([flood])[0]["open"] == args.streams, "all streams to open")
            # Lets the allocator return the memory that opening took.
            time.sleep(2)
            after = node.memory_mb()
    results.row(f"{args.streams} silent streams: memory of the node", after, "MB", at_most=250)
    results.row(f"{args.streams} silent streams: memory per stream", 1e3 * (after - before) / args.streams, "KB")


def projects(args: argparse.Namespace, results: Results) -> None:
    contenders = {}
    with ExitStack() as stack:
        for name, count in ("few", 10), ("many", args.projects):
            node = stack.enter_context(cluster(args.binary, HIGH_LIMITS))
            keys = node.create([f"project-{number}" for number in range(count)])
            # The first read of a document loads it, which is not the subject here.
            report(node.flood("project-0", more_keys=keys, closed=True, in_flight=16, requests=count))
            contenders[name] = partial(full_speed, node, "project-0", BUSY, args.time_ms, more_keys=keys)
        seen = in_turns(args.rounds, contenders)
    what = f"fetches from {args.projects} projects, beside 10"
    results.row(f"{what}: rate", ratios(seen["many", "rate"], seen["few", "rate"]), "x", at_least=0.9)
    results.row(f"{what}: processor time", ratios(seen["many", "cpu"], seen["few", "cpu"]), "x")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--time-ms", type=int, default=2_000, help="length of one measurement")
    parser.add_argument("--watchers", type=int, default=2_500, help="for fan-out, at most 5,000")
    parser.add_argument("--streams", type=int, default=50_000, help="silent streams")
    parser.add_argument("--projects", type=int, default=10_000)
    parser.add_argument("--previous", help="an earlier program, to compare with")
    parts = {"fetch": fetch, "previous": previous, "half": half, "fan-out": fan_out, "idle": idle, "projects": projects}
    sys.exit(main(parser, parts, enforce=False))
