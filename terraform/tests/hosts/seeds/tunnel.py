"""Stands in for `ssh -L`. Usage: tunnel.py PID_OF_THE_MACHINE HOST:PORT:HOST:PORT COMMAND. It ends with the command."""

import contextlib
import ctypes
import os
import socket
import sys
from threading import Thread


def copy(source: socket.socket, sink: socket.socket) -> None:
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            sink.sendall(data)
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)


def forward(listener: socket.socket, destination: tuple[str, int]) -> None:
    while True:
        near, _ = listener.accept()
        try:
            far = socket.create_connection(destination)
        except OSError:
            near.close()
            continue
        Thread(target=copy, args=(near, far), daemon=True).start()
        Thread(target=copy, args=(far, near), daemon=True).start()


def main() -> None:
    pid, ends, command = sys.argv[1:]
    near_host, near_port, far_host, far_port = ends.split(":")
    try:
        listener = socket.create_server((near_host, int(near_port)))
    except OSError:
        sys.exit(f"cannot listen to port: {near_port}")
    # The listener stays in the runner's network.
    if ctypes.CDLL(None).setns(os.open(f"/proc/{pid}/ns/net", os.O_RDONLY), 0) != 0:
        sys.exit("cannot enter the machine's network")
    Thread(target=forward, args=(listener, (far_host, int(far_port))), daemon=True).start()
    os.system(command)


if __name__ == "__main__":
    main()
