"""Measures the size and latency of a scrape with many projects.

Each project has a release, and was read once. Targets: `/metrics` at most 2 MB, and 50 ms at the median.
"""

import argparse
import http.client
import statistics
import sys
import time

from nodes import TOKEN, UNLIMITED, cluster

SCRAPES, MAX_BYTES, MAX_MS = 41, 2_000_000, 50


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("binary")
    parser.add_argument("--projects", type=int, default=10_000)
    args = parser.parse_args()
    names = [f"p{number}" for number in range(args.projects)]
    with cluster(args.binary, UNLIMITED, size=1) as node:
        node.create(names, 16, keys=0)
        reads = http.client.HTTPConnection("127.0.0.1", node.http)
        for name in names:
            get(reads, f"/v1/projects/{name}/environments/live/config", {"authorization": f"Bearer {TOKEN}"})
        seen = {}
        for path in ("/metrics", "/slo"):
            scrapes = http.client.HTTPConnection("127.0.0.1", node.admin)
            took, sizes = [], []
            for _ in range(SCRAPES):
                began = time.monotonic()
                sizes.append(len(get(scrapes, path, {})))
                took.append(1e3 * (time.monotonic() - began))
            seen[path] = max(sizes), statistics.median(took)
            print(f"{path}: {max(sizes)} bytes, {statistics.median(took):.1f} ms at the median, {max(took):.1f} at worst")
    size, median = seen["/metrics"]
    met = size <= MAX_BYTES and median <= MAX_MS
    print("MET" if met else f"MISSED: at most {MAX_BYTES} bytes and {MAX_MS} ms")
    return 0 if met else 1


def get(connection: http.client.HTTPConnection, path: str, headers: dict[str, str]) -> bytes:
    connection.request("GET", path, headers=headers)
    answer = connection.getresponse()
    body = answer.read()
    assert answer.status == 200, (path, answer.status, body)
    return body


if __name__ == "__main__":
    sys.exit(main())
