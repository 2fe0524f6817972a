"""Overloads the leader of three nodes and measures the effect on other clients. Each part has its own cluster.

The parts `spikes` and `visitors` are chaos scenarios, so they need root, and `meridian-chaos` beside the program.
Load and nodes share a machine, so a miss is inconclusive if the load generator could not keep its schedule.
"""

import argparse
import itertools
import json
import math
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from harness import CommandError, repeating, running
from nodes import Node, cluster, document, key, lap, report, unserved
from results import Results, main

CALM = [f"calm-{number}" for number in range(1, 5)]
SAMPLE_INTERVAL_S = 0.2
RECOVERY_S = 5
# Requests that are sent together.
BATCH = 200
FIRST_ADDRESS = int(IPv4Address("10.0.0.0"))
# Room for a few thousand requests in flight.
MAX_GROWTH_MB = 64
# The default of `limits.delivery_bytes`, plus 256 MB.
MAX_HERD_MB = 2**27 / 1e6 + 256


@contextmanager
def leader(args: argparse.Namespace, results: Results, part: str) -> Iterator[Node]:
    """Charts the leader's memory, and checks that the load caused no election."""
    memory: list[float] = []
    with cluster(args.binary, {}) as node, repeating(lambda: memory.append(node.memory_mb()), SAMPLE_INTERVAL_S):
        term = node.term()
        yield node
        results.row(f"{part}: elections", node.term() - term, at_most=0)
    results.chart("overload.svg", f"{part}: memory of the node, MB", {"resident": memory}, step_s=SAMPLE_INTERVAL_S)


def set_quota(node: Node, project: str, per_second: int) -> None:
    """Sets the quota of a project and of its only key."""
    (listed,) = node.run("key", "list", f"{project}/live")["keys"]
    for subject in project, f"--key={listed['id']}":
        node.run("limit", "set", subject, "--rate", per_second, "--burst", per_second)


def per_second(field: str, *laps: Any) -> list[float]:
    return [second[field] for one in laps for second in one["timeline"][: max(1, round(one["seconds"]))]]


def scenario(name: str, args: argparse.Namespace, results: Results) -> None:
    """Has a row for each promise that the scenario counts, and one for all its other promises."""
    script, chaos = Path(__file__).parent.with_name("sdks.sh"), Path(args.binary).with_name("meridian-chaos")
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(args.report or scratch, name)
        command = [script, args.binary, chaos, name, "--report", directory, "--output", "json"]
        output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout
    seen = json.loads(output) if output.startswith("{") else {}
    if "findings" not in seen:
        results.row(f"{name}: broken promises", 0, at_most=0, doubt=f"the scenario did not run: {output.strip()}")
        return
    for tally in seen["tallies"]:
        what = f"{name}: {tally['promise']}; failures of {tally['tried']}"
        results.row(what, tally["failed"], at_most=0, doubt="" if tally["failed"] else tally["not_tested"] or "")
    broken = sum(finding["status"] == "broken" for finding in seen["findings"])
    results.row(f"{name}: broken promises", broken, at_most=0, doubt="" if broken else "; ".join(seen["shortfalls"]))


def spike(args: argparse.Namespace, results: Results) -> None:
    """One project sends ten times its quota, while four others read, watch and publish within theirs."""
    newest: dict[str, int] = {}
    published_ms: list[float] = []
    failures: list[str] = []
    turns = itertools.cycle(CALM)

    def publish() -> None:
        project, began = next(turns), time.monotonic()
        try:
            newest[project] = node.publish(f"{project}/live", document(10_000))["version"]
            published_ms.append(1e3 * (time.monotonic() - began))
        except CommandError as error:
            failures.append(str(error))

    def phase(seconds: float) -> list[Any]:
        time.sleep(seconds)
        return lap(readers)

    with leader(args, results, "spike") as node, ExitStack() as stack:
        node.create([*CALM, "hot"], 10_000)
        set_quota(node, "hot", args.hot_quota)
        watches = [(project, stack.enter_context(node.watch(project))) for project in CALM * 5]
        readers = [
            stack.enter_context(running(node.flood(project, network, rate=args.calm_rate, in_flight=1_000, interactive=True)))
            for network, project in enumerate(CALM, 1)
        ]
        with repeating(publish, 0.2):
            phase(3)
            before, peak_before = phase(args.calm_seconds), node.memory_mb("VmHWM")
            published_ms.clear()
            hot = report(node.flood("hot", rate=args.hot_rate, in_flight=10_000, duration=f"{args.flood_seconds}s"))
            during, flood_publishes = phase(0), published_ms.copy()
            recovery, growth = phase(RECOVERY_S), node.memory_mb("VmHWM") - peak_before
            after = phase(args.calm_seconds)
        # Watchers get one second for the last release.
        time.sleep(1)
        broken = sum(bool(watch.problems()) or max(watch.versions(), default=0) < newest[name] for name, watch in watches)

    def slowdown(laps: list[Any]) -> float:
        p99s = [(now["served"]["p99_ms"], then["served"]["p99_ms"]) for now, then in zip(laps, before, strict=True)]
        # A phase without a served read has a p99 of zero.
        return max(float(now / then) if now and then else math.inf for now, then in p99s)

    def lateness(laps: list[Any]) -> str:
        late_ms = max(one["late"]["p99_ms"] for one in laps)
        return f"p99 of the send delay is {late_ms:.1f} ms: the machine is too busy" if late_ms > 5 else ""

    served, lost = sum(one["served"]["count"] for one in during), sum(map(unserved, during))
    late = lateness(before + during)
    strength = hot["sent_per_s"] / args.hot_quota
    weak = f"the flood was only {strength:.1f} times the quota" if strength < 9 else ""
    few = "too few reads" if served + lost < 5_000 else ""
    results.row(
        "spike: reads within quota that were served", 100 * served / (served + lost), "%", at_least=99.99, doubt=few or weak
    )
    results.row("spike: their p99 beside before, worst project", slowdown(during), "x")
    results.row(f"spike: the same from {RECOVERY_S} s after the flood", slowdown(after), "x", at_most=1.5, excuse=late)
    results.row("spike: p99 of refusals", hot["refused"]["p99_ms"], "ms", at_most=10, doubt=weak, excuse=late or lateness([hot]))
    results.row("spike: memory that the flood added", growth, "MB", at_most=MAX_GROWTH_MB)
    results.row("spike: failed publishes", len(failures), at_most=0, doubt="too few" if len(flood_publishes) < 20 else "")
    results.row("spike: `meridian publish` during the flood", flood_publishes or 0, "ms")
    results.row("spike: watches that ended or fell behind", broken, at_most=0)
    calm = dict(zip(CALM, zip(before, during, recovery, after, strict=True), strict=True))
    results.details["spike"] = {"hot": hot, "calm": calm, "failed_publishes": failures}
    for title, suffix in ("responses per second", ""), ("p99 of each second, ms", "_p99_ms"):
        series = {f"hot: {kind}": [0.0] * args.calm_seconds + per_second(kind + suffix, hot) for kind in ("served", "refused")}
        series |= {project: per_second("served" + suffix, *laps) for project, laps in calm.items()}
        results.chart("overload.svg", f"spike: {title}", series)


def cost(args: argparse.Namespace, results: Results) -> None:
    """Processor time of a refusal beside a response of 100 KB, without the node's idle use."""
    cpu_us = {}
    with leader(args, results, "cost") as node:
        node.create(["served", "refused"], 100_000)
        cpu = node.cpu_seconds()
        time.sleep(args.cost_seconds)
        idle = node.cpu_seconds() - cpu
        for network, (kind, quota) in enumerate((("served", 1_000_000), ("refused", 1))):
            set_quota(node, kind, quota)
            # Many connections would mostly measure system calls.
            with running(node.flood(kind, network, closed=True, connections=4, in_flight=256, interactive=True)) as flood:
                time.sleep(1)
                lap([flood])
                cpu = node.cpu_seconds()
                time.sleep(args.cost_seconds)
                cpu, (seen,) = node.cpu_seconds() - cpu - idle, lap([flood])
            count, total = seen[kind]["count"], seen["served"]["count"] + unserved(seen)
            if count < max(1_000, 0.99 * total):
                print(f"cost: only {count} of {total} requests were {kind}, so the next rows mean little")
            cpu_us[kind] = 1e6 * cpu / max(count, 1)
            results.row(f"cost: processor time per request {kind}", cpu_us[kind], "us")
    results.row("cost: a response of 100 KB beside a refusal", cpu_us["served"] / cpu_us["refused"], "x")


def herd(args: argparse.Namespace, results: Results) -> None:
    """All clients reconnect at once for a large config. A tenth of them first measures the node's speed."""

    def stampede(streams: int, network: int) -> Any:
        # A proxy bundles the streams of 50 clients.
        proxies = math.ceil(streams / 50)
        return report(
            node.flood("herd", network, more_keys=keys, herd=True, in_flight=streams, connections=proxies, duration="4m")
        )

    tenth = math.ceil(args.streams / 10)
    with leader(args, results, "herd") as node:
        keys = node.create(["herd"], args.document_bytes, keys=4)
        sample = stampede(tenth, 0)
        # Lets the node close the connections of the sample.
        time.sleep(3)
        seen = stampede(args.streams, 1)
        results.row("herd: peak memory", node.memory_mb("VmHWM"), "MB", at_most=MAX_HERD_MB)
    doubt = "" if sample["open"] == tenth else f"only {sample['open']} of {tenth} streams of the sample were served"
    speed = tenth / sample["seconds"]
    # First attempts arrive within two seconds. A mean over three seconds separates a wave from noise.
    retries = per_second("sent", seen)[2:]
    wave = max((sum(retries[first : first + 3]) / 3 for first in range(len(retries))), default=0)
    results.row("herd: streams that were not served", args.streams - seen["open"], at_most=0)
    results.row("herd: time until all are served", seen["seconds"], "s", at_most=args.streams / speed + 10, doubt=doubt)
    results.row("herd: throughput, MB", seen["served"]["bytes"] / 1e6 / seen["seconds"], "/s")
    results.row("herd: highest rate of retries", wave, "/s", at_most=speed, doubt=doubt)
    results.details["herd"] = {"sample": sample, "all": seen}
    series = {kind: per_second(kind, seen) for kind in ("served", "refused", "sent", "failed")}
    results.chart("overload.svg", "herd: streams per second", series)


def bogus(args: argparse.Namespace, results: Results) -> None:
    """Unknown keys, each used once, must leave no state behind."""
    # Few in flight, so that latency is not queueing. Many addresses, so that their limit does not spare the key lookup.
    options: dict[str, Any] = {"in_flight": 2, "connections": 32, "requests": args.bogus_keys, "duration": "10m"}
    with leader(args, results, "bogus keys") as node:
        before = node.memory_mb()
        results.details["bogus"] = seen = report(node.flood("unknown", invented_keys=True, closed=True, **options))
        growth = node.memory_mb("VmHWM") - before
    denied = seen["refusals"].get("PermissionDenied", {}).get("count", 0)
    doubt = f"only {denied} keys were looked up: {list(seen['refusals'])}" if denied < 0.99 * args.bogus_keys else ""
    results.row("bogus keys: memory added", growth, "MB", at_most=MAX_GROWTH_MB, doubt=doubt)
    results.row("bogus keys: p99 of refusals", seen["refused"]["p99_ms"], "ms")
    results.row("bogus keys: served", seen["served"]["count"], at_most=0)


def addresses(args: argparse.Namespace, results: Results) -> None:
    """A proxy names a new client in each request. The first round has few addresses, so that the node's buffers are there."""

    def ask(numbers: Sequence[int]) -> None:
        head = f"GET /v1/projects/crowd/environments/live/config HTTP/1.1\r\nhost: node\r\nauthorization: Bearer {key('crowd')}"
        host, port = node.http.split(":")
        with socket.create_connection((host, int(port)), timeout=60) as connection:
            for first in range(0, len(numbers), BATCH):
                batch = numbers[first : first + BATCH]
                connection.sendall(
                    "".join(f"{head}\r\nx-forwarded-for: {IPv4Address(FIRST_ADDRESS + it)}\r\n\r\n" for it in batch).encode()
                )
                received = b""
                while received.count(b"HTTP/1.1 ") < len(batch):
                    part = connection.recv(1 << 20)
                    assert part, "the node has closed the connection"
                    received += part

    with cluster(args.binary, {"MERIDIAN_NETWORK__HTTP__FORWARDED_FROM": "127.0.0.1"}, size=1) as node:
        node.create(["crowd"], size_bytes=100)
        ask([number % 10 for number in range(20_000)])
        before = node.memory_mb()
        ask(range(args.addresses))
        results.row(f"{args.addresses:,} addresses: memory added", node.memory_mb() - before, "MB", at_most=16)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--hot-quota", type=int, default=1_000, help="requests per second that the flooding project may send")
    parser.add_argument("--hot-rate", type=int, default=10_000, help="requests per second that it sends")
    parser.add_argument("--calm-rate", type=int, default=250, help="requests per second of each other project")
    parser.add_argument("--flood-seconds", type=int, default=30)
    parser.add_argument("--calm-seconds", type=int, default=20, help="measured time before and after the flood")
    parser.add_argument("--cost-seconds", type=int, default=8)
    parser.add_argument("--streams", type=int, default=20_000, help="size of the herd")
    parser.add_argument("--document-bytes", type=int, default=1_000_000, help="size of the herd's config")
    parser.add_argument("--bogus-keys", type=int, default=1_000_000)
    parser.add_argument("--addresses", type=int, default=1_000_000)
    scenarios = {"spikes": partial(scenario, "spikes"), "visitors": partial(scenario, "spikes-defaults")}
    parts = {"spike": spike, "cost": cost, "herd": herd, "bogus": bogus, "addresses": addresses}
    sys.exit(main(parser, parts | scenarios, enforce=True))
