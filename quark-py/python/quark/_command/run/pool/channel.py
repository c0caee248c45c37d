"""Carries the messages between a worker and a child."""

import contextlib
import functools
import importlib
import io
import pickle
import socket
import struct
from typing import Any, Callable, NamedTuple, Optional, TypeVar, Union

from ...._actors.refusals import received
from ...._actors.retries import Retry
from .messages import FromChild, ToChild

_Message = TypeVar("_Message", bound=Union[FromChild, ToChild])
_LENGTH = struct.Struct("Q")
#: Most messages have fewer bytes.
_FIRST_READ = 4096


class Broken(Exception):
    """The other side has ended, or has sent what is no message."""


class _Policy(NamedTuple):
    """What the native module reads of a `Retry`, whose ``never`` pickle may be unable to name."""

    numbers: Any
    never: Optional[list[str]]

    def _numbers(self) -> Any:
        return self.numbers

    def _never_names(self) -> Optional[list[str]]:
        return self.never


def _referred(reference: Any) -> Any:
    """Stands in a pickle for the function that gives the object of a reference."""
    raise Broken


@functools.lru_cache(maxsize=256)
def _find(module: str, name: str) -> Any:
    return functools.reduce(getattr, name.split("."), importlib.import_module(module))


class _Pickler(pickle.Pickler):
    def __init__(self, file: io.BytesIO, reference_of: Callable[[Any], Any]) -> None:
        super().__init__(file, pickle.HIGHEST_PROTOCOL)
        self._reference_of = reference_of

    def reducer_override(self, value: Any) -> Any:
        """Unlike ``persistent_id``, it is not called for each number, string and list."""
        if (reference := self._reference_of(value)) is not None:
            return _referred, (reference,)
        if isinstance(value, Retry):
            return _Policy, (value._numbers(), value._never_names())
        if isinstance(value, BaseException) and "_quark_sent" in vars(value):  # Only the child may have its class.
            return received, vars(value)["_quark_sent"]
        return NotImplemented


class _Unpickler(pickle.Unpickler):
    def __init__(self, file: io.BytesIO, object_of: Callable[[Any], Any]) -> None:
        super().__init__(file)
        self._object_of = object_of

    def find_class(self, module: str, name: str) -> Any:
        return self._object_of if (module, name) == (__name__, _referred.__name__) else _find(module, name)


class Channel:
    """One end of a socket, for one thread at a time. Objects that stay in the worker travel as references."""

    def __init__(self, end: socket.socket, reference_of: Callable[[Any], Any], object_of: Callable[[Any], Any]) -> None:
        end.setblocking(True)  # The program may have set a default timeout.
        self._socket, self._reference_of, self._object_of = end, reference_of, object_of

    def send(self, message: Union[FromChild, ToChild]) -> None:
        """Raises the error of pickle if it cannot be encoded. The channel then stays usable."""
        data = io.BytesIO(bytes(_LENGTH.size))
        data.seek(_LENGTH.size)
        _Pickler(data, self._reference_of).dump(message)
        _LENGTH.pack_into(data.getbuffer(), 0, data.tell() - _LENGTH.size)
        try:
            self._socket.sendall(data.getbuffer())
        except OSError as error:
            raise Broken from error

    def receive(self, expected: type[_Message]) -> _Message:
        try:
            message = _Unpickler(self._read(), self._object_of).load()
        except Exception as error:
            raise Broken from error
        if not isinstance(message, expected):
            raise Broken
        return message

    def _read(self) -> io.BytesIO:
        """The two sides take turns, so no second message can follow in the same read."""
        data = io.BytesIO()
        while data.tell() < _LENGTH.size:
            self._append(data, _FIRST_READ)
        end = _LENGTH.size + _LENGTH.unpack_from(data.getvalue())[0]
        while data.tell() < end:
            self._append(data, min(end - data.tell(), 1 << 20))
        data.seek(_LENGTH.size)
        return data

    def _append(self, data: io.BytesIO, most: int) -> None:
        if not data.write(self._socket.recv(most)):
            raise EOFError

    def interrupt(self) -> None:
        """Ends a wait of another thread."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        with contextlib.suppress(OSError):  # A task may have closed its descriptor.
            self._socket.close()
