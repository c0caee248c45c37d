"""The exceptions: one class per error code, all derived from :class:`QuarkError`."""

import enum
import re
from typing import Any, ClassVar, Dict, Tuple, Type

from .. import _quark

__all__ = [
    "AddressInUseError",
    "CallCancelledError",
    "ConflictError",
    "ConnectionLostError",
    "HandlerCode",
    "HandlerFailedError",
    "IdInUseError",
    "IncompatibleError",
    "InternalError",
    "InvalidArgumentError",
    "IsolatedError",
    "LogGapError",
    "MembershipUnavailableError",
    "NoHandlerError",
    "NoSiloError",
    "NotOwnerError",
    "NotRunningError",
    "OverloadedError",
    "PayloadTooLargeError",
    "ProtocolError",
    "QuarkError",
    "QuarkTimeoutError",
    "ReentrantError",
    "ActivationFailedError",
    "StorageUnavailableError",
    "UnauthenticatedError",
    "UnreachableError",
]


class QuarkError(Exception):
    """Base class of Quark's errors.

    Attributes:
        code: The number of the error.
        name: The name of the error, as in the documentation.
        delivered: ``"yes"`` if the handler got the request, else ``"no"`` or ``"unknown"``.
        retryable: True if the call may be retried without the risk of running it twice.
        view_version: With ``NotOwnerError``, the version of the refusing silo's view. Each silo numbers its own
            views, in increasing order.
    """

    code: ClassVar[int] = 0
    name: ClassVar[str] = ""
    _delivered: ClassVar[str] = "unknown"
    _retryable: ClassVar[bool] = False

    def __init__(
        self,
        message: str = "",
        *,
        delivered: "str | None" = None,
        retryable: "bool | None" = None,
        view_version: "int | None" = None,
    ) -> None:
        super().__init__(message)
        self.message = message
        self.delivered: str = self._delivered if delivered is None else delivered
        self.retryable: bool = self._retryable if retryable is None else retryable
        self.view_version = view_version

    def __str__(self) -> str:
        return f"{self.name}: {self.message}" if self.name else self.message

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.message!r}, delivered={self.delivered!r}, retryable={self.retryable!r})"

    def __reduce__(self) -> Tuple[Any, ...]:
        return _restore, (type(self), self.message, self.delivered, self.retryable, self.view_version)


def _restore(
    kind: Type[QuarkError], message: str, delivered: str, retryable: bool, view_version: "int | None" = None
) -> QuarkError:
    return kind(message, delivered=delivered, retryable=retryable, view_version=view_version)


class InvalidArgumentError(QuarkError, ValueError):
    """An argument is invalid; the message names it and its value."""


class LogGapError(InvalidArgumentError):
    """A log does not go on at a position: it is trimmed or beyond the end, the actor was deleted and has begun again, or the store
    has lost entries.

    Attributes:
        begins: The position at which the log begins now.
    """

    begins = 0

    def __reduce__(self) -> Tuple[Any, ...]:
        return (*super().__reduce__(), {"begins": self.begins})


class NotRunningError(QuarkError):
    """The object was not started yet, has already stopped, or is used in a forked child."""


class NoSiloError(QuarkError):
    """No silo in the view serves the actor type."""


class UnreachableError(QuarkError, ConnectionError):
    """No link to the owner could be established before the deadline."""


class ConnectionLostError(QuarkError, ConnectionError):
    """The link broke after the request had been sent."""


class QuarkTimeoutError(QuarkError, TimeoutError):
    """The deadline passed."""


class CallCancelledError(QuarkError):
    """The caller cancelled the call."""


class OverloadedError(QuarkError):
    """A bounded queue is full, or the system cannot create a thread."""


class PayloadTooLargeError(QuarkError, ValueError):
    """A payload, or the state of an actor, exceeds its limit; the message has both sizes."""


class HandlerCode(enum.IntEnum):
    """A handler's own reason for a :class:`HandlerFailedError`. The names and numbers are gRPC's status codes."""

    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


class HandlerFailedError(QuarkError):
    """The handler or method raised, refused, panicked, took too long or dropped the request.

    Exceptions of Python handlers arrive as ``Type: text``. Handlers in other languages may use the same form. A handler
    that raises ``HandlerFailedError("no such cart", handler_code=HandlerCode.NOT_FOUND)`` gives its caller that message and code.
    """

    #: The code that the handler has given to its failure, if any. A handler that does not catch this error does not pass it on.
    handler_code: "HandlerCode | None" = None
    #: The error of the call that made an actor's method fail, also through further actors; else None.
    inner: "QuarkError | None" = None

    def __init__(
        self,
        message: str = "",
        *,
        handler_code: "HandlerCode | None" = None,
        delivered: "str | None" = None,
        retryable: "bool | None" = None,
        view_version: "int | None" = None,
    ) -> None:
        super().__init__(message, delivered=delivered, retryable=retryable, view_version=view_version)
        if handler_code is not None:
            if isinstance(handler_code, bool) or not isinstance(handler_code, int) or not 1 <= handler_code <= len(HandlerCode):
                raise InvalidArgumentError(f"handler_code={handler_code!r}: must be a quark.HandlerCode")
            self.handler_code = HandlerCode(handler_code)
            vars(self)["_quark_is_own_code"] = True

    def __reduce__(self) -> Tuple[Any, ...]:
        return (*super().__reduce__(), {"inner": self.inner, "handler_code": self.handler_code})

    @property
    def exception_type(self) -> "str | None":
        """The class name of the exception raised by the handler; None if the message does not have that form."""
        found = _RAISED.match(self.message)
        return found.group(1) if found else None

    @property
    def exception_text(self) -> str:
        """The text of the exception; the whole message if it does not have that form."""
        found = _RAISED.match(self.message)
        return self.message if found is None else found.group(2) or ""


_RAISED = re.compile(r"([A-Za-z_]\w*)(?:: (.*))?\Z", re.DOTALL)


class NoHandlerError(QuarkError):
    """The target silo has no handler for the actor type."""


class NotOwnerError(QuarkError):
    """The target silo does not own the actor and could not forward the request."""


class MembershipUnavailableError(QuarkError, ConnectionError):
    """Redis or gossip cannot be reached, or refuses the silo."""


class UnauthenticatedError(QuarkError, PermissionError):
    """Either side rejected the other's TLS certificate or identity."""


class ProtocolError(QuarkError):
    """The peer sent an invalid message."""


class InternalError(QuarkError):
    """A bug in Quark."""


class IdInUseError(QuarkError):
    """Another live silo uses the same id; the message has its endpoint."""


class AddressInUseError(QuarkError, OSError):
    """The listen address is already in use."""


class IsolatedError(QuarkError):
    """The owner of the actor may be cut off from the cluster or evicted, and serves nothing at the moment."""


class IncompatibleError(QuarkError):
    """Two silos differ in their cluster, protocol, transport or store, or do not support the number of virtual nodes.

    Or the store has an earlier format than this release needs.
    """


class ReentrantError(QuarkError):
    """The call would wait for itself, or turns of actors would wait for each other; the message names them."""


class ActivationFailedError(QuarkError):
    """The actor could not start; the message has the reason."""


class ConflictError(QuarkError):
    """Another silo stored the actor's state first; nothing of this turn is stored."""


class StorageUnavailableError(QuarkError, ConnectionError):
    """The store for the states of actors is unreachable, slow, full or unusable."""


#: The error classes in the order of their codes, which never change.
_IN_ORDER = (
    InvalidArgumentError,
    NotRunningError,
    NoSiloError,
    UnreachableError,
    ConnectionLostError,
    QuarkTimeoutError,
    CallCancelledError,
    OverloadedError,
    PayloadTooLargeError,
    HandlerFailedError,
    NoHandlerError,
    NotOwnerError,
    MembershipUnavailableError,
    UnauthenticatedError,
    ProtocolError,
    InternalError,
    IdInUseError,
    AddressInUseError,
    IsolatedError,
    IncompatibleError,
    ReentrantError,
    ActivationFailedError,
    ConflictError,
    StorageUnavailableError,
)

_BY_CODE: Dict[int, Type[QuarkError]] = {}
_LOG_BEGINS = b"quark.log-begins="

for _code, (_name, _description, _delivered, _retryable) in sorted(_quark.error_kinds().items()):
    _class = _IN_ORDER[_code - 1]
    _class.code, _class.name, _class._delivered, _class._retryable = _code, _name, _delivered, _retryable
    _BY_CODE[_code] = _class


def receive_handler_code(error: QuarkError, code: int, data: bytes) -> None:
    """Gives the error of a call the code of its handler, and the data that came with it."""
    vars(error).update(handler_code=HandlerCode(code), _quark_data=data)


def error_from_code(
    code: int,
    message: str,
    delivered: str,
    retryable: bool,
    view_version: "int | None" = None,
    data: "bytes | None" = None,
) -> QuarkError:
    """Creates the exception of an error code."""
    if data is not None and code == InvalidArgumentError.code and data.startswith(_LOG_BEGINS):
        gap = LogGapError(message, delivered=delivered, retryable=retryable)
        gap.begins = int(data[len(_LOG_BEGINS) :])
        return gap
    return _restore(_BY_CODE[code], message, delivered, retryable, view_version)
