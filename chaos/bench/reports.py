"""Measures the time from the start of `flag stop` to the last of 10,000 native streams that report, beside another program."""

import argparse
import heapq
import json
import random
import selectors
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from harness import running
from hung import DATA, GO_AWAY, HEADERS, PING, SETTINGS_FRAME, WINDOW_UPDATE, frame
from nodes import NO_SHEDDING, Node, cluster
from results import Figures, Results, in_turns, main, ratios

ENVIRONMENT = "shop/live"
KEY = "key-of-the-shop-0123456789"
STREAMS_PER_CONNECTION = 50
TIMEOUT_S = 60

# Field numbers of `WatchConfigUpdate`.
RELEASE, REPORT_WITHIN_MS = 1, 6


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(message: bytes, at: int) -> tuple[int, int]:
    """Returns the number and the position after it."""
    if message[at] < 128:
        return message[at], at + 1
    high, end = read_varint(message, at + 1)
    return high << 7 | message[at] & 127, end


def read_update(message: bytes) -> tuple[int, int]:
    """Returns the version, and the time within which the node wants a report."""
    at = version = within_ms = 0
    while at < len(message):
        field, has_length = message[at] >> 3, message[at] & 2
        value, at = read_varint(message, at + 1)
        if field == RELEASE:
            version, _ = read_varint(message, at + 1)
        elif field == REPORT_WITHIN_MS:
            within_ms = value
        at += value if has_length else 0
    return version, within_ms


class Connection:
    def __init__(self, node: Node, client_ids: range) -> None:
        self.socket = socket.create_connection(("127.0.0.1", node.port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        room = (1 << 30).to_bytes(4)
        windows = frame(SETTINGS_FRAME, 0, 0, (4).to_bytes(2) + room) + frame(WINDOW_UPDATE, 0, 0, room)
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + windows)
        self.unread = bytearray()
        self.last_stream = -1
        self.clients = {self.call("WatchService/Watch", client_id, b""): client_id for client_id in client_ids}
        self.unfinished: dict[int, bytes] = {}

    def call(self, method: str, client_id: int, message: bytes) -> int:
        head = {":method": "POST", ":scheme": "http", ":path": f"/meridian.config.v1.{method}", ":authority": "localhost"}
        head |= {"content-type": "application/grpc", "authorization": f"Bearer {KEY}", "meridian-client-id": str(client_id)}
        block = b"".join(bytes([0, len(k)]) + k.encode() + bytes([len(v)]) + v.encode() for k, v in head.items())
        self.last_stream += 2
        self.socket.sendall(
            frame(HEADERS, 4, self.last_stream, block) + frame(DATA, 1, self.last_stream, len(message).to_bytes(5) + message)
        )
        return self.last_stream

    def updates(self) -> Iterator[tuple[int, bytes]]:
        """Reads once, and yields each complete message with the id of its client."""
        self.unread += self.socket.recv(1 << 18)
        while len(self.unread) >= 9 and len(self.unread) >= (end := 9 + int.from_bytes(self.unread[:3])):
            kind, flags = self.unread[3:5]
            stream, payload = int.from_bytes(self.unread[5:9]), bytes(self.unread[9:end])
            del self.unread[:end]
            if kind == DATA and stream in self.clients:
                message = self.unfinished.pop(stream, b"") + payload
                if len(message) < 5 + int.from_bytes(message[1:5]):
                    self.unfinished[stream] = message
                else:
                    yield self.clients[stream], message[5:]
            elif kind in (SETTINGS_FRAME, PING) and not flags & 1:
                self.socket.sendall(frame(kind, 1, 0, payload if kind == PING else b""))
            elif kind == GO_AWAY or kind == HEADERS and flags & 1 and stream in self.clients:
                raise OSError(f"the node has ended a stream: {payload!r}")


class Fleet:
    """Clients that report at a random moment of the time that the node gives, as the Rust client does."""

    def __init__(self, node: Node, selector: selectors.BaseSelector) -> None:
        self.node = node
        self.selector = selector
        self.size = 0
        self.stops = 0
        self.due: list[tuple[float, int, int, Connection]] = []

    def turn(self) -> int:
        """Returns the number of updates that have arrived."""
        count = 0
        for entry, _ in self.selector.select(0.005):
            now = time.perf_counter()
            for client_id, message in entry.data.updates():
                count += 1
                version, within_ms = read_update(message)
                if within_ms:
                    heapq.heappush(self.due, (now + random.random() * within_ms / 1e3, client_id, version, entry.data))
        while self.due and self.due[0][0] <= time.perf_counter():
            _, client_id, version, connection = heapq.heappop(self.due)
            connection.call("ConfigService/ReportConfig", client_id, b"\x18" + varint(client_id) + b"\x20" + varint(version))
        return count

    def receive(self, count: int) -> None:
        deadline = time.perf_counter() + TIMEOUT_S
        while count > 0:
            count -= self.turn()
            if time.perf_counter() > deadline:
                raise TimeoutError(f"{count} streams get no message")

    def report_all(self) -> None:
        while self.due:
            self.turn()

    def stop(self) -> Figures:
        self.stops += 1
        began = time.perf_counter()
        with running(self.node.start("flag", "stop", ENVIRONMENT, f"flag-{self.stops}", "--now", "--reason", "bench")):
            self.receive(self.size)
            arrived = time.perf_counter()
            self.report_all()
            return {"ms": 1e3 * (arrived - began), "reports_s": time.perf_counter() - began}


@contextmanager
def fleet(binary: str, streams: int, flags: int) -> Iterator[Fleet]:
    with cluster(binary, NO_SHEDDING, size=1) as node, selectors.DefaultSelector() as selector, ExitStack() as sockets:
        node.run("project", "create", "shop")
        node.run("env", "create", ENVIRONMENT)
        node.run("key", "create", ENVIRONMENT, "--import", "-", stdin=KEY)
        node.publish(ENVIRONMENT, json.dumps({f"flag-{number + 1}": {"enabled": True} for number in range(flags)}), "json")
        clients = Fleet(node, selector)
        while clients.size < streams:
            connection = Connection(node, range(clients.size + 1, clients.size + 1 + STREAMS_PER_CONNECTION))
            selector.register(sockets.enter_context(connection.socket), selectors.EVENT_READ, connection)
            clients.receive(STREAMS_PER_CONNECTION)
            clients.size += STREAMS_PER_CONNECTION
        clients.report_all()
        yield clients


def arrival(args: argparse.Namespace, results: Results) -> None:
    with fleet(args.binary, args.streams, args.rounds) as new, fleet(args.baseline, args.streams, args.rounds) as old:
        seen = in_turns(args.rounds, {"new": new.stop, "old": old.stop})
    results.row(f"a stop reaches {args.streams:,} native streams", seen["new", "ms"], "ms")
    # This process sends the first reports while it still reads. A baseline before 0.5.0 asks for none.
    results.row("  beside the baseline", ratios(seen["new", "ms"], seen["old", "ms"]), "x", aim=1.1, at_most=1.5)
    results.row("  the last of them has sent its report", seen["new", "reports_s"], "s")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", required=True, help="the program to compare with")
    parser.add_argument("--streams", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=15)
    sys.exit(main(parser, {"arrival": arrival}, enforce=True))
