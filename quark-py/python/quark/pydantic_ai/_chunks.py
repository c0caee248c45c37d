"""Writes a model's answer to a log of the job's actor, while it arrives. Trouble with that log never fails the call."""

import asyncio
import contextlib
import dataclasses
import uuid
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Sequence
from contextvars import ContextVar
from typing import Any, Callable, Literal, NamedTuple, Optional

from pydantic_ai import (
    AgentStreamEvent,
    ModelMessage,
    ModelResponse,
    ModelResponsePart,
    PartDeltaEvent,
    PartStartEvent,
    RunContext,
    TextPart,
    TextPartDelta,
    ToolCallPart,
    ToolCallPartDelta,
    UserError,
)
from pydantic_ai.agent import EventStreamHandler
from pydantic_core import from_json, to_json

from .._actors.collections import Log
from .._workflows.step_levels import Level, current_level
from .._runtime.errors import QuarkError
from .._runtime.requests import operation_id
from ._names import unnumbered

#: Each chunk is a commit, so the tokens of this many seconds share one.
_PAUSE = 0.1
#: The seconds before a write that has failed is tried again, and for which a call that has ended waits for the log.
_PATIENCE = 1.0
#: The most characters of a chunk, so that none is too large for the log.
_LONGEST = 16_000


@dataclasses.dataclass(frozen=True)
class Chunk:
    """A piece of a model's answer, as an entry of a log."""

    #: The id of the model call, which is the same in each attempt, also in that of a fallback.
    call: str
    #: Whether the answer begins with it. It then replaces what the call has given so far.
    is_first: bool
    text: str
    #: The id of the job, or that of the turn of a :class:`Chat`.
    turn: str = ""
    #: Whether the model's answer ends with it.
    is_last: bool = False
    #: Whether the text belongs to the JSON of a structured output. That has a ``call`` of its own.
    is_json: bool = False
    kind: Literal["chunk"] = "chunk"


class ChatTurn(NamedTuple):
    id: str
    #: Is asked within a turn of the actor, so that no chunk follows the end.
    is_open: Callable[[], bool]
    is_stopped: Optional[Callable[[], Awaitable[bool]]] = None


#: Set while a chat runs its agent.
chat_turn: "ContextVar[Optional[ChatTurn]]" = ContextVar("chat_turn", default=None)


class Stopped(Exception):
    """Ends the runs of a turn that was stopped."""


async def is_stopped() -> bool:
    """Whether the running code belongs to a turn of a chat that was stopped."""
    turn = chat_turn.get()
    return turn is not None and turn.is_stopped is not None and await turn.is_stopped()


class ModelCall:
    """One request to a model, with all its attempts."""

    def __init__(self, log: str, step: str, messages: Sequence[ModelMessage], output_tools: Sequence[str]) -> None:
        level = current_level("QuarkDurability")
        self._actor, self._log, self.output_tools = level.actor, log, output_tools
        self._turn = chat_turn.get() or ChatTurn(level.steps.job_id, lambda: True)
        # A further step for the same request is a fallback, whose text replaces the old; unless it continues a response.
        name = step if isinstance(messages[-1], ModelResponse) else unnumbered(step)
        self._id = str(uuid.uuid5(uuid.NAMESPACE_OID, f"{operation_id()} {name}"))
        #: Whether the log lacks something of the last attempt.
        self.is_behind = False

    def check_log(self) -> None:
        """As a UserError before the request, a mistake costs no call of the model."""
        kind = type(self._actor)
        if not isinstance(getattr(kind, self._log, None), Log):
            if hasattr(kind, "_quark_task"):
                raise UserError(f"log={self._log!r}: a task has no log; use a quark.pydantic_ai.Chat, or an actor")
            advice = f"give it `{self._log} = quark.Log[Chunk]()`"
            raise UserError(f"log={self._log!r}: {kind.__name__} has no such log; {advice}")

    async def append(self, text: str, is_json: bool, is_first: bool, is_last: bool) -> None:
        call = f"{self._id} output" if is_json else self._id
        starts = range(0, len(text) or 1, _LONGEST)
        async with self._actor.turn():
            for start in starts if self._turn.is_open() else ():
                piece, ends = text[start : start + _LONGEST], is_last and start == starts[-1]
                chunk = Chunk(call, is_first and not start, piece, self._turn.id, ends, is_json)
                try:
                    getattr(self._actor, self._log).append(chunk)
                except (TypeError, ValueError) as error:
                    raise UserError(f"log={self._log!r}: must take a Chunk: {error}") from error

    async def append_whole(self, response: ModelResponse) -> None:
        """Replaces what the log has of a stored response."""
        if output := "".join(_json_of(part) for part in response.parts if self.is_output(part)):
            await self.append(output, is_json=True, is_first=True, is_last=True)
        text = "".join(part.content for part in response.parts if isinstance(part, TextPart))
        await self.append(text, is_json=False, is_first=True, is_last=True)

    def is_output(self, part: ModelResponsePart) -> bool:
        return isinstance(part, ToolCallPart) and part.tool_name in self.output_tools


#: Set within the step of a model call.
model_call: "ContextVar[Optional[ModelCall]]" = ContextVar("model_call", default=None)


def writing_chunks(inner: Optional[EventStreamHandler[Any]]) -> EventStreamHandler[Any]:
    """Returns a handler that writes the answers of a model to the log, and passes all events on to the program's."""

    async def consume(context: RunContext[Any], events: AsyncIterable[AgentStreamEvent]) -> None:
        if inner is not None:
            await inner(context, events)
        async for _ in events:
            pass

    async def handle(context: RunContext[Any], events: AsyncIterable[AgentStreamEvent]) -> None:
        if (call := model_call.get()) is None:
            return await consume(context, events)
        writer = _Writer(call)
        try:
            await consume(context, writer.passing(events))
            await writer.finish(current_level("QuarkDurability"))
        finally:
            writer.cancel()

    return handle


@dataclasses.dataclass
class _Stream:
    """The text of one attempt, or its structured output."""

    is_json: bool
    text: str = ""
    #: The number of characters in the log. None if the next chunk is to replace what the log has.
    written: Optional[int] = None
    has_last: bool = False


class _Writer:
    """Writes one attempt of a model call, in a task of its own, so that the model never waits for the store."""

    def __init__(self, call: ModelCall) -> None:
        self._call, self._text, self._json = call, _Stream(is_json=False), _Stream(is_json=True)
        #: The places of the response's parts that are its output.
        self._output_parts: set[int] = set()
        self._has_more, self._has_ended = asyncio.Event(), asyncio.Event()
        self._task = asyncio.create_task(self._keep_writing())
        call.is_behind = True

    async def passing(self, events: AsyncIterable[AgentStreamEvent]) -> AsyncIterator[AgentStreamEvent]:
        async for event in events:
            if self._task.done():
                self._task.result()  # A log that takes no chunks is a mistake of the program.
            self._take(event)
            self._has_more.set()
            yield event

    def _take(self, event: AgentStreamEvent) -> None:
        if isinstance(event, PartStartEvent) and isinstance(event.part, TextPart):
            self._text.text += event.part.content
        elif isinstance(event, PartStartEvent) and self._call.is_output(event.part):
            self._output_parts.add(event.index)
            self._json.text += _json_of(event.part)
        elif isinstance(event, PartDeltaEvent) and isinstance(event.delta, TextPartDelta):
            self._text.text += event.delta.content_delta
        elif isinstance(event, PartDeltaEvent) and isinstance(event.delta, ToolCallPartDelta):
            if event.index in self._output_parts and isinstance(event.delta.args_delta, str):
                self._json.text += event.delta.args_delta
            elif event.index in self._output_parts and isinstance(event.delta.args_delta, dict):
                arguments = {**from_json(self._json.text or "{}"), **event.delta.args_delta}
                self._json.text, self._json.written = to_json(arguments).decode(), None

    async def finish(self, attempt: Level) -> None:
        """Waits for the last chunk, but not for so long that the attempt times out."""
        self._has_ended.set()
        self._has_more.set()
        left = attempt.time_left()
        await asyncio.wait([self._task], timeout=_PATIENCE if left is None else min(_PATIENCE, left / 2))
        if self._task.done():
            self._task.result()
            self._call.is_behind = False

    def cancel(self) -> None:
        if not self._task.cancel() and not self._task.cancelled():
            self._task.exception()

    async def _keep_writing(self) -> None:
        while not self._text.has_last:
            await self._has_more.wait()
            self._has_more.clear()
            is_last = self._has_ended.is_set()
            try:
                if self._json.text:
                    await self._write(self._json, is_last)
                await self._write(self._text, is_last)
            except QuarkError:
                self._has_more.set()
                await asyncio.sleep(_PATIENCE)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._has_ended.wait(), _PAUSE)

    async def _write(self, stream: _Stream, is_last: bool) -> None:
        # The first is written even without a text, because an earlier attempt may have had one.
        text, written = stream.text, stream.written
        if stream.has_last or written == len(text) and not is_last:
            return
        try:
            await self._call.append(text[written or 0 :], stream.is_json, written is None, is_last)
        except QuarkError:
            stream.written = None  # Nobody knows whether the log has it.
            raise
        stream.written, stream.has_last = len(text) if stream.text.startswith(text) else None, is_last


def _json_of(part: Any) -> str:
    return part.args if isinstance(part.args, str) else to_json(part.args).decode() if part.args else ""
