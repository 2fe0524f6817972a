"""Measures the size and latency of a scrape with many projects.

Each project has a release, and was read once. Targets: `/metrics` at most 2 MB, and 50 ms at the median.
"""

import argparse
import math
import sys
import time

from harness import fetch
from nodes import UNLIMITED, cluster
from results import Results, main

SCRAPES, MAX_BYTES, MAX_MS = 41, 2_000_000, 50


def scrapes(args: argparse.Namespace, results: Results) -> None:
    names = [f"p{number}" for number in range(args.projects)]
    with cluster(args.binary, UNLIMITED, size=1) as node:
        node.create(names, 16, keys=0)
        node.read(names)
        for path, max_bytes, max_ms in ("/metrics", MAX_BYTES, MAX_MS), ("/slo", math.inf, math.inf):
            took, sizes = [], []
            for _ in range(SCRAPES):
                began = time.monotonic()
                sizes.append(len(fetch(node.admin, path).encode()))
                took.append(1e3 * (time.monotonic() - began))
            results.row(f"{path}: size", max(sizes), "B", at_most=max_bytes)
            results.row(f"{path}: time", took, "ms", at_most=max_ms)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--projects", type=int, default=10_000)
    sys.exit(main(parser, {"scrapes": scrapes}, enforce=True))
