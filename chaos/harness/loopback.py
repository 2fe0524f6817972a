"""Ports and HTTP requests on this machine."""

import http.client
import itertools
import random
import socket
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import dataclass

from .checks import Failed
from .timers import PATIENCE_S

PORTS_PER_BLOCK = 4
# Below the ephemeral range, so that no outgoing connection takes the port of a server that is down.
BLOCKS = range(10_240, 30_000, PORTS_PER_BLOCK)
# A random order keeps two runs on one machine apart.
next_blocks = itertools.cycle(random.sample(BLOCKS, len(BLOCKS)))


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    text: str


def reserve_ports() -> int:
    """Returns the first of four free ports, as many as a node has."""
    for first in itertools.islice(next_blocks, len(BLOCKS)):
        with suppress(OSError):
            for port in range(first, first + PORTS_PER_BLOCK):
                socket.create_server(("127.0.0.1", port)).close()
            return first
    raise Failed(f"no block of ports in {BLOCKS} is free")


def reserve_address() -> str:
    return f"127.0.0.1:{reserve_ports()}"


def request(
    address: str, path: str, body: str | None = None, headers: Mapping[str, str] = {}, method: str = "", source: str = ""
) -> Response:
    with closing(
        http.client.HTTPConnection(address, timeout=PATIENCE_S, source_address=(source, 0) if source else None)
    ) as connection:
        connection.request(method or ("POST" if body else "GET"), path, body and body.encode(), headers)
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read().decode())


def fetch(address: str, path: str, body: str | None = None, headers: Mapping[str, str] = {}) -> str:
    """Raises `OSError` for any status but 200."""
    response = request(address, path, body, headers)
    if response.status != 200:
        raise OSError(f"{path}: status {response.status}")
    return response.text
