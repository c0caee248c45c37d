"""The JSON Lines in which ``quark state`` moves the contents of a store: how a line holds data, and which lines there are."""

import base64
import codecs
import contextlib
import itertools
import unicodedata
from typing import Annotated, Any, BinaryIO, Callable, Dict, Iterable, Iterator, List, Optional, Tuple

import msgspec

from .._values import shapes

_NUMBER: Any = Annotated[int, msgspec.Meta(ge=0, lt=2**32)]
_MILLIS: Any = Annotated[int, msgspec.Meta(ge=0, lt=2**53)]
_LARGE: Any = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
_ID: Any = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{32}$")]
_DATA: List[Any] = [("encoding", str), ("shape", Optional[Dict[str, Any]], None), ("base64", Optional[bytes], None), ("damaged", bool, False)]
_ITEM: List[Any] = [*_DATA, ("schema", _NUMBER), ("value", msgspec.Raw, None)]

#: The fields of each kind of line, beside type and id. A line is of the first kind whose name is one of its fields, else a state.
_KINDS: Dict[str, List[Any]] = {
    "reminder": [
        *_DATA,
        *[("reminder", str), ("method", str), ("arguments", msgspec.Raw, None), ("problem", str, "")],
        *[("due_ms", _MILLIS), ("every_ms", Optional[Annotated[int, msgspec.Meta(ge=1, lt=2**53)]], None)],
    ],
    "position": [*_ITEM, ("log", str), ("position", _LARGE)],
    "log": [("log", str), ("start", _LARGE)],
    "key": [*_ITEM, ("map", str), ("key", msgspec.Raw)],
    "map": [("map", str)],
    "job": [("job", _ID), ("method", str, ""), ("status", str, ""), ("data", bytes)],
    "message": [
        *[("message", _ID), ("queue", str), ("sender", str), ("sent_ms", _MILLIS)],
        *[("body", bytes), ("version", _LARGE), ("due_ms", _MILLIS), ("note", bytes)],
    ],
    "idempotency_key": [("idempotency_key", str), ("method", str), ("until_ms", _MILLIS), ("answer", bytes)],
    "state": [*_DATA, ("schema", _NUMBER), ("state", msgspec.Raw, None)],
}


def _split(encoding: str, value: bytes) -> Tuple[Optional[shapes.Shape], bytes]:
    """Returns the shape of a stored value and its data. A shape that cannot be read counts as damaged data."""
    with contextlib.suppress(msgspec.DecodeError, UnicodeDecodeError, RecursionError):
        shape, data = (None, value) if encoding == "raw" else shapes.split(value)
        if isinstance(shape, dict):
            return shape, data
    return None, value


def without_shape(encoding: str, value: bytes) -> bytes:
    """Returns a stored value as commands show it."""
    return _split(encoding, value)[1]


def with_data(fields: Dict[str, Any], name: str, encoding: str, value: bytes, warn: Callable[[str], object] = str) -> bytes:
    """Completes a line with an encoded value. JSON is embedded unchanged except for whitespace; the rest is Base64. `warn` is told
    why data is damaged.
    """
    shape, data = _split(encoding, value)
    damage = _damage(encoding, data)
    if damage is None and encoding == "json" and data:
        fields[name] = msgspec.Raw(msgspec.json.format(data, indent=-1))
    else:
        fields["base64"] = base64.b64encode(data).decode()
    if damage is not None:
        warn(damage)
        fields["damaged"] = True
    if shape is not None:
        fields["shape"] = shape
    return msgspec.json.encode(fields)


def _damage(encoding: str, data: bytes) -> Optional[str]:
    """Returns why data does not have its encoding, if so."""
    try:
        if data and encoding == "json":
            msgspec.json.decode(data.decode(), type=msgspec.Raw)
        elif data and encoding == "msgpack":
            msgspec.msgpack.decode(data, type=msgspec.Raw)
    except (ValueError, RecursionError, msgspec.DecodeError) as error:
        return f"is not valid {encoding} ({error})"
    return None


def parser() -> Callable[[bytes], Tuple[str, Any]]:
    """Returns the function that gives the kind and the fields of a line, or raises ``ValueError``. Embedded JSON stays unparsed."""
    names = msgspec.json.Decoder(Dict[str, msgspec.Raw]).decode
    decoders = {
        kind: msgspec.json.Decoder(
            msgspec.defstruct(kind, [("type", str), ("id", str), *fields], forbid_unknown_fields=True, kw_only=True)
        ).decode
        for kind, fields in _KINDS.items()
    }

    def parse(text: bytes) -> Tuple[str, Any]:
        try:
            text.decode()
            given = names(text)
            kind = next((kind for kind in _KINDS if kind in given), "state")
            line = decoders[kind](text)
        except UnicodeDecodeError as error:
            raise ValueError(f"byte {error.start + 1} is not UTF-8; save the file as UTF-8") from None
        except msgspec.DecodeError as error:
            raise ValueError(str(error)[:200] + "…" * (len(str(error)) > 200)) from None
        except RecursionError:
            raise ValueError("its JSON is nested too deeply") from None
        for field in ("type", "id", "queue", "sender"):
            _check_name(field, getattr(line, field, "-"), 1024 if field in ("type", "id") else 4097)
        return kind, line

    return parse


def _check_name(field: str, text: str, most: int) -> None:
    if not 1 <= len(text.encode()) <= most or (not text.isprintable() and any(unicodedata.category(one) == "Cc" for one in text)):
        raise ValueError(f"{field}={text[:60]!r}: must have 1 to {most} bytes, and no control characters")


def data_of(line: Any, name: str) -> bytes:
    """Returns the value of a line, with its shape. Raises ``ValueError`` if no actor could read it."""
    plain = getattr(line, name)
    if (line.base64 is None) == (plain is None):
        raise ValueError(f"needs either {name} or base64")
    if plain is not None and line.encoding == "msgpack":
        raise ValueError(f"{name} is JSON, but the encoding is msgpack, which needs base64")
    data = bytes(plain) if line.base64 is None else line.base64
    damage = None if line.damaged else _damage(line.encoding, data)
    if damage is not None:
        raise ValueError(f'base64 {damage}; "damaged":true imports it anyway')
    if line.shape is not None and line.encoding == "raw":
        raise ValueError("has a shape, but the encoding raw has none; remove that field")
    return data if line.shape is None else shapes.head(line.shape) + data


def as_utf8(file: BinaryIO) -> Iterable[bytes]:
    """Returns the lines of a file. Windows marks UTF-8 with a BOM, and PowerShell's ``>`` writes UTF-16."""
    first = file.readline()
    if first.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return _from_utf16(itertools.chain([first], file))
    return (line.removeprefix(codecs.BOM_UTF8) for line in itertools.chain([first], file))


def _from_utf16(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Returns the lines of a text in UTF-16, without holding all of it."""
    rest = ""
    for text in codecs.iterdecode(parts, "utf-16"):
        *lines, rest = (rest + text).split("\n")
        yield from (line.encode() for line in lines)
    yield rest.encode()
