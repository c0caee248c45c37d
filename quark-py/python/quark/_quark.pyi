"""The native module. Its public classes and functions are exported by ``quark``."""

import asyncio
from typing import Any, Awaitable, Callable, Dict, Iterable, Iterator, List, Optional, Tuple, Union, final

from typing_extensions import disjoint_base

from ._errors import QuarkError
from ._types import Call, Payload, Reminder, Seconds, SiloInfo, Strings

__all__ = [
    "__version__",
    "Bridge",
    "Caller",
    "CancelHandle",
    "Envelope",
    "Membership",
    "Messages",
    "Network",
    "SiloOrClient",
    "Store",
    "Receipt",
    "Request",
    "Scope",
    "HashRanges",
    "HashRing",
    "HelperThread",
    "Job",
    "OwnershipWatch",
    "Parts",
    "Transport",
    "hash",
    "error_kinds",
    "now",
    "set_log",
    "set_log_level",
    "certs",
    "check_store",
    "environment",
    "variable",
    "new_silo_id",
    "after_fork_in_child",
    "begin_exit",
    "check_fork",
    "check_interpreter",
    "is_exiting",
    "is_forked",
]

__version__: str

_Handler = Tuple[Optional[str], Callable[[Request], None], bool]
_Current = Union[Request, Scope, None]
_Message = Tuple[str, str, str, Payload, Optional[str], Optional[str], Optional[str], Optional[str]]

def certs(words: List[str]) -> str: ...
def check_store(dispatch: Callable[[str, Tuple[Any, ...]], Any]) -> Optional[str]: ...
def environment() -> Dict[str, Union[str, int, bool]]: ...
def new_silo_id() -> str: ...
def variable(name: str) -> Optional[str]: ...

@final
class Bridge:
    def __new__(
        cls,
        event_loop: asyncio.AbstractEventLoop,
        run: Callable[[List[Tuple[Optional[asyncio.Future[Any]], Any, Any]], Bridge, bool], None],
    ) -> Bridge: ...
    def fileno(self) -> int: ...
    def loop(self) -> asyncio.AbstractEventLoop: ...
    def close(self) -> None: ...
    def process_pending(self) -> None: ...
    def attach_epoll(self, descriptor: int) -> None: ...
    def wait(self, timeout: Optional[float]) -> Optional[bool]: ...
    def release_wakeups(self) -> None: ...
    def tasks_started(self) -> None: ...

@final
class CancelHandle:
    def cancel(self) -> None: ...

@final
class Request:
    """A received request. The handler answers it by returning or raising."""

    @property
    def actor_type(self) -> str:
        """The actor's type."""
    @property
    def actor_id(self) -> str:
        """The actor's id."""
    @property
    def method_name(self) -> str:
        """The method."""
    @property
    def payload(self) -> bytes:
        """The arguments."""
    def view(self) -> memoryview:
        """Returns the arguments as a read-only memoryview, without copying. It keeps their memory alive."""
    @property
    def encoding(self) -> str:
        """The encoding of the arguments as named by the caller, or an empty string."""
    @property
    def message_id(self) -> str:
        """The message id."""
    @property
    def correlation_id(self) -> str:
        """The correlation id. Calls made by the handler inherit it."""
    @property
    def traceparent(self) -> str:
        """The W3C traceparent, or an empty string. Calls made by the handler inherit it."""
    @property
    def tracestate(self) -> str:
        """The W3C tracestate that belongs to the traceparent, or an empty string."""
    @property
    def caller(self) -> str:
        """The id of the silo or client that sent the request."""
    @property
    def time_left(self) -> float:
        """Seconds until the caller's deadline; 0.0 after it."""
    @property
    def is_answered(self) -> bool:
        """True if the request has been answered."""
    @property
    def is_abandoned(self) -> bool:
        """True if the caller no longer waits: it cancelled the call, the deadline passed, or the link broke. Also true in a
        ``def`` job that was cancelled.
        """
    @property
    def view_version(self) -> int:
        """The version of the view that the sender used to choose this silo."""
    @property
    def is_one_way(self) -> bool:
        """True if the request is one-way: the caller expects no reply."""
    @property
    def reminder(self) -> Optional[Reminder]:
        """The reminder that triggered this call, if any."""
    @property
    def attempt(self) -> int:
        """For a message or a job: 1, plus its failures and counted crashes so far. Otherwise 1."""
    @property
    def cause(self) -> Optional[QuarkError]:
        """In a method that ``on_error`` has named: the error of the first message, as a caller would have got it. Otherwise None."""
    @property
    def _operation_id(self) -> str: ...
    @property
    def _is_own(self) -> bool: ...
    @property
    def _is_enqueued(self) -> bool: ...
    def send_part(self, part: Payload) -> Awaitable[None]:
        """Sends a part of the answer, before the reply: ``await request.send_part(data)``, or without ``await`` in ``def``
        handlers. Waits if the caller falls behind.

        Raises :class:`quark.CallCancelledError` if the caller has stopped reading, and
        :class:`quark.InvalidArgumentError` if it expects a single reply.
        """
    def _check_parts(self) -> None: ...
    def _push_part(self, part: Payload) -> bool: ...
    def _room(self, bridge: Optional[Bridge]) -> Any: ...
    def _closed(self, bridge: Optional[Bridge]) -> Any: ...
    def _after_answer(self, thread: HelperThread, listener: Callable[[Optional[BaseException]], object]) -> None: ...
    def _waited_ns(self) -> int: ...
    def _reply(self, payload: Any, bridge: Optional[Bridge] = None) -> None: ...
    def _fail(self, message: str) -> None: ...

@final
class Scope:
    request: Optional[Request]
    is_over: bool
    _operation_id: str

@final
class Receipt: ...

@final
class HashRanges:
    """A set of ring positions: sorted ranges (first, last) that neither overlap nor touch."""

    def __new__(cls, ranges: Optional[Iterable[Tuple[int, int]]] = None) -> HashRanges:
        """Creates a set from pairs (first, last), in any order. A pair with first > last wraps around the ring's end."""
    def contains(self, actor_type: str, actor_id: str) -> bool:
        """Returns whether an actor's position is in the set."""
    @property
    def share(self) -> float:
        """The fraction of all keys that is in the set, 0 to 1."""
    def __contains__(self, position: Union[int, str], /) -> bool:
        """Returns whether the set contains a position, or the position of a key such as "Counter:42"."""
    def __iter__(self) -> Iterator[Tuple[int, int]]: ...
    def __len__(self) -> int: ...
    def __or__(self, other: HashRanges, /) -> HashRanges: ...
    def __ror__(self, other: HashRanges, /) -> HashRanges: ...
    def __sub__(self, other: HashRanges, /) -> HashRanges: ...
    def __rsub__(self, other: HashRanges, /) -> HashRanges: ...
    def __hash__(self) -> int: ...

@final
class OwnershipWatch:
    def ready(self, bridge: Optional[Bridge]) -> Any: ...
    def take(self) -> Optional[Tuple[int, HashRanges, HashRanges, HashRanges]]: ...
    def is_over(self) -> bool: ...

@final
class HashRing:
    """A consistent hash ring, usable without a silo. Thread-safe."""

    def __new__(cls) -> HashRing: ...
    def add(self, silo_id: str, virtual_nodes: Optional[int] = None) -> bool:
        """Adds a silo with this number of points (default 150). Returns False if it is already on the ring."""
    def set_virtual_nodes(self, silo_id: str, virtual_nodes: int) -> bool:
        """Changes the number of points of a silo. Returns whether it is on the ring. A draining silo keeps draining."""
    def remove(self, silo_id: str) -> bool:
        """Removes a silo. Returns whether it was on the ring."""
    def owner(self, key: str) -> Optional[str]:
        """Returns the owner of a key such as "Counter:42", or None if the ring is empty."""
    def owners(self, keys: Strings) -> List[Optional[str]]:
        """Returns the owners of several keys, in the same order. Faster than separate calls."""
    @property
    def silos(self) -> List[str]:
        """The silo ids, sorted."""
    def shares(self) -> Dict[str, float]:
        """Returns the fraction of all keys that each silo owns. The sum is 1."""
    def moves(self, after: HashRing) -> Dict[Tuple[Optional[str], Optional[str]], float]:
        """Returns the fraction of all keys that moves between each pair of owners if ``after`` replaces this ring."""
    def ranges(self, silo_id: str) -> HashRanges:
        """Returns the positions that a silo owns; empty if it is not on the ring."""
    def next_owners(self, key: str, count: Optional[int] = None) -> List[str]:
        """Returns up to ``count`` silos (default 3), in the order in which they would take over a key as its owners leave."""
    def virtual_nodes(self) -> Dict[str, int]:
        """Returns the number of points of each silo."""
    def __len__(self) -> int: ...
    def __contains__(self, silo_id: str, /) -> bool: ...

@final
class Envelope:
    """A message with all its fields. An empty string or 0 means that a field is absent."""

    def __new__(
        cls,
        *,
        message_id: str = ...,
        actor_id: str = ...,
        actor_type: str = ...,
        method_name: str = ...,
        payload: Payload = ...,
        correlation_id: str = ...,
        timestamp: int = ...,
        response_payload: Payload = ...,
        is_error: bool = ...,
        error_message: str = ...,
        kind: int = ...,
        timeout_ms: int = ...,
        one_way: bool = ...,
        error_code: int = ...,
        delivered: Optional[str] = ...,
        hop_count: int = ...,
        origin: str = ...,
        traceparent: str = ...,
        view_version: int = ...,
        anywhere: bool = ...,
        retryable: bool = ...,
        tracestate: str = ...,
    ) -> Envelope: ...
    message_id: str
    actor_id: str
    actor_type: str
    method_name: str
    payload: bytes
    correlation_id: str
    timestamp: int
    response_payload: bytes
    is_error: bool
    error_message: str
    kind: int
    timeout_ms: int
    one_way: bool
    error_code: int
    delivered: Optional[str]
    hop_count: int
    origin: str
    traceparent: str
    view_version: int
    anywhere: bool
    retryable: bool
    tracestate: str
    @staticmethod
    def decode(data: Payload) -> Envelope:
        """Decodes an envelope from protobuf. Raises ``ProtocolError`` if the bytes are invalid."""
    def encode(self) -> bytes:
        """Encodes the envelope as protobuf, as it is sent on the wire but without the gRPC frame."""
    def result(self) -> bytes:
        """Returns the reply of a response, or raises the error that it carries."""

@final
class Job:
    actor_id: str
    object: Any
    state: Optional[Tuple[int, bytes]]
    request: Optional[Request]
    interleaved: bool
    is_job: bool
    is_cancelled: bool
    is_loan: bool
    reason: Optional[str]
    ticket: Any
    timer: Optional[str]
    def finish(
        self, object: Any = None, reply: Any = None, state: Optional[bytes] = None, end: Optional[str] = None
    ) -> Optional[Job]: ...
    def finish_turn(self, bridge: Optional[Bridge], state: Optional[bytes], end: Optional[str]) -> Any: ...
    def save(self, bridge: Optional[Bridge], state: bytes) -> Any: ...
    def fail(
        self,
        message: str,
        data: Optional[bytes] = None,
        changed: bool = False,
        refusal: bool = False,
        code: Optional[int] = None,
    ) -> Optional[Job]: ...
    def reject(self, message: str) -> Optional[Job]: ...
    def ask_turn(self, ticket: Any) -> None: ...
    def await_turn(self, ticket: Any, prepare: Callable[[Callable[[], object]], object]) -> None: ...
    def set_timer(self, method: str, every: Seconds, keep_alive: bool) -> None: ...
    def cancel_timer(self, method: str) -> None: ...
    def remind(
        self, method: str, after: Optional[Seconds], every: Optional[Seconds], arguments: bytes, name: Optional[str]
    ) -> None: ...
    def cancel_reminder(self, name: str) -> None: ...
    def enqueue(self, message: _Message, current: _Current, instead_of: Optional[Receipt]) -> Optional[Receipt]: ...
    def cancel_jobs(self) -> None: ...
    def finish_job(self) -> None: ...
    def check_granted(self) -> None: ...
    def on_thread(self, function: Callable[[], object]) -> None: ...
    def set_running(self) -> None: ...
    def on_cancel(self, bridge: Bridge, cancel: Callable[[], object]) -> None: ...
    def scope(self, request: Optional[Request]) -> Scope: ...

@disjoint_base
class Caller:
    def call(
        self,
        bridge: Optional[Bridge],
        message: _Message,
        timeout: Optional[Seconds],
        view: bool,
        current: _Current,
        idempotency_key: Optional[str] = None,
        retry: Optional[bool] = None,
    ) -> Any: ...
    def enqueue(
        self,
        bridge: Optional[Bridge],
        message: _Message,
        timeout: Optional[Seconds],
        current: _Current,
        idempotency_key: Optional[str],
    ) -> Any: ...
    def call_many(
        self, bridge: Optional[Bridge], calls: Iterable[Call], timeout: Optional[Seconds], current: _Current
    ) -> Any: ...
    def call_parts(
        self, message: _Message, timeout: Optional[Seconds], current: _Current, or_whole: bool = False
    ) -> Parts: ...
    def notify(
        self, bridge: Optional[Bridge], message: _Message, timeout: Optional[Seconds], current: _Current
    ) -> Any: ...
    def send(
        self, bridge: Optional[Bridge], envelope: Envelope, timeout: Optional[Seconds], current: _Current
    ) -> Any: ...
    def latest_view(self) -> Tuple[int, List[SiloInfo]]: ...
    def next_view(self, bridge: Optional[Bridge], version: int) -> Any: ...
    def owner(self, actor_type: str, actor_id: str) -> Optional[str]: ...
    def owns(self, actor_type: str, actor_id: str) -> bool: ...
    def explain(
        self, actor_type: str, actor_id: str
    ) -> Tuple[int, int, Optional[SiloInfo], Tuple[SiloInfo, ...], int, bool, bool]: ...
    def ring(self, actor_type: str) -> HashRing: ...
    def watch_ownership(self, actor_type: Optional[str]) -> OwnershipWatch: ...
    def next_owners(self, actor_type: str, actor_id: str, most: int) -> List[str]: ...
    def successors(self, actor_type: str, actor_id: str, most: int) -> List[str]: ...
    def silos(self) -> List[SiloInfo]: ...
    def view_version(self) -> int: ...
    def health(self) -> Tuple[str, Optional[str], Optional[str], Optional[float]]: ...
    def metrics(self) -> List[Tuple[str, Any, str, str, List[Tuple[Dict[str, str], Any]]]]: ...
    def metrics_text(self) -> str: ...
    def look(self, bridge: Optional[Bridge]) -> Any: ...
    def look_at_actor(self, bridge: Optional[Bridge], actor_type: str, actor_id: str) -> Any: ...
    @property
    def is_running(self) -> bool: ...
    @property
    def id(self) -> str: ...

@final
class Parts:
    def next(self, bridge: Optional[Bridge]) -> Any: ...
    def reply(self) -> Optional[bytes]: ...

@final
class SiloOrClient(Caller):
    def __new__(
        cls, silo_id: Any, options: Dict[str, Any], handlers: List[_Handler], actors: List[Any]
    ) -> SiloOrClient: ...
    def start(self, bridge: Optional[Bridge]) -> Any: ...
    def stop(self, bridge: Optional[Bridge], drain: Seconds) -> Any: ...
    def stop_soon(self, drain: Seconds) -> None: ...
    def abort(self) -> None: ...
    def ready(self, bridge: Optional[Bridge], timeout: Optional[Seconds]) -> Any: ...
    def drain(self, bridge: Optional[Bridge]) -> Any: ...
    def resume(self, bridge: Optional[Bridge]) -> Any: ...
    def set_virtual_nodes(self, bridge: Optional[Bridge], virtual_nodes: int) -> Any: ...
    @property
    def endpoint(self) -> str: ...
    @property
    def http_endpoint(self) -> Optional[str]: ...
    @property
    def network(self) -> Optional[str]: ...

@final
class HelperThread:
    def __new__(cls) -> HelperThread: ...

@final
class Network:
    def __new__(cls, name: str, patience: Seconds) -> Network: ...
    def close(self) -> None: ...
    def delay(self, seconds: Seconds, jitter: Seconds) -> None: ...
    def delay_way(self, origin: str, target: str, seconds: Seconds, jitter: Seconds) -> None: ...
    def cut(self, origin: str, target: str) -> None: ...
    def heal(self, origin: str, target: str) -> None: ...
    def heal_all(self) -> None: ...
    def reset(self, one: str, other: str) -> None: ...
    def settle(self) -> None: ...
    def settle_messages(self, bridge: Optional[Bridge], hosts: List[SiloOrClient], timeout: Seconds) -> Any: ...
    def advance(self, bridge: Optional[Bridge], seconds: float) -> Any: ...

@final
class Membership:
    def __new__(cls, url: str, options: Dict[str, Any]) -> Membership: ...
    def start(self, bridge: Optional[Bridge], silo_id: str, endpoint: Optional[str]) -> Any: ...
    def stop(self, bridge: Optional[Bridge]) -> Any: ...
    def latest_view(self) -> Tuple[int, List[SiloInfo]]: ...
    def next_view(self, bridge: Optional[Bridge], version: int) -> Any: ...
    def silos(self) -> List[SiloInfo]: ...
    def owner(self, actor_type: str, actor_id: str) -> Optional[str]: ...
    def ring(self, actor_type: str) -> HashRing: ...
    def view_version(self) -> int: ...

_Record = Tuple[str, str, int, str, int, float, str, bytes]
_Reminder = Tuple[str, str, str, int, Optional[int], str, str, bytes, str]

_ListedMessage = Tuple[str, str, str, str, Optional[str], str, float, int, str, str, bytes]

@final
class Messages:
    def __new__(cls, store: Store, words: List[str], only_aside: bool, first: Tuple[Optional[int], Optional[int]]) -> Messages: ...
    def next_page(self) -> Optional[List[_ListedMessage]]: ...
    def left_out(self) -> int: ...
    def retry(self, force: bool) -> Tuple[int, int]: ...
    def delete(self) -> int: ...
    def wake(self, caller: Caller) -> None: ...

@final
class Store:
    def __new__(cls, url: str, cluster: str) -> Store: ...
    def list(self, actor_type: Optional[str], after: Optional[Tuple[str, str]]) -> List[_Record]: ...
    def load(self, actor_type: str, actor_id: str) -> Optional[_Record]: ...
    def save(
        self,
        actor_type: str,
        actor_id: str,
        over: Optional[int],
        encoding: str,
        schema: int,
        silo: str,
        data: bytes,
    ) -> bool: ...
    def delete(self, actor_type: str, actor_id: str, over: int) -> bool: ...
    def reminders(self, actor_type: Optional[str], after: Optional[Tuple[str, str, str]]) -> List[_Reminder]: ...
    def set_reminder(
        self,
        replace: bool,
        actor_type: str,
        actor_id: str,
        name: str,
        due: int,
        every: Optional[int],
        method: str,
        encoding: str,
        arguments: bytes,
        problem: str,
    ) -> Optional[bool]: ...
    def retry(self, actor_type: str, actor_id: str, name: str) -> bool: ...

@final
class Transport:
    def __new__(
        cls, silo_id: str, options: Dict[str, Any], call: Callable[[Request], None], is_async: bool
    ) -> Transport: ...
    def start(self, bridge: Optional[Bridge]) -> Any: ...
    def stop(self, bridge: Optional[Bridge], drain: Seconds) -> Any: ...
    def connect(self, bridge: Optional[Bridge], silo_id: str, endpoint: str) -> Any: ...
    def disconnect(self, silo_id: str) -> None: ...
    def send(self, bridge: Optional[Bridge], target: str, envelope: Envelope, timeout: Optional[Seconds], current: _Current) -> Any: ...
    @property
    def local_silo_id(self) -> str: ...
    @property
    def local_endpoint(self) -> Optional[str]: ...

def hash(key: str) -> int:
    """Returns the position of a key on the ring."""
def now(cluster: Optional[str]) -> float: ...
def error_kinds() -> Dict[int, Tuple[str, str, str, bool]]: ...
def set_log(emit: Optional[Callable[[int, str, str, Dict[str, Any]], None]]) -> None: ...
def set_log_level(level: int) -> None: ...
def after_fork_in_child() -> None: ...
def begin_exit() -> None: ...
def check_fork() -> None: ...
def check_interpreter() -> None: ...
def is_exiting() -> bool: ...
def is_forked() -> bool: ...
