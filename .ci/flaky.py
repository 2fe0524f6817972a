#!/usr/bin/env python3
"""Runs the tests while it pauses their nodes, and lists the tests that fail.

A pause stands for a slow machine, which must change no verdict. The seed fixes the times and the lengths of the pauses.
The node that a pause meets also depends on how far the tests have come. A failed run's output stays in target/flaky.

example: flaky.py --times 3 --seed 7 --test e2e drills::
"""

import argparse
import os
import random
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
LOGS = ROOT / "target/flaky"
SUITE = ["cargo", "test", "--workspace", "--locked", "--no-fail-fast"]
# The pattern also names the programs that the default suite leaves out.
ALL_PROGRAMS = ["--lib", "--bins", "--test", "*"]
MAX_GAP_S = 1.0
# The nodes of a test that runs alone, or that freezes them itself, have this variable.
NO_PAUSES = b"FLAKY_NO_PAUSES=1"
FAILED_TEST = re.compile(r"(?m)^---- (\S+) stdout ----$")


def read(path: str | Path) -> bytes:
    """Reads a file of /proc, whose process may have ended."""
    try:
        return Path(path).read_bytes()
    except OSError:
        return b""


def descendants(pid: int) -> Iterator[int]:
    with suppress(OSError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            for child in map(int, read(thread / "children").split()):
                yield child
                yield from descendants(child)


def may_pause(pid: int) -> bool:
    is_node = re.match(rb"[^\0]*meridian\0(serve|edge|agent)\0", read(f"/proc/{pid}/cmdline")) is not None
    is_running = re.search(rb"State:\t[RSD]", read(f"/proc/{pid}/status")) is not None
    return is_node and is_running and NO_PAUSES not in read(f"/proc/{pid}/environ").split(b"\0")


def pause(pid: int, seconds: float) -> None:
    # Signals go through a descriptor, because a test may kill the node, and another process may then get its id.
    with suppress(ProcessLookupError), os.fdopen(os.pidfd_open(pid)) as node:
        try:
            signal.pidfd_send_signal(node.fileno(), signal.SIGSTOP)
            time.sleep(seconds)
        finally:
            signal.pidfd_send_signal(node.fileno(), signal.SIGCONT)


def run(command: list[str], seed: int, max_pause_s: float) -> list[str]:
    """Runs the tests once, and returns what has failed."""
    chance = random.Random(seed)
    log = LOGS / f"{time.strftime('%Y%m%d-%H%M%S')}-seed-{seed}.log"
    began = time.monotonic()
    pauses = 0
    with log.open("w") as output, subprocess.Popen(command, cwd=ROOT, stdout=output, stderr=output) as tests:
        while tests.poll() is None:
            time.sleep(chance.uniform(0, MAX_GAP_S))
            seconds = chance.uniform(0, max_pause_s)
            place = chance.random()
            if nodes := sorted(filter(may_pause, descendants(tests.pid))):
                pause(nodes[int(place * len(nodes))], seconds)
                pauses += 1
    text = log.read_text(errors="replace")
    passed = sum(map(int, re.findall(r"(?m)^test result: \w+\. (\d+) passed", text)))
    print(f"seed {seed}: {passed} passed in {time.monotonic() - began:.0f} s, with {pauses} pauses", flush=True)
    if tests.returncode == 0 and passed > 0:
        log.unlink()
        return []
    print(f"FAILED with --seed {seed}: the output is in {log}", flush=True)
    return FAILED_TEST.findall(text) or ["a test program has crashed, or no test has run"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("filter", nargs="?", default="", help="run only the tests whose names contain this")
    parser.add_argument("--test", metavar="PROGRAM", help="run only this test program, such as e2e")
    parser.add_argument("--times", type=int, default=1, help="the number of runs (default: 1)")
    parser.add_argument("--seed", type=int, default=1, help="of the first run; each run takes the next (default: 1)")
    parser.add_argument("--max-pause", type=float, default=2.5, metavar="SECONDS", help="(default: 2.5)")
    args = parser.parse_args()
    if args.times < 1 or args.max_pause < 0:
        parser.error("--times must be at least 1, and --max-pause at least 0")
    command = [*SUITE, "--test", args.test] if args.test else [*SUITE, *ALL_PROGRAMS]
    if code := subprocess.call([*command, "--no-run", "--quiet"], cwd=ROOT):
        return code
    LOGS.mkdir(parents=True, exist_ok=True)
    # The default action would leave a node paused for ever.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    runs = [run([*command, "--", args.filter], args.seed + number, args.max_pause) for number in range(args.times)]
    print(f"\n== {runs.count([])} of {args.times} runs passed")
    for test, often in Counter(test for failed in runs for test in failed).most_common():
        print(f"{often} failed  {test}")
    return int(any(runs))


if __name__ == "__main__":
    sys.exit(main())
