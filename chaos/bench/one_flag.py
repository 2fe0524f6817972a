"""Measures the processor time that a change of one flag among 5,000 costs the leader and an agent, in each format.

The agent has one stream, whose client offers gzip as real SDKs do.
"""

import argparse
import itertools
import json
import math
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial

from everyday import FORMATS, generated
from nodes import HIGH_LIMITS, Node, cluster, create, key
from results import Figures, Results, in_turns, main, ratios
from sizing import Client, Clients, EventStream, GrpcStream, bearer, statsig_stream

FLAGS = 5_000
STOPS = 4
EDITS_PER_ROUND = 8
GRPC_GZIP = {"grpc-accept-encoding": "gzip"}
UNLEASH = {"accept-encoding": "gzip", "unleash-client-spec": "5.2.0"}
STREAMS: dict[str, Callable[[Node, str], Client]] = {
    "statsig": lambda node, name: statsig_stream(node, name, GRPC_GZIP),
    "flagd": lambda node, name: GrpcStream(node, "/flagd.sync.v1.FlagSyncService/SyncFlags", b"", bearer(name) | GRPC_GZIP),
    "unleash": lambda node, name: EventStream(node, "/api/client/streaming", {"authorization": key(name)} | UNLEASH),
}


class Project:
    def __init__(self, leader: Node, name: str, format_name: str, seed: int, stops: int) -> None:
        flags = generated(FLAGS, seed)
        create(leader, name, format_name, json.dumps(FORMATS[format_name].document(flags)))
        self.leader, self.name = leader, name
        self.flags: Iterator[str] = iter(flags)
        for flag in itertools.islice(self.flags, stops):
            leader.meridian("flag", "stop", f"{name}/live", flag, "--reason", "benchmark")

    def cost(self, process: Node, arrival: Callable[[], object] = lambda: None) -> Figures:
        before = process.cpu_seconds()
        for flag in itertools.islice(self.flags, EDITS_PER_ROUND):
            self.leader.meridian("flag", "deny", f"{self.name}/live", flag, "user-1")
            arrival()
        return {"ms": 1e3 * (process.cpu_seconds() - before) / EDITS_PER_ROUND}

    def cost_of_agent(self, agent: Node, format_name: str) -> Figures:
        """Opens a new stream, because the agent closes one that leaves its pings unanswered between the rounds."""
        with Clients() as clients:
            streams = clients.open(1, partial(STREAMS[format_name], agent, self.name))
            return self.cost(agent, partial(clients.await_next, streams))


def measure(format_name: str, args: argparse.Namespace, results: Results) -> None:
    binaries = {"Meridian": args.binary} | ({"previous": args.previous} if args.previous else {})
    with ExitStack() as stack:
        costs: dict[str, Callable[[], Figures]] = {}
        for name, binary in binaries.items():
            leader = stack.enter_context(cluster(binary, HIGH_LIMITS))
            plain, stopped, followed = (
                Project(leader, project, format_name, args.seed, stops)
                for project, stops in [("plain", 0), ("stopped", STOPS), ("followed", STOPS)]
            )
            agent = stack.enter_context(Node.agent(leader, leader.data_dir.with_name("agent"), key(followed.name)))
            agent.wait_until_ready()
            costs[f"{name}, leader"] = partial(plain.cost, leader)
            costs[f"{name}, leader with four stops"] = partial(stopped.cost, leader)
            costs[f"{name}, agent"] = partial(followed.cost_of_agent, agent, format_name)
        seen = {name: times for (name, _), times in in_turns(args.rounds, costs).items()}
    for name, times in seen.items():
        results.row(f"{format_name}, {name}", times, "ms")
    for name in binaries:
        beside = ratios(seen[f"{name}, leader with four stops"], seen[f"{name}, leader"])
        results.row(
            f"{format_name}, {name}: four stops beside none", beside, "x", at_most=1.5 if name == "Meridian" else math.inf
        )
    if args.previous:
        beside = ratios(seen["Meridian, agent"], seen["previous, agent"])
        results.row(f"{format_name}: the agent beside the previous program", beside, "x", at_most=0.5)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--previous", help="the program of an earlier release, to compare with")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seed", type=int, default=1)
    sys.exit(main(parser, {name: partial(measure, name) for name in FORMATS}, enforce=False))
