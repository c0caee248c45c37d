"""The messages between a worker and a child.

The worker sends a `Welcome`. From then on, only the child speaks first: it sends a `Question` and gets an `Answer`,
or sends `Ready` and gets a `RunTask`. Each thread of the child has a channel of its own.

A field that names a native object has that object in the worker, and its stand-in in the child.
"""

import dataclasses
from collections.abc import Mapping, Sequence
from typing import Any, Literal, Optional, Union

from ...._host.lifecycle import Job

EndingMethod = Literal["finish", "finish_with_result", "fail", "reject"]


@dataclasses.dataclass
class Welcome:
    #: The native half of the worker's silo.
    silo: Any
    #: The URL of the store, and the name of the cluster.
    store: Optional[tuple[str, str]]
    #: The settings that the worker has chosen after its import.
    variables: dict[str, str]
    choice: Any
    #: The worker has a limit for the memory of a child.
    wants_memory: bool


@dataclasses.dataclass
class RunTask:
    name: str
    job: Any
    #: The answer of the job's `begin_code`.
    may_begin: bool
    #: The attributes that cannot change during the run, so that the child need not ask for them.
    of_job: dict[str, Any]
    of_request: dict[str, Any]


@dataclasses.dataclass
class Get:
    """Asks for an attribute."""

    native: Any
    attribute: str


@dataclasses.dataclass
class Call:
    """Asks for the result of a method."""

    native: Any
    method: str
    values: Sequence[Any]
    names: Mapping[str, Any]

    def make(self, *first: object) -> Any:
        return getattr(self.native, self.method)(*first, *self.values, **self.names)


@dataclasses.dataclass
class Create:
    """Asks for a new object of a native class."""

    kind: str
    values: Sequence[Any]


@dataclasses.dataclass
class Begin:
    """Calls a method with the bridge of the worker's event loop. Returns `Begun`, or None if the method does."""

    call: Call


@dataclasses.dataclass
class Begun:
    pending: Any
    #: The method has returned a future with a handle that cancels it, and not only a future.
    has_handle: bool


@dataclasses.dataclass
class TakeTurn:
    """Waits for a turn of the job, which fails if the child ends first."""

    job: Any


@dataclasses.dataclass
class JoinTransaction:
    """Asks for the `Transaction` of a turn, which fails if the child ends first."""

    turn: Any


@dataclasses.dataclass
class Proceed:
    """Has the worker run the job that follows a turn."""

    job: Any


@dataclasses.dataclass
class NoteStoredKey:
    """Says that the code of a request or of a scope stores an idempotency key."""

    sender: Any


@dataclasses.dataclass
class Ending:
    """The method of the job that ends its run."""

    method: EndingMethod
    values: Sequence[Any]
    names: Mapping[str, Any]

    def apply(self, job: Job) -> Optional[Job]:
        following: Optional[Job] = getattr(job, self.method)(*self.values, **self.names)
        return following


@dataclasses.dataclass
class Ready:
    """The child has started, or the code of its task has ended."""

    #: The worker ends the run once it knows what becomes of the child.
    ending: Optional[Ending]
    #: The child's resident bytes, if the worker wants them.
    memory: int


Question = Union[Get, Call, Create, Begin, TakeTurn, JoinTransaction, Proceed, NoteStoredKey]


@dataclasses.dataclass
class FromChild:
    content: Union[Question, Ready]
    #: The numbers of the native objects whose stand-ins are gone.
    dropped: list[int]


@dataclasses.dataclass
class Answer:
    value: Any = None
    error: Optional[Exception] = None


ToChild = Union[Welcome, RunTask, Answer]
