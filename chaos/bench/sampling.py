"""Compares the node's default request sampling with a fixed ratio.

One large project sends a hundred times as many requests as a hundred small projects together.
Target: a fixed ratio that logs ten requests of each small project needs at least a hundred times as many lines.
"""

import argparse
import collections
import json
import random
import sys

from nodes import UNLIMITED, cluster, report
from results import Results, main

SMALL, SKEW, FIRST, RATE = 100, 100, 10, 20_000


def sampling(args: argparse.Namespace, results: Results) -> None:
    each = args.requests // SKEW // SMALL
    assert each >= FIRST, f"at least {FIRST * SKEW * SMALL} requests"
    settings = {"MERIDIAN_TELEMETRY__LOG_REQUESTS": "true", "MERIDIAN_LOG__FORMAT": "json"}
    names = [f"small-{number}" for number in range(SMALL)]
    with cluster(args.binary, UNLIMITED | settings, size=1) as node:
        node.create(["shop"])
        node.create(names, 16, keys=0)
        node.read(names * each)
        large = 0
        while large < args.requests:
            large += report(node.flood("shop", rate=RATE, in_flight=64, requests=max(args.requests - large, 1_000)))["served"][
                "count"
            ]
        log = [json.loads(line) for line in node.log.read_text().splitlines() if line.startswith("{")]
    reads = [line for line in log if line.get("method") in ("GET config", "meridian.config.v1.ConfigService/GetConfig")]
    lines = collections.Counter(line["project"] for line in reads)
    fewest = min(lines[name] for name in names)
    # The smallest ratio that happens to sample enough requests of each small project.
    pick = random.Random(7)
    needed = max(sorted(pick.random() for _ in range(each))[FIRST - 1] for _ in names)
    by_ratio = needed * (large + each * SMALL)
    results.row(f"lines for {large} requests, and {each} of each of {SMALL} small projects", len(reads))
    results.row("  the fewest of a small project", fewest, at_least=FIRST)
    results.row(f"lines of the fixed ratio {needed:.2f} beside these", by_ratio / len(reads), at_least=100)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--requests", type=int, default=200_000, help="of the large project")
    sys.exit(main(parser, {"sampling": sampling}, enforce=True))
