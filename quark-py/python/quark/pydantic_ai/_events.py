"""What a chat tells those who follow it. Each event names its turn, and has a ``kind`` for clients without classes."""

import dataclasses
from typing import Any, Literal, Optional, Union

from ._chunks import Chunk


@dataclasses.dataclass(frozen=True)
class Question:
    """A user has written something, which begins a turn."""

    turn: str
    text: str
    kind: Literal["question"] = "question"


@dataclasses.dataclass(frozen=True)
class Approval:
    """A tool call waits for :meth:`Chat.decide`."""

    turn: str
    #: Unique within the chat.
    id: str
    tool: str
    arguments: dict[str, Any]
    #: That of ``ApprovalRequired``, as plain data. The approved tool gets it as ``tool_call_metadata``.
    metadata: dict[str, Any] = dataclasses.field(default_factory=dict)
    kind: Literal["approval"] = "approval"


@dataclasses.dataclass(frozen=True)
class Verdict:
    """Somebody has decided about an approval."""

    turn: str
    #: That of the approval.
    id: str
    is_approved: bool
    kind: Literal["verdict"] = "verdict"


Status = Literal["done", "stopped", "failed"]


@dataclasses.dataclass(frozen=True)
class End:
    """The last event of a turn."""

    turn: str
    status: Status
    #: The agent's output as plain data, if the turn is done.
    output: Any = None
    #: The class of the error, if it has failed. The job and the log have its message, which is not for users.
    error: Optional[str] = None
    kind: Literal["end"] = "end"


Event = Union[Question, Chunk, Approval, Verdict, End]
