"""Times `flag history` and `flag list` on one node, after many publishes that each change one of many flags."""

import argparse
import json
import random
import sys
import time
from collections.abc import Callable
from typing import Any

from nodes import HIGH_LIMITS, Node, cluster
from results import Results, main

AT = "shop/live"
TARGET_S = 0.3
# No publish but the first changes this flag, so its history reaches back through all releases.
QUIET = "flag-0"
# This many later publishes change the other one. Each line of a history reads two documents for its words.
BUSY = "flag-1"
BUSY_CHANGES = 5


def flag(number: int) -> dict[str, Any]:
    """5,000 of them make a document of 1.2 MB."""
    countries = ["DE", random.Random(number).randbytes(8).hex()]
    targeting = {"if": [{"in": [{"var": "country"}, countries]}, {"fractional": [["on", 10], ["off", 90]]}, "off"]}
    return {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off", "targeting": targeting}


def publish_all(node: Node, flag_count: int, releases: int) -> list[float]:
    """Returns the seconds of each publish."""
    flags = {f"flag-{number}": flag(number) for number in range(flag_count)}
    busy_versions = {releases - step * (releases // (BUSY_CHANGES + 1)) for step in range(1, BUSY_CHANGES + 1)}
    node.run("project", "create", "shop")
    node.run("env", "create", AT)
    seconds = []
    for version in range(1, releases + 1):
        changed = flags[BUSY if version in busy_versions else f"flag-{2 + version % (flag_count - 2)}"]
        changed["defaultVariant"] = "on" if changed["defaultVariant"] == "off" else "off"
        document = json.dumps({"flags": flags})
        began = time.perf_counter()
        node.publish(AT, document, "flagd")
        seconds.append(time.perf_counter() - began)
    return seconds


def time_history(node: Node, name: str, lines: int) -> float:
    began = time.perf_counter()
    releases = node.run("flag", "history", AT, name)["releases"]
    seconds = time.perf_counter() - began
    assert len(releases) == lines, releases
    return seconds


def time_list(node: Node) -> float:
    """Lists until each flag has its last change."""
    began = time.perf_counter()
    while node.run("flag", "list", AT)["last_changes_pending"]:
        pass
    return time.perf_counter() - began


def questions(args: argparse.Namespace, results: Results) -> None:
    with cluster(args.binary, HIGH_LIMITS, size=1) as node:
        seconds = publish_all(node, args.flags, args.releases)
        results.row(f"publish that changes one of {args.flags:,} flags, {args.releases:,} times", seconds, "s")
        asked: dict[str, Callable[[], float]] = {
            "flag history of a flag that never changed": lambda: time_history(node, QUIET, 1),
            f"flag history of a flag with {BUSY_CHANGES} changes": lambda: time_history(node, BUSY, BUSY_CHANGES + 1),
            "flag list": lambda: time_list(node),
        }
        first = {what: ask() for what, ask in asked.items()}
        repeated = {what: [ask() for _ in range(args.rounds)] for what, ask in asked.items()}
        for what, ask in asked.items():
            restarted = []
            for _ in range(args.rounds):
                node.restart()
                restarted.append(ask())
            target_s = TARGET_S if what.startswith("flag history") else float("inf")
            results.row(f"{what}: the first", first[what], "s", at_most=target_s)
            results.row("  repeated", repeated[what], "s", at_most=target_s)
            results.row("  the first after a restart", restarted, "s", at_most=target_s)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--flags", type=int, default=5_000, help="at least 3")
    parser.add_argument("--releases", type=int, default=300, help=f"{BUSY_CHANGES + 2} to 1,000")
    parser.add_argument("--rounds", type=int, default=3)
    sys.exit(main(parser, {"questions": questions}, enforce=True))
