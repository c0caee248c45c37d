"""Chat sessions that answer word by word. A task writes each answer to the actor of its session, which browsers watch."""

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


@dataclasses.dataclass
class Session:
    #: The number of the last question, and of the last one that is answered or stopped.
    asked: int = 0
    closed: int = 0
    #: The number of the run that may write, and its unfinished answer.
    run: int = 0
    text: Optional[str] = None


class Chat(quark.Actor[Session]):
    """One session. It keeps what the task `answer` writes, for all who watch."""

    history = quark.Log[Event]()

    async def ask(self, text: str) -> None:
        """Stores a question. The jobs of one id run in order, so it is answered after the earlier ones."""
        self.history.append(Event("question", text))
        self.state.asked += 1
        self.enqueue(answer.using(id=self.id), self.id, self.state.asked, text)

    async def stop(self) -> None:
        """Ends the answer where it is, and leaves the waiting questions unanswered."""
        await self.finish(self.state.run, self.state.asked)

    async def begin(self, question: int) -> Optional[int]:
        """Returns the number of a new run, or None if the question is closed. The tabs drop the words of an earlier run."""
        if question <= self.state.closed:
            return None
        self.state.run, self.state.text = self.state.run + 1, ""
        self.history.append(Event("begin"))
        return self.state.run

    async def write(self, run: int, word: str) -> bool:
        """Returns False if that run was stopped or replaced."""
        if run != self.state.run or self.state.text is None:
            return False
        self.state.text += word
        self.history.append(Event("word", word))
        return True

    async def finish(self, run: int, question: int) -> None:
        if run == self.state.run:
            if self.state.text is not None:
                self.history.append(Event("answer", self.state.text))
            self.state.closed, self.state.text = max(self.state.closed, question), None


@quark.task(retry=quark.Retry(attempts=20, pauses=(0.1, 5)))
async def answer(name: str, question: int, text: str) -> None:
    """Any worker runs this. After a crash or a failure, it begins again."""
    chat = quark.ref(Chat, name)
    if (run := await chat.begin(question)) is None:
        return
    async for word in generate(text):
        if not await chat.write(run, word):
            return
    await chat.finish(run, question)


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    work = {"actors": [Chat], "tasks": [answer], "max_tasks": 100}
    async with quark.Silo(membership=MEMBERSHIP, storage=STORAGE, min_silos=2, **work) as app.state.silo:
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
