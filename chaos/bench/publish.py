"""Measures publishing beside etcd: three durable processes each, on loopback.

Both leaders take turns under the same closed loop of `meridian-baseline write`, which must be in the directory of `meridian`.
All settings are defaults except the rate limits of Meridian, because the whole load comes from one address.
"""

import argparse
import itertools
import json
import statistics
import sys
import tempfile
import time
import urllib.request
import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import peers
from harness import REGIONS, TOKEN, Process, fetch
from nodes import HIGH_LIMITS, Node, cluster, cpu_seconds, create, document, key, report, spawn, unserved
from polls import GZIP, edited, project
from results import Figures, Results, in_turns, main, ratios
from sizing import Clients, statsig_stream

NAMES = [f"written-{number}" for number in range(64)]
# Only the first turn can hold two snapshots, because they get rarer as the state grows.
WRITES_PER_TURN = 20_000
MIN_SNAPSHOTS = 3
GATES = 850
FLAG_WRITES = 200
DOWNLOADS = 100
COMMANDS = 30


@dataclass
class Contender:
    processes: list[Process]
    addresses: list[str]
    leader: Callable[[], str]
    options: list[str]

    def cpu_seconds(self) -> float:
        return cpu_seconds(*(process.pid for process in self.processes))

    def write(self, binary: str, *options: str, names: list[str] = NAMES) -> Figures:
        seen = report(spawn(Path(binary).with_name("meridian-baseline"), "write", *self.options, *options, self.leader(), *names))
        served = seen["served"]
        if unserved(seen):
            print(f"{self.processes[0].args!r} refused {list(seen['refusals'])}, failed {seen['failed']}", file=sys.stderr)
        assert served["count"], f"{self.processes[0].args!r} accepted no write: {seen}"
        return {
            "count": served["count"],
            "rate": served["count"] / seen["seconds"],
            "p50": served["p50_ms"],
            "p99": served["p99_ms"],
            "errors": unserved(seen),
        }


@contextmanager
def clusters(args: argparse.Namespace, flags: str = "") -> Iterator[tuple[Node, dict[str, Contender]]]:
    """Yields a node of the measured cluster, and all contenders. `flags` is the Statsig document of the project `flags`."""

    def contender(node: Node) -> Contender:
        # Without `apply`, because each publish to an environment that git owns is pinned as an edit by hand.
        for name in NAMES:
            create(node, name, "json", document(1_000))
        if flags:
            create(node, "flags", "statsig", flags)
        nodes = node.cluster.nodes
        return Contender([one.process for one in nodes], [one.grpc for one in nodes], lambda: node.cluster.leader().grpc, [])

    with cluster(args.binary, HIGH_LIMITS) as node, ExitStack() as stack:
        contenders = {"Meridian": contender(node)}
        if args.previous:
            contenders["previous"] = contender(stack.enter_context(cluster(args.previous, HIGH_LIMITS)))
        if args.etcd:
            etcd = stack.enter_context(peers.etcd(args.etcd))
            contenders["etcd"] = Contender(etcd.processes, etcd.addresses, etcd.leader, ["--etcd"])
        else:
            peers.ETCD.print_skipped("publishes")
        yield node, contenders


def rate(args: argparse.Namespace, results: Results) -> None:
    with clusters(args) as (_, contenders):
        for in_flight, min_beside_etcd in (1, 1.2), (16, 1), (256, 1):
            options = [f"--in-flight={in_flight}", f"--seconds={args.seconds}"]
            seen = in_turns(args.rounds, {name: partial(one.write, args.binary, *options) for name, one in contenders.items()})
            what = f"publish 1 KiB, {in_flight} in flight"
            for name in contenders:
                for figure, unit in ("rate", "/s"), ("p50", "ms"), ("p99", "ms"):
                    results.row(f"{what}, {name}: {figure}", seen[name, figure], unit)
                results.row(f"{what}, {name}: errors", sum(seen[name, "errors"]), at_most=0)
            for name, at_least in ("previous", 0.97), ("etcd", min_beside_etcd):
                if name in contenders:
                    beside = ratios(seen["Meridian", "rate"], seen[name, "rate"])
                    results.row(f"{what}: rate beside {name}", beside, "x", at_least=at_least)


def cost(args: argparse.Namespace, results: Results) -> None:
    """Processor time of all three processes over the whole run, because snapshots and compactions outlast a turn."""
    options = ["--in-flight=256", f"--writes={min(WRITES_PER_TURN, args.writes)}", "--seconds=600"]

    def write(name: str) -> Figures:
        figures = contenders[name].write(args.binary, *options)
        snapshots.add(node.metrics()["meridian_snapshot_index"])
        return figures

    with clusters(args) as (node, contenders):
        snapshots = {node.metrics()["meridian_snapshot_index"]}
        before = {name: contender.cpu_seconds() for name, contender in contenders.items()}
        seen = in_turns(max(1, args.writes // WRITES_PER_TURN), {name: partial(write, name) for name in contenders})
        each_us = {name: 1e6 * (one.cpu_seconds() - before[name]) / sum(seen[name, "count"]) for name, one in contenders.items()}
    what = f"{sum(seen['Meridian', 'count']):,.0f} publishes, 256 in flight"
    results.row(f"{what}: snapshots of one node", len(snapshots) - 1, at_least=MIN_SNAPSHOTS, excuse="raise --writes")
    for name in contenders:
        results.row(f"{what}, {name}: processor time of each", each_us[name], "us")
        results.row(f"{what}, {name}: errors", sum(seen[name, "errors"]), at_most=0)
        if name != "Meridian":
            results.row(f"{what}: processor time beside {name}", each_us["Meridian"] / each_us[name], "x")


def flag(args: argparse.Namespace, results: Results) -> None:
    """The usual job: one flag changes in a Statsig project of 432 KB. etcd gets the whole document, which it does not read."""

    def write(one: Contender) -> Figures:
        options = [f"--document={file.name}"] if one.options else [f"--gates={GATES}"]
        leader = one.processes[one.addresses.index(one.leader())].pid
        before = cpu_seconds(leader)
        figures = one.write(args.binary, *options, "--in-flight=1", f"--writes={FLAG_WRITES}", "--seconds=600", names=["flags"])
        return figures | {"cpu": 1e3 * (cpu_seconds(leader) - before) / figures["count"]}

    with clusters(args, project(GATES)) as (_, contenders), tempfile.NamedTemporaryFile("w") as file:
        print(project(GATES), file=file, flush=True)
        seen = in_turns(args.rounds, {name: partial(write, one) for name, one in contenders.items()})
    what = "one flag in 432 KB"
    for name in contenders:
        results.row(f"{what}, {name}: p50", seen[name, "p50"], "ms")
        results.row(f"{what}, {name}: processor time of the leader", seen[name, "cpu"], "ms")
        results.row(f"{what}, {name}: errors", sum(seen[name, "errors"]), at_most=0)
    for name, at_most in ("previous", 1), ("etcd", 2):
        if name in contenders:
            beside = ratios(seen["Meridian", "cpu"], seen[name, "cpu"])
            results.row(f"{what}: processor time beside {name}", beside, "x", at_most=at_most)


@contextmanager
def leaders(args: argparse.Namespace, size: int = 3) -> Iterator[dict[str, Node]]:
    """The leader of a cluster for each program, with a Statsig project of 432 KB in `flags`."""
    binaries = {"Meridian": args.binary, "previous": args.previous}
    with ExitStack() as stack:
        nodes = {name: stack.enter_context(cluster(binary, HIGH_LIMITS, size)) for name, binary in binaries.items() if binary}
        for node in nodes.values():
            create(node, "flags", "statsig", project(GATES))
        yield nodes


def times(results: Results, what: str, seen: dict[tuple[str, str], list[float]]) -> None:
    results.row(what, seen["Meridian", "ms"], "ms")
    if previous := seen.get(("previous", "ms")):
        results.row("  the same, beside the previous program", ratios(seen["Meridian", "ms"], previous), "x", at_most=1)


def download(args: argparse.Namespace, results: Results) -> None:
    """The same change on a lone node, and the first download after it, for which the node renders and compresses the project."""

    def change_and_download(node: Node) -> Figures:
        specs = urllib.request.Request(f"http://{node.http}/v2/download_config_specs/{key('flags')}.json", headers=GZIP)
        before = node.cpu_seconds()
        for gate in range(DOWNLOADS):
            change = {"merge": {f"gate/gate_{gate}": {"salt": uuid.uuid4().hex}}, "request_id": str(uuid.uuid4())}
            fetch(node.admin, "/objects/flags/live", json.dumps(change), headers={"authorization": f"Bearer {TOKEN}"})
            with urllib.request.urlopen(specs) as response:
                body = response.read()
        return {"ms": 1e3 * (node.cpu_seconds() - before) / DOWNLOADS, "size": len(body) / 1e3}

    with leaders(args, size=1) as nodes:
        seen = in_turns(args.rounds, {name: partial(change_and_download, node) for name, node in nodes.items()})
    times(results, "one flag and its first download: processor time", seen)
    for name in nodes:
        results.row(f"size of that download with gzip, {name}", seen[name, "size"], "KB")


def whole(args: argparse.Namespace, results: Results) -> None:
    """A pipeline's job: `meridian publish` sends the whole project of 432 KB, in which one flag differs."""
    text = project(GATES)

    def publish(leader: Node) -> Figures:
        before = leader.cpu_seconds()
        for _ in range(COMMANDS):
            leader.publish("flags/live", edited(text), "statsig")
        return {"ms": 1e3 * (leader.cpu_seconds() - before) / COMMANDS}

    with leaders(args) as nodes:
        seen = in_turns(args.rounds, {name: partial(publish, leader) for name, leader in nodes.items()})
    times(results, "a whole publish of 432 KB: processor time of the leader", seen)


def stop(args: argparse.Namespace, results: Results) -> None:
    """The time from the start of `meridian flag stop` until Statsig's stream has the project of 432 KB, with gzip."""

    def stop_flags(leader: Node, numbers: Iterator[int]) -> Figures:
        times_ms = []
        with Clients() as clients:
            streams = clients.open(1, partial(statsig_stream, leader, "flags", {"grpc-accept-encoding": "gzip"}))
            for number in itertools.islice(numbers, COMMANDS):
                began = time.monotonic()
                command = leader.start("flag", "stop", "flags/live", f"gate_{number}", "--now", "--reason", "benchmark")
                clients.await_next(streams)
                times_ms.append(1e3 * (time.monotonic() - began))
                report(command)
        return {"ms": statistics.median(times_ms)}

    with leaders(args) as nodes:
        seen = in_turns(args.rounds, {name: partial(stop_flags, leader, itertools.count()) for name, leader in nodes.items()})
    times(results, "a stop in 432 KB: from the command to the first client", seen)


def mix(args: argparse.Namespace, results: Results) -> None:
    with cluster(args.binary, HIGH_LIMITS) as node:
        pushed = report(node.bench("publish", seconds=args.seconds, clients=1, watch=",".join(REGIONS)))["pushed"]
        small = report(node.bench("publish", seconds=max(args.seconds, 5), clients=16, large_clients=1))
    loads = {"16 small publishes beside a large one": small, "one publish of 4 MB beside 16 small ones": small["large"]}
    for what, seen in ({f"publish to push in {region}": seen for region, seen in pushed.items()} | loads).items():
        if what in loads:
            results.row(f"{what}: rate", seen["rate_per_s"], "/s")
        for figure in ("p50", "p99", "max"):
            results.row(f"{what}: {figure}", seen[f"{figure}_ms"], "ms")
    results.row("elections during large publishes", small["terms_begun"], at_most=0)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    peers.ETCD.add_option(parser)
    parser.add_argument("--previous", help="the program of an earlier release, to compare with")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5, help="length of one measurement")
    parser.add_argument("--writes", type=int, default=180_000, help="of each cluster, for the processor time")
    parts = {"rate": rate, "cost": cost, "flag": flag, "download": download, "whole": whole, "stop": stop, "mix": mix}
    sys.exit(main(parser, parts, enforce=False))
