"""Measures the time from an acknowledged publish to clients in three regions that are 80 ms apart.

A relay delays all traffic between the nodes. Each client has a connection of its own to the node of its region. The publisher
is beside the leader, where the acknowledgement arrives first. It needs root or user namespaces.
"""

import argparse
import sys
from itertools import combinations

from harness import REGIONS
from nodes import UNLIMITED, cluster, report, spawn
from results import Results, main

MAX_P99_MS = 300


def push(args: argparse.Namespace, results: Results) -> None:
    settings = UNLIMITED | {"MERIDIAN_RAFT__PROFILE": "wan"}
    round_trips_ms = dict.fromkeys(combinations(REGIONS, 2), args.round_trip_ms)
    with cluster(args.binary, settings, round_trips_ms=round_trips_ms) as leader:
        term = leader.term()
        endpoints = ",".join(f"http://{node.grpc}" for node in leader.cluster.nodes)
        load = [f"--streams={args.clients}", f"--connections={args.clients}", f"--size={args.document_bytes}"]
        load += [f"--publishes={args.publishes}", f"--endpoints={endpoints}", "--output=json"]
        results.details["distance"] = seen = report(spawn(*leader.in_region, args.binary, "bench", "watch", *load))
        elections = leader.term() - term
    doubt = "a commit took less than one round trip" if seen["acknowledged"]["p50_ms"] < args.round_trip_ms else ""
    what = f"{args.clients} clients, {args.round_trip_ms} ms apart"
    after = seen["after_acknowledged"]
    results.row(f"{what}: publish to acknowledgement, p50", seen["acknowledged"]["p50_ms"], "ms")
    results.row(f"{what}: acknowledgement to client, p50", after["p50_ms"], "ms")
    results.row(f"{what}: acknowledgement to client, p99", after["p99_ms"], "ms", at_most=MAX_P99_MS, doubt=doubt)
    results.row(f"{what}: acknowledgement to client, max", after["max_ms"], "ms")
    results.row(f"{what}: publish to client, p99", seen["received"]["p99_ms"], "ms")
    results.row(f"{what}: elections", elections, at_most=0)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clients", type=int, default=2_000)
    parser.add_argument("--round-trip-ms", type=int, default=80)
    parser.add_argument("--document-bytes", type=int, default=1_024)
    parser.add_argument("--publishes", type=int, default=100, help="two each second")
    sys.exit(main(parser, {"push": push}, enforce=False))
