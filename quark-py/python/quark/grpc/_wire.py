"""How gRPC's statuses and metadata travel in Quark's calls.

1. A status is the handler's code, with the details as the error's message.
2. The metadata of a request is the envelope's, with base64 for the values of keys that end in ``-bin``, as in gRPC.
3. An envelope has no metadata for a response, so that travels in a *frame*: before a reply, as a part of a stream, or
   as the data of an error. Only a caller that names ``ENCODING`` gets frames, so all others get plain messages.
4. Quark's timeout covers only the first part of a stream. The deadline of a whole stream is the metadata ``TIMEOUT``.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Iterable
from typing import Any, NamedTuple

import grpc

from .._quark import Envelope
from .._runtime import errors

ENCODING = "grpc"
#: Its value is a number of milliseconds, followed by "m".
TIMEOUT = "grpc-timeout"
#: No protobuf message begins with a zero.
FRAME = b"\0quark.grpc.1\0"

EXPIRED = (grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")

Pairs = list[tuple[str, str]]


class Metadatum(NamedTuple):
    key: str
    value: str | bytes


def encode_metadata(metadata: Iterable[tuple[str, Any]]) -> Pairs:
    """Returns the pairs with strings for binary values."""
    if isinstance(metadata, (dict, str, bytes)):
        raise TypeError(f"metadata=…: must be pairs of a key and a value, not {type(metadata).__name__}")
    return [(key, _base64(value) if str(key).endswith("-bin") else value) for key, value in metadata]


def _base64(value: str | bytes) -> str:
    return base64.b64encode(value.encode() if isinstance(value, str) else value).decode()


def decode_metadata(pairs: Iterable[tuple[str, str]]) -> tuple[Metadatum, ...]:
    return tuple(
        Metadatum(key, base64.b64decode(value + "==") if key.endswith("-bin") else value) for key, value in pairs
    )


def checked(metadata: Iterable[tuple[str, Any]]) -> Pairs:
    """Encodes the metadata of a response, which has the same limits as that of a request."""
    return Envelope(metadata=encode_metadata(metadata)).metadata


def frame(initial: Pairs | None, trailing: Pairs | None) -> bytes:
    return FRAME + json.dumps([initial, trailing]).encode() + b"\n"


_BY_NUMBER = {code.value[0]: code for code in grpc.StatusCode}
_OF_QUARK: dict[type[errors.QuarkError], grpc.StatusCode] = {
    errors.InvalidArgumentError: grpc.StatusCode.INVALID_ARGUMENT,
    errors.CallCancelledError: grpc.StatusCode.CANCELLED,
    errors.OverloadedError: grpc.StatusCode.RESOURCE_EXHAUSTED,
    errors.PayloadTooLargeError: grpc.StatusCode.RESOURCE_EXHAUSTED,
    errors.NoHandlerError: grpc.StatusCode.UNIMPLEMENTED,
    errors.UnauthenticatedError: grpc.StatusCode.UNAUTHENTICATED,
    errors.ReentrantError: grpc.StatusCode.FAILED_PRECONDITION,
    errors.IncompatibleError: grpc.StatusCode.FAILED_PRECONDITION,
    errors.ProtocolError: grpc.StatusCode.INTERNAL,
    errors.InternalError: grpc.StatusCode.INTERNAL,
}


class Outcome:
    """What a caller has learned so far, besides the messages."""

    #: None while the call runs.
    code: grpc.StatusCode | None = None
    details = ""
    initial: tuple[Metadatum, ...] | None = None
    trailing: tuple[Metadatum, ...] = ()

    def end(self, code: grpc.StatusCode, details: str = "") -> None:
        """Records the status, unless there is one."""
        if self.code is None:
            self.overrule(code, details)

    def overrule(self, code: grpc.StatusCode, details: str) -> None:
        self.code, self.details = code, details

    def fail(self, error: errors.QuarkError) -> None:
        """Records the status that an error of Quark stands for."""
        if isinstance(error, errors.HandlerFailedError):
            self.unframe(vars(error).get("_quark_data", b""))
            self.end(_BY_NUMBER[error.handler_code or errors.HandlerCode.UNKNOWN], error.message)
        elif isinstance(error, errors.QuarkTimeoutError):
            self.end(*EXPIRED)
        else:
            self.end(_OF_QUARK.get(type(error), grpc.StatusCode.UNAVAILABLE), str(error))

    def unframe(self, payload: bytes) -> bytes:
        """Records the metadata of the frame with which a payload may begin, and returns the rest."""
        if not payload.startswith(FRAME):
            return payload
        head, _, rest = payload[len(FRAME) :].partition(b"\n")
        initial, trailing = json.loads(head)
        if initial is not None:
            self.initial = decode_metadata(initial)
        if trailing is not None:
            self.trailing = decode_metadata(trailing)
        return rest
