"""Measures one change to many streams, each on its own connection: the time until the last has it, and the bytes of each.

One `meridian-baseline follow`, which must be in the directory of `meridian`, reads the streams and makes the change.
Meridian's clock starts before the whole document is published, so it includes the upload, the review and the commit.
etcd's clock starts before the put. The flagd daemon's clock starts before the write to the file that it watches.
Bytes include TLS and HTTP/2. The time that a client needs to decompress and parse a message is not included.
"""

import argparse
import itertools
import json
import math
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import peers
from harness import Process, running
from nodes import NO_SHEDDING, Node, cluster, create, document, key, next_line, spawn
from polls import certified_directory, project, restart
from results import Figures, Results, in_turns, main, ratios

PROJECT = "streamed"
FLAG_SET_BYTES = 432_000


@dataclass
class Changes:
    """Documents that each differ from all earlier ones, and the part of a document that must arrive unchanged."""

    documents: Iterator[str]
    essence: Callable[[Any], object]


def statsig_changes(text: str) -> Changes:
    def documents() -> Iterator[str]:
        specs = json.loads(text)
        gates = [gate for gate in specs["feature_gates"].values() if gate["entity"] == "feature_gate"]
        for gate in itertools.cycle(gates):
            yield compact(specs)
            gate["enabled"] = not gate["enabled"]

    return Changes(documents(), lambda specs: {name: gate["enabled"] for name, gate in specs["feature_gates"].items()})


def flagd_changes() -> Changes:
    """Each flag is on for a list of users, and for half of two plans. It compresses to a fifth, like Statsig's project."""

    def flag(number: int) -> dict[str, object]:
        digits = json.loads(document(140, seed=number))["text"]
        users = [f"{digits[first : first + 16]}@example.com" for first in range(0, len(digits), 16)]
        plans = {"in": [{"var": "plan"}, ["pro", "team"]]}
        targeting = {"if": [{"in": [{"var": "email"}, users]}, "on", plans, {"fractional": [["on", 50], ["off", 50]]}, None]}
        return {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off", "targeting": targeting}

    def documents() -> Iterator[str]:
        flags = {f"flag-{number}": flag(number) for number in range(FLAG_SET_BYTES // len(compact({"flag-100": flag(0)})))}
        for changed in flags.values():
            yield compact({"flags": flags})
            changed["defaultVariant"] = "on"

    return Changes(documents(), lambda flag_set: {name: flag["defaultVariant"] for name, flag in flag_set["flags"].items()})


def small_changes() -> Changes:
    return Changes((document(1_000, seed) for seed in itertools.count()), lambda value: value)


def compact(value: object) -> str:
    return json.dumps(value, separators=(",", ":"))


def change(reader: Process, changes: Changes) -> Figures:
    sent = next(changes.documents)
    with tempfile.NamedTemporaryFile("w", encoding="utf-8") as file:
        file.write(sent)
        file.flush()
        print(file.name, file=reader.stdin, flush=True)
        seen = json.loads(next_line(reader))
    assert changes.essence(json.loads(seen["document"])) == changes.essence(json.loads(sent)), "a stream got another document"
    return {"first": seen["first_ms"], "last": seen["last_ms"], "bytes": seen["bytes_per_stream"] / 1e3}


class Contest:
    """Servers whose streams stay open while they take turns."""

    def __init__(self, args: argparse.Namespace, stack: ExitStack, streams: int) -> None:
        self.baseline = Path(args.binary).with_name("meridian-baseline")
        self.stack, self.streams = stack, streams
        self.contenders: dict[str, Callable[[], Figures]] = {}

    def add(self, name: str, protocol: str, address: str, changes: Changes, *options: str) -> None:
        command = [self.baseline, "follow", protocol, address, PROJECT, f"--key={key(PROJECT)}", f"--streams={self.streams}"]
        reader = self.stack.enter_context(running(spawn(*command, *options)))
        next_line(reader)
        self.contenders[name] = partial(change, reader, changes)

    def add_node(self, name: str, binary: str, protocol: str, changes: Changes, certified: Path, *options: str) -> None:
        """A lone node with TLS. Each contender has its own, so that none finds a message that another has paid for."""
        node = self.stack.enter_context(serving(binary, protocol, next(changes.documents), size=1))
        restart(node, certified)
        self.add(name, protocol, node.grpc, changes, f"--ca={certified}/certificate.pem", *options)

    def run(self, results: Results, what: str, rounds: int, max_kb: Mapping[str, float]) -> dict[str, list[float]]:
        """Returns each round's time to the last stream, by contender."""
        seen = in_turns(rounds, self.contenders)
        print(f"{what}, to {self.streams:,} streams")
        for name in self.contenders:
            results.row(f"  {name}: first stream", seen[name, "first"], "ms")
            results.row(f"  {name}: last stream", seen[name, "last"], "ms")
            results.row(f"  {name}: bytes for each client", seen[name, "bytes"], "KB", at_most=max_kb.get(name, math.inf))
        return {name: seen[name, "last"] for name in self.contenders}


@contextmanager
def serving(binary: str, document_format: str, text: str, size: int) -> Iterator[Node]:
    # Streams arrive all at once here; shedding them is the subject of overload.py.
    with cluster(binary, NO_SHEDDING, size) as node:
        create(node, PROJECT, document_format, text)
        yield node


def statsig(args: argparse.Namespace, results: Results) -> None:
    text = args.document.read_text(encoding="utf-8") if args.document else project()
    with certified_directory() as certified, ExitStack() as stack:
        contest = Contest(args, stack, args.streams)
        contest.add_node("Statsig", args.binary, "statsig", statsig_changes(text), certified, "--gzip")
        contest.add_node("Statsig without gzip", args.binary, "statsig", statsig_changes(text), certified)
        if args.previous:
            contest.add_node("Statsig, previous", args.previous, "statsig", statsig_changes(text), certified, "--gzip")
        what = f"one switch in a Statsig project of {len(compact(json.loads(text))) // 1_000} KB, over TLS"
        last = contest.run(results, what, args.rounds, {"Statsig": 100})
    beside_plain = ratios(last["Statsig"], last["Statsig without gzip"])
    results.row("Statsig: last stream, beside clients without gzip", beside_plain, "x", at_most=0.5)
    if args.previous:
        beside_previous = ratios(last["Statsig"], last["Statsig, previous"])
        results.row("Statsig: last stream, beside the previous program", beside_previous, "x", at_most=0.5)


def flagd(args: argparse.Namespace, results: Results) -> None:
    if not args.flagd:
        peers.FLAGD.print_skipped("streams")
        return
    with certified_directory() as certified, ExitStack() as stack:
        contest = Contest(args, stack, args.streams)
        changes = flagd_changes()
        daemon = stack.enter_context(peers.flagd(args.flagd, next(changes.documents), certified))
        options = [f"--ca={certified}/certificate.pem", f"--source-file={daemon.source_file}", "--gzip"]
        contest.add("flagd daemon", "flagd", daemon.sync, changes, *options)
        contest.add_node("SyncFlags", args.binary, "flagd", flagd_changes(), certified, "--gzip")
        contest.add_node("SyncFlags without gzip", args.binary, "flagd", flagd_changes(), certified)
        last = contest.run(results, f"one switch in a flag set of {FLAG_SET_BYTES // 1_000} KB, over TLS", args.rounds, {})
    for name in ("SyncFlags", "SyncFlags without gzip"):
        results.row(f"{name}: last stream, beside the flagd daemon", ratios(last[name], last["flagd daemon"]), "x", at_most=0.5)


def etcd(args: argparse.Namespace, results: Results) -> None:
    """Three durable members each. The writer and all watchers are on the leader."""
    if not args.etcd:
        peers.ETCD.print_skipped("watches")
        return
    with ExitStack() as stack:
        contest = Contest(args, stack, args.watchers)
        for name, binary in {"native watch": args.binary, "native watch, previous": args.previous}.items():
            if binary:
                changes = small_changes()
                leader = stack.enter_context(serving(binary, "json", next(changes.documents), size=3))
                contest.add(name, "native", leader.grpc, changes)
        contest.add("etcd", "etcd", stack.enter_context(peers.etcd(args.etcd)).leader(), small_changes())
        # A round is short, so one pause of a server would weigh much among few.
        last = contest.run(results, "a change of 1 KB", 5 * args.rounds, {})
    results.row("native watch: last stream, beside etcd", ratios(last["native watch"], last["etcd"]), "x", at_most=1)
    if args.previous:
        beside_previous = ratios(last["native watch"], last["native watch, previous"])
        results.row("native watch: last stream, beside the previous program", beside_previous, "x")


if __name__ == "__main__":
    if not shutil.which("openssl"):
        print("SKIPPED streams: install openssl")
        sys.exit(0)
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--streams", type=int, default=1_000, help="for Statsig and flagd")
    parser.add_argument("--watchers", type=int, default=2_500, help="beside etcd")
    parser.add_argument("--document", type=Path, help="a Statsig project; default: a generated one")
    parser.add_argument("--previous", help="an earlier program, to compare with; for Statsig, one that sends no gzip")
    peers.FLAGD.add_option(parser)
    peers.ETCD.add_option(parser)
    sys.exit(main(parser, {"statsig": statsig, "flagd": flagd, "etcd": etcd}, enforce=False))
