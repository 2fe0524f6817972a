"""Measures stops beside stalled TLS handshakes, and the processor time of a new TLS connection beside another build.

It starts its own nodes on loopback. Needs openssl and wrk.
"""

import argparse
import json
import selectors
import socket
import ssl
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

from harness import repeating, require
from nodes import HIGH_LIMITS, Node, cluster, create, key
from polls import CLOSE, Load, certified_directory, get, restart
from results import Results, in_turns, main, ratios

PROJECT = "shop"
FLAGS = [f"flag-{number}" for number in range(100)]
STOP_WITHIN_S = 2
# The first one decides the verdict.
MAX_FAILED_STOPS = 3
STALLING_ADDRESSES = 8
# The phone's handshake takes two of these, of the 10 s that a node gives it.
PHONE_PAUSE_S = 3


@contextmanager
def tls_node(binary: str, settings: dict[str, str], directory: Path) -> Iterator[Node]:
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
    with cluster(binary, settings, size=1) as node:
        create(node, PROJECT, "flagd", json.dumps({"flags": dict.fromkeys(FLAGS, flag)}))
        restart(node, directory)
        yield node


def connect(node: Node, host: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", node.port + 2), 10, (f"127.0.0.{host}", 0))


@contextmanager
def stalling(node: Node, count: int) -> Iterator[None]:
    """Each connection sends the first byte of a handshake, and returns when the node closes it."""
    with selectors.DefaultSelector() as selector, ExitStack() as stack:

        def begin(host: int) -> None:
            connection = stack.enter_context(connect(node, host))
            connection.send(b"\x16")
            selector.register(connection, selectors.EVENT_READ, (connection, host))

        def renew() -> None:
            for closed, _ in selector.select(0):
                connection, host = closed.data
                selector.unregister(connection)
                connection.close()
                begin(host)

        for number in range(count):
            begin(2 + number % STALLING_ADDRESSES)
        with repeating(renew, 0.05):
            yield


def serves_slow_phone(node: Node, directory: Path) -> bool:
    """The phone shares an address with stalled clients, and pauses in the middle of all that it sends."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    context = ssl.create_default_context(cafile=directory / "certificate.pem")
    tls = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")
    request = b"GET /readyz HTTP/1.1\r\nhost: node\r\n\r\n"
    with suppress(OSError), connect(node, 2) as connection:
        while True:
            with suppress(ssl.SSLWantReadError):
                tls.do_handshake()
                request = request[tls.write(request) :] if request else b""
                return tls.read().startswith(b"HTTP/1.1 200")
            if flight := outgoing.read():
                connection.sendall(flight[:20])
                time.sleep(PHONE_PAUSE_S)
                connection.sendall(flight[20:])
            if not incoming.write(connection.recv(1 << 16)):
                break
    return False


def stalled(args: argparse.Namespace, results: Results) -> None:
    require("openssl")
    times_s: list[float] = []
    failed = 0
    with certified_directory() as directory, tls_node(args.binary, {}, directory) as node:
        before_mb = node.memory_mb()
        with stalling(node, args.handshakes):
            results.row("slow phones that are served, of 1", int(serves_slow_phone(node, directory)), at_least=1)
            results.row("memory for a stalled handshake", 1000 * (node.memory_mb() - before_mb) / args.handshakes, "KB")
            for flag in FLAGS:
                began = time.monotonic()
                words = ["flag", "stop", f"{PROJECT}/live", flag, "--now", "--reason", "bench", f"--deadline={STOP_WITHIN_S}s"]
                failed += node.call(*words, code=None).returncode != 0
                times_s.append(time.monotonic() - began)
                if failed == MAX_FAILED_STOPS:
                    break
    what = f"stops beside {args.handshakes} stalled handshakes"
    results.row(f"{what}: successes of {len(times_s)}", len(times_s) - failed, at_least=len(FLAGS))
    results.row(f"{what}: the slowest", max(times_s), "s", at_most=STOP_WITHIN_S)


def cost(args: argparse.Namespace, results: Results) -> None:
    require("openssl", "wrk")
    builds = {"ours": args.binary} | ({"baseline": args.baseline} if args.baseline else {})
    credential = {"authorization": f"Bearer {key(PROJECT)}"}
    with certified_directory() as directory, ExitStack() as stack:
        loads = {}
        for name, binary in builds.items():
            node = stack.enter_context(tls_node(binary, HIGH_LIMITS, directory))
            url = f"https://{node.http}/v1/projects/{PROJECT}/environments/live/config"
            _, tag = get(url, credential, directory)
            loads[name] = Load([node.process.pid], url, credential | CLOSE | {"if-none-match": tag})
        seen = in_turns(args.rounds, {name: partial(load.measure, args.seconds) for name, load in loads.items()})
    what = "new TLS connection with one poll: processor time"
    results.row(what, seen["ours", "cpu"], "us")
    if args.baseline:
        results.row(f"{what} beside the baseline", ratios(seen["ours", "cpu"], seen["baseline", "cpu"]), "x", at_most=1.1)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", help="another build of meridian, such as the last release")
    parser.add_argument("--handshakes", type=int, default=5_000)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--seconds", type=int, default=2, help="length of one measurement")
    sys.exit(main(parser, {"stalled": stalled, "cost": cost}, enforce=True))
