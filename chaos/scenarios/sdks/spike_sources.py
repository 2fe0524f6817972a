"""The sources of the scenario `spikes`: a loop, visitors and stalled clients. Each can tell why it has not reached its limit.

As a program, this is a part of a crowd: spike_sources.py visit|stall URL KEY FIRST_ADDRESS COUNT
"""

import asyncio
import json
import os
import re
import resource
import ssl
import subprocess
import sys
from contextlib import ExitStack, closing, suppress
from ipaddress import IPv4Address
from pathlib import Path
from subprocess import PIPE
from typing import Any
from urllib.parse import urlsplit

from stop import MERIDIAN, start

TIMES_THE_QUOTA = 10

# The default of Unleash's server SDKs. The visitors arrive within one interval.
VISIT_INTERVAL_S = 15
VISITOR_PATIENCE_S = 5
# Each takes a file descriptor.
VISITORS_PER_PROCESS = 8_000

STALLING_ADDRESSES = 8


class Loop:
    """Asks at a steady rate, whatever the answers are. Each further connection has the next address."""

    def __init__(
        self, stack: ExitStack, endpoint: str, key: str, quota: float, address: IPv4Address | None, connections: int
    ) -> None:
        self.quota = quota
        words = ["--endpoints", endpoint, "--key", key, "--rate", str(round(TIMES_THE_QUOTA * quota))]
        words += ["--connections", str(connections), "--interactive", "--output", "json"]
        words += ["--source", str(address)] if address else []
        self.process = subprocess.Popen([MERIDIAN, "bench", "flood", *words], stdin=PIPE, stdout=PIPE, text=True)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)

    def lap(self) -> Any:
        """Returns the report since the previous call."""
        assert self.process.stdin and self.process.stdout
        print(file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def weakness(self) -> str | None:
        lap = self.lap()
        served, refused = lap["served"]["count"], lap["refused"]["count"]
        times = (served + refused) / max(lap["seconds"], 0.001) / self.quota
        if times < 0.9 * TIMES_THE_QUOTA:
            return f"a loop got answers at only {times:.1f} times the quota; {lap['unsent']} were unsent, {lap['failed']} failed"
        return None if refused > served else f"a loop had {served} requests served, and only {refused} refused"


class Visitors:
    """Browsers with an address each, which want more connections than the limit and keep them open."""

    MODE = "visit"

    def __init__(self, stack: ExitStack, log: Path, url: str, key: str, address: IPv4Address, limit: int) -> None:
        self.limit = limit
        self.count = self.beyond(limit)
        self.logs = []
        for first in range(0, self.count, VISITORS_PER_PROCESS):
            self.logs.append(log.with_suffix(f".{self.MODE}-{first}"))
            words = [self.MODE, url, key, address + first, min(VISITORS_PER_PROCESS, self.count - first)]
            start(stack, sys.executable, Path(__file__).resolve(), *map(str, words), log=self.logs[-1])

    @staticmethod
    def beyond(limit: int) -> int:
        return limit + max(40, limit // 20)

    def newest(self, figure: str) -> int:
        lines = [log.read_text().split("\n")[-2:-1] for log in self.logs]
        return sum(json.loads(line[0])[figure] for line in lines if line)

    def have_arrived(self) -> bool:
        return self.newest("arrived") == self.count

    def weakness(self) -> str | None:
        holding = self.newest("holding")
        is_full = self.limit / 2 < holding < self.count
        return None if is_full else f"{holding} of {self.count} visitors held a connection, at a limit of {self.limit}"


class Stalled(Visitors):
    """Connections from a few addresses. They stop in a TLS handshake, a header or an upload, and return when they are closed."""

    MODE = "stall"


async def crowd(mode: str, url: str, key: str, first_address: IPv4Address, count: int) -> None:
    """Prints twice a second how many visitors have had their first try, and how many hold a connection."""
    request = f"GET /api/frontend HTTP/1.1\r\nhost: shop\r\nauthorization: {key}\r\n\r\n".encode()
    arrived, holding = set[int](), set[int]()
    server = urlsplit(url)
    trust = ssl.create_default_context(cafile=os.environ["MERIDIAN_CA"]) if server.scheme == "https" else None
    upload = f"POST /v1/rgstr?k={key} HTTP/1.1\r\nhost: shop\r\ntransfer-encoding: chunked\r\n\r\n1\r\n{{\r\n".encode()
    beginnings = [(None, b"\x16" if trust else b""), (trust, request[:20]), (trust, upload)]

    async def connect(number: int, tls: ssl.SSLContext | None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        connecting = asyncio.open_connection(server.hostname, server.port, ssl=tls, local_addr=(str(first_address + number), 0))
        return await asyncio.wait_for(connecting, VISITOR_PATIENCE_S)

    async def stall(number: int) -> None:
        tls, beginning = beginnings[number % len(beginnings)]
        reader, writer = await connect(number % STALLING_ADDRESSES, tls)
        with closing(writer):
            writer.write(beginning)
            arrived.add(number)
            holding.add(number)
            await reader.read()

    async def stay(number: int) -> None:
        reader, writer = await connect(number, trust)
        with closing(writer):
            while True:
                writer.write(request)
                head = await asyncio.wait_for(reader.readuntil(b"\r\n\r\n"), VISITOR_PATIENCE_S)
                length = re.search(rb"content-length: (\d+)", head)
                await reader.readexactly(int(length[1]) if length else 0)
                arrived.add(number)
                holding.add(number)
                # The read ends early if the server closes the connection.
                with suppress(asyncio.TimeoutError):
                    await asyncio.wait_for(reader.read(), VISIT_INTERVAL_S)
                    return

    act, pause_s = (stall, 1) if mode == Stalled.MODE else (stay, VISITOR_PATIENCE_S)

    async def visitor(number: int) -> None:
        await asyncio.sleep(VISIT_INTERVAL_S * number / count)
        while True:
            with suppress(OSError, EOFError, asyncio.TimeoutError):
                await act(number)
            arrived.add(number)
            holding.discard(number)
            await asyncio.sleep(pause_s)

    async def tell() -> None:
        while True:
            print(json.dumps({"arrived": len(arrived), "holding": len(holding)}), flush=True)
            await asyncio.sleep(0.5)

    await asyncio.gather(tell(), *map(visitor, range(count)))


if __name__ == "__main__":
    _, descriptors = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (descriptors, descriptors))
    asyncio.run(crowd(sys.argv[1], sys.argv[2], sys.argv[3], IPv4Address(sys.argv[4]), int(sys.argv[5])))
