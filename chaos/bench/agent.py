"""Measures an agent with flagd's unmodified provider behind it, in front of three nodes on loopback.

A wait runs from the start of `meridian publish` to the first evaluation with the new value. The publish begins as soon as
the agent's node, a follower, has its fault.
"""

import argparse
import json
import queue
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from harness import ENVIRONMENT, fetch, running, until
from nodes import Node, cluster, document, key
from results import Results, main

PROJECT = "shop"
APPLICATION = Path(__file__).with_name("flagd_app.py")
MAX_WAIT_S = {"killed": 1, "frozen": 5, "cut off": 8}
IDLE_S = 30


class Application:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.changes: queue.Queue[str] = queue.Queue()
        self.imported_at = 0.0
        threading.Thread(target=lambda: list(map(self.changes.put, process.stdout or [])), daemon=True).start()

    def sees(self, value: bool) -> float:
        """Returns the Unix time of the next change, which must be to this value."""
        change = json.loads(self.changes.get(timeout=60))
        assert change["value"] is value, change
        self.imported_at = change["imported_ms"] / 1000
        return float(change["at_ms"]) / 1000


@contextmanager
def application(python: str, endpoint: str) -> Iterator[Application]:
    command = [python, str(APPLICATION), endpoint, key(PROJECT), "new"]
    with running(subprocess.Popen(command, env=ENVIRONMENT, text=True, stdout=subprocess.PIPE)) as process:
        yield Application(process)


def agent(upstreams: list[Node]) -> Node:
    """An agent that prefers the first upstream."""
    endpoints = ",".join(f"http://{it.grpc}" for it in upstreams)
    return Node.agent(upstreams[0], upstreams[0].data_dir.with_name("agent"), key(PROJECT), endpoints)


def publish(leader: Node, is_on: bool) -> None:
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on" if is_on else "off"}
    leader.publish(f"{PROJECT}/live", {"flags": {"new": flag}}, "flagd")


@contextmanager
def shop(binary: str) -> Iterator[tuple[Node, Node]]:
    """Yields the leader and a follower of a cluster with an environment and its key."""
    with cluster(binary, {}) as leader:
        leader.run("project", "create", PROJECT)
        leader.run("env", "create", f"{PROJECT}/live")
        leader.run("key", "create", f"{PROJECT}/live", "--import", "-", stdin=key(PROJECT))
        yield leader, next(node for node in leader.cluster.nodes if node is not leader)


@contextmanager
def fault(name: str, node: Node, leader: Node) -> Iterator[None]:
    with ExitStack() as stack:
        if name == "killed":
            node.end()
        elif name == "frozen":
            node.process.send_signal(signal.SIGSTOP)
        else:
            stack.enter_context(running(leader.start("drill", "peer-cut", node.config["node_id"], "--yes", "--force")))
            until(lambda: node.metrics()["meridian_staleness_seconds"] > 0.7, "the cut", interval_s=0.05)
        yield


def failover(args: argparse.Namespace, results: Results) -> None:
    for name, max_wait_s in MAX_WAIT_S.items():
        waits = []
        for _ in range(args.rounds):
            with shop(args.binary) as (leader, follower), agent([follower, *leader.cluster.nodes]) as sidecar:
                publish(leader, False)
                sidecar.wait_until_ready()
                with application(args.python, sidecar.grpc) as app:
                    app.sees(False)
                    with fault(name, follower, leader):
                        # A cut shows only after a while, which belongs to the wait.
                        began = time.time() - (follower.metrics()["meridian_staleness_seconds"] if name == "cut off" else 0)
                        publish(leader, True)
                        waits.append(app.sees(True) - began)
        results.row(f"its node is {name}: a publish arrives, longest of {args.rounds}", max(waits), "s", at_most=max_wait_s)


def restart(args: argparse.Namespace, results: Results) -> None:
    with shop(args.binary) as (leader, _):
        publish(leader, True)
        sidecar = agent(leader.cluster.nodes)
        with sidecar:
            sidecar.wait_until_ready()
        for node in leader.cluster.nodes:
            node.end()
        serves, evaluates = [], []
        for _round in range(args.rounds):
            began = time.time()
            with sidecar:
                sidecar.wait_until_ready(interval_s=0.005)
                serves.append(time.time() - began)
                with application(args.python, sidecar.grpc) as app:
                    # Python's imports do not count, because they alone take over a second on a slow machine.
                    evaluated_at = app.sees(True)
                    evaluates.append(serves[-1] + evaluated_at - app.imported_at)
    results.row("all nodes are dead: a new agent serves", serves, "s")
    results.row("all nodes are dead: a new application has the last flags", evaluates, "s", at_most=1)


def delay(args: argparse.Namespace, results: Results) -> None:
    with shop(args.binary) as (leader, follower), agent([follower]) as sidecar:
        publish(leader, False)
        sidecar.wait_until_ready()
        with application(args.python, follower.grpc) as direct, application(args.python, sidecar.grpc) as behind:
            added_ms = []
            for number in range(102):
                value = number % 2 == 1
                added_ms.append((behind.sees(value) - direct.sees(value)) * 1000)
                publish(leader, not value)
    # The first values come with the start.
    results.row("time that the agent adds from publish to evaluation", added_ms[1:], "ms", at_most=5)


def idle(args: argparse.Namespace, results: Results) -> None:
    with shop(args.binary) as (leader, _), agent(leader.cluster.nodes) as sidecar:
        if args.statsig:
            leader.run("publish", f"{PROJECT}/live", args.statsig, "--format", "statsig")
        else:
            leader.publish(f"{PROJECT}/live", document(432_000))
        sidecar.wait_until_ready()
        with sidecar.watch(PROJECT) as watch:
            until(watch.versions, "the document")
            if args.statsig:
                fetch(sidecar.http, f"/v2/download_config_specs/{key(PROJECT)}.json")
            before_s = sidecar.cpu_seconds()
            time.sleep(IDLE_S)
            results.row("idle: share of a core", (sidecar.cpu_seconds() - before_s) / IDLE_S * 100, "%", at_most=1)
            # The bound is what docs/operations/sizing.md tells an operator to request.
            results.row("idle: resident memory", sidecar.memory_mb(), "MB", aim=40, at_most=48 * 2**20 / 1e6)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--python", required=True, help="an interpreter with flagd's provider")
    parser.add_argument("--statsig", metavar="FILE", help="the project of the idle agent; default: 432 KB of JSON")
    parser.add_argument("--rounds", type=int, default=5)
    sys.exit(main(parser, {"failover": failover, "restart": restart, "delay": delay, "idle": idle}, enforce=True))
