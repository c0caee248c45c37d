"""The service around the agent. Each chat is an actor."""

from contextlib import asynccontextmanager
from pathlib import Path
from typing import Annotated, AsyncIterator
import quark
from fastapi import Body, FastAPI, Header, Request, Response, exceptions, params
from fastapi.staticfiles import StaticFiles
from pydantic_core import to_json
from quark.pydantic_ai import Chat
from shop import agent
from sse_starlette import EventSourceResponse

class Support(Chat):
    agent = agent

@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with quark.Silo(membership="memory://shop", storage="sqlite:shop.db", actors=[Support]) as app.state.silo:
        yield

async def reject(request: Request, error: Exception) -> Response:  # FastAPI's own answer fails on input that is not UTF-8.
    return Response(ascii(error.errors()) if isinstance(error, exceptions.RequestValidationError) else str(error), 422, media_type="text/plain")

app = FastAPI(lifespan=lifespan, exception_handlers={exceptions.RequestValidationError: reject, quark.InvalidArgumentError: reject})
Name = Annotated[str, params.Path(pattern=r"^\PC{1,60}$")]  # No control characters.

@app.post("/chats/{name}/ask")
async def ask(name: Name, text: str = Body(embed=True, min_length=1, max_length=10_000), idempotency_key: str | None = Header(None)) -> object:
    return await app.state.silo.actor(Support, name, idempotency_key=idempotency_key).say(text)

@app.post("/chats/{name}/decide")
async def decide(name: Name, approval: str = Body(max_length=100), is_approved: bool = Body()) -> None:
    await app.state.silo.actor(Support, name, retry=True).decide(approval, is_approved)

@app.post("/chats/{name}/cancel")
async def cancel(name: Name) -> None:
    await app.state.silo.actor(Support, name, retry=True).stop()

@app.get("/chats/{name}/events")
async def events(name: Name, last_event_id: int = Header(-1, ge=-1)) -> EventSourceResponse:
    entries = app.state.silo.actor(Support, name).events.follow(start=last_event_id + 1)
    return EventSourceResponse({"id": str(position), "data": to_json(event).decode(), "retry": 500} async for position, event in entries)

app.mount("/", StaticFiles(directory=Path(__file__).with_name("page"), html=True))
