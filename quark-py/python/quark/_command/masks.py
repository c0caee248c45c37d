"""Masks the values that programs have declared as secrets. `_values/secrets.py` names their places."""

import contextlib
from collections.abc import Collection
from urllib.parse import unquote

import msgspec

from .._values import secrets
from .._values.codecs import CODECS
from . import output

_JSON = CODECS["json"]
_MASK = b'"**********"'


class Masks:
    """Shows the values of one actor type."""

    def __init__(self, places: Collection[str]) -> None:
        self._places = places

    def text(self, encoding: str, data: bytes, place: str = "") -> str:
        """Returns a value as the page shows it. `place` names it as a whole."""
        return output.value_text(*self.visible(encoding, data, place, ""))

    def arguments(self, encoding: str, data: bytes, method: str) -> str:
        return output.value_text(*self.visible(encoding, data, "", method))

    def visible(self, encoding: str, data: bytes, place: str, method: str) -> tuple[str, bytes]:
        """Returns the encoding and the data of a value without its secrets. With a `method`, it is its arguments."""
        if not (self._places and data):
            return encoding, data
        masked = _MASK
        # What cannot be taken apart stays masked as a whole.
        with contextlib.suppress(ValueError, TypeError, RecursionError, msgspec.DecodeError):
            if place not in self._places:
                plain = _JSON.encode(CODECS["msgpack"].plain(data)) if encoding == "msgpack" else data
                masked = self._masked(plain, method)
        return "json", masked

    def _masked(self, data: bytes, method: str = "") -> bytes:
        """With a `method`, these are its arguments. Parts stay encoded, because parsing could round their numbers."""
        start = data.lstrip()[:1]
        if start == b"[":
            items = enumerate(_JSON.raw_list(data))
            return _JSON.encode([self._part(item, secrets.argument(method, at)) for at, item in items])
        if start != b"{":
            return data
        fields = {name: self._part(value, secrets.field(name)) for name, value in _JSON.raw_dict(data).items()}
        if method and "" in fields:
            fields[""] = msgspec.Raw(self._masked(bytes(fields[""]), method))
        return _JSON.encode(fields)

    def _part(self, data: msgspec.Raw, place: str) -> msgspec.Raw:
        return msgspec.Raw(_MASK if place in self._places else self._masked(bytes(data)))


def type_of(job: str) -> str:
    return unquote(job.partition(":")[0])
