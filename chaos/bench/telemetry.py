"""Measures the cost of request metrics and of tracing, in instructions per fetch.

Valgrind counts them, because timing noise on a shared machine exceeds the effect. Each configuration runs equally long at a
low and at a high rate, and the difference is the cost of fetches. Targets: metrics at most 1.02 times, tracing at most 1.03.
"""

import argparse
import http.server
import re
import sys
import tempfile
import threading

from harness import require
from nodes import UNLIMITED, cluster, report
from results import Results, main

# Reads a second. Under valgrind a node is some fifty times slower.
FEW, MANY = 40, 400
TARGETS = {"counting": ("plain", 1.02), "tracing": ("counting", 1.03)}


class Collector(http.server.BaseHTTPRequestHandler):
    """Accepts and discards spans."""

    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        self.send_response(200)
        self.send_header("content-length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def run(binary: str, directory: str, settings: dict[str, str], rate: int, seconds: int) -> tuple[int, int]:
    """Returns the number of fetches served, and the node's instructions from start to exit."""
    valgrind = ["valgrind", "--tool=callgrind", f"--callgrind-out-file={directory}/callgrind"]
    with cluster(binary, UNLIMITED | settings, size=1, launcher=valgrind) as node:
        node.create(["shop"])
        seen = report(node.flood("shop", rate=rate, duration=f"{seconds}s"))
        node.stop()
        log = node.log.read_text()
    assert seen["served"]["count"] > 0.9 * rate * seconds, seen
    collected = re.search(r"Collected : (\d+)", log)
    assert collected, log
    return seen["served"]["count"], int(collected[1])


def cost(args: argparse.Namespace, results: Results) -> None:
    require("valgrind")
    collector = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Collector)
    threading.Thread(target=collector.serve_forever, daemon=True).start()
    kinds: dict[str, dict[str, str]] = {
        "plain": {"MERIDIAN_METRICS__REQUESTS": "false"},
        "counting": {},
        "tracing": {
            "MERIDIAN_TELEMETRY__OTLP_URL": f"http://127.0.0.1:{collector.server_port}",
            "MERIDIAN_TELEMETRY__OTLP_PROTOCOL": "http",
            "MERIDIAN_TELEMETRY__LOG_REQUESTS": "true",
        },
    }
    takes = {}
    with tempfile.TemporaryDirectory() as directory:
        for name, settings in kinds.items():
            (few, less), (many, more) = (run(args.binary, directory, settings, rate, args.seconds) for rate in (FEW, MANY))
            takes[name] = (more - less) / (many - few)
            results.row(f"{name}: instructions for a fetch", takes[name])
    for name, (beside, most) in TARGETS.items():
        results.row(f"{name} beside {beside}", 100 * takes[name] / takes[beside], "%", at_most=100 * most)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=12, help="of each run")
    sys.exit(main(parser, {"cost": cost}, enforce=True))
