"""Measures Statsig projects of 2.5 and 25 MB in a cluster of three nodes: publishes, switches, memory and downloads.

Each write is one `meridian` command, timed from its start to its exit. Memory is that of the leader.
"""

import argparse
import base64
import http.client
import json
import random
import statistics
import sys
import threading
import time
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from harness import REGIONS, CommandError, running
from nodes import HIGH_LIMITS, Node, cluster, key, lap, report, unserved
from results import Figures, Results, in_turns, main, ratios

ENVIRONMENT = "large/live"
SEGMENTS = 100
MAX_GROWTH = 12
# The default of `limits.delivery_bytes`, and what a node may hold beside it.
MAX_HERD_MB = (128 << 20) / 1e6 + 300
POLLS_PER_S = 1_000
QUIET_S = 5
MAX_REFUSING_BYTES = 1 << 30


class Project:
    """Each gate has a condition of its own, and one that asks a segment. It compresses to a fifth, as real projects do."""

    def __init__(self, size_bytes: int) -> None:
        self.random = random.Random(1)
        self.gates: dict[str, Any] = {}
        self.conditions = {f"s{n}": {"type": "pass_gate", "targetValue": f"g{n}", "idType": "userID"} for n in range(SEGMENTS)}
        # The rest is for the shared conditions.
        while size_bytes > 10_000:
            size_bytes -= self.add_gate(len(self.gates))

    def add_gate(self, number: int) -> int:
        """Returns a little more than the bytes that it adds."""
        own, shared = f"c{number}", f"s{number % SEGMENTS}"
        users = [f"{self.random.randbytes(5).hex()}@example.com" for _ in range(4)]
        condition: Any = {"type": "user_field", "field": "email", "operator": "any", "targetValue": users, "idType": "userID"}
        rules = [self.rule(name) for name in (own, own if number < SEGMENTS else shared)]
        gate = {"type": "feature_gate", "entity": "segment" if number < SEGMENTS else "feature_gate", "salt": self.salt()}
        gate_with_rules = gate | {"enabled": True, "defaultValue": False, "idType": "userID", "rules": rules}
        self.gates[f"g{number}"], self.conditions[own] = gate_with_rules, condition
        return len(compact({f"g{number}": gate_with_rules, own: condition}))

    def rule(self, condition: str) -> dict[str, object]:
        name = self.random.randbytes(11).hex()
        outcome = {"passPercentage": 50, "returnValue": True, "conditions": [condition], "idType": "userID"}
        return {"name": name, "id": name, "salt": self.salt(), **outcome}

    def salt(self) -> str:
        return str(uuid.UUID(int=self.random.getrandbits(128)))

    def write_next(self, file: Path) -> Path:
        """Each file differs from the one before in one gate."""
        self.gates["g0"]["salt"] = self.salt()
        others: dict[str, object] = {"dynamic_configs": {}, "layer_configs": {}, "experiment_to_layer": {}}
        file.write_text(compact({"feature_gates": self.gates, "condition_map": self.conditions} | others))
        return file


class Measured(NamedTuple):
    publish_s: list[float]
    switch_s: list[float]
    rollout_switch_s: list[float]
    added_mb: float
    elections: int
    quiet_polls: Any
    busy_polls: Any
    bystander_polls: Any


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def timed(leader: Node, *words: object) -> float:
    began = time.monotonic()
    leader.run(*words, "--deadline", "2m")
    return time.monotonic() - began


def publish(leader: Node, file: Path) -> float:
    return timed(leader, "publish", ENVIRONMENT, file, "--format", "statsig")


def switch_off(leader: Node, project: Project, numbers: Sequence[int]) -> list[float]:
    names = [f"g{SEGMENTS + number}" for number in numbers]
    for name in names:
        project.gates[name]["enabled"] = False
    return [timed(leader, "flag", "disable", ENVIRONMENT, name, "--now", "--reason", "benchmark") for name in names]


@contextmanager
def prepared(binary: str, launcher: Sequence[str] = ()) -> Iterator[Node]:
    with cluster(binary, HIGH_LIMITS, launcher=launcher) as leader:
        leader.create(["other"])
        leader.run("project", "create", "large")
        leader.run("env", "create", ENVIRONMENT)
        leader.run("env", "set", ENVIRONMENT, "--large-documents", "on")
        leader.run("key", "create", ENVIRONMENT, "--import", "-", stdin=key("large"))
        yield leader


def measure(args: argparse.Namespace, size_bytes: int) -> Measured:
    project, rounds = Project(size_bytes), args.rounds
    with prepared(args.binary) as leader, cluster(args.binary, HIGH_LIMITS, size=1) as bystander:
        bystander.create(["other"])
        # Written first, so that this process is idle while the polls are timed.
        files = [project.write_next(leader.data_dir.with_name(f"{number}.statsig.json")) for number in range(rounds)]
        term = leader.term()
        with ExitStack() as stack:
            floods = (node.flood("other", rate=POLLS_PER_S, since=1, interactive=True) for node in (leader, bystander))
            polls = [stack.enter_context(running(flood)) for flood in floods]
            time.sleep(1)
            lap(polls)
            time.sleep(QUIET_S)
            quiet, _ = lap(polls)
            before_mb = leader.memory_mb()
            publish_s = [publish(leader, file) for file in files]
            switch_s = switch_off(leader, project, range(rounds))
            busy, beside = lap(polls)
        leader.run("rollout", "policy", "set", "default", "--stages", REGIONS[0], "--bake", "1h", "--guard", "watch")
        publish(leader, project.write_next(files[0]))
        rollout_switch_s = switch_off(leader, project, range(rounds, 2 * rounds))
        [rollout] = leader.run("rollout", "status", ENVIRONMENT)["rollouts"]
        assert rollout["state"] == "baking", f"the switches did not meet a running rollout: {rollout}"
        added_mb = leader.memory_mb("VmHWM") - before_mb
        return Measured(publish_s, switch_s, rollout_switch_s, added_mb, leader.term() - term, quiet, busy, beside)


def writes(args: argparse.Namespace, results: Results) -> None:
    small, large = measure(args, args.document_bytes // 10), measure(args, args.document_bytes)
    small_name, name = (f"{args.document_bytes / divisor:g} MB" for divisor in (1e7, 1e6))
    for what, small_s, large_s in ("publish", small.publish_s, large.publish_s), ("switch", small.switch_s, large.switch_s):
        results.row(f"{small_name}: {what}", small_s, "s")
        results.row(f"{name}: {what}", large_s, "s")
        results.row(f"growth of a {what}", statistics.median(large_s) / statistics.median(small_s), "x", at_most=MAX_GROWTH)
    results.row(f"{name}: slowest switch, the first of which makes the index", max(large.switch_s), "s", at_most=2)
    results.row(f"{name}: slowest switch during a rollout", max(large.rollout_switch_s), "s", at_most=4)
    results.row(f"{small_name}: peak of added memory", small.added_mb, "MB")
    results.row(f"{name}: peak of added memory", large.added_mb, "MB")
    results.row("growth of added memory", large.added_mb / small.added_mb, "x", at_most=MAX_GROWTH)
    results.row(f"{name}: elections", large.elections, at_most=0)
    quiet_ms, busy_ms = (polls["served"]["p99_ms"] for polls in (large.quiet_polls, large.busy_polls))
    # The generator shares the cores with three nodes and the commands, and its own delay counts in each poll.
    late_ms = large.busy_polls["late"]["p99_ms"]
    excuse = f"the generator itself was {late_ms:.1f} ms late at p99" if late_ms > quiet_ms else ""
    results.row("unchanged polls of another project: p99 in a quiet cluster", quiet_ms, "ms")
    results.row(f"the same during consecutive writes of {name}", busy_ms, "ms")
    results.row("growth of that p99", busy_ms / quiet_ms, "x", at_most=2, excuse=excuse)
    # A node of another cluster shows what the shared cores alone do to a poll.
    bystander_ms = large.bystander_polls["served"]["p99_ms"]
    results.row("that p99 beside the p99 of an unrelated node at the same time", busy_ms / bystander_ms, "x", at_most=2)
    results.row("polls that were not served", unserved(large.busy_polls), at_most=0)


def previous(args: argparse.Namespace, results: Results) -> None:
    """Publishes beside an earlier program. The first two of each cluster have no earlier index, and are not timed."""
    if not args.previous:
        print("SKIPPED large publishes beside an earlier program: give it with --previous")
        return
    project = Project(args.document_bytes)

    def publish_next(leader: Node) -> Figures:
        return {"s": publish(leader, project.write_next(leader.data_dir.with_name("large.statsig.json")))}

    with prepared(args.binary) as own, prepared(args.previous) as earlier:
        contenders = {"Meridian": partial(publish_next, own), "previous": partial(publish_next, earlier)}
        in_turns(2, contenders)
        seen = in_turns(args.rounds, contenders)
        peak = own.memory_mb("VmHWM") / earlier.memory_mb("VmHWM")
    what = f"{args.document_bytes / 1e6:g} MB"
    results.row(
        f"{what}: publish beside the previous program", ratios(seen["Meridian", "s"], seen["previous", "s"]), "x", at_most=1
    )
    results.row(f"{what}: peak memory beside the previous program", peak, "x", at_most=1)


def download(address: str, start: threading.Barrier) -> bool:
    """Downloads the project as Statsig's SDKs do, and returns whether the node served it."""
    with closing(http.client.HTTPConnection(address, timeout=120)) as connection:
        start.wait()
        connection.request("GET", f"/v2/download_config_specs/{key('large')}.json", headers={"accept-encoding": "gzip"})
        response, buffer = connection.getresponse(), bytearray(1 << 18)
        while response.readinto(buffer):
            pass
        return response.status == 200 and not response.length


def herd(args: argparse.Namespace, results: Results) -> None:
    what = f"{args.clients} downloads of {args.document_bytes / 1e6:g} MB at once"
    with prepared(args.binary) as leader:
        publish(leader, Project(args.document_bytes).write_next(leader.data_dir.with_name("large.statsig.json")))
        began, start = time.monotonic(), threading.Barrier(args.clients)
        with ThreadPoolExecutor(args.clients) as pool:
            served = sum(pool.map(lambda _: download(leader.http, start), range(args.clients)))
        results.row(f"{what}, HTTP with gzip: time", time.monotonic() - began, "s")
        seen = report(leader.flood("large", herd=True, in_flight=args.clients, connections=args.clients, duration="2m"))
        results.row(f"{what}, plain gRPC: time", seen["seconds"], "s")
        results.row(f"{what}: not served", 2 * args.clients - served - seen["open"], at_most=0)
        results.row(f"{what}: peak memory", leader.memory_mb("VmHWM"), "MB", at_most=MAX_HERD_MB)


def refusals(args: argparse.Namespace, results: Results) -> None:
    noise = base64.b64encode(random.Random(1).randbytes(args.document_bytes * 2 // 3)).decode()
    doubling = {f"e{n}": {"and": [{"$ref": f"e{n + 1}"}] * 2} for n in range(40)} | {"e40": {"==": [1, 1]}}
    flag = {"state": "ENABLED", "variants": {"true": True}, "defaultVariant": "true", "targeting": {"$ref": "e0"}}
    documents = {
        "is too long": ("json", compact({"text": " " * 2 * args.document_bytes})),
        "does not compress": ("json", compact({"text": noise})),
        "expands by its references": ("flagd", compact({"flags": {"a": flag}, "$evaluators": doubling})),
    }
    with prepared(args.binary, ["prlimit", f"--data={MAX_REFUSING_BYTES}"]) as leader:
        file = leader.data_dir.with_name("bad.json")
        for fault, (of_format, text) in documents.items():
            file.write_text(text)
            began = time.monotonic()
            try:
                timed(leader, "publish", ENVIRONMENT, file, "--format", of_format)
            except CommandError:
                results.row(f"refusal of a document that {fault}", time.monotonic() - began, "s", at_most=1)
            else:
                raise AssertionError(f"the cluster took a document that {fault}")
        results.row("refusals: peak memory", leader.memory_mb("VmHWM"), "MB")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--document-bytes", type=int, default=25_000_000, help="the small project has a tenth")
    parser.add_argument("--rounds", type=int, default=5, help="writes of each kind")
    parser.add_argument("--clients", type=int, default=500)
    parser.add_argument("--previous", help="an earlier program, to compare with")
    sys.exit(main(parser, {"writes": writes, "previous": previous, "herd": herd, "refusals": refusals}, enforce=False))
