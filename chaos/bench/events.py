"""Measures how many SDK events a node ingests beside its readers.

Two connections send gzipped batches of 1,000 events from a million users, as Statsig's SDKs do, beside reads at a fixed rate.
Targets: 20,000 events per second of the node's processor time, no failed read, and memory within its budgets.
"""

import argparse
import gzip
import http.client
import json
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from nodes import UNLIMITED, Node, cluster, key, report
from results import Results, main

BATCH, USERS, BATCHES = 1_000, 1_000_000, 100
EVENTS_PER_CORE_S = 20_000
# The budgets are 32 MiB for incoming batches and 64 MiB for the summaries of all projects.
GROWTH_MB = 100


def batch(pick: random.Random) -> bytes:
    """Mostly exposures, in the format of the SDKs."""

    def event(number: int) -> dict[str, Any]:
        user = {
            "userID": f"user-{pick.randrange(USERS)}",
            "custom": {"plan": "pro"},
            "statsigEnvironment": {"tier": "production"},
        }
        if number % 10 == 0:
            return {"eventName": "bought", "value": 12.5, "metadata": {"sku": "a"}, "user": user, "time": 1797508700948}
        metadata = {"gate": f"gate-{number % 20}", "gateValue": "true", "ruleID": "2TfGzj9", "reason": "Network:Recognized"}
        return {"eventName": "statsig::gate_exposure", "value": None, "metadata": metadata, "user": user, "time": 1797508700948}

    sdk = {"sdkType": "statsig-server-core-python", "sessionID": f"session-{pick.randrange(20)}"}
    return json.dumps({"events": [event(number) for number in range(BATCH)], "statsigMetadata": sdk}).encode()


def send(node: Node, bodies: list[bytes], ends: float, statuses: list[int]) -> None:
    connection = http.client.HTTPConnection(node.http)
    headers = {"statsig-api-key": key("shop"), "content-type": "application/json", "content-encoding": "gzip"}
    while time.monotonic() < ends:
        connection.request("POST", "/v1/log_event", random.choice(bodies), headers)
        answer = connection.getresponse()
        answer.read()
        statuses.append(answer.status)


def ingest(args: argparse.Namespace, results: Results) -> None:
    pick = random.Random(7)
    plain = [batch(pick) for _ in range(BATCHES)]
    bodies = [gzip.compress(body) for body in plain]
    with cluster(args.binary, UNLIMITED, size=1) as node:
        node.create(["shop"])
        report(node.flood("shop", rate=args.reads, duration="1s"))
        memory, cpu, began = node.memory_mb(), node.cpu_seconds(), time.monotonic()
        statuses: list[int] = []
        reads = node.flood("shop", rate=args.reads, duration=f"{args.seconds}s")
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda _: send(node, bodies, began + args.seconds, statuses), range(2)))
        seen = report(reads)
        cpu, took, peak = node.cpu_seconds() - cpu, time.monotonic() - began, node.memory_mb("VmHWM")
    taken = BATCH * statuses.count(202)
    results.row(f"events of {len(plain[0]) / BATCH:.0f} bytes, each second", taken / took)
    results.row("  for each second of a core", taken / cpu, at_least=EVENTS_PER_CORE_S)
    results.row("  refused batches", len(statuses) - statuses.count(202), at_most=0)
    results.row(f"{seen['served']['count']} reads beside them: p99", seen["served"]["p99_ms"], "ms")
    results.row("  not served", seen["refused"]["count"] + sum(seen["failed"].values()), at_most=0)
    results.row("growth of memory", peak - memory, "MB", at_most=GROWTH_MB)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=10)
    parser.add_argument("--reads", type=int, default=1_000, help="a second")
    sys.exit(main(parser, {"ingest": ingest}, enforce=True))
