"""Compares the node's default request sampling with a fixed ratio.

One large project sends a hundred times as many requests as a hundred small projects together.
Target: a fixed ratio that logs ten requests of each small project needs at least a hundred times as many lines.
"""

import argparse
import collections
import http.client
import json
import random
import sys

from nodes import TOKEN, UNLIMITED, cluster, report

SMALL, SKEW, FIRST, RATE = 100, 100, 10, 20_000


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("binary")
    parser.add_argument("--requests", type=int, default=200_000, help="of the large project")
    args = parser.parse_args()
    each = args.requests // SKEW // SMALL
    assert each >= FIRST, f"at least {FIRST * SKEW * SMALL} requests"
    settings = {"MERIDIAN_TELEMETRY__LOG_REQUESTS": "true", "MERIDIAN_LOG__FORMAT": "json"}
    names = [f"small-{number}" for number in range(SMALL)]
    with cluster(args.binary, UNLIMITED | settings, size=1) as node:
        node.create(["shop"])
        node.create(names, 16, keys=0)
        connection = http.client.HTTPConnection("127.0.0.1", node.http)
        for name in names * each:
            connection.request(
                "GET", f"/v1/projects/{name}/environments/live/config", headers={"authorization": f"Bearer {TOKEN}"}
            )
            answer = connection.getresponse()
            answer.read()
            assert answer.status == 200, answer.status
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
    print(
        f"{large} requests of a large project, {each} of each of {SMALL} small ones: {len(reads)} lines, {fewest} or more of each"
    )
    print(
        f"a fixed ratio that shows {FIRST} of each is {needed:.2f}: {by_ratio:.0f} lines, {by_ratio / len(reads):.0f} times as many"
    )
    met = fewest >= FIRST and by_ratio >= 100 * len(reads)
    print("MET" if met else "MISSED: at least 100 times")
    return 0 if met else 1


if __name__ == "__main__":
    sys.exit(main())
