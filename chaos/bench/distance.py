"""Measures what users wait for in three regions that are 80 ms apart: from the start of a command to its end, or to an SDK's value.

Packets are delayed, the nodes speak TLS, four stops are in force, and each write follows a pause. Another `--seed` gives documents
that no code was tuned to. It needs a TUN device, and root or user namespaces. `meridian-baseline`, which must be in the directory
of `meridian`, puts the document into etcd.
"""

import argparse
import itertools
import json
import math
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

import peers
import setups
from everyday import FORMATS, generated
from harness import at_distances, name_of, run, running, set_slow_start_after_idle
from nodes import HIGH_LIMITS, Node, cluster, create, report, spawn
from polls import project
from results import Figures, Results, in_turns, main

ROUND_TRIP_MS = 80
# TCP starts slowly after a pause of its retransmission timeout, which is about 0.3 s here.
PAUSE_S = 1
STOPS_IN_FORCE = 4
# New connections start slowly with any setting.
WARMING_WRITES = 3
EDITS_AHEAD = 5
SETTINGS = {True: "Linux's default", False: "tcp_slow_start_after_idle = 0"}


class Project:
    """A Statsig project with some stops. Each change is of another gate, which was on."""

    def __init__(self, leader: Node, name: str, text: str) -> None:
        self.leader, self.at = leader, f"{name}/live"
        create(leader, name, "statsig", text)
        document = json.loads(text)
        # The stop of a gate that others refer to may need a value.
        conditions = json.dumps(document["condition_map"])
        names = [
            f"gate/{name}"
            for name, gate in document["feature_gates"].items()
            if gate["enabled"] and gate.get("entity") == "feature_gate" and f'"{name}"' not in conditions
        ]
        self.gates = iter(random.Random(len(text)).sample(names, len(names)))
        leader.meridian("flag", "stop", self.at, *itertools.islice(self.gates, STOPS_IN_FORCE), "--reason", "benchmark")

    def change(self, verb: str, place: Sequence[str] = (), first: Node | None = None) -> Figures:
        """Times a command that knows all nodes. By default, it runs beside the leader, and lists that first."""
        nodes = sorted(self.leader.cluster.nodes, key=lambda node: node is not (first or self.leader))
        variables = self.leader.environment | {"MERIDIAN_ENDPOINTS": ",".join(map(endpoint, nodes))}
        # The clock starts inside the place, because entering it takes some milliseconds.
        timed = ["bash", "-c", 'began=$EPOCHREALTIME; "$@" --output json && echo "$began $EPOCHREALTIME"', "bash"]
        command = [self.leader.binary, "flag", verb, self.at, next(self.gates), "--reason", "benchmark"]
        answer, times = run(
            *(place or self.leader.in_region), *timed, *command, env=variables | {"LC_ALL": "C"}
        ).stdout.splitlines()
        began, ended = map(float, times.split())
        return {"ms": 1e3 * (ended - began), "began": began, "version": json.loads(answer)["version"]}


def endpoint(node: Node) -> str:
    return node.environment["MERIDIAN_ENDPOINTS"]


def follower_of(leader: Node) -> Node:
    return next(node for node in leader.cluster.nodes if node is not leader)


def after_pause(work: Callable[[], Figures]) -> Figures:
    time.sleep(PAUSE_S)
    return work()


def documents(args: argparse.Namespace) -> dict[str, str]:
    usual = args.document.read_text() if args.document else project(seed=args.seed)
    return {
        f"{len(usual) // 1_000} KB": usual,
        "5,000 flags": json.dumps(FORMATS["statsig"].document(generated(5_000, args.seed))),
    }


@contextmanager
def leaders(args: argparse.Namespace) -> Iterator[dict[str, Node]]:
    binaries = {"Meridian": args.binary} | ({"previous": args.previous} if args.previous else {})
    with ExitStack() as stack:
        start = partial(cluster, settings=HIGH_LIMITS, round_trip_ms=ROUND_TRIP_MS, tls="server")
        yield {name: stack.enter_context(start(binary)) for name, binary in binaries.items()}


def warmed(projects: dict[str, Project]) -> Iterator[tuple[str, Project]]:
    """Yields each with the kernel setting of its package. That of 0.7.0 has none."""
    for name, one in projects.items():
        set_slow_start_after_idle(name == "previous")
        for _ in range(WARMING_WRITES):
            one.change("disable")
        yield name, one


def round_trips(times_ms: Sequence[float]) -> list[float]:
    return [time_ms / ROUND_TRIP_MS for time_ms in times_ms]


def put(binary: str, etcd: peers.Etcd, file: Path) -> Figures:
    """Only the call is timed, without the start of its program."""
    options = ["--etcd", f"--document={file}", "--in-flight=1", "--writes=1", "--seconds=60"]
    served = report(spawn(Path(binary).with_name("meridian-baseline"), "write", *options, etcd.leader(), "flags"))["served"]
    assert served["count"] == 1, served
    return {"ms": served["p50_ms"]}


def edits(args: argparse.Namespace, results: Results) -> None:
    """`flag disable` beside the leader, with both kernel settings. etcd takes no document of 5,000 flags by default."""
    with leaders(args) as nodes, ExitStack() as stack:
        if not args.etcd:
            peers.ETCD.print_skipped("a change between regions")
        for number, ((size, text), at_most) in enumerate(zip(documents(args).items(), (1.5, 2), strict=True)):
            writes = {name: partial(Project(node, f"flags-{number}", text).change, "disable") for name, node in nodes.items()}
            if args.etcd and not number:
                file = Path(stack.enter_context(tempfile.TemporaryDirectory()), "flags.json")
                file.write_text(text)
                writes["etcd"] = partial(
                    put, args.binary, stack.enter_context(peers.etcd(args.etcd, round_trip_ms=ROUND_TRIP_MS)), file
                )
            medians = {}
            for is_slow, setting in SETTINGS.items():
                set_slow_start_after_idle(is_slow)
                in_turns(WARMING_WRITES, dict(writes))
                seen = in_turns(args.rounds, {name: partial(after_pause, write) for name, write in writes.items()})
                for name in writes:
                    bound = at_most if name == "Meridian" and not is_slow else math.inf
                    results.row(f"{size}, {setting}, {name}: round trips", round_trips(seen[name, "ms"]), "x", at_most=bound)
                    medians[name, is_slow] = statistics.median(seen[name, "ms"])
            if "etcd" in writes:
                results.row(
                    f"{size}: time beside etcd by default", medians["Meridian", False] / medians["etcd", True], "x", at_most=0.4
                )
                results.row(
                    f"{size}: time beside etcd with that setting", medians["Meridian", False] / medians["etcd", False], "x"
                )


def operators(args: argparse.Namespace, results: Results) -> None:
    """Whole commands from other places. `flag stop` also waits until all nodes have confirmed the stop."""
    text = next(iter(documents(args).values()))
    with leaders(args) as nodes:
        for name, one in warmed({name: Project(node, "flags", text) for name, node in nodes.items()}):
            leader, follower = one.leader, follower_of(one.leader)
            afar = at_distances(
                leader.data_dir.with_name("afar"), dict.fromkeys(map(name_of, leader.cluster.nodes), ROUND_TRIP_MS)
            )
            places = {
                "beside the leader": (leader.in_region, leader),
                "the same, with a follower listed first": (leader.in_region, follower),
                "beside a follower": (follower.in_region, follower),
                "far from all nodes": (afar, follower),
            }
            for (title, place), verb in itertools.product(places.items(), ("disable", "stop")):
                times_ms = [after_pause(partial(one.change, verb, *place))["ms"] for _ in range(min(args.rounds, 5))]
                results.row(f"{name}, {verb} {title}: round trips", round_trips(times_ms), "x")


def line(args: argparse.Namespace, results: Results) -> None:
    """A stop that arrives behind five edits, until a watcher at the leader has it."""

    def stop_behind_edits(one: Project) -> float:
        leader = one.leader
        command = [*leader.in_region, leader.binary, "watch", one.at, "--output", "json"]
        watching = subprocess.Popen(command, env=leader.environment, text=True, stdout=subprocess.PIPE)
        with ThreadPoolExecutor(EDITS_AHEAD + 1) as pool, running(watching):
            lines = pool.submit(lambda: [(time.time(), text) for text in watching.stdout or ()])
            time.sleep(PAUSE_S)
            ahead = [pool.submit(one.change, "disable") for _ in range(EDITS_AHEAD)]
            time.sleep(ROUND_TRIP_MS / 1_000)
            stop = one.change("stop")
            assert all(edit.result() for edit in ahead)
            watching.terminate()
            arrived = next(at for at, text in lines.result() if json.loads(text).get("version", 0) >= stop["version"])
        return 1e3 * (arrived - stop["began"])

    text = next(iter(documents(args).values()))
    with leaders(args) as nodes:
        for name, one in warmed({name: Project(node, "flags", text) for name, node in nodes.items()}):
            times_ms = [stop_behind_edits(one) for _ in range(min(args.rounds, 5))]
            bound = 3 if name == "Meridian" else math.inf
            results.row(f"{name}, a stop behind five edits: round trips", round_trips(times_ms), "x", at_most=bound)


def sdks(args: argparse.Namespace, results: Results) -> None:
    """From `flag stop` beside the leader to the value in each printed set-up, which has an agent in another region."""
    all_setups = {name: setups.installed(name) for name in FORMATS}
    set_slow_start_after_idle(False)
    with cluster(args.binary, HIGH_LIMITS, round_trip_ms=ROUND_TRIP_MS, tls="server") as leader:
        for name, chosen in all_setups.items():
            at, flags = f"{name}/live", generated(850, args.seed)
            key = create(leader, name, name, json.dumps(FORMATS[name].document(flags)))
            leader.meridian("flag", "create", at, setups.FLAG, "--when", "id=user-1")
            leader.meridian("flag", "stop", at, *itertools.islice(flags, STOPS_IN_FORCE), "--reason", "benchmark")
            follower, directory = follower_of(leader), leader.data_dir.with_name(name)
            agent = Node.agent(follower, directory, key)
            agent.command[:0] = follower.in_region
            with agent, ExitStack() as stack:
                agent.wait_until_ready()
                running_ones = {
                    it.title: stack.enter_context(setups.application(it, key, agent.port, directory)) for it in chosen
                }
                times_ms: dict[str, list[float]] = {title: [] for title in running_ones}
                for number in range(args.rounds):
                    for application in running_ones.values():
                        application.gets(True)
                    # The stops are spread evenly over the second between two polls.
                    time.sleep(PAUSE_S + (number / args.rounds - time.monotonic()) % 1)
                    began = time.monotonic()
                    leader.meridian("flag", "stop", at, setups.FLAG, "--reason", "benchmark")
                    for title, application in running_ones.items():
                        times_ms[title].append(1e3 * (application.gets(False) - began))
                    leader.meridian("flag", "resume", at, setups.FLAG)
            for title, seen in times_ms.items():
                results.row(f"a stop, {title}: mean", statistics.mean(seen), "ms", at_most=1_000)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    peers.ETCD.add_option(parser)
    parser.add_argument("--previous", help="the program of an earlier release, to compare with")
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--document", type=Path, help="a Statsig project, instead of the generated one of 430 KB")
    # The SDKs come first, because they are installed before the script leaves the machine's network.
    sys.exit(main(parser, {"sdks": sdks, "edits": edits, "operators": operators, "line": line}, enforce=False))
