"""The shape of a value: the facts that stand beside its encoding.

``quark-core/src/types/shaped.rs`` has the same layout of bytes, and ``dev/FORMATS.md`` lists the facts.
"""

from typing import Any, Optional

import msgspec

Shape = dict[str, Any]

OPENING, CLOSING = b"\xc1quark", b"\xc1"
#: The beginning of a value whose shape has no facts.
BLANK = OPENING + b"{}" + CLOSING


def head(shape: Shape) -> bytes:
    """Returns what precedes the encoding of a value that has this shape."""
    return OPENING + msgspec.json.encode(shape) + CLOSING


def split(value: bytes) -> tuple[Optional[Shape], bytes]:
    """Returns the shape of a value, if it has one, and its encoding."""
    if not value.startswith(OPENING):
        return None, value
    shape, _, data = value[len(OPENING) :].partition(CLOSING)
    return msgspec.json.decode(shape), data


def data_of(value: bytes) -> bytes:
    """Returns the encoding of a value, without its shape."""
    return value[value.index(CLOSING, 1) + 1 :] if value.startswith(OPENING) else value


def in_place_of_result(reason: str) -> bytes:
    """Returns what is stored for a result that cannot be encoded. Reading it raises an error with the reason."""
    return head({"unfit": reason}) + b"null"
