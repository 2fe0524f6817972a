"""Measures the time from an acknowledged publish to clients in three regions that are 80 ms apart.

A relay delays all traffic between the nodes. Each client has a connection of its own to the node of its region. The publisher
is beside the leader, where the acknowledgement arrives first.
"""

import argparse
import asyncio
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

from nodes import UNLIMITED, cluster, report, spawn
from results import Results, main

MAX_P99_MS = 300


async def delay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, delay_s: float) -> None:
    """Copies one direction of a connection. The windows of HTTP/2 bound the bytes under way."""

    def send(data: bytes) -> None:
        if not writer.is_closing():
            writer.write(data)

    loop = asyncio.get_running_loop()
    with suppress(OSError):
        while data := await reader.read(1 << 18):
            loop.call_later(delay_s, send, data)
    loop.call_later(delay_s, writer.close)


async def relay(port: int, delay_s: float, near_reader: asyncio.StreamReader, near_writer: asyncio.StreamWriter) -> None:
    try:
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", port)
    except OSError:
        near_writer.close()
        return
    await asyncio.gather(delay(near_reader, far_writer, delay_s), delay(far_reader, near_writer, delay_s))


@contextmanager
def links(round_trip_ms: float) -> Iterator[Callable[[int], int]]:
    """Yields a function that opens a relay to a local port, and returns the relay's port."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    servers: list[asyncio.Server] = []

    def open_relay(port: int) -> int:
        starting = asyncio.start_server(partial(relay, port, round_trip_ms / 2_000), "127.0.0.1", 0)
        servers.append(asyncio.run_coroutine_threadsafe(starting, loop).result())
        return int(servers[-1].sockets[0].getsockname()[1])

    try:
        yield open_relay
    finally:
        for server in servers:
            loop.call_soon_threadsafe(server.close)


def push(args: argparse.Namespace, results: Results) -> None:
    settings = UNLIMITED | {"MERIDIAN_RAFT__PROFILE": "wan"}
    with links(args.round_trip_ms) as open_relay, cluster(args.binary, settings, peer_port=open_relay) as leader:
        term = leader.term()
        endpoints = ",".join(f"http://{node.endpoint}" for node in leader.nodes)
        load = [f"--streams={args.clients}", f"--connections={args.clients}", f"--size={args.document_bytes}"]
        load += [f"--publishes={args.publishes}", f"--endpoints={endpoints}", "--output=json"]
        results.details["distance"] = seen = report(spawn(args.binary, "bench", "watch", *load))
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
