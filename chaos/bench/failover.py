"""Measures the time from a leader's end to the next acknowledged write, beside etcd: three durable processes each.

Each round has new clusters. `meridian-baseline failover`, which must be in the directory of `meridian`, sends a write to
both other members every 5 ms. The members share loopback, except in the part `regions`, where they are 80 ms apart.
"""

import argparse
import math
import random
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import peers
from harness import Process, running
from nodes import HIGH_LIMITS, cluster, create, next_line, spawn
from results import Figures, Results, in_turns, main, ratios

NAME = "written"
# etcd's one timeout is its lease, like Meridian's maximum, so both campaign after 700 ms at the latest. It needs five heartbeats.
EQUAL_HEARTBEAT_MS = 50
EQUAL_TIMEOUT_MS = 350
REGIONS_APART_MS = 80


@dataclass
class Members:
    leader: Process
    others: list[str]
    options: list[str]


@contextmanager
def meridian(binary: str, settings: dict[str, str], round_trip_ms: int) -> Iterator[Members]:
    with cluster(binary, HIGH_LIMITS | settings, round_trip_ms=round_trip_ms) as node:
        create(node, NAME, "json", "{}")
        leader = node.cluster.leader()
        yield Members(leader.process, [one.grpc for one in node.cluster.nodes if one is not leader], [])
        # Its end is no crash.
        leader.end()


@contextmanager
def etcd(program: str, settings: Sequence[str], round_trip_ms: int) -> Iterator[Members]:
    with peers.etcd(program, *settings, round_trip_ms=round_trip_ms) as members:
        leader = members.leader()
        others = [address for address in members.addresses if address != leader]
        yield Members(members.processes[members.addresses.index(leader)], others, ["--etcd"])


def outage(
    binary: str, start: Callable[[], AbstractContextManager[Members]], ending: signal.Signals, round_trip_ms: int
) -> Figures:
    with start() as members:
        command = [Path(binary).with_name("meridian-baseline"), "failover", *members.options, NAME, *members.others]
        # etcd passes a write on to its leader, which then commits it.
        with running(spawn(*command, f"--attempt-timeout-ms={100 + 2 * round_trip_ms}")) as client:
            next_line(client)
            # The fault falls anywhere between two heartbeats.
            time.sleep(1 + random.random() / 5)
            members.leader.send_signal(ending)
            print(file=client.stdin, flush=True)
            return {"ms": float(next_line(client))}


def measure(
    args: argparse.Namespace, results: Results, timers: str, ours: dict[str, str], theirs: Sequence[str], round_trip_ms: int = 0
) -> None:
    starts = {"Meridian": partial(meridian, args.binary, ours, round_trip_ms)}
    if args.etcd:
        starts["etcd"] = partial(etcd, args.etcd, theirs, round_trip_ms)
    else:
        peers.ETCD.print_skipped("failover")
    for fault, ending in ("killed", signal.SIGKILL), ("frozen", signal.SIGSTOP):
        seen = in_turns(
            args.rounds, {name: partial(outage, args.binary, start, ending, round_trip_ms) for name, start in starts.items()}
        )
        what = f"a {fault} leader, {timers} timers"
        for name in starts:
            results.row(f"{what}, {name}", seen[name, "ms"], "ms")
        if args.etcd:
            at_most = 0.5 if (fault, timers) == ("killed", "default") else math.inf
            results.row(f"{what}: time beside etcd", ratios(seen["Meridian", "ms"], seen["etcd", "ms"]), "x", at_most=at_most)


def default(args: argparse.Namespace, results: Results) -> None:
    measure(args, results, "default", {}, [])


def equal(args: argparse.Namespace, results: Results) -> None:
    ours = {"HEARTBEAT_INTERVAL_MS": EQUAL_HEARTBEAT_MS, "ELECTION_TIMEOUT_MAX_MS": EQUAL_TIMEOUT_MS}
    theirs = [f"--heartbeat-interval={EQUAL_HEARTBEAT_MS}", f"--election-timeout={EQUAL_TIMEOUT_MS}"]
    measure(args, results, "equal", {f"MERIDIAN_RAFT__{name}": str(value) for name, value in ours.items()}, theirs)


def regions(args: argparse.Namespace, results: Results) -> None:
    """etcd's default timers suit this distance, by its own guide."""
    measure(args, results, "three regions'", {}, [], REGIONS_APART_MS)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    peers.ETCD.add_option(parser)
    parser.add_argument("--rounds", type=int, default=9)
    sys.exit(main(parser, {"default": default, "equal": equal, "regions": regions}, enforce=False))
