"""Ages one node by changes of single flags, and measures what its history costs.

The environments are Statsig projects of 50 to 500 KB, and each gets 1,000 releases. One voter takes all changes, because each
member stores the same. `meridian-baseline`, which must be in the directory of `meridian`, makes them.
"""

import argparse
import json
import math
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path

from harness import Relay, run
from nodes import HIGH_LIMITS, Node, cluster, create, report, spawn, unserved
from polls import project
from results import Results, main

RELEASES = 1_000
GATE_BYTES = 508


def seconds(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def stored_bytes(directory: Path) -> int:
    return sum(path.stat().st_size for path in directory.rglob("*") if path.is_file())


def written_bytes(node: Node) -> int:
    lines = Path(f"/proc/{node.process.pid}/io").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("write_bytes"))


def backup_bytes(node: Node) -> int:
    file = node.data_dir.with_name("backup")
    file.unlink(missing_ok=True)
    node.run("backup", file)
    return file.stat().st_size


@contextmanager
def aged(binary: str, sizes_kb: list[int]) -> Iterator[tuple[Node, list[str]]]:
    """Yields the node and its projects."""
    with cluster(binary, HIGH_LIMITS, size=1) as node:
        names = [f"aged-{number}" for number in range(len(sizes_kb))]
        for seed, (name, size_kb) in enumerate(zip(names, sizes_kb, strict=True)):
            create(node, name, "statsig", project(1_000 * size_kb // GATE_BYTES, seed))
        options = [f"--gates={1_000 * min(sizes_kb) // GATE_BYTES}", f"--writes={(RELEASES - 1) * len(names)}"]
        options += [f"--in-flight={min(2, len(names))}", "--seconds=7200"]
        seen = report(spawn(Path(binary).with_name("meridian-baseline"), "write", *options, node.grpc, *names))
        assert not unserved(seen), seen
        yield node, names


def join_learner(node: Node, results: Results) -> None:
    learner = Node.learner(node, 2, "far")
    with closing(Relay(learner.peer)) as link:
        learner.config["advertise"] = {"peer": link.address}
        began = time.monotonic()
        with learner:
            learner.wait_until_ready()
            results.row("a new learner: ready after", time.monotonic() - began, "s", at_most=10)
            results.row("a new learner: received", link.received_bytes / 1e6, "MB")


def year(args: argparse.Namespace, results: Results) -> None:
    sizes_kb = [50 + 90 * (number % 6) for number in range(args.environments)]
    with aged(args.binary, sizes_kb) as (node, _):
        releases = RELEASES * args.environments
        is_small = releases <= 6_000
        results.row("releases", releases)
        results.row("written for each change", written_bytes(node) / releases / 1e3, "KB", at_most=80)
        results.row("data directory", stored_bytes(node.data_dir) / 1e6, "MB", at_most=70 if is_small else math.inf)
        results.row("memory", node.memory_mb(), "MB", at_most=200 if is_small else math.inf)
        node.end()
        began = time.monotonic()
        node.launch()
        node.wait_until_ready()
        results.row("ready after a kill", time.monotonic() - began, "s", at_most=10)
        began = time.monotonic()
        results.row("a backup", backup_bytes(node) / 1e6, "MB", at_most=releases * 8 / 6_000)
        results.row("a backup: written and verified after", time.monotonic() - began, "s")
        results.row("audit verify", seconds(partial(node.run, "audit", "verify")), "s")
        join_learner(node, results)


def git_bytes(node: Node, environment: str) -> int:
    """The same documents in a repacked repository."""
    with tempfile.TemporaryDirectory() as directory:
        git = partial(run, "git", "-C", directory, "-c", "user.name=bench", "-c", "user.email=bench@example.com")
        git("init")
        for version in range(1, RELEASES + 1):
            Path(directory, "live.json").write_text(node.meridian("get", environment, "--version", version))
            git("add", "live.json")
            git("commit", "--message", f"gate/gate_{version}: change")
        git("gc", "--aggressive")
        return stored_bytes(Path(directory, ".git/objects/pack"))


def one_history(args: argparse.Namespace, results: Results) -> None:
    with aged(args.binary, [320]) as (node, [name]):
        environment = f"{name}/live"
        size_bytes = backup_bytes(node)
        results.row("1,000 releases of 320 KB: a backup", size_bytes / 1e6, "MB")
        results.row("the same beside a repacked git", size_bytes / git_bytes(node, environment), "x", at_most=1.5)
        node.restart()
        node.run("status", "--wait", "healthy")
        history = partial(node.run, "flag", "history", environment, "gate_1")
        results.row("the first flag history after a start", seconds(history), "s")
        term = node.term()
        oldest = json.loads(node.meridian("get", environment, "--version", 1))
        # Otherwise the node has that release at hand.
        node.meridian("get", environment, "--version", RELEASES - 1)
        rollback = partial(node.run, "rollback", environment, "--to", 1)
        results.row("a rollback to the oldest release", seconds(rollback), "s", at_most=0.2)
        assert json.loads(node.meridian("get", environment)) == oldest
        results.row("elections", node.term() - term, at_most=0)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--environments", type=int, default=6)
    sys.exit(main(parser, {"year": year, "history": one_history}, enforce=False))
