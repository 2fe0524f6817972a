"""Counts a node's instructions for an unchanged poll, a fetch, a delivery and a write, with callgrind. Needs valgrind.

A count is the difference between a large and a small load of the same duration, divided by their difference in size.
That keeps the node's idle work and the publishes out. The targets leave out SHA-256, because valgrind hides the
processor's instructions for it.
"""

import argparse
import itertools
import json
import math
import re
import shutil
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from harness import TOKEN, fetch, require
from nodes import Node, cluster, create, document, report, unserved
from polls import GZIP, edited, project
from results import Results, main
from sizing import SETTINGS, Clients, Poller, bearer, config_path, specs_path, unchanged_specs_path, watcher

POLLERS, POLLS_EACH = 200, 25
FETCHES, FEW_FETCHES = 4_000, 100
WATCHERS, FEW_WATCHERS, PUBLISHES = 500, 10, 10
WRITES = 5
CALLGRIND = "valgrind --tool=callgrind --instr-atstart=no --fair-sched=yes --compress-strings=no --compress-pos=no"
SHA_256 = re.compile(r"sha2::sha256|sha256_block")


@dataclass
class Count:
    total: int = 0
    sha_256: int = 0


def read_count(dump: Path) -> Count:
    count = Count()
    is_sha_256 = is_call = False
    for line in dump.read_text().splitlines():
        if line.startswith("fn="):
            is_sha_256 = bool(SHA_256.search(line))
        # The line after `calls=` repeats the cost of the called function.
        elif line[:1].isdigit() and not is_call:
            cost = int(line.split()[1])
            count.total += cost
            count.sha_256 += cost * is_sha_256
        is_call = line.startswith("calls=")
    return count


@dataclass
class Callgrind:
    node: Node
    dumps: Path
    keep: Path | None

    def control(self, option: str) -> None:
        subprocess.run(["callgrind_control", option, str(self.node.process.pid)], capture_output=True, check=True)

    @contextmanager
    def instrumented(self) -> Iterator[None]:
        self.control("--instr=on")
        yield
        self.control("--instr=off")

    def count(self, name: str, load: Callable[[], None], at_least_s: float = 0) -> tuple[Count, float]:
        """Also returns how long the load took."""
        self.control("--zero")
        began = time.monotonic()
        load()
        took_s = time.monotonic() - began
        time.sleep(max(0, at_least_s - took_s))
        self.control("--dump")
        [dump] = self.dumps.glob("out.*")
        count = read_count(dump)
        if self.keep:
            self.keep.mkdir(parents=True, exist_ok=True)
            shutil.copy(dump, self.keep / f"{name}.callgrind")
        dump.unlink()
        return count, took_s

    def difference(self, name: str, large: Callable[[], None], small: Callable[[], None]) -> Count:
        # The first run has valgrind translate the code, and fills the node's caches.
        small()
        more, took_s = self.count(f"{name}-large", large)
        less, _ = self.count(f"{name}-small", small, took_s)
        if less.total > more.total / 2:
            raise ValueError(f"idle work hides the load, with {less.total} of {more.total} instructions: use a `dist` build")
        return Count(more.total - less.total, more.sha_256 - less.sha_256)


@contextmanager
def under_callgrind(args: argparse.Namespace, projects: dict[str, tuple[str, str]]) -> Iterator[Callgrind]:
    """`projects` has a format and a document for each name."""
    require("valgrind")
    # Pages poll too, and their headers cost instructions.
    settings = SETTINGS | {"MERIDIAN_HTTP__ALLOWED_ORIGINS": "*"}
    with tempfile.TemporaryDirectory() as dumps, cluster(args.binary, settings, size=1) as node:
        for name, (document_format, text) in projects.items():
            create(node, name, document_format, text)
        node.command[:0] = [*CALLGRIND.split(), f"--callgrind-out-file={dumps}/out"]
        node.restart()
        yield Callgrind(node, Path(dumps), args.keep)
        # A killed valgrind leaves its pipes behind.
        node.stop()


def rows(results: Results, what: str, count: Count, size: int, at_most: float = math.inf, doubt: str = "") -> None:
    results.row(f"{what}: instructions", count.total / size)
    results.row(f"{what}: without SHA-256", (count.total - count.sha_256) / size, at_most=at_most, doubt=doubt)


def polls(args: argparse.Namespace, results: Results) -> None:
    def measure(name: str, what: str, path: str, headers: dict[str, str]) -> None:
        def poll(times: int) -> None:
            for _ in range(times):
                clients.poll(pollers)

        with Clients() as clients:
            pollers = clients.open(POLLERS, partial(Poller, node, path, headers))
            with callgrind.instrumented():
                count = callgrind.difference(name, partial(poll, 1 + POLLS_EACH), partial(poll, 1))
        assert all(len(poller.body) < 100 for poller in pollers), "the node has sent the document"
        rows(results, what, count, POLLERS * POLLS_EACH, 19_000)

    with under_callgrind(args, {"polled": ("statsig", project())}) as callgrind:
        node = callgrind.node
        measure("statsig", "unchanged poll of Statsig's route", unchanged_specs_path(node, "polled"), {})
        with Clients() as clients:
            [first] = clients.open(1, partial(Poller, node, config_path("polled"), bearer("polled")))
        tag = {"if-none-match": first.headers["etag"]}
        measure("etag", "unchanged poll with an ETag", config_path("polled"), bearer("polled") | tag)


def fetches(args: argparse.Namespace, results: Results) -> None:
    def flood(requests: int) -> None:
        seen = report(callgrind.node.flood("fetched", closed=True, in_flight=8, connections=8, requests=requests, duration="10m"))
        assert not unserved(seen), seen

    with under_callgrind(args, {"fetched": ("json", document(1_000))}) as callgrind, callgrind.instrumented():
        count = callgrind.difference("fetch", partial(flood, FEW_FETCHES + FETCHES), partial(flood, FEW_FETCHES))
    rows(results, "fetch of 1 KB", count, FETCHES)


def deliveries(args: argparse.Namespace, results: Results) -> None:
    def publish(name: str) -> None:
        for _ in range(PUBLISHES):
            node.publish(f"{name}/live", document(1_000))
            clients.await_next(watchers[name])

    sizes = {"few": FEW_WATCHERS, "many": FEW_WATCHERS + WATCHERS}
    with under_callgrind(args, {name: ("json", document(1_000)) for name in sizes}) as callgrind, Clients() as clients:
        node = callgrind.node
        watchers = {name: clients.open(size, partial(watcher, node, name)) for name, size in sizes.items()}
        with callgrind.instrumented():
            count = callgrind.difference("delivery", partial(publish, "many"), partial(publish, "few"))
    doubt = "the run was so slow that the node sent pings" if any(one.pings for one in watchers["many"]) else ""
    rows(results, "delivery of 1 KB", count, WATCHERS * PUBLISHES, 14_000, doubt)


def writes(args: argparse.Namespace, results: Results) -> None:
    text, gates = project(), itertools.count()

    def change() -> None:
        request = {"merge": {f"gate/gate_{next(gates)}": {"salt": uuid.uuid4().hex}}, "request_id": str(uuid.uuid4())}
        fetch(node.admin, "/objects/flags/live", json.dumps(request), headers={"authorization": f"Bearer {TOKEN}"})

    def change_and_download() -> None:
        change()
        with Clients() as clients:
            clients.open(1, partial(Poller, node, specs_path("flags"), GZIP))

    def repeat(write: Callable[[], object], times: int) -> None:
        for _ in range(times):
            write()

    loads: dict[str, tuple[str, Callable[[], object]]] = {
        "whole": ("whole publish of 432 KB", lambda: node.publish("flags/live", edited(text), "statsig")),
        "flag": ("one flag in 432 KB", change),
        "download": ("one flag and its first download", change_and_download),
    }
    with under_callgrind(args, {"flags": ("statsig", text)}) as callgrind, callgrind.instrumented():
        node = callgrind.node
        for name, (what, write) in loads.items():
            rows(results, what, callgrind.difference(name, partial(repeat, write, 1 + WRITES), partial(repeat, write, 1)), WRITES)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep callgrind's files here")
    sys.exit(main(parser, {"polls": polls, "fetches": fetches, "deliveries": deliveries, "writes": writes}, enforce=False))
