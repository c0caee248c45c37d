"""What a chat stores of one turn, and what a model is told of it. Running chats depend on these forms."""

import dataclasses
import hashlib
from collections.abc import Sequence
from typing import Any, Literal, Optional

from pydantic_ai import (
    ModelMessage,
    ModelMessagesTypeAdapter,
    ModelRequest,
    ModelResponse,
    ToolCallPart,
    ToolReturnPart,
)

from ._events import Approval

#: A message is stored in pieces of this many characters, so that it may have any size.
_PIECE = 64_000
INTERRUPTED = "This call was interrupted. It may have taken effect."

#: For each message, the digests of its pieces.
Digests = list[list[str]]


def in_pieces(messages: Sequence[ModelMessage]) -> tuple[Digests, dict[str, str]]:
    """Returns the messages as an exchange has them, and the pieces by their digests."""
    digests: Digests = []
    pieces: dict[str, str] = {}
    for message in messages:
        json = ModelMessagesTypeAdapter.dump_json([message]).decode()
        own = [json[start : start + _PIECE] for start in range(0, len(json), _PIECE)]
        digests.append([hashlib.sha256(piece.encode()).hexdigest()[:32] for piece in own])
        pieces.update(zip(digests[-1], own))
    return digests, pieces


def from_pieces(digests: Digests, pieces: dict[str, str]) -> list[ModelMessage]:
    return [ModelMessagesTypeAdapter.validate_json("".join(pieces[one] for one in own))[0] for own in digests]


@dataclasses.dataclass
class Call:
    """A tool call that needs an approval."""

    approval: Approval
    #: None while it is open.
    is_approved: Optional[bool] = None
    reason: Optional[str] = None
    #: The steps that its tool has begun before it asked for the approval.
    steps: list[str] = dataclasses.field(default_factory=list)


@dataclasses.dataclass
class Exchange:
    """A turn. It has a job for its question, and a further one after each pause for approvals."""

    #: What its present job begins with: the question, or all that precedes the pause.
    given: Digests
    #: All that has happened so far.
    messages: Digests
    #: The number of its pauses.
    pauses: int = 0
    phase: Literal["queued", "model", "tools", "paused", "ended"] = "queued"
    is_stopped: bool = False
    #: The calls of the last response that need an approval, by their ids.
    calls: dict[str, Call] = dataclasses.field(default_factory=dict)
    #: The results of its calls that have ended, each as a message.
    results: Digests = dataclasses.field(default_factory=list)
    #: Whether the calls of the last response have begun.
    may_have_run: bool = False
    #: The class of the error with which its job has last failed.
    error: Optional[str] = None
    #: The `RunUsage` up to its last pause, as plain data.
    usage: dict[str, Any] = dataclasses.field(default_factory=dict)

    @property
    def digests(self) -> set[str]:
        return {one for own in [*self.given, *self.messages, *self.results] for one in own}

    @property
    def open_approvals(self) -> list[Approval]:
        return [call.approval for call in self.calls.values() if call.is_approved is None and self.phase == "paused"]

    @property
    def has_approved_call(self) -> bool:
        return any(call.is_approved for call in self.calls.values())

    def as_history(self, pieces: dict[str, str]) -> list[ModelMessage]:
        """Returns its messages with a result for each tool call, since a model takes no other history."""
        messages = from_pieces(self.messages, pieces)
        last, calls = _unanswered(messages)
        known = _results(from_pieces(self.results, pieces))
        missing = [known.get(one.tool_call_id) or self._in_place_of(one) for one in calls]
        return [*messages[: last + 1], ModelRequest(missing), *messages[last + 1 :]] if missing else messages

    def calls_without_result(self, pieces: dict[str, str]) -> list[ToolCallPart]:
        """Returns the calls of the last response that may have run, and whose result it does not have."""
        _, calls = _unanswered(from_pieces(self.messages, pieces))
        known = _results(from_pieces(self.results, pieces))
        return [one for one in calls if self.may_have_run and one.tool_call_id not in known]

    def _in_place_of(self, call: ToolCallPart) -> ToolReturnPart:
        asked = self.calls.get(call.tool_call_id)
        if asked and asked.is_approved is False:
            text = "A person has denied this call, so it has not run."
        elif asked and self.phase in ("paused", "queued"):
            text = "This call has not run yet. It runs by itself once a person has approved it, so do not repeat it."
        elif self.may_have_run:
            text = INTERRUPTED
        else:
            text = "This call has not run, because the answer was stopped."
        return ToolReturnPart(call.tool_name, text, call.tool_call_id)


def _unanswered(messages: Sequence[ModelMessage]) -> tuple[int, list[ToolCallPart]]:
    """Returns the place of the last response, and those of its calls that no later message answers."""
    last = max((place for place, one in enumerate(messages) if isinstance(one, ModelResponse)), default=None)
    if last is None:
        return 0, []
    calls, answered = (one for one in messages[last].parts if isinstance(one, ToolCallPart)), _results(messages[last:])
    return last, [one for one in calls if one.tool_call_id not in answered]


def _results(messages: Sequence[ModelMessage]) -> dict[str, Any]:
    parts: list[Any] = [part for message in messages if isinstance(message, ModelRequest) for part in message.parts]
    return {part.tool_call_id: part for part in parts if hasattr(part, "tool_call_id")}
