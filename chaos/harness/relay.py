"""A TCP relay that counts the bytes of each direction."""

import asyncio
import threading
from contextlib import suppress
from functools import cache


class Relay:
    def __init__(self, server: str, port: int = 0) -> None:
        self.server = server
        self.sent_bytes = 0
        self.received_bytes = 0
        listening = asyncio.start_server(self.connect, "127.0.0.1", port)
        self.listener = asyncio.run_coroutine_threadsafe(listening, shared_loop()).result()
        self.address = f"127.0.0.1:{self.listener.sockets[0].getsockname()[1]}"

    def close(self) -> None:
        self.listener.get_loop().call_soon_threadsafe(self.listener.close)

    async def connect(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        try:
            from_server, to_server = await asyncio.open_connection(*self.server.split(":"))
        except OSError:
            to_client.close()
            return
        await asyncio.gather(self.copy(from_client, to_server), self.copy(from_server, to_client, is_from_server=True))

    async def copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, is_from_server: bool = False) -> None:
        """Copies one direction of a connection. The windows of HTTP/2 bound the bytes under way."""
        with suppress(OSError):
            while data := await reader.read(1 << 18):
                if is_from_server:
                    self.sent_bytes += len(data)
                else:
                    self.received_bytes += len(data)
                if not writer.is_closing():
                    writer.write(data)
        writer.close()


@cache
def shared_loop() -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return loop
