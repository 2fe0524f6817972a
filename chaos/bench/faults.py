"""Measures what a costly flag takes from another project, and what the review of flags adds to a publish."""

import argparse
import http.client
import itertools
import json
import re
import statistics
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

from evaluation import SETTINGS, USER, features, flag_set
from nodes import Node, cluster, create
from results import Figures, Results, in_turns, main, ratios

FLAGS = "/ofrep/v1/evaluate/flags"
CLIENTS = 16
MANY_FLAGS = 5_000
PUBLISHES = 10


def costly_set() -> str:
    """Each flag exceeds a bound: that of the steps, of the arena, or of a value's depth."""
    accumulator = {"var": "accumulator"}
    bodies = [[accumulator, accumulator], {"cat": [accumulator, accumulator]}, [[[[accumulator]]]]]
    rules = [{"reduce": [{"var": "items"}, body, "a"]} for body in bodies * 10]
    flag = {"state": "ENABLED", "variants": {"on": True}, "defaultVariant": "on"}
    return json.dumps({"flags": {f"flag-{index}": flag | {"targeting": rule} for index, rule in enumerate(rules)}})


def repeat(node: Node, key: str, path: str, body: str | None, seconds: int) -> list[tuple[int, float]]:
    """Returns the status and the milliseconds of each request."""
    answers, end = [], time.perf_counter() + seconds
    with closing(http.client.HTTPConnection(node.http)) as connection:
        while (began := time.perf_counter()) < end:
            connection.request("POST" if body else "GET", path, body and body.encode(), {"authorization": f"Bearer {key}"})
            response = connection.getresponse()
            response.read()
            answers.append((response.status, 1e3 * (time.perf_counter() - began)))
    return answers


def neighbour(args: argparse.Namespace, results: Results) -> None:
    with cluster(args.binary, SETTINGS, size=1) as node:
        idle_mb = node.memory_mb()
        costly = create(node, "shop", "flagd", costly_set())
        ordinary = create(node, "blog", "flagd", flag_set(1_000))
        context = json.dumps({"context": {"items": [1] * 5_000}})
        loads = {
            "evaluations of 1,000 flags": (FLAGS, USER),
            "evaluations of one flag": (f"{FLAGS}/flag-7", USER),
            "polls": ("/v1/projects/blog/environments/live/config", None),
        }
        with ThreadPoolExecutor(CLIENTS + len(loads)) as pool:
            floods = [pool.submit(repeat, node, costly, FLAGS, context, args.seconds) for _ in range(CLIENTS)]
            others = {what: pool.submit(repeat, node, ordinary, *load, args.seconds) for what, load in loads.items()}
        statuses = Counter(status for flood in floods for status, _ in flood.result())
        results.row("the costly project: answers with an error for each flag", statuses[200], at_least=1)
        results.row("  refusals with 503", statuses[503])
        for what, other in others.items():
            answers = other.result()
            results.row(f"the other project: {what}", len(answers))
            results.row("  failed", sum(status not in (200, 304) for status, _ in answers), at_most=0)
            results.row("  p99", statistics.quantiles((ms for _, ms in answers), n=100)[-1], "ms")
        results.row("growth of the node's memory, at its peak", node.memory_mb("VmHWM") - idle_mb, "MB", at_most=100)


class Publisher:
    """Changes one of many flags with each publish."""

    def __init__(self, node: Node, document_format: str) -> None:
        self.node = node
        self.command = ("publish", f"{document_format}/live", "-", "--format", document_format)
        document = (flag_set if document_format == "flagd" else features)(MANY_FLAGS)
        # Equal flags would share one review.
        self.numbers = itertools.count()
        self.document = re.sub('"team"', lambda _: f'"team-{next(self.numbers)}"', document)
        create(node, document_format, document_format, self.document)

    def measure(self, *, is_reviewed: bool) -> Figures:
        """After a dry run the leader has the document's review, so the publish then takes as long as without one."""
        times = []
        for _ in range(PUBLISHES):
            document = self.document.replace('"team-0"', f'"team-{next(self.numbers)}"')
            if is_reviewed:
                self.node.run(*self.command, "--validate-only", stdin=document)
            began = time.perf_counter()
            self.node.run(*self.command, stdin=document)
            times.append(1e3 * (time.perf_counter() - began))
        return {"ms": statistics.median(times)}


def publishes(args: argparse.Namespace, results: Results) -> None:
    with cluster(args.binary, SETTINGS, size=1) as node:
        for document_format in ("flagd", "unleash"):
            measure = Publisher(node, document_format).measure
            seen = in_turns(
                args.rounds, {"with": partial(measure, is_reviewed=False), "without": partial(measure, is_reviewed=True)}
            )
            results.row(f"{document_format}: publish of {MANY_FLAGS:,} flags, of which one has changed", seen["with", "ms"], "ms")
            results.row("  beside one without the review", ratios(seen["with", "ms"], seen["without", "ms"]), "x", at_most=2)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=30, help="length of the costly project's load")
    sys.exit(main(parser, {"neighbour": neighbour, "publishes": publishes}, enforce=True))
