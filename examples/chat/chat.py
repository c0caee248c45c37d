"""Chat sessions that answer word by word. Each session is an actor in one worker, reachable through any of them."""

import asyncio
import contextlib
import dataclasses
import json
import os
from pathlib import Path
from typing import Annotated, Any, AsyncIterator, Dict, List, Optional, Set

import quark
from fastapi import Body, Depends, FastAPI, Request
from fastapi.responses import HTMLResponse, StreamingResponse

MEMBERSHIP = os.environ.get("QUARK_MEMBERSHIP", "gossip://127.0.0.1:7947?seed=127.0.0.1:7947")
STORAGE = os.environ.get("QUARK_STORAGE", "sqlite:chats.db")
#: Seconds per word.
PACE = float(os.environ.get("CHAT_PACE", 0.15))


async def generate(text: str) -> AsyncIterator[str]:
    """Takes the place of a language model."""
    words = text.split() or ["nothing"]
    longest, last = max(words, key=len), words[-1]
    answer = f"You wrote {len(words)} words, and the longest is {longest}. Tell me more about {last}. " * 3
    for word in answer.split():
        await asyncio.sleep(PACE)
        yield f"{word} "


@dataclasses.dataclass
class Line:
    who: str
    text: str


@dataclasses.dataclass
class History:
    lines: List[Line] = dataclasses.field(default_factory=list)


class Busy(quark.ActorError):
    """The session is still answering."""


class Chat(quark.Actor[History]):
    """One session."""

    def __init__(self) -> None:
        #: The browser tabs that follow the session.
        self._tabs: "Set[asyncio.Queue[Optional[Line]]]" = set()
        self._is_answering = False

    async def on_deactivate(self, reason: str) -> None:
        """Lets the tabs connect again, to the session's next object. An answer that is under way goes on."""
        self._tell(None)

    async def ask(self, text: str) -> AsyncIterator[str]:
        """Answers word by word. If the caller stops reading, the answer ends there."""
        if self._is_answering:
            raise Busy()
        self._is_answering = True
        said = ""
        try:
            await self._add(Line("you", text))
            async for word in generate(text):
                said += word
                self._tell(Line("...", said))
                yield word
        finally:
            try:
                await self._add(Line("bot", said))
            finally:
                self._is_answering = False

    async def follow(self) -> AsyncIterator[Line]:
        """Yields the history, then each change. A line whose ``who`` is ``...`` is unfinished; the next line replaces it."""
        tab: "asyncio.Queue[Optional[Line]]" = asyncio.Queue()
        self._tabs.add(tab)
        try:
            for line in self.state.lines:
                yield line
            while (change := await tab.get()) is not None:
                yield change
        finally:
            self._tabs.discard(tab)

    async def _add(self, line: Line) -> None:
        async with self.turn():
            self.state.lines.append(line)
        self._tell(line)

    def _tell(self, line: Optional[Line]) -> None:
        for tab in self._tabs:
            tab.put_nowait(line)


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[Dict[str, quark.Silo]]:
    async with quark.Silo(membership=MEMBERSHIP, storage=STORAGE, actors=[Chat], min_silos=2) as silo:
        await silo.ready()  # The workers have found each other.
        yield {"silo": silo}


def find_chat(request: Request, chat_id: str) -> Chat:
    silo: quark.Silo = request.state.silo
    return silo.actor(Chat, chat_id)


app = FastAPI(lifespan=lifespan)
ChatOfPath = Annotated[Any, Depends(find_chat)]


@app.get("/")
async def page() -> HTMLResponse:
    return HTMLResponse(Path(__file__).with_name("page.html").read_text())


@app.post("/chats/{chat_id}/ask")
async def ask(chat: ChatOfPath, text: Annotated[str, Body(embed=True)]) -> StreamingResponse:
    # A browser that disconnects cancels the response, and with it the loop over the answer.
    return StreamingResponse(chat.ask(text), media_type="text/plain")


@app.get("/chats/{chat_id}/events")
async def events(chat: ChatOfPath) -> StreamingResponse:
    async def lines() -> AsyncIterator[str]:
        # The browser connects again when this ends.
        with contextlib.suppress(quark.QuarkError):
            async for line in chat.follow():
                yield f"data: {json.dumps(dataclasses.asdict(line))}\n\n"

    return StreamingResponse(lines(), media_type="text/event-stream")
