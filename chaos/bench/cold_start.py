"""Measures how soon a lone node serves from its cached disk, after a kill and after a planned stop.

`meridian-baseline`, which must be in the directory of `meridian`, fills 1,000 projects with releases of 1 KiB.
"""

import argparse
import sys
import time
from pathlib import Path

from nodes import HIGH_LIMITS, cluster, report, spawn
from results import Results, main

PROJECTS = [f"filled-{number}" for number in range(1_000)]


def start(args: argparse.Namespace, results: Results) -> None:
    baseline = Path(args.binary).with_name("meridian-baseline")
    with cluster(args.binary, HIGH_LIMITS, size=1) as node:
        node.create(PROJECTS, keys=0)
        while (metrics := node.metrics())["meridian_documents"] < args.releases:
            report(spawn(baseline, "write", "--in-flight=64", "--seconds=1", node.grpc, *PROJECTS))
        results.row("releases", metrics["meridian_documents"])
        results.row("log entries after the snapshot", node.members()[0]["applied_index"] - metrics["meridian_snapshot_index"])
        results.row("memory after publishing", node.memory_mb(), "MB")
        for what, end, at_most in ("a kill", node.end, 3), ("a planned stop", node.stop, 1):
            seconds, memory = [], []
            for _ in range(3):
                end()
                began = time.monotonic()
                node.launch()
                node.wait_until_ready(interval_s=0.01)
                seconds.append(time.monotonic() - began)
                memory.append(node.memory_mb())
            results.row(f"ready after {what}", seconds, "s", at_most=at_most)
            results.row(f"memory after {what}", memory, "MB")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--releases", type=int, default=100_000, help="at least so many")
    sys.exit(main(parser, {"start": start}, enforce=False))
