"""Measures evaluations over HTTP/1.1 on one node, beside its unchanged polls, the flagd daemon and Unleash Edge.

The loads take turns under wrk, and the median of the rounds' ratios counts. Needs wrk.
"""

import argparse
import http.client
import json
import statistics
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from functools import partial

import peers
import polls
from harness import until
from nodes import HIGH_LIMITS, Node, cluster
from results import Figures, Results, in_turns, main, ratios

# Shedding would refuse the evaluations of a node that is as busy as wrk makes it.
SETTINGS = HIGH_LIMITS | {"MERIDIAN_HTTP__ALLOWED_ORIGINS": "*", "MERIDIAN_LIMITS__SHED_FETCHES_AFTER_MS": "0"}
USER = json.dumps({"context": {"targetingKey": "user-17", "plan": "pro", "country": "DE"}})
FRONTEND = "/api/frontend?userId=user-17&properties%5Bplan%5D=pro"
MANY_FLAGS = 1_000


@dataclass
class Load:
    pid: int
    address: str
    path: str
    headers: dict[str, str]
    body: str | None = None
    connections: int = 200

    def ask(self, connection: http.client.HTTPConnection) -> tuple[bytes, str]:
        """Returns the body and its ETag."""
        connection.request("POST" if self.body else "GET", self.path, self.body and self.body.encode(), self.headers)
        response = connection.getresponse()
        body = response.read()
        if response.status != 200:
            raise OSError(f"{self.path}: {response.status} {body!r}")
        return body, response.headers.get("etag", "")

    def first_answer(self) -> tuple[bytes, str]:
        """Waits for the server."""

        def answer() -> tuple[bytes, str]:
            with closing(http.client.HTTPConnection(self.address)) as connection:
                return self.ask(connection)

        return until(answer, f"an answer to {self.path}", timeout_s=30, despite=OSError)

    def unchanged(self) -> "Load":
        return replace(self, headers=self.headers | {"if-none-match": self.first_answer()[1]})

    def measure(self, seconds: int) -> Figures:
        with tempfile.NamedTemporaryFile("w", suffix=".lua") as script:
            script.write(f'wrk.method = "POST"\nwrk.body = [[{self.body}]]\n' if self.body else "")
            script.flush()
            load = polls.Load([self.pid], f"http://{self.address}{self.path}", self.headers)
            return load.under_wrk(seconds, self.connections, "--timeout=10s", f"--script={script.name}")

    def latency_ms(self, seconds: int) -> float:
        """The median of requests that follow each other on one connection."""
        times, end = [], time.perf_counter() + seconds
        with closing(http.client.HTTPConnection(self.address)) as connection:
            while (began := time.perf_counter()) < end:
                self.ask(connection)
                times.append(1e3 * (time.perf_counter() - began))
        return statistics.median(times)


def flag_set(count: int) -> str:
    """Each flag is on for half of the users of two plans."""
    targeting = {"if": [{"in": [{"var": "plan"}, ["pro", "team"]]}, {"fractional": [["on", 50], ["off", 50]]}, None]}
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off", "targeting": targeting}
    return json.dumps({"flags": {f"flag-{index}": flag for index in range(count)}})


def features(count: int) -> str:
    """Like `flag_set`."""

    def feature(name: str) -> dict[str, object]:
        parameters = {"rollout": "50", "stickiness": "default", "groupId": name}
        constraints = [{"contextName": "plan", "operator": "IN", "values": ["pro", "team"]}]
        strategy = {"name": "flexibleRollout", "parameters": parameters, "constraints": constraints}
        return {"name": name, "project": "default", "enabled": True, "strategies": [strategy]}

    return json.dumps({"version": 2, "features": [feature(f"feature-{index}") for index in range(count)]})


def tokens(environment: str) -> tuple[dict[str, str], dict[str, str]]:
    """The headers of a server and of a page, with keys in the form that Unleash Edge requires."""
    server = {"authorization": f"*:{environment}.of-the-benchmarks-server", "unleash-client-spec": "5.2.0"}
    return server, {"authorization": f"*:{environment}.of-the-benchmarks-page"}


@contextmanager
def serving(args: argparse.Namespace, document_format: str, documents: dict[str, str]) -> Iterator[Node]:
    with cluster(args.binary, SETTINGS, size=1) as node:
        node.run("project", "create", "shop")
        for environment, document in documents.items():
            node.run("env", "create", f"shop/{environment}")
            for headers, kind in zip(tokens(environment), ("--server", "--public"), strict=True):
                node.run("key", "create", f"shop/{environment}", kind, "--import", "-", stdin=headers["authorization"])
            node.publish(f"shop/{environment}", document, document_format)
        yield node


def compare(args: argparse.Namespace, results: Results, what: str, ours: Load, other: Load, at_least: float) -> None:
    seen = in_turns(args.rounds, {"ours": partial(ours.measure, args.seconds), "other": partial(other.measure, args.seconds)})
    results.row(what, ratios(seen["ours", "rate"], seen["other", "rate"]), "x", at_least=at_least)
    results.row("  processor time of the first", seen["ours", "cpu"], "us")
    results.row("  processor time of the second", seen["other", "cpu"], "us")


def time_all(args: argparse.Namespace, results: Results, what: str, load: Load) -> None:
    results.row(what, [load.latency_ms(args.seconds) for _ in range(args.rounds)], "ms", at_most=3)


def ofrep(args: argparse.Namespace, results: Results) -> None:
    with serving(args, "flagd", {"live": flag_set(MANY_FLAGS)}) as node:
        load = partial(Load, node.process.pid, node.http)
        server, page = tokens("live")
        poll = load("/v1/projects/shop/environments/live/config", {"authorization": f"Bearer {server['authorization']}"})
        one, every = (load(f"/ofrep/v1/evaluate/flags{end}", page, USER) for end in ("/flag-7", ""))
        assert len(json.loads(every.first_answer()[0])["flags"]) == MANY_FLAGS
        compare(args, results, "OFREP, one flag: rate beside an unchanged poll", one, poll.unchanged(), 0.7)
        time_all(args, results, "OFREP, 1,000 flags for one user", every)
        if not args.flagd:
            peers.FLAGD.print_skipped("OFREP")
            return
        with peers.flagd(args.flagd, flag_set(MANY_FLAGS)) as daemon:
            # With more connections, the daemon would still work on its queue during the node's turn.
            for what, ours in ("one flag", one), ("1,000 flags", replace(every, connections=8)):
                theirs = replace(ours, pid=daemon.process.pid, address=daemon.ofrep)
                assert reasons(ours) == reasons(theirs), (reasons(ours), reasons(theirs))
                compare(args, results, f"OFREP, {what}: rate beside the flagd daemon", ours, theirs, 2)


def reasons(load: Load) -> Counter[str]:
    """Shows that a server evaluates the rules of each flag. Values may differ, because they depend on a hash."""
    answer = json.loads(load.first_answer()[0])
    return Counter(flag["reason"] for flag in answer.get("flags", [answer]))


def unleash(args: argparse.Namespace, results: Results) -> None:
    documents = {f"of-{count}": features(count) for count in (20, 200, MANY_FLAGS)}
    with serving(args, "unleash", documents) as node:
        ours = partial(Load, node.process.pid, node.http)
        every = ours(FRONTEND, tokens(f"of-{MANY_FLAGS}")[1])
        assert len(json.loads(every.first_answer()[0])["toggles"]) > MANY_FLAGS / 3
        time_all(args, results, "frontend API, 1,000 features for one user", every)
        if not args.unleash_edge:
            peers.UNLEASH_EDGE.print_skipped("polls and the frontend API")
            return
        for environment, document in documents.items():
            server, page = tokens(environment)
            what = f"{environment.removeprefix('of-')} features: rate beside Unleash Edge"
            with peers.unleash_edge(args.unleash_edge, document, server["authorization"], page["authorization"]) as edge:
                theirs = partial(Load, *edge)
                our_poll, their_poll = (load("/api/client/features", server).unchanged() for load in (ours, theirs))
                compare(args, results, f"unchanged poll, {what}", our_poll, their_poll, 1)
                our_page, their_page = (load(FRONTEND, page) for load in (ours, theirs))
                assert len({len(json.loads(load.first_answer()[0])["toggles"]) for load in (our_page, their_page)}) == 1
                compare(args, results, f"frontend API, {what}", our_page, their_page, 1)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="length of one measurement")
    peers.FLAGD.add_option(parser)
    peers.UNLEASH_EDGE.add_option(parser)
    sys.exit(main(parser, {"ofrep": ofrep, "unleash": unleash}, enforce=False))
