#!/usr/bin/env python3
"""Runs the tests as the README does, and tells tests that always fail from tests that fail at times.

suite.py             repeats each failed test alone. Prints FLAKY if it passes then; otherwise the suite fails
suite.py --times 10  runs the suite 10 times beside two busy loops. Prints each run's result and what its failed tests said,
                     and lists what failed how often. All output of a failed run stays in target/flaky
"""

import argparse
import os
import re
import signal
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple, TextIO

SUITE = ["cargo", "test", "--workspace", "--locked", "--no-fail-fast"]
# A test program that prints nothing for so long hangs. It is killed, and counts as failed.
SILENCE_S = 600
BUSY_LOOP = ["sh", "-c", "while kill -0 $PPID 2>/dev/null; do :; done"]
LOGS = Path(__file__).resolve().parent.parent / "target/flaky"
# What a test program prints about its failed tests, and what cargo prints about a program that crashed.
FAILURE_REPORT = re.compile(r"(?ms)^failures:$.*?^test result: .*?$|^  process didn't exit successfully: .*?$")


class Failure(NamedTuple):
    target: str
    """As cargo selects it, such as `--test e2e`."""
    test: str
    """Empty if the program did not say which test failed."""

    def __str__(self) -> str:
        return f"{self.target} {self.test}".rstrip()


class Result(NamedTuple):
    code: int
    passed: int
    failures: list[Failure]


def run(output: TextIO, *arguments: str) -> Result:
    """Runs cargo, and copies what it prints to `output` as it comes."""
    total, failures = 0, []
    names: list[str] = []
    failed = 0
    with subprocess.Popen(
        [*SUITE, *arguments], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace"
    ) as cargo:

        def kill_programs(*_: object) -> None:
            for children in Path(f"/proc/{cargo.pid}/task").glob("*/children"):
                for child in children.read_text().split():
                    print(f"process {child} has printed nothing for {SILENCE_S} s, and is killed", file=output, flush=True)
                    os.kill(int(child), signal.SIGKILL)

        signal.signal(signal.SIGALRM, kill_programs)
        for line in cargo.stdout or []:
            signal.alarm(SILENCE_S)
            print(line, end="", file=output, flush=True)
            if name := re.search(r"test (\S+)(?: - should panic)? \.\.\. FAILED$", line):
                names.append(name[1])
            elif result := re.match(r"test result: \w+\. (\d+) passed; (\d+) failed", line):
                total, failed = total + int(result[1]), int(result[2])
            elif target := re.match(r"error: (?:doc)?test failed, to rerun pass `(?:-p \S+ )?(.+)`", line):
                # A program that crashed, or whose lines were torn, has not named every test that failed.
                known = names if names and len(names) == failed else [""]
                failures += [Failure(target[1], name) for name in known]
                names, failed = [], 0
        signal.alarm(0)
    return Result(cargo.returncode, total, failures)


def passes_alone(failure: Failure) -> bool:
    # The summary of .ci/run counts these lines.
    print(f"\n== once more, alone: {failure}", flush=True)
    only = ["--", "--exact", failure.test] if failure.test else []
    result = run(sys.stdout, *failure.target.split(), *only)
    return result.code == 0 and (result.passed > 0 or not failure.test)


def check() -> int:
    """Runs the suite once, and repeats what failed until something fails again."""
    result = run(sys.stdout)
    for failure in result.failures:
        if not passes_alone(failure):
            print(f"\nFAILED {failure}", flush=True)
            return 1
        print(f"\nFLAKY {failure}", flush=True)
    return 0 if result.failures else result.code


def run_logged(name: str) -> Result:
    """Runs the suite, and prints its result. Keeps the log only if the run fails or is interrupted."""
    LOGS.mkdir(parents=True, exist_ok=True)
    log = LOGS / time.strftime("%Y%m%d-%H%M%S.log")
    began = time.monotonic()
    with log.open("w") as output:
        result = run(output)
    seconds = time.monotonic() - began
    print(f"{name}: {result.passed} passed, {len(result.failures)} failed, in {seconds:.0f} s", flush=True)
    if result.code == 0:
        log.unlink()
        return result
    for report in FAILURE_REPORT.findall(log.read_text()):
        print(report)
    print(f"FAILED {name}: all its output is in {log}", flush=True)
    return result


def count(times: int) -> int:
    """Runs the suite so often on a busy machine, and lists what failed."""
    # The busy loops would only slow the compiler down.
    if code := subprocess.call([*SUITE, "--no-run", "--quiet"]):
        return code
    busy = [subprocess.Popen(BUSY_LOOP) for _ in range(2)]
    try:
        results = [run_logged(f"run {number} of {times}") for number in range(1, times + 1)]
    finally:
        for loop in busy:
            loop.kill()
            loop.wait()
    clean = sum(result.code == 0 for result in results)
    print(f"\n== {clean} of {times} runs passed beside two busy loops")
    failed = Counter(failure for result in results for failure in result.failures)
    for failure, often in failed.most_common():
        print(f"{often} failed  {failure}")
    return 0 if clean == times else 1


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--times", type=int, help="run the suite so often beside two busy loops")
    times = parser.parse_args().times
    sys.exit(count(times) if times else check())
