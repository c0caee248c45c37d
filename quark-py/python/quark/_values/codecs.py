"""The encodings: JSON, MessagePack and plain bytes."""

from collections import deque
from typing import Any, Callable, Dict, FrozenSet, List, Optional, Tuple

import msgspec

from .facts import Facts, separated
from .messages import Unfit, name_of

Decode = Callable[[Any], Any]


def _to_plain(value: Any) -> Any:
    if type(value) is deque:
        return list(value)
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    raise TypeError(f"{type(value).__name__} is not supported")


def _from_plain(kind: Any, value: Any) -> Any:
    if hasattr(kind, "model_validate_json"):
        return validated(kind.model_validate_json, value)
    raise TypeError(f"{name_of(kind)} is not supported")


def validated(validate_json: Decode, value: Any) -> Any:
    """Lets pydantic validate a plain value. Strict models accept dates and times as strings only from JSON."""
    try:
        return validate_json(msgspec.json.encode(value))
    except Exception as error:
        if not hasattr(error, "errors"):
            raise Unfit(f"a validator raised {type(error).__name__}: {error}; let it take its own results") from error
        first = error.errors()[0]
    # pydantic's own text quotes the input, which may be a secret.
    field = ".".join(map(str, first["loc"]))
    raise Unfit(f"{field}: {first['msg']}" if field else first["msg"])


class Codec:
    """The encoder and decoders of one msgspec format."""

    def __init__(self, name: str, module: Any, list_starts: FrozenSet[int]) -> None:
        self.name, self._module, self.is_json = name, module, module is msgspec.json
        self.encode: Callable[[Any], bytes] = module.Encoder(enc_hook=_to_plain).encode
        #: The possible first bytes of a list.
        self.list_starts = list_starts
        self.plain = self.decoder(Any)
        self.raw_list, self.raw_dict = self.decoder(List[msgspec.Raw]), self.decoder(Dict[str, msgspec.Raw])
        self.raw_map = self.decoder(Dict[Any, msgspec.Raw])
        #: Like `plain`, for what is encoded again: numbers keep all their digits.
        self.exact: Decode = msgspec.json.Decoder(float_hook=msgspec.Raw).decode if self.is_json else self.plain
        #: The classes that come back without an annotation.
        self.plain_types = frozenset([type(None), bool, int, float, str, list, dict, *([] if self.is_json else [bytes])])

    def with_facts(self, dumped: Any) -> Tuple[bytes, Facts]:
        """Encodes a dumped value that may have tags."""
        plain, facts = separated(dumped)
        return self.encode(plain), facts

    def decoder(self, kind: Any) -> Decode:
        decode: Decode = self._module.Decoder(kind, dec_hook=_from_plain).decode
        return decode

    def decoder_if_any(self, kind: Any) -> Optional[Decode]:
        """Returns msgspec's decoder; None if it refuses the type."""
        try:
            return self.decoder(kind)
        except Exception:
            return None

    def fields(self, encoded: bytes) -> Optional[Dict[str, Any]]:
        """Returns the members of an object, still encoded; None for other values."""
        try:
            fields: Dict[str, Any] = self.raw_dict(encoded)
        except Exception:
            return None
        return fields


class RawCodec(Codec):
    """Passes bytes through unchanged: a method takes and returns bytes, and the state is bytes."""

    def __init__(self) -> None:
        self.name, self.list_starts, self.is_json = "raw", frozenset(), False
        self.encode, self.plain = _bytes, _bytes

    def decoder(self, kind: Any) -> Decode:
        if kind not in (Any, bytes):
            raise TypeError(f"with encoding='raw' it must be bytes, not {name_of(kind)}")
        return _bytes


def _bytes(value: Any) -> bytes:
    if value is None:
        return b""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise TypeError("must be bytes-like")


CODECS: Dict[str, Codec] = {
    "json": Codec("json", msgspec.json, frozenset(b"[")),
    "msgpack": Codec("msgpack", msgspec.msgpack, frozenset([*range(0x90, 0xA0), 0xDC, 0xDD])),
    "raw": RawCodec(),
}
