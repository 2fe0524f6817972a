"""Measures one node with many environments, each with its own large Statsig project.

- scale: the memory of an environment, and the processor time of a read among five times as many. Needs 16 GB of memory.
- limit: all are published, polled and evaluated under a memory limit that the kernel enforces. Needs a control group.
"""

import argparse
import json
import os
import random
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from unittest import SkipTest

from nodes import NO_SHEDDING, Node, cluster, create, key
from results import Figures, Results, in_turns, main, ratios
from sizing import specs_path, statsig_project
from uptime import evaluate_statsig, read

READS: dict[str, Callable[[Node, str], object]] = {
    "a download with gzip": lambda node, name: read(node, specs_path(name), {"accept-encoding": "gzip"}),
    "a plain download": lambda node, name: read(node, specs_path(name), {}),
    "an evaluation": lambda node, name: evaluate_statsig(node, key(name)),
}
CLIENTS = 4
# The allocator returns freed memory after a second.
SETTLING_S = 3


def fill(node: Node, text: str, count: int) -> list[str]:
    """Returns the new projects. Their documents differ in one salt, so they share nothing."""
    salt = next(iter(json.loads(text)["feature_gates"].values()))["salt"]
    names = [f"team-{number}" for number in range(count)]
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(lambda name: create(node, name, "statsig", text.replace(salt, name)), names))
    return names


def failed_reads(node: Node, names: Sequence[str], kind: str) -> int:
    with ThreadPoolExecutor(CLIENTS) as pool:
        reads = [pool.submit(READS[kind], node, name) for name in random.sample(names, len(names))]
    errors = [error for it in reads if (error := it.exception())]
    if errors:
        print(f"{kind} fails: {errors[0]!r}", file=sys.stderr)
    return len(errors)


def read_times_ms(node: Node, names: Sequence[str], count: int) -> Figures:
    times_ms = {}
    for kind, ask in READS.items():
        began = node.cpu_seconds()
        for name in random.sample(names, count):
            ask(node, name)
        times_ms[kind] = 1e3 * (node.cpu_seconds() - began) / count
    return times_ms


def scale(args: argparse.Namespace, results: Results) -> None:
    contenders: dict[str, Callable[[], Figures]] = {}
    with ExitStack() as stack:
        for count in args.environments, 5 * args.environments:
            title = f"{count} environments"
            node = stack.enter_context(cluster(args.binary, NO_SHEDDING, size=1))
            names = fill(node, statsig_project(args), count)
            node.restart()
            time.sleep(SETTLING_S)
            results.row(f"{title}: memory after a start", node.memory_mb(), "MB")
            for kind in READS:
                assert not failed_reads(node, names, kind)
                time.sleep(SETTLING_S)
                results.row(f"{title}: memory after {kind} of each", node.memory_mb(), "MB")
            for name, value in node.metrics().items():
                if name.startswith("meridian_cache_bytes") and value:
                    results.row(f"{title}: {name}", value / 1e6, "MB")
            contenders[title] = partial(read_times_ms, node, names, args.environments)
        times_ms = in_turns(5, contenders)
    few, many = contenders
    for kind in READS:
        results.row(f"{few}: processor time of {kind}", times_ms[few, kind], "ms")
        slowdown = ratios(times_ms[many, kind], times_ms[few, kind])
        results.row(f"{many}: the same, beside {few}", slowdown, "x", aim=1.25, at_most=1.5)


@contextmanager
def memory_group(limit_bytes: int) -> Iterator[list[str]]:
    """Makes a control group below that of this process. Yields the words that start a program in it."""
    with ExitStack() as stack:
        try:
            own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
            if "memory" in own:
                parent = f"/sys/fs/cgroup/memory{own['memory']}"
                settings = {"memory.limit_in_bytes": limit_bytes, "memory.swappiness": 0}
            else:
                parent = f"/sys/fs/cgroup{own['']}"
                settings = {"memory.max": limit_bytes, "memory.swap.max": 0}
            group = Path(parent, f"meridian-bench-{os.getpid()}")
            group.mkdir()
            stack.callback(group.rmdir)
            for name, value in settings.items():
                # Creates no file, because an ordinary one would limit nothing.
                with (group / name).open("r+") as file:
                    file.write(str(value))
        except (OSError, KeyError) as error:
            raise SkipTest(f"the part `limit` cannot make a control group for memory: {error}") from error
        yield ["sh", "-c", 'echo $$ >"$0" && exec "$@"', str(group / "cgroup.procs")]


def limit(args: argparse.Namespace, results: Results) -> None:
    title = f"{args.environments} environments in {args.limit_mib} MiB"
    with memory_group(args.limit_mib << 20) as launcher, cluster(args.binary, NO_SHEDDING, size=1, launcher=launcher) as node:
        names = fill(node, statsig_project(args), args.environments)
        results.row(f"{title}: failed reads", sum(failed_reads(node, names, kind) for kind in 2 * [*READS]), at_most=0)
        is_killed = node.process.poll() is not None
        results.row(f"{title}: kills", int(is_killed), at_most=0)
        if not is_killed:
            for kind, time_ms in read_times_ms(node, names, len(names)).items():
                results.row(f"{title}: processor time of {kind}", time_ms, "ms")
            results.row(f"{title}: most memory", node.memory_mb("VmHWM"), "MB")
            results.row(f"{title}: warnings of doctor", node.call("doctor", code=None).stdout.count("limits.cache_bytes"))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--environments", type=int, default=300)
    parser.add_argument("--limit-mib", type=int, default=512)
    parser.add_argument("--document", type=Path, help="a Statsig project; default: a generated one")
    sys.exit(main(parser, {"scale": scale, "limit": limit}, enforce=True))
