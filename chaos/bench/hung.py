"""Measures the time from the acknowledgement of a stop to the last healthy stream, with and without hung streams."""

import argparse
import json
import selectors
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from harness import running
from nodes import NO_SHEDDING, Node, cluster
from results import Figures, Results, in_turns, main, ratios

ENVIRONMENT = "shop/live"
KEY = "key-of-the-shop-0123456789"
PATH = "/statsig_forward_proxy.StatsigForwardProxy/StreamConfigSpec"

# The default of `limits.delivery_bytes`, plus 300 MB.
MAX_GROWTH_MB = 128 + 300

DATA, HEADERS, RESET, SETTINGS_FRAME, PING, GO_AWAY, WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


class Stream:
    """A stream of Statsig's Server Core. It grants room only for what it awaits, so it hangs when it stops reading."""

    def __init__(self, node: Node) -> None:
        self.socket = socket.create_connection(("127.0.0.1", node.port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.unread = bytearray()
        self.missing = 0
        head = {":method": "POST", ":scheme": "http", ":path": PATH, ":authority": "localhost"}
        head |= {"content-type": "application/grpc", "te": "trailers", "meridian-max-message-bytes": str(32 << 20)}
        block = b"".join(bytes([0, len(k)]) + k.encode() + bytes([len(v)]) + v.encode() for k, v in head.items())
        message = bytes([0x0A, len(KEY)]) + KEY.encode() + bytes([0x18, 2])
        request = frame(HEADERS, 4, 1, block) + frame(DATA, 1, 1, b"\0" + len(message).to_bytes(4) + message)
        large_frames = frame(SETTINGS_FRAME, 0, 0, (5).to_bytes(2) + (1 << 20).to_bytes(4))
        self.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + large_frames + request)

    def read(self) -> bool:
        """Returns whether a message is complete."""
        self.unread += self.socket.recv(1 << 20)
        is_complete = False
        while len(self.unread) >= 9 and len(self.unread) >= (end := 9 + int.from_bytes(self.unread[:3])):
            kind, flags = self.unread[3:5]
            if kind == DATA and end > 9:
                if self.missing == 0:
                    self.missing = 5 + int.from_bytes(self.unread[10:14])
                    room = self.missing.to_bytes(4)
                    self.socket.sendall(frame(WINDOW_UPDATE, 0, 0, room) + frame(WINDOW_UPDATE, 0, 1, room))
                self.missing -= end - 9
                is_complete = self.missing == 0
            elif kind in (SETTINGS_FRAME, PING) and not flags & 1:
                self.socket.sendall(frame(kind, 1, 0, bytes(self.unread[9:end]) if kind == PING else b""))
            elif kind in (RESET, GO_AWAY) or kind == HEADERS and flags & 1:
                raise OSError(f"the node has ended a stream: {bytes(self.unread[:end])!r}")
            del self.unread[:end]
        return is_complete


def await_messages(streams: list[Stream]) -> None:
    with selectors.DefaultSelector() as selector:
        for stream in streams:
            selector.register(stream.socket, selectors.EVENT_READ, stream)
        while selector.get_map():
            ready = selector.select(120)
            if not ready:
                raise TimeoutError("a healthy stream gets no message")
            for entry, _ in ready:
                if entry.data.read():
                    selector.unregister(entry.fileobj)


@contextmanager
def streams(node: Node, count: int) -> Iterator[list[Stream]]:
    opened: list[Stream] = []
    try:
        while len(opened) < count:
            some = [Stream(node) for _ in range(min(100, count - len(opened)))]
            opened += some
            await_messages(some)
        yield opened
    finally:
        for stream in opened:
            stream.socket.close()


def project(size_bytes: int) -> str:
    rule = {"name": "all", "id": "all", "passPercentage": 100, "returnValue": True, "conditions": ["all"], "idType": "userID"}
    gate = {"type": "feature_gate", "entity": "feature_gate", "enabled": True, "defaultValue": False, "idType": "userID"}
    gate |= {"rules": [rule], "salt": "s", "description": "A gate of the shop. " * 35}
    gates = {f"gate-{number}": gate for number in range(size_bytes // len(json.dumps(gate)))}
    empty: dict[str, object] = {name: {} for name in ("dynamic_configs", "layer_configs", "experiment_to_layer")}
    return json.dumps(empty | {"feature_gates": gates, "condition_map": {"all": {"type": "public", "idType": "userID"}}})


def measure(node: Node, healthy: int, hung: int) -> Figures:
    """The time runs from the start of the command, because a stream may have the stop before the command has its answer."""
    node.run("flag", "resume", ENVIRONMENT, "gate-7")
    with streams(node, hung), streams(node, healthy) as reading:
        began = time.perf_counter()
        with running(node.start("flag", "stop", ENVIRONMENT, "gate-7", "--now", "--reason", "bench")):
            await_messages(reading)
            return {"ms": 1e3 * (time.perf_counter() - began)}


@contextmanager
def serving(binary: str, size_bytes: int) -> Iterator[Node]:
    with cluster(binary, NO_SHEDDING, size=1) as node:
        node.run("project", "create", "shop")
        node.run("env", "create", ENVIRONMENT)
        node.run("env", "set", ENVIRONMENT, "--large-documents", "on")
        node.run("key", "create", ENVIRONMENT, "--import", "-", stdin=KEY)
        node.publish(ENVIRONMENT, project(size_bytes), "statsig")
        yield node


def arrival(args: argparse.Namespace, results: Results) -> None:
    for size_bytes, healthy in [(432_000, 1_000), (10_000_000, 100)]:
        with serving(args.binary, size_bytes) as node:
            seen = in_turns(args.rounds, {str(hung): partial(measure, node, healthy, hung) for hung in (0, 200)})
            results.row(f"a stop in {size_bytes // 1_000:,} KB reaches {healthy:,} streams", seen["0", "ms"], "ms")
            results.row("  beside 200 hung streams", ratios(seen["200", "ms"], seen["0", "ms"]), "x", at_most=1.5)


def memory(args: argparse.Namespace, results: Results) -> None:
    with serving(args.binary, 432_000) as node:
        idle_mb = node.memory_mb()
        results.row("a stop reaches 20 streams beside 2,000 hung ones", measure(node, 20, 2_000)["ms"], "ms")
        results.row("  growth of the node's memory, at its peak", node.memory_mb("VmHWM") - idle_mb, "MB", at_most=MAX_GROWTH_MB)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    sys.exit(main(parser, {"arrival": arrival, "memory": memory}, enforce=True))
