"""Chat sessions that answer word by word. Each session is an actor in one worker, reachable through any of them."""

import asyncio
import contextlib
import dataclasses
import json
import os
from pathlib import Path
from typing import Annotated, AsyncIterator, Literal, Optional

import quark
from fastapi import Body, FastAPI, Header
from fastapi.responses import HTMLResponse
from sse_starlette import EventSourceResponse, ServerSentEvent

MEMBERSHIP = os.environ.get("QUARK_MEMBERSHIP", "gossip://127.0.0.1:7947?seed=127.0.0.1:7947")
STORAGE = os.environ.get("QUARK_STORAGE", "sqlite:chats.db")
#: Seconds per word.
PACE = float(os.environ.get("CHAT_PACE", 0.15))
#: The number of events with which a new tab begins.
RECENT = 5000


async def generate(text: str) -> AsyncIterator[str]:
    """Takes the place of a language model."""
    words = text.split() or ["nothing"]
    longest, last = max(words, key=len), words[-1]
    answer = f"You wrote {len(words)} words, and the longest is {longest}. Tell me more about {last}. " * 3
    for word in answer.split():
        await asyncio.sleep(PACE)
        yield f"{word} "


@dataclasses.dataclass
class Event:
    """A question, or a step of an answer: its beginning, a word, or at last its whole text."""

    kind: Literal["question", "begin", "word", "answer"]
    text: str = ""


class Chat(quark.Actor[Optional[str]]):
    """One session. Its state is the unfinished answer, if there is one."""

    history = quark.Log[Event]()

    async def ask(self, text: str) -> None:
        """Stores a question. It is answered after the earlier ones."""
        self.history.append(Event("question", text))
        self.enqueue(self._answer, text)

    async def stop(self) -> None:
        """Ends the answer where it is, and leaves the waiting questions unanswered."""
        self.cancel_jobs()
        self._finish()

    @quark.job
    async def _answer(self, text: str) -> None:
        # After a crash or a move this begins again, and the tabs drop the words of the earlier run.
        async with self.turn():
            self.state = ""
            self.history.append(Event("begin"))
        async for word in generate(text):
            async with self.turn():
                self.state += word
                self.history.append(Event("word", word))
        async with self.turn(last=True):
            self._finish()

    def _finish(self) -> None:
        if self.state is not None:
            self.history.append(Event("answer", self.state))
            self.state = None


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with quark.Silo(membership=MEMBERSHIP, storage=STORAGE, actors=[Chat], min_silos=2) as app.state.silo:
        await app.state.silo.ready()  # The workers have found each other.
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/")
async def page() -> HTMLResponse:
    return HTMLResponse(Path(__file__).with_name("page.html").read_text())


@app.post("/chats/{name}/ask")
async def ask(
    name: str,
    text: Annotated[str, Body(embed=True, min_length=1, max_length=10_000)],
    idempotency_key: Annotated[Optional[str], Header(min_length=1, max_length=100)] = None,
) -> None:
    await app.state.silo.actor(Chat, name, idempotency_key=idempotency_key).ask(text)


@app.post("/chats/{name}/stop")
async def stop(name: str) -> None:
    await app.state.silo.actor(Chat, name, retry=True).stop()


@app.get("/chats/{name}/events")
async def events(name: str, last_event_id: Annotated[Optional[int], Header(ge=0)] = None) -> EventSourceResponse:
    # A browser that has lost its connection comes back by itself, to any worker, and names the last position that it got.
    history = app.state.silo.actor(Chat, name).history
    entries = history.follow(last=RECENT) if last_event_id is None else history.follow(start=last_event_id + 1)

    async def send() -> AsyncIterator[ServerSentEvent]:
        try:
            async for position, event in entries:
                yield ServerSentEvent(json.dumps(dataclasses.asdict(event)), id=str(position), retry=500)
        except quark.LogGapError as error:  # For example, chats.db was deleted.
            yield ServerSentEvent(str(error), event="gap")

    return EventSourceResponse(send())
