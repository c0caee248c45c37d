"""The service of examples/agent in a real process, which is killed."""

import asyncio
import contextlib
import json
import os
import shutil
import socket
import sys

import httpx
import pytest

from browser import Browser
from programs import LIMIT, Service, free_ports

pytestmark = [pytest.mark.one_python, pytest.mark.skipif(sys.version_info < (3, 11), reason="the libraries for agents need CPython 3.11")]

TEXTS = [
    "One moment, I will look up order 7. ",
    "Order 7 is a teapot for 30 euros. I will ask a colleague whether I may refund it. ",
    "Order 7 is refunded. Is there anything else that I can do for you today? ",
]


class Shop:
    """Runs the service again and again, at one port."""

    def __init__(self, folder, **variables):
        (self._port,) = free_ports(1, socket.SOCK_STREAM)
        self._folder, self._variables = folder, {"PYDANTIC_AI_NO_BANNER": "1", **variables}
        self.url, self.output = f"http://127.0.0.1:{self._port}", ""

    @contextlib.asynccontextmanager
    async def until_killed(self, **variables):
        async with Service("service:app", self._port, 1, "agent", self._folder, {**self._variables, **variables}) as service:
            await service.ready()
            yield service
        self.output += service.output


class Tab:
    """Does what the page does."""

    def __init__(self, url):
        self._url, self.events = f"{url}/chats/ann", []

    async def post(self, what, **body):
        async with httpx.AsyncClient(timeout=LIMIT) as client:
            (await client.post(f"{self._url}/{what}", json=body)).raise_for_status()

    async def read_to(self, is_wanted):
        resume = {"Last-Event-ID": str(len(self.events) - 1)} if self.events else {}
        async with asyncio.timeout(LIMIT), httpx.AsyncClient(timeout=None) as client:
            async with client.stream("GET", f"{self._url}/events", headers=resume) as response:
                async with contextlib.aclosing(response.aiter_lines()) as lines:
                    async for line in lines:
                        if line.startswith("data: "):
                            self.events.append(json.loads(line[6:]))
                            if is_wanted(self.events[-1]):
                                return self.events[-1]

    def texts(self):
        texts = {}
        for event in self.events:
            if "call" in event:
                texts[event["call"]] = ("" if event["is_first"] else texts[event["call"]]) + event["text"]
        return list(texts.values())


def is_an(kind):
    return lambda event: event["kind"] == kind


@pytest.fixture(autouse=True)
def without_a_real_model(monkeypatch):
    for name in ("AGENT_URL", "AGENT_KEY", "AGENT_MODEL"):
        monkeypatch.delenv(name, raising=False)


async def test_an_answer_goes_on_through_a_kill_and_is_approved_after_a_restart_and_the_next_is_cancelled(tmp_path):
    shop = Shop(tmp_path, AGENT_PACE="0.08")
    tab = Tab(shop.url)
    async with shop.until_killed():
        await tab.post("ask", text="Please refund order 7")
        await tab.read_to(lambda _: len(tab.texts()) == 2)
    async with shop.until_killed():
        asked = await tab.read_to(is_an("approval"))
    assert asked["arguments"] == {"order": 7} and "refunding" not in shop.output
    async with shop.until_killed():
        for is_approved in (True, False):  # The first verdict counts.
            await tab.post("decide", approval=asked["id"], is_approved=is_approved)
        assert (await tab.read_to(is_an("end")))["status"] == "done"
        assert tab.texts() == TEXTS
        assert sum(event.get("is_first", 0) for event in tab.events) == 4, "only the call that was under way has begun again"

        await tab.post("ask", text="Please refund order 8")
        await tab.read_to(is_an("approval"))
    async with shop.until_killed(AGENT_PACE="600") as service:  # The model cannot be faster than the cancellation.
        await tab.post("ask", text="And order 9")
        await tab.post("cancel")
        assert (await tab.read_to(is_an("end")))["status"] == "stopped"
        service.process.terminate()
        await service.shows("shutdown complete")
    assert [event["is_approved"] for event in tab.events if "is_approved" in event] == [True]
    calls = [line for line in shop.output.splitlines() if " order " in line]
    assert calls == ["looking up order 7", "refunding order 7", "looking up order 8"] and "Traceback" not in shop.output


async def test_bad_input_is_answered_with_422(tmp_path):
    shop, long = Shop(tmp_path), "x" * 5000
    requests = [
        ("ann/ask", rb'{"text": ""}', {}),
        ("ann/ask", rb'{"text": "\ud800"}', {}),
        ("ann/ask", rb'{"text": NaN}', {}),
        ("ann/ask", b"\xff", {"Content-Type": "text/plain"}),
        ("ann/ask", rb'{"text": "Hi"}', {"Idempotency-Key": long}),
        ("ann/decide", rb'{"approval": "\ud800", "is_approved": true}', {}),
        (f"{long}/ask", rb'{"text": "Hi"}', {}),
        (f"{long}/cancel", b"{}", {}),
        (f"{long}/events", None, {}),
        ("a%00/events", None, {}),
        ("ann/events", None, {"Last-Event-ID": "9" * 30}),
    ]
    statuses = []
    async with shop.until_killed():
        for path, body, headers in requests:
            options = {"content": body, "headers": {"Content-Type": "application/json", **headers}}
            async with httpx.AsyncClient(timeout=LIMIT) as client, client.stream("POST" if body else "GET", f"{shop.url}/chats/{path}", **options) as response:
                statuses.append(response.status_code)
    assert statuses == [422] * len(requests) and "Traceback" not in shop.output


async def test_one_variable_names_a_server_which_gets_the_history_and_is_not_asked_again_after_a_rejection(tmp_path):
    requests = []

    async def serve(reader, writer):
        head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
        requests.append(json.loads(await reader.readexactly(int(head.split("content-length: ")[1].split()[0]))))
        choice = {"index": 0, "delta": {"role": "assistant", "content": "Hello."}, "finish_reason": "stop"}
        chunk = json.dumps({"id": "1", "object": "chat.completion.chunk", "created": 1, "model": "own", "choices": [choice]})
        answer = f"200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\n\r\ndata: {chunk}\n\ndata: [DONE]\n\n"
        writer.write(f"HTTP/1.1 {answer}".encode() if len(requests) == 1 else b"HTTP/1.1 401 No\r\nConnection: close\r\n\r\n{}")
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        shop = Shop(tmp_path, AGENT_URL=f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/v1")
        tab = Tab(shop.url)
        async with shop.until_killed():
            for text, status in (("Hi", "done"), ("Bye", "failed")):
                await tab.post("ask", text=text)
                assert (await tab.read_to(is_an("end")))["status"] == status
    assert tab.texts() == ["Hello."] and len(requests) == 2
    assert [message["content"] for message in requests[1]["messages"] if message["role"] != "system"] == ["Hi", "Hello.", "Bye"]


@pytest.mark.skipif(not shutil.which("chromium"), reason="chromium is not installed")
@pytest.mark.skipif(not os.environ.get("QUARK_TEST_DEEP"), reason="only with --deep")  # The lowest reason is reported.
@pytest.mark.timeout(600)
async def test_in_a_browser_an_answer_goes_on_through_a_kill_and_is_approved_after_a_restart(tmp_path):
    lines = "[...document.querySelectorAll('#lines li')].map(line => line.textContent)"
    shop = Shop(tmp_path, AGENT_PACE="0.3")
    async with Browser(tmp_path / "browser") as browser:
        async with shop.until_killed():
            tab = await browser.open(f"{shop.url}/#ann")
            await tab.enter("Please <b>refund</b> order 7")
            await tab.until("document.body.innerText.includes('teapot')")
            await tab.value("window.firstLine = document.querySelector('li')")
        assert await tab.value(f"{lines}.at(-1)") != TEXTS[1], "the kill has cut the answer off"
        async with shop.until_killed():
            await tab.until("document.querySelector('li button')")
        async with shop.until_killed():
            await tab.value("document.querySelector('li button').click()")
            await tab.until("document.body.innerText.includes('today?') && document.querySelector('#cancel').disabled")
            whole = ["Please <b>refund</b> order 7", *TEXTS[:2], "Refund order 7? Approved.", TEXTS[2]]
            assert await tab.value(lines) == whole and await tab.value("firstLine.isConnected")

            await tab.enter("Refund order 8")
            await tab.until("!document.querySelector('#cancel').disabled")
            (tmp_path / "agent.png").write_bytes(await tab.screenshot())
            await tab.value("document.querySelector('#cancel').click()")
            await tab.until("document.querySelector('.end') && !document.querySelector('li button')")
            shown = await tab.value(lines)
            assert shown[-1] == "Cancelled."
            await tab.reload()
            await tab.until("document.querySelector('.end')")
            assert await tab.value(lines) == shown
    assert shop.output.count("refunding") == 1 and "Traceback" not in shop.output
