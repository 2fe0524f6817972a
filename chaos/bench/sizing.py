"""Measures what a client costs one node: memory, bytes for a change, and processor time. Needs openssl and ss.

Each client has its own connection. One Python process plays all clients.
"""

import argparse
import itertools
import json
import random
import re
import resource
import selectors
import shutil
import socket
import ssl
import subprocess
import sys
import time
import zlib
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from typing import TypeVar

from evaluation import features, flag_set
from hung import DATA, GO_AWAY, HEADERS, PING, RESET, SETTINGS_FRAME, WINDOW_UPDATE, frame
from nodes import NO_SHEDDING, Node, cluster, create, document, key
from polls import GZIP, certified_directory, project, restart
from results import Results, main

# The clients arrive all at once and share one key. Refusing them is the subject of overload.py.
SETTINGS = NO_SHEDDING | {f"MERIDIAN_LIMITS__{limit}": "1000000" for limit in ("CONNECTIONS", "STREAMS", "STREAMS_PER_KEY")}
# Statsig's SDKs poll at this interval.
POLL_INTERVAL_S = 10
TIMEOUT_S = 120
# A node limits the connections of an address, and the kernel its ports.
SOURCES = itertools.cycle(f"127.1.0.{number}" for number in range(1, 251))

Headers = dict[str, str]


class Client:
    """A connection that counts the messages and the bytes that it receives, without the bytes of TLS."""

    def __init__(self, port: int, tls: ssl.SSLContext | None, request: bytes) -> None:
        plain = socket.create_connection(("127.0.0.1", port), TIMEOUT_S, (next(SOURCES), 0))
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = tls.wrap_socket(plain, server_hostname="127.0.0.1") if tls else plain
        self.request = request
        self.unread = bytearray()
        self.messages = self.received_bytes = 0
        self.ask()

    def ask(self) -> None:
        self.socket.sendall(self.request)

    def read(self) -> None:
        if not (data := self.socket.recv(1 << 16)):
            raise OSError("the node has closed a connection")
        self.received_bytes += len(data)
        self.unread += data
        self.parse()

    def parse(self) -> None:
        raise NotImplementedError


class Poller(Client):
    def __init__(self, node: Node, path: str, headers: Headers, tls: ssl.SSLContext | None = None) -> None:
        self.status = 0
        self.headers: Headers = {}
        self.body = b""
        lines = [f"GET {path} HTTP/1.1", "host: 127.0.0.1", *(f"{name}: {value}" for name, value in headers.items())]
        super().__init__(node.port + 2, tls, "\r\n".join([*lines, "", ""]).encode())

    def take_head(self) -> bool:
        """Returns whether the head of the current response has arrived."""
        if not self.status and (end := self.unread.find(b"\r\n\r\n")) >= 0:
            first, *lines = self.unread[:end].decode().split("\r\n")
            self.status = int(first.split()[1])
            self.headers = {name: value for name, _, value in (line.partition(": ") for line in lines)}
            if self.status >= 400:
                raise OSError(f"the node has refused a request: {bytes(self.unread)!r}")
            del self.unread[: end + 4]
        return bool(self.status)

    def parse(self) -> None:
        if self.take_head() and len(self.unread) >= int(self.headers.get("content-length", 0)):
            self.body = bytes(self.unread)
            self.unread.clear()
            self.status = 0
            self.messages += 1


class EventStream(Poller):
    """Server-sent events. An event with data is a message."""

    text = b""
    inflater: "zlib._Decompress | None" = None

    def parse(self) -> None:
        while self.take_head() and (begin := self.unread.find(b"\r\n") + 2) > 1:
            end = begin + int(self.unread[: begin - 2], 16)
            if len(self.unread) < end + 2:
                return
            *events, self.text = (self.text + self.decode(bytes(self.unread[begin:end]))).split(b"\n\n")
            self.messages += sum(b"data:" in event for event in events)
            del self.unread[: end + 2]

    def decode(self, chunk: bytes) -> bytes:
        if self.headers.get("content-encoding") != "gzip":
            return chunk
        text = b""
        while chunk:
            if not self.inflater or self.inflater.eof:
                self.inflater = zlib.decompressobj(16 + zlib.MAX_WBITS)
            text += self.inflater.decompress(chunk)
            chunk = self.inflater.unused_data
        return text


class GrpcStream(Client):
    def __init__(self, node: Node, path: str, message: bytes, headers: Headers, tls: ssl.SSLContext | None = None) -> None:
        self.data = bytearray()
        self.pings = 0
        head = {":method": "POST", ":scheme": "https" if tls else "http", ":path": path, ":authority": "127.0.0.1"}
        head |= {"content-type": "application/grpc", "te": "trailers"} | headers
        block = b"".join(bytes([0, len(k)]) + k.encode() + bytes([len(v)]) + v.encode() for k, v in head.items())
        # The windows outlast any run, so the client sends no updates.
        window = (1 << 30).to_bytes(4)
        request = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS_FRAME, 0, 0, (4).to_bytes(2) + window)
        request += frame(WINDOW_UPDATE, 0, 0, window) + frame(HEADERS, 4, 1, block)
        request += frame(DATA, 1, 1, b"\0" + len(message).to_bytes(4) + message)
        super().__init__(node.port, tls, request)

    def parse(self) -> None:
        while len(self.unread) >= 9 and len(self.unread) >= (end := 9 + int.from_bytes(self.unread[:3])):
            kind, flags = self.unread[3:5]
            if kind == DATA:
                self.data += self.unread[9:end]
            elif kind in (SETTINGS_FRAME, PING) and not flags & 1:
                self.pings += kind == PING
                self.socket.sendall(frame(kind, 1, 0, bytes(self.unread[9:end]) if kind == PING else b""))
            elif kind in (RESET, GO_AWAY) or kind == HEADERS and flags & 1:
                raise OSError(f"the node has ended a stream: {bytes(self.unread[:end])!r}")
            del self.unread[:end]
        while len(self.data) >= (end := 5 + int.from_bytes(self.data[1:5])):
            self.messages += 1
            del self.data[:end]


AnyClient = TypeVar("AnyClient", bound=Client)


class Clients(selectors.DefaultSelector):
    """Closes its clients at the end of a `with` block."""

    def open(self, count: int, connect: Callable[[], AnyClient]) -> list[AnyClient]:
        """Waits for the first message of each. The batches stay below the node's accept backlog."""
        opened: list[AnyClient] = []
        with ThreadPoolExecutor(16) as pool:
            while len(opened) < count:
                batch = list(pool.map(lambda _: connect(), range(min(250, count - len(opened)))))
                for client in batch:
                    self.register(client.socket, selectors.EVENT_READ, client)
                self.await_next(batch)
                opened += batch
        return opened

    def await_next(self, clients: Sequence[Client]) -> None:
        """Reads the other clients too, because the node closes a connection that leaves a ping unanswered."""
        waiting = {client: client.messages for client in clients}
        deadline = time.monotonic() + TIMEOUT_S
        while waiting:
            if time.monotonic() > deadline:
                raise TimeoutError(f"{len(waiting)} of {len(clients)} clients get no message")
            for entry, _ in self.select(1):
                client = entry.data
                client.read()
                if client.messages > waiting.get(client, client.messages):
                    del waiting[client]

    def poll(self, pollers: Sequence[Client]) -> None:
        for poller in pollers:
            poller.ask()
        self.await_next(pollers)

    def close(self) -> None:
        for entry in self.get_map().values():
            entry.data.socket.close()
        super().close()


def bearer(name: str) -> Headers:
    return {"authorization": f"Bearer {key(name)}"}


def config_path(name: str) -> str:
    return f"/v1/projects/{name}/environments/live/config"


def specs_path(name: str) -> str:
    return f"/v2/download_config_specs/{key(name)}.json"


def watcher(node: Node, name: str, tls: ssl.SSLContext | None = None, *, takes_patch: bool = False) -> GrpcStream:
    message = bytes([0x30, 1]) if takes_patch else b""
    return GrpcStream(node, "/meridian.config.v1.ConfigService/WatchConfig", message, bearer(name), tls)


def statsig_stream(node: Node, name: str, headers: Headers) -> GrpcStream:
    message = bytes([0x0A, len(key(name))]) + key(name).encode() + bytes([0x18, 2])
    return GrpcStream(node, "/statsig_forward_proxy.StatsigForwardProxy/StreamConfigSpec", message, headers)


def unchanged_specs_path(node: Node, name: str, tls: ssl.SSLContext | None = None) -> str:
    with Clients() as clients:
        [poller] = clients.open(1, partial(Poller, node, specs_path(name), {}, tls))
    return f"{specs_path(name)}?sinceTime={json.loads(poller.body)['time']}"


def statsig_project(args: argparse.Namespace) -> str:
    return str(args.document.read_text()) if args.document else project()


def stop_flag(node: Node, name: str, flag: str) -> None:
    node.run("flag", "stop", f"{name}/live", flag, "--now", "--reason", "bench")


@contextmanager
def serving(args: argparse.Namespace, *, has_tls: bool) -> Iterator[tuple[Node, ssl.SSLContext | None]]:
    """A new process with the projects `small` and `statsig`, and the TLS context for its clients."""
    with certified_directory() as directory, cluster(args.binary, SETTINGS, size=1) as node:
        create(node, "small", "json", document(1_000))
        create(node, "statsig", "statsig", statsig_project(args))
        restart(node, directory if has_tls else None)
        yield node, ssl.create_default_context(cafile=directory / "certificate.pem") if has_tls else None


def memory(args: argparse.Namespace, results: Results) -> None:
    """A new process for each row, because the allocator reuses what closed connections have freed."""
    kinds: dict[str, Callable[[Node, ssl.SSLContext | None], Client]] = {
        "HTTP/1.1 poller": lambda node, tls: Poller(node, config_path("small"), bearer("small"), tls),
        "server-sent events": lambda node, tls: EventStream(node, f"{config_path('small')}/stream", bearer("small"), tls),
        "gRPC stream": lambda node, tls: watcher(node, "small", tls),
    }
    for (kind, connect), has_tls in itertools.product(kinds.items(), (False, True)):
        with serving(args, has_tls=has_tls) as (node, tls), Clients() as clients:
            # The first clients also fill the node's caches.
            clients.open(250, partial(connect, node, tls))
            before_mb = node.memory_mb()
            clients.open(args.clients, partial(connect, node, tls))
            each_kb = 1e3 * (node.memory_mb() - before_mb) / args.clients
        results.row(f"memory for a connection: {kind}{', TLS' * has_tls}", each_kb, "KB")


def varied_documents() -> dict[str, str]:
    """About 430 KB by format. Each flag has random text, because gzip shrinks equal flags far more than real ones."""
    generator = random.Random(1)
    flagd, unleash = json.loads(flag_set(1_320)), json.loads(features(1_053))
    for flag in flagd["flags"].values():
        flag["metadata"] = {"note": generator.randbytes(56).hex()}
    for feature in unleash["features"]:
        feature["description"] = generator.randbytes(56).hex()
    return {"flagd": json.dumps(flagd), "unleash": json.dumps(unleash)}


def change(args: argparse.Namespace, results: Results) -> None:
    """The bytes that one client receives when an operator stops one flag."""

    def flagd(headers: Headers) -> Client:
        return GrpcStream(node, "/flagd.sync.v1.FlagSyncService/SyncFlags", b"", bearer("flagd") | headers)

    def unleash(headers: Headers) -> Client:
        return EventStream(node, "/api/client/streaming", {"authorization": key("unleash")} | headers)

    def measure(name: str, flag: str, kinds: dict[str, Callable[[], Client]]) -> None:
        with Clients() as clients:
            opened = {kind: clients.open(1, connect)[0] for kind, connect in kinds.items()}
            before = {kind: client.received_bytes for kind, client in opened.items()}
            stop_flag(node, name, flag)
            for client in opened.values():
                if type(client) is Poller:
                    client.ask()
            clients.await_next(list(opened.values()))
        for kind, client in opened.items():
            results.row(f"bytes for a change: {kind}", client.received_bytes - before[kind], "B")

    def both(kind: str, connect: Callable[[Headers], Client], gzip: Headers) -> dict[str, Callable[[], Client]]:
        return {kind: partial(connect, {}), f"{kind}, offers gzip": partial(connect, gzip)}

    grpc_gzip = {"grpc-accept-encoding": "gzip"}
    with serving(args, has_tls=False) as (node, _):
        for name, text in varied_documents().items():
            create(node, name, name, text)
        kinds = both("Statsig's poll", partial(Poller, node, specs_path("statsig")), GZIP)
        kinds |= both("Statsig's stream", partial(statsig_stream, node, "statsig"), grpc_gzip)
        kinds["native stream, whole"] = partial(watcher, node, "statsig")
        kinds["native stream, patch"] = partial(watcher, node, "statsig", takes_patch=True)
        measure("statsig", first_gate(args), kinds)
        measure("flagd", "flag-0", both("flagd's stream", flagd, grpc_gzip))
        measure("unleash", "feature-0", both("Unleash's stream", unleash, GZIP))


def first_gate(args: argparse.Namespace) -> str:
    return str(next(iter(json.loads(statsig_project(args))["feature_gates"])))


def cpu_seconds(node: Node, work: Callable[[], object]) -> float:
    before = node.cpu_seconds()
    work()
    return node.cpu_seconds() - before


def processor(args: argparse.Namespace, results: Results) -> None:
    def poll_at_pace() -> None:
        began = time.monotonic()
        for number, poller in enumerate(pollers):
            time.sleep(max(0, began + POLL_INTERVAL_S * number / len(pollers) - time.monotonic()))
            clients.poll([poller])

    with serving(args, has_tls=True) as (node, tls), Clients() as clients:
        unchanged = partial(Poller, node, unchanged_specs_path(node, "statsig", tls), GZIP, tls)
        idle_s = cpu_seconds(node, partial(time.sleep, POLL_INTERVAL_S))
        results.row("idle node: processor time, of one core", 100 * idle_s / POLL_INTERVAL_S, "%")
        results.row("idle node: memory", node.memory_mb(), "MB")
        pollers: list[Poller] = []
        storm_s = cpu_seconds(node, lambda: pollers.extend(clients.open(args.clients, unchanged)))
        results.row("storm: a full TLS handshake and the first poll", 1e6 * storm_s / args.clients, "us")
        paced_s = cpu_seconds(node, poll_at_pace) - idle_s
        results.row(f"unchanged poll over TLS, {args.clients // POLL_INTERVAL_S} a second", 1e6 * paced_s / args.clients, "us")
        downloaders = clients.open(args.clients // 5, partial(Poller, node, specs_path("statsig"), GZIP, tls))
        download_s = cpu_seconds(node, partial(clients.poll, downloaders))
        results.row("download with gzip over TLS", 1e6 * download_s / len(downloaders), "us")


def followers(args: argparse.Namespace, results: Results) -> None:
    """What real edges and agents, with one client each, cost their upstream. They connect without TLS."""

    def follower(verb: str, number: int) -> Node:
        data_dir = node.data_dir.with_name(f"{verb}-{number}")
        return Node.edge(node, data_dir, token) if verb == "edge" else Node.agent(node, data_dir, key("statsig"))

    def sent_bytes() -> dict[str, int]:
        """By the address of the follower."""
        command = ["ss", "--tcp", "--info", "--numeric", "--oneline", "--no-header", "src", node.grpc]
        sockets = re.findall(r"^(?:\S+ +){4}(\S+).* bytes_acked:(\d+)", subprocess.check_output(command, text=True), re.MULTILINE)
        return {address: int(count) for address, count in sockets}

    for verb in "edge", "agent":
        with serving(args, has_tls=False) as (node, _), ExitStack() as stack, Clients() as clients:
            token = node.run("operator", "create", "edges", "--role", "edge")["token"]
            alone_s = cpu_seconds(node, partial(time.sleep, 5))
            watchers = []
            for one in [stack.enter_context(follower(verb, number)) for number in range(args.followers)]:
                one.wait_until_ready()
                watchers += clients.open(1, partial(watcher, one, "statsig"))
            added_s = cpu_seconds(node, partial(time.sleep, 5)) - alone_s
            results.row(f"idle {verb}: processor time of its upstream, each second", 1e6 * added_s / 5 / args.followers, "us")
            before = sent_bytes()
            stop_flag(node, "statsig", first_gate(args))
            clients.await_next(watchers)
            sent = [count - before[address] for address, count in sent_bytes().items() if address in before]
            results.row(f"bytes for a change: {verb}", sent, "B")


def slab_kb() -> float:
    """The kernel's memory for its own objects, on the whole machine."""
    return int(re.findall(r"Slab: +(\d+)", Path("/proc/meminfo").read_text())[0]) * 1.024


def full(args: argparse.Namespace, results: Results) -> None:
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    # The node keeps 1,024 descriptors for itself, and one connection in 32 for addresses with few connections.
    count = min(args.connections, (files - 1_024) * 31 // 32 // 1_000 * 1_000)
    if count < args.connections:
        print(f"SKIPPED {args.connections:,} connections: the hard limit of {files:,} open files allows {count:,}")
    if count <= 0:
        return
    with serving(args, has_tls=True) as (node, tls), Clients() as clients:
        before_kb = slab_kb()
        watchers = clients.open(count, partial(watcher, node, "small", tls))
        results.row("memory for a connection: the kernel, for one end", (slab_kb() - before_kb) / count / 2, "KB")
        times_ms = []
        for _ in range(5):
            began = time.monotonic()
            node.publish("small/live", document(1_000))
            clients.await_next(watchers)
            times_ms.append(1e3 * (time.monotonic() - began))
        what = f"{count:,} gRPC streams over TLS"
        results.row(f"{what}: a change of 1 KB reaches the last", times_ms, "ms")
        results.row(f"{what}: the node's memory, at its peak", node.memory_mb("VmHWM"), "MB")


if __name__ == "__main__":
    if missing := [tool for tool in ("openssl", "ss") if not shutil.which(tool)]:
        print(f"SKIPPED sizing: install {', '.join(missing)}")
        sys.exit(0)
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clients", type=int, default=3_000, help="for the cost of one client")
    parser.add_argument("--followers", type=int, default=20, help="edges, and then agents")
    parser.add_argument("--connections", type=int, default=50_000, help="of the full node")
    parser.add_argument("--document", type=Path, help="a Statsig project; default: a generated one")
    parts = {"memory": memory, "change": change, "processor": processor, "followers": followers, "full": full}
    sys.exit(main(parser, parts, enforce=False))
