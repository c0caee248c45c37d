"""A way to a store that a test can break or slow down."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Any, Optional
from urllib.parse import urlsplit


class Relay:
    """Passes connections on to a server, and can break them instead of passing on its answers."""

    def __init__(self, server: str) -> None:
        self.loses_answers = False
        #: The number of connections that it has broken.
        self.breaks = 0
        #: The first request with these bytes begins the loss.
        self.trigger: Optional[bytes] = None
        #: The speed of each connection in each direction.
        self.bytes_a_second: Optional[int] = None
        self._server = urlsplit(server)
        self._connections: set[Any] = set()

    async def _pass_on(self, source: asyncio.StreamReader, sink: asyncio.StreamWriter, are_answers: bool) -> None:
        with contextlib.closing(sink), contextlib.suppress(ConnectionError):
            while (data := await source.read(1 << 16)) and not (are_answers and self.loses_answers):
                if self.trigger and self.trigger in data:
                    self.loses_answers, self.trigger = True, None
                if self.bytes_a_second:
                    await asyncio.sleep(len(data) / self.bytes_a_second)
                sink.write(data)
            self.breaks += bool(data)

    async def _serve(self, from_silo: asyncio.StreamReader, to_silo: asyncio.StreamWriter) -> None:
        self._connections.add(asyncio.current_task())
        with contextlib.closing(to_silo), contextlib.suppress(asyncio.CancelledError):
            from_store, to_store = await asyncio.open_connection(self._server.hostname, self._server.port)
            await asyncio.gather(self._pass_on(from_silo, to_store, False), self._pass_on(from_store, to_silo, True))

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[str]:
        """Gives the URL that leads through the relay."""
        async with await asyncio.start_server(self._serve, "127.0.0.1", 0) as listener:
            user, at, _ = self._server.netloc.rpartition("@")
            port = listener.sockets[0].getsockname()[1]
            try:
                yield self._server._replace(netloc=f"{user}{at}127.0.0.1:{port}").geturl()
            finally:
                listener.close()
                for connection in self._connections:
                    connection.cancel()
                await asyncio.gather(*self._connections)
