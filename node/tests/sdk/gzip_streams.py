"""Each streaming client follows a large document, and those that offer gzip get less than half of its bytes."""

import json
import socket
import threading
from contextlib import closing, suppress
from dataclasses import replace

from cluster import check
from following import Application, document
from testbed import Environment

OTHER_FLAGS = 500
ADDRESSES = {"grpc": "grpc", "streaming": "http"}

OFFER_GZIP = {
    "statsig-legacy-python",
    "statsig-legacy-java",
    "flagd-python",
    "flagd-node",
    "flagd-java",
    "unleash-go",
    "unleash-java",
}

# A node on a busy machine sends a change before its compression is done.
ATTEMPTS = 5


class Relay:
    """Counts the bytes that a server sends."""

    def __init__(self, server):
        host, _, port = server.rpartition(":")
        self.server = (host, int(port))
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        self.sent = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                server = socket.create_connection(self.server)
                threading.Thread(target=copy, args=(client, server, []), daemon=True).start()
                threading.Thread(target=copy, args=(server, client, self.sent), daemon=True).start()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


def copy(source, target, sizes):
    with suppress(OSError), source:
        while data := source.recv(1 << 16):
            sizes.append(len(data))
            target.sendall(data)
        target.shutdown(socket.SHUT_RDWR)


def follow(client, matrix):
    [transport] = ADDRESSES.keys() & client.transports
    environment = Environment(matrix.node, f"demo/large-{client.name}", client.format)
    first = document(client.format, True, OTHER_FLAGS)
    matrix.node.publish(environment.name, first, client.format)
    source = environment.source(client)
    with (
        closing(Relay(getattr(source, ADDRESSES[transport]))) as relay,
        matrix.start(client, replace(source, **{ADDRESSES[transport]: relay.address}), transport=transport) as sdk,
    ):
        application = Application(sdk, "node", transport)
        application.begin()
        for attempt in range(ATTEMPTS if client.name in OFFER_GZIP else 1):
            is_on = attempt % 2 == 1
            relay.sent.clear()
            matrix.node.publish(environment.name, document(client.format, is_on, OTHER_FLAGS), client.format, "--again")
            application.see(is_on, "large publish")
            if is_compressed := sum(relay.sent) < len(json.dumps(first)) / 2:
                matrix.rows[client].passed.add("gzip")
                break
        check(is_compressed == (client.name in OFFER_GZIP), f"a change takes {sum(relay.sent)} bytes of {len(json.dumps(first))}")


def run(matrix):
    clients = [client for client in matrix.clients if ADDRESSES.keys() & client.transports and not client.proxy]
    matrix.each(clients, follow, matrix)
