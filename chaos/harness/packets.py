"""Delays packets between the programs of this network, so that TCP's handshake and slow start cost what they do between regions.

A TUN device takes each packet for a distant address, and gives it back later with its two addresses swapped. So it reaches
127.0.0.1 at the same port, and its answer takes the same way. Swapping leaves all checksums valid.
"""

import fcntl
import heapq
import itertools
import os
import select
import struct
import threading
import time
from contextlib import suppress
from functools import cache
from pathlib import Path
from unittest import SkipTest

from .needs import isolate
from .processes import run

DEVICE = "regions"
NETWORK = "10.99"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def address_at(round_trip_ms: int) -> str:
    """The address under which this machine is so far away. The first call moves the process into a network of its own."""
    start()
    return f"{NETWORK}.{round_trip_ms >> 8}.{round_trip_ms & 255}" if round_trip_ms else "127.0.0.1"


def set_slow_start_after_idle(is_on: bool) -> None:
    """For all connections of this network, also the open ones. Linux has it on by default."""
    start()
    Path("/proc/sys/net/ipv4/tcp_slow_start_after_idle").write_text(str(int(is_on)))


@cache
def start() -> None:
    isolate()
    try:
        device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    except OSError as error:
        raise SkipTest(f"this machine gives no TUN device: {error}") from None
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", DEVICE.encode(), IFF_TUN | IFF_NO_PI))
    Path(f"/proc/sys/net/ipv4/conf/{DEVICE}/route_localnet").write_text("1")
    run("ip", "link", "set", DEVICE, "up", "txqueuelen", 10_000)
    # Machines differ in their congestion control, and CUBIC is Linux's default.
    run("ip", "route", "add", f"{NETWORK}.0.0/16", "dev", DEVICE, "src", "127.0.0.1", "congctl", "cubic")
    threading.Thread(target=reflect, args=[device], daemon=True).start()


def reflect(device: int) -> None:
    under_way: list[tuple[float, int, bytes]] = []
    order = itertools.count()
    while True:
        select.select([device], [], [], max(0, under_way[0][0] - time.monotonic()) if under_way else None)
        with suppress(BlockingIOError):
            while packet := os.read(device, 1 << 16):
                if packet[0] >> 4 == 4:
                    source, destination = packet[12:16], packet[16:20]
                    due = time.monotonic() + int.from_bytes(destination[2:]) / 2_000
                    heapq.heappush(under_way, (due, next(order), packet[:12] + destination + source + packet[20:]))
        while under_way and under_way[0][0] <= time.monotonic():
            os.write(device, heapq.heappop(under_way)[2])
