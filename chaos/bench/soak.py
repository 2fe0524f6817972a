"""Looks for leaks in a node and an edge under constant churn.

The load has publishes, reads, short watches, abandoned long polls, and further edges that start, stop and are killed.
"""

import argparse
import collections
import heapq
import random
import shutil
import socket
import sys
import threading
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from statistics import median

from nodes import CommandError, Node, cluster, document, free_ports, key, lap, repeating, report, running, unserved, until
from results import Results, main

PROJECTS = [f"tenant-{number}" for number in range(4)]
# Small, because the log keeps up to 128 MB in memory, which would look like a leak.
DOCUMENT_BYTES = 2_000
# Documents repeat, because new ones would keep filling the caches.
DOCUMENTS = 32
WATCHES_PER_SERVER = 20
PUBLISH_INTERVAL_S, POLL_INTERVAL_S = 0.5, 0.01
# The metric of each resource, its divisor, and the growth that is always allowed.
RESOURCES = {
    "MB of memory": ("process_resident_memory_bytes", 1e6, 8),
    "descriptors": ("process_open_fds", 1, 16),
    "tasks": ("meridian_runtime_tasks", 1, 16),
    "streams": ("meridian_grpc_streams", 1, None),
}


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


class Churn:
    def __init__(self, node: Node) -> None:
        self.node = node
        self.edge_token = node.run("operator", "create", "edges", "--role", "edge")["token"]
        self.counts = collections.Counter[str]()
        self.failures = collections.deque[str](maxlen=20)
        self.over = threading.Event()

    def count(self, what: str, action: Callable[[], None]) -> None:
        if self.over.is_set():
            return
        try:
            action()
            self.counts[what] += 1
        except (AssertionError, CommandError, OSError) as error:
            self.failures.append(f"{what}: {error!r}")

    def edge(self, name: str) -> Node:
        edge = Node(self.node.binary, self.node.data_dir.with_name(name), "edge", free_ports(3), {})
        edge.config["upstream"] = {"endpoints": [self.node.endpoint], "token": self.edge_token}
        return edge

    def publish(self) -> None:
        turn = self.counts["publishes"]
        self.node.publish(PROJECTS[turn % len(PROJECTS)], document(DOCUMENT_BYTES, turn % DOCUMENTS))

    def watch(self, server: Node) -> None:
        with server.watch(random.choice(PROJECTS)) as watch:
            self.over.wait(random.uniform(0.5, 10))
            versions, problems = watch.versions(), watch.problems()
        assert not problems and versions == sorted(set(versions)), (problems[:1], versions)
        self.counts["pushes"] += len(versions)

    def poll(self, server: Node, waiting: list[tuple[float, socket.socket]]) -> None:
        """Opens a long poll for a project that never changes, and abandons the polls whose time is over."""
        client = socket.create_connection(("127.0.0.1", server.http))
        path = "/v1/projects/quiet/environments/live/config?since=1&wait=60s"
        client.sendall(f"GET {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {key('quiet')}\r\n\r\n".encode())
        heapq.heappush(waiting, (time.monotonic() + random.uniform(0.01, 3), client))
        while waiting and waiting[0][0] < time.monotonic():
            with heapq.heappop(waiting)[1] as client, suppress(BlockingIOError):
                response = client.recv(200, socket.MSG_DONTWAIT)
                raise AssertionError(f"a long poll was answered or closed: {response!r}")

    def guest_edge(self) -> None:
        """Runs an edge on an empty or a used directory, then stops or kills it."""
        turn, edge = self.counts["edges"], self.edge("guest")
        if turn % 3 == 0:
            shutil.rmtree(edge.data_dir, ignore_errors=True)
        with edge:
            until(edge.is_ready, "a guest edge")
            report(edge.start("get", "quiet/live", token=key("quiet")))
            self.over.wait(random.uniform(1, 6))
            if turn % 2 == 0:
                edge.stop()


def soak(args: argparse.Namespace, results: Results) -> None:
    seconds = round(60 * args.minutes)
    with cluster(args.binary, {}, size=1) as node:
        node.create([*PROJECTS, "quiet"], DOCUMENT_BYTES)
        churn = Churn(node)
        with churn.edge("edge") as edge:
            until(edge.is_ready, "the edge")
            samples = sample_under_load(churn, {"node": node, "edge": edge}, seconds)
            edge.stop()
        node.stop()
    for resource, (_, _, allowance) in RESOURCES.items():
        results.chart("soak.svg", resource, samples[resource])
        for name, values in samples[resource].items():
            if allowance:
                last, limit = level(values, allowance)
                results.row(f"{name}: {resource} in the last quarter", last, at_most=limit)
    due = {"publishes": seconds / PUBLISH_INTERVAL_S, "abandoned polls": 2 * seconds / POLL_INTERVAL_S, "edges": seconds / 20}
    for what in (*due, "reads", "watches", "pushes"):
        results.row(what, churn.counts[what], at_least=due.get(what, 2) / 2, excuse="too little load")
    for failure in churn.failures:
        print(failure)
    results.row("failures", len(churn.failures), at_most=0)
    results.details |= {"samples": samples, "failures": list(churn.failures)}


def sample_under_load(churn: Churn, servers: dict[str, Node], seconds: int) -> dict[str, dict[str, list[float]]]:
    """Returns one value per second, by resource and server."""
    samples = {resource: {name: list[float]() for name in servers} for resource in RESOURCES}
    with ExitStack() as stack:

        def repeat(what: str, action: Callable[[], None], interval_s: float) -> None:
            stack.enter_context(repeating(partial(churn.count, what, action), interval_s))

        readers = []
        repeat("publishes", churn.publish, PUBLISH_INTERVAL_S)
        repeat("edges", churn.guest_edge, 1)
        for server in servers.values():
            readers.append(stack.enter_context(running(server.flood(PROJECTS[0], rate=200, interactive=True))))
            repeat("abandoned polls", partial(churn.poll, server, []), POLL_INTERVAL_S)
            for _ in range(WATCHES_PER_SERVER):
                repeat("watches", partial(churn.watch, server), 0.5)
        stack.callback(churn.over.set)
        began = time.monotonic()
        for second in range(1, seconds + 1):
            time.sleep(max(0, began + second - time.monotonic()))
            for name, server in servers.items():
                server.check_alive()
                metrics = server.metrics()
                for resource, (metric, divisor, _) in RESOURCES.items():
                    samples[resource][name].append(metrics[metric] / divisor)
        for reads in lap(readers):
            churn.counts["reads"] += reads["served"]["count"]
            # Unsent reads mean a busy load generator, not a failure of the server.
            if unserved(reads) > reads["unsent"]:
                churn.failures.append(f"reads: {reads['refusals']} {reads['failed']}")
    return samples


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=30)
    sys.exit(main(parser, {"soak": soak}, enforce=True))
