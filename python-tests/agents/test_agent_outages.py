"""Streamed answers through an outage of PostgreSQL."""

import asyncio
import collections
import contextlib
import os
import sys
from urllib.parse import urlsplit

import pytest

if sys.version_info < (3, 11):
    pytest.skip("the libraries for agents need CPython 3.11", allow_module_level=True)

from pydantic_ai import Agent
from pydantic_ai.models.function import FunctionModel

import quark
from quark.pydantic_ai import Chat, Chunk, End, QuarkDurability
from support import LIMIT, until

pytestmark = pytest.mark.one_python

OUTAGE = 20 if os.environ.get("QUARK_TEST_DEEP") else 3


class Cable:
    """Forwards connections to a server, unless it is pulled."""

    def __init__(self, url):
        self._server, self._writers, self.is_pulled = urlsplit(url), [], False

    async def serve(self, reader, writer):
        if self.is_pulled:
            return writer.close()
        other_reader, other_writer = await asyncio.open_connection(self._server.hostname, self._server.port)
        self._writers += [writer, other_writer]
        await asyncio.gather(self._copy(reader, other_writer), self._copy(other_reader, writer))

    async def _copy(self, reader, writer):
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)
        writer.close()

    def pull(self):
        self.is_pulled = True
        for writer in self._writers:
            writer.close()


@pytest.mark.timeout(300)
async def test_an_outage_repeats_no_call_and_the_log_gets_the_whole_answer(postgres_url, cluster_name, monkeypatch):
    monkeypatch.setenv("PYDANTIC_AI_NO_BANNER", "1")
    calls, ends = collections.Counter(), {"during": asyncio.Event(), "after": asyncio.Event()}

    async def stream(messages, _):
        name = messages[-1].parts[-1].content
        calls[name] += 1
        while not ends[name.split()[0]].is_set():
            yield "word "
            await asyncio.sleep(0.05)
        yield "end"

    class Support(Chat):
        agent = Agent(FunctionModel(stream_function=stream), name="a", capabilities=[QuarkDurability(log="events")])

    cable = Cable(postgres_url)
    server = await asyncio.start_server(cable.serve, "127.0.0.1", 0)
    url = postgres_url.replace(f":{urlsplit(postgres_url).port}", f":{server.sockets[0].getsockname()[1]}")
    options = {"membership": url, "storage": url, "cluster": cluster_name, "actors": [Support], "min_silos": 2}
    async with quark.Silo(**options) as one, quark.Silo(**options) as other:
        await asyncio.gather(one.ready(), other.ready())
        names = [f"{when} {number}" for when in ends for number in range(3)]
        for name in names:
            await one.actor(Support, name).say(name)
        await until("all stream", lambda: len(calls) == 6)
        await asyncio.sleep(0.3)
        cable.pull()
        await asyncio.sleep(1)
        ends["during"].set()
        await asyncio.sleep(OUTAGE - 1)
        cable.is_pulled = False
        await asyncio.sleep(2)
        ends["after"].set()
        for name in names:
            text = ""
            async with one.actor(Support, name).events.follow(start=0, timeout=LIMIT) as events:
                async for _, event in events:
                    if isinstance(event, Chunk):
                        text = event.text if event.is_first else text + event.text
                    elif isinstance(event, End):
                        break
            assert (event.status, event.output) == ("done", text)
    cable.pull()
    server.close()
    assert calls == dict.fromkeys(names, 1)
