"""Looks for leaks in a node, an edge, an agent and a mirror under constant churn.

The load has publishes, reads, short watches, abandoned long polls, and further edges that start, stop and are killed. It also
has evaluations for ever new users, changes at a mirror's source, and stops. Each load counts its effects at the client,
because an idle process is level too.

A bounded history that is still filling looks like a leak, and an hour fills few of them. In the half hour between the two
quarters that are compared, they must therefore grow by less than the margin:

- A small write takes 2.6 KB of a node's memory: in the log, the audit log (50,000 records), the
  outcomes (131,072), and the releases (1,000 for each environment). Half an hour has 1,500 writes, which take about 4 MB.
- sled's buffer for a node's counters fills by 0.3 MB a minute, and is freed at 8 MB.

The chart shows the log and the caches beside the memory. They are not subtracted from it.
"""

import argparse
import collections
import heapq
import itertools
import os
import random
import re
import shutil
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from statistics import median

import agent
from harness import Process, fetch, repeating, running, until
from nodes import NO_SHEDDING, Node, Server, cluster, create, document, key, lap, report, unserved
from results import Figures, Results, main
from soak_flags import MAX_DELAY_S, Client, Flags, Mirror, Values, flagd_document, unleash_document

WATCHED = "tenant"
PUBLISHED = "pages"
MIRRORED = agent.PROJECT
DOCUMENT_BYTES = 200
PUBLISH_INTERVAL_S = 2
FLAG_INTERVAL_S = 6
# A client drops its connection when a ping takes 550 ms, which happens on a busy machine.
MAX_RECONNECTED_PERCENT = 0.5
MAX_PRINTED_FAILURES = 20
# The growth that is always allowed. Other figures are only drawn.
ALLOWANCES = {"MB of memory": 8, "descriptors": 16, "tasks": 16}

# One value per second, by figure and process.
Samples = dict[str, dict[str, list[float]]]


def level(samples: Sequence[float], allowance: float) -> tuple[float, float]:
    """Returns the median of the last quarter, and its limit: that of the second quarter plus 5 % and the allowance.

    The first quarter is warm-up. Medians ignore churn. The margin covers the releases and records of the publishes.

    >>> import math, operator
    >>> def leaks(at): return operator.gt(*level([at(second) for second in range(1800)], 16))
    >>> leaks(lambda s: 200), leaks(lambda s: 200 + min(s, 400))
    (False, False)
    >>> leaks(lambda s: 200 + 150 * math.sin(s / 7)), leaks(lambda s: 5000 if s % 60 < 20 else 200)
    (False, False)
    >>> leaks(lambda s: 200 + s / 20), leaks(lambda s: 300 if s > 1000 else 200)
    (True, True)
    """
    quarter = len(samples) // 4
    return median(samples[-quarter:]), 1.05 * median(samples[quarter : 2 * quarter]) + allowance


def longest_pause(effects: Sequence[int]) -> int:
    """Returns the most seconds in a row without an effect.

    >>> longest_pause([1, 2, 1]), longest_pause([0, 5, 0, 0, 5]), longest_pause([9, 0, 0, 0]), longest_pause([0, 0])
    (0, 2, 3, 2)
    """
    return max((len(list(run)) for has_effect, run in itertools.groupby(effects, bool) if not has_effect), default=0)


@dataclass
class Load:
    name: str
    # Returns the number of effects that its client has seen.
    action: Callable[[], int]
    interval_s: float
    # Well below the planned rate, which a busy machine does not reach.
    min_effects_per_s: float
    threads: int = 1
    effects_by_second: collections.Counter[int] = field(default_factory=collections.Counter)


@dataclass(order=True)
class Poll:
    last_turn: float
    since: int
    client: socket.socket = field(compare=False)


class Polls:
    """Long polls for the next version, which their clients abandon.

    Their lives count in polls, not in seconds. The server's descriptors would otherwise follow the speed of the machine.
    """

    def __init__(self, server: Node, project: str) -> None:
        self.server = server
        self.project = project
        self.version = 1
        self.turn = 0
        self.waiting: list[Poll] = []

    def open_and_abandon(self) -> int:
        client = socket.create_connection(("127.0.0.1", self.server.port + 2))
        path = f"/v1/projects/{self.project}/environments/live/config?since={self.version}&wait=60s"
        client.sendall(f"GET {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {key(self.project)}\r\n\r\n".encode())
        self.turn += 1
        if self.turn % 20 == 0:
            # Waits for the server, so that polls come no faster than it accepts them.
            fetch(self.server.http, "/readyz")
        heapq.heappush(self.waiting, Poll(self.turn + random.uniform(0, 300), self.version, client))
        abandoned = 0
        while self.waiting[0].last_turn < self.turn:
            poll = heapq.heappop(self.waiting)
            with poll.client, suppress(BlockingIOError):
                response = poll.client.recv(1_000, socket.MSG_DONTWAIT)
                version = re.match(rb"HTTP/1.1 200 .*meridian-version: (\d+)\r", response, re.DOTALL)
                assert version and int(version[1]) > poll.since, f"a long poll ended without a newer version: {response!r}"
                self.version = max(self.version, int(version[1]))
            abandoned += 1
        return abandoned


class Churn:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.edge_token = node.run("operator", "create", "edges", "--role", "edge")["token"]
        self.publishes = itertools.count()
        self.guests = itertools.count()
        # One entry for each watch that has ended.
        self.reconnected: list[bool] = []
        self.over = threading.Event()

    def edge(self, name: str) -> Node:
        edge = Node.edge(self.node, self.node.data_dir.with_name(name), self.edge_token)
        edge.variables |= NO_SHEDDING
        return edge

    def publish(self) -> int:
        self.node.publish(f"{WATCHED}/live", document(DOCUMENT_BYTES, next(self.publishes)))
        return 1

    def watch(self, server: Node, project: str) -> int:
        """Returns the number of pushes, which follow the first version."""
        with server.watch(project) as watch:
            # On a busy machine, watches would otherwise start faster than they connect.
            until(lambda: watch.versions() or watch.problems(), "the first version", MAX_DELAY_S, interval_s=0.25)
            self.over.wait(random.uniform(0.5, 20))
            versions, problems = watch.versions(), watch.problems()
        errors = [line for line in problems if not re.match(r"lost \S+: the connection broke", line)]
        assert not errors and versions == sorted(set(versions)), (errors[:1], versions)
        self.reconnected.append(bool(problems))
        return len(versions[1:])

    def guest_edge(self) -> int:
        """Runs an edge on an empty or a used directory, then stops or kills it."""
        turn, edge = next(self.guests), self.edge("guest")
        if turn % 3 == 0:
            shutil.rmtree(edge.data_dir, ignore_errors=True)
        with edge:
            edge.wait_until_ready()
            report(edge.start("get", "quiet/live", token=key("quiet")))
            self.over.wait(random.uniform(1, 6))
            if turn % 2 == 0:
                edge.stop()
        return 1

    @contextmanager
    def readers(self, name: str, server: Node, project: str, polled: str, watches: int) -> Iterator[list[Load]]:
        with running(server.flood(project, rate=100, in_flight=20, interactive=True)) as flood:
            yield [
                Load(f"{name}: reads", partial(served_reads, flood), 5, 25),
                Load(f"{name}: abandoned polls", Polls(server, polled).open_and_abandon, 0.02, 15),
                Load(f"{name}: pushes to watches", partial(self.watch, server, project), 0.5, watches / 40, threads=watches),
            ]


def served_reads(flood: Process) -> int:
    (reads,) = lap([flood])
    # Unsent reads mean a busy machine, not a failure of the server.
    assert unserved(reads) == reads["unsent"], (reads["refusals"], reads["failed"])
    return int(reads["served"]["count"])


def flag_loads(source: Node, servers: dict[str, Node]) -> list[Load]:
    """An operator publishes flagd's flags at the node, and Unleash's at the mirror's source. The agent serves only the latter."""
    node = servers["node"]

    def publish_flagd(on: Values) -> None:
        node.publish(f"{PUBLISHED}/live", flagd_document(on), "flagd")

    def publish_unleash(on: Values) -> None:
        source.publish(f"{MIRRORED}/live", unleash_document(on), "unleash")

    ofrep = {name: Client(servers[name], public_key(PUBLISHED), "flagd") for name in ("node", "edge")}
    frontend = {name: Client(servers[name], public_key(MIRRORED), "unleash") for name in ("node", "edge")}
    frontend["agent"] = Client(servers["agent"], key(MIRRORED), "unleash")
    published = Flags(node, PUBLISHED, publish_flagd, list(ofrep.values()))
    mirrored = Flags(node, MIRRORED, publish_unleash, list(frontend.values()))
    return [
        Load("changes and stops of published flags", published.change, FLAG_INTERVAL_S, 0.05),
        Load("changes and stops of mirrored flags", mirrored.change, FLAG_INTERVAL_S, 0.05),
        *(Load(f"{name}: evaluations by OFREP", partial(published.evaluate, it), 0.4, 5) for name, it in ofrep.items()),
        *(Load(f"{name}: evaluations by Unleash", partial(mirrored.evaluate, it), 0.4, 5) for name, it in frontend.items()),
    ]


def public_key(project: str) -> str:
    return key(project, 1)


def soak(args: argparse.Namespace, results: Results) -> None:
    seconds = round(60 * args.minutes)
    with ExitStack() as stack:
        # A node on a busy machine would shed load, and each refusal is a failure here.
        node = stack.enter_context(cluster(args.binary, NO_SHEDDING, size=1))
        source = stack.enter_context(cluster(args.binary, NO_SHEDDING, size=1))
        node.create([WATCHED, "quiet"], DOCUMENT_BYTES)
        create(node, PUBLISHED, "flagd", flagd_document(Values()))
        create(source, MIRRORED, "unleash", unleash_document(Values()))
        node.run("project", "create", MIRRORED)
        mirror = stack.enter_context(Mirror(node, source, MIRRORED))
        node.run("key", "create", f"{MIRRORED}/live", "--import", "-", stdin=key(MIRRORED))
        for project in PUBLISHED, MIRRORED:
            node.run("key", "create", f"{project}/live", "--public", "--import", "-", stdin=public_key(project))

        churn = Churn(node)
        edge = stack.enter_context(churn.edge("edge"))
        sidecar = stack.enter_context(agent.agent([node]))
        edge.wait_until_ready()
        sidecar.wait_until_ready()
        servers = {"node": node, "edge": edge, "agent": sidecar}
        with (
            churn.readers("node", node, WATCHED, polled="quiet", watches=20) as at_node,
            churn.readers("edge", edge, WATCHED, polled="quiet", watches=20) as at_edge,
            churn.readers("agent", sidecar, MIRRORED, polled=MIRRORED, watches=5) as at_agent,
        ):
            loads = [Load("publishes", churn.publish, PUBLISH_INTERVAL_S, 0.25), Load("guest edges", churn.guest_edge, 1, 1 / 40)]
            loads += [*flag_loads(source, servers), *at_node, *at_edge, *at_agent]
            with applied(loads, churn.over) as failures:
                samples = sample(servers, mirror, seconds)
        for server in sidecar, edge, node:
            server.stop()
    judge_resources(results, samples)
    judge_loads(results, loads, seconds)
    reconnected_percent = 100 * sum(churn.reconnected) / max(1, len(churn.reconnected))
    results.row("watches that lost their connection", reconnected_percent, "%", at_most=MAX_RECONNECTED_PERCENT)
    results.row("failures", len(failures), at_most=0)
    # Includes the child processes, because all have ended.
    results.row("cores that the servers and the load used", sum(os.times()[:4]) / seconds)
    results.details |= {"samples": samples, "failures": failures[:MAX_PRINTED_FAILURES]}


@contextmanager
def applied(loads: Sequence[Load], over: threading.Event) -> Iterator[list[str]]:
    """Runs the loads during the block, and sets `over` at its end. Yields the list of their failures."""
    failures = list[str]()
    counting = threading.Lock()
    began = time.monotonic()

    def act(load: Load) -> None:
        if over.is_set():
            return
        try:
            effects = load.action()
        except Exception as error:  # noqa: BLE001 (an exception would end the load's thread)
            failures.append(f"after {time.monotonic() - began:.0f} s, {load.name}: {error!r}")
            if len(failures) <= MAX_PRINTED_FAILURES:
                print(failures[-1], flush=True)
        else:
            with counting:
                load.effects_by_second[int(time.monotonic() - began)] += effects

    with ExitStack() as stack:
        for load in loads:
            for _ in range(load.threads):
                stack.enter_context(repeating(partial(act, load), load.interval_s))
        stack.callback(over.set)
        yield failures


def sample(servers: dict[str, Node], mirror: Mirror, seconds: int) -> Samples:
    samples: Samples = collections.defaultdict(lambda: collections.defaultdict(list))
    began = time.monotonic()
    for second in range(1, seconds + 1):
        time.sleep(max(0, began + second - time.monotonic()))
        processes = {name: figures(server) for name, server in servers.items()}
        mirror.check_alive()
        # A mirror has no metrics, so its tasks show only in its memory.
        processes["mirror"] = {"MB of memory": own_memory_mb(mirror), "descriptors": mirror.descriptors()}
        for name, values in processes.items():
            for figure, value in values.items():
                samples[figure][name].append(value)
    return samples


def figures(server: Node) -> Figures:
    server.check_alive()
    metrics = server.metrics()
    return {
        "MB of memory": own_memory_mb(server),
        # Only a node has a log.
        "MB of log": metrics.get("meridian_log_bytes", 0) / 1e6,
        "MB in caches": sum(value for name, value in metrics.items() if re.match(r'meridian_cache_bytes\{kind="(?!free)', name))
        / 1e6,
        "descriptors": metrics["process_open_fds"],
        "tasks": metrics["meridian_runtime_tasks"],
        "streams": metrics["meridian_grpc_streams"],
    }


def own_memory_mb(server: Server) -> float:
    """Leaves out the pages of the program's file, because the kernel may drop them at any time, which would hide a leak."""
    return server.memory_mb("RssAnon")


def judge_resources(results: Results, samples: Samples) -> None:
    for figure, series in samples.items():
        results.chart("soak.svg", figure, series)
    for figure, allowance in ALLOWANCES.items():
        for name, values in samples[figure].items():
            last, limit = level(values, allowance)
            results.row(f"{name}: {figure} in the last quarter", last, at_most=limit)


def judge_loads(results: Results, loads: Sequence[Load], seconds: int) -> None:
    """A slow load makes the run inconclusive. A load that has no effect for a minute fails it."""
    pauses = {}
    for load in loads:
        effects = [load.effects_by_second[second] for second in range(seconds)]
        pauses[load.name] = longest_pause(effects)
        excuse = "too little load" if any(effects) else ""
        results.row(load.name, sum(effects), at_least=load.min_effects_per_s * seconds, excuse=excuse)
    idlest = max(pauses, key=pauses.__getitem__)
    results.row(f"most seconds without an effect ({idlest})", pauses[idlest], at_most=MAX_DELAY_S)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=30)
    sys.exit(main(parser, {"soak": soak}, enforce=True))
