"""Stored states and reminders, and the JSON Lines format in which ``quark state`` moves them to another store."""

import base64
import codecs
import itertools
import unicodedata
from typing import Annotated, Any, BinaryIO, Callable, Dict, Iterable, Iterator, List, NamedTuple, Optional, Tuple

from .. import _quark

#: The value of the field ``silo`` in imported records.
_WRITER = "quark-state"


class Record(NamedTuple):
    """A stored state."""

    actor_type: str
    actor_id: str
    tag: int
    encoding: str
    schema: int
    written: float
    silo: str
    data: bytes


class Reminder(NamedTuple):
    """A stored reminder, with ``due`` in Unix milliseconds and ``every`` in milliseconds."""

    actor_type: str
    actor_id: str
    name: str
    due: int
    every: Optional[int]
    method: str
    encoding: str
    arguments: bytes
    problem: str


def records(store: _quark.Store, actor_type: Optional[str] = None) -> Iterator[Record]:
    """Returns the stored states."""
    after: Optional[Tuple[str, str]] = None
    while found := [Record(*fields) for fields in store.list(actor_type, after)]:
        yield from found
        after = found[-1][:2]


def reminders(store: _quark.Store, actor_type: Optional[str] = None) -> Iterator[Reminder]:
    """Returns the stored reminders."""
    after: Optional[Tuple[str, str, str]] = None
    while found := [Reminder(*fields) for fields in store.reminders(actor_type, after)]:
        yield from found
        after = found[-1][:3]


def export_lines(store: _quark.Store, warn: Callable[[str], None], actor_type: Optional[str] = None) -> Iterator[bytes]:
    """Returns a line for each state, then one for each reminder. Warns of those that are damaged."""
    for record in records(store, actor_type):
        fields: Dict[str, Any] = {"type": record.actor_type, "id": record.actor_id, "encoding": record.encoding}
        fields["schema"] = record.schema
        yield _line(fields, "state", record.data, warn)
    for reminder in reminders(store, actor_type):
        fields = {"type": reminder.actor_type, "id": reminder.actor_id, "reminder": reminder.name}
        fields.update(due_ms=reminder.due, method=reminder.method, encoding=reminder.encoding)
        if reminder.every is not None:
            fields["every_ms"] = reminder.every
        if reminder.problem:
            fields["problem"] = reminder.problem
        yield _line(fields, "arguments", reminder.arguments, warn)


def _line(fields: Dict[str, Any], name: str, data: bytes, warn: Callable[[str], None]) -> bytes:
    """Completes a line with encoded data. JSON is embedded unchanged except for whitespace; the rest is Base64."""
    import msgspec

    damage = _damage(fields["encoding"], data)
    if damage is None and fields["encoding"] == "json" and data:
        return msgspec.json.encode({**fields, name: msgspec.Raw(msgspec.json.format(data, indent=-1))})
    fields["base64"] = base64.b64encode(data).decode()
    if damage is not None:
        what = f"the reminder {fields['reminder']}" if "reminder" in fields else "the state"
        warn(f"{what} of {fields['type']}/{fields['id']} {damage}; it is exported as it is, in Base64")
        fields["damaged"] = True
    return msgspec.json.encode(fields)


def _damage(encoding: str, data: bytes) -> Optional[str]:
    """Returns why data does not have its encoding, if so."""
    import msgspec

    try:
        if data and encoding == "json":
            msgspec.json.decode(data.decode(), type=msgspec.Raw)
        elif data and encoding == "msgpack":
            msgspec.msgpack.decode(data, type=msgspec.Raw)
    except (ValueError, RecursionError, msgspec.DecodeError) as error:
        return f"is not valid {encoding} ({error})"
    return None


def _line_types() -> Tuple[Any, Any, Any]:
    """Returns the structs for a line's kind, for a state and for a reminder. Embedded JSON stays unparsed."""
    import msgspec

    number = Annotated[int, msgspec.Meta(ge=0, lt=2**32)]
    millis = Annotated[int, msgspec.Meta(ge=0, lt=2**53)]
    kind = msgspec.defstruct("Kind", [("reminder", Any, None)])
    common: List[Any] = [("type", str), ("id", str), ("encoding", str), ("base64", Optional[bytes], None)]
    common.append(("damaged", bool, False))
    state = [*common, ("schema", number), ("state", msgspec.Raw, None)]
    reminder = [*common, ("reminder", str), ("method", str), ("arguments", msgspec.Raw, None), ("problem", str, "")]
    reminder += [("due_ms", millis), ("every_ms", Optional[Annotated[int, msgspec.Meta(ge=1, lt=2**53)]], None)]
    return (
        kind,
        msgspec.defstruct("State", state, forbid_unknown_fields=True, kw_only=True),
        msgspec.defstruct("Reminder", reminder, forbid_unknown_fields=True, kw_only=True),
    )


def import_lines(store: _quark.Store, lines: BinaryIO, replace: bool) -> str:
    """Writes exported lines and returns a summary. Raises ``ValueError`` at the first invalid line."""
    import msgspec

    kind, state, reminder = (msgspec.json.Decoder(line).decode for line in _line_types())
    written = kept = 0
    for number, text in enumerate(_as_utf8(lines), 1):
        if not text.strip():
            continue
        try:
            _check_utf8(text)
            if kind(text).reminder is None:
                is_written = _import_state(store, state(text), replace)
            else:
                is_written = _import_reminder(store, reminder(text), replace)
        except (ValueError, msgspec.DecodeError) as error:
            raise ValueError(f"line {number}: {error}; {written} imported") from None
        written += is_written
        kept += not is_written
    return f"{written} imported" + (f", {kept} kept (--replace overwrites)" if kept else "")


def _as_utf8(file: BinaryIO) -> Iterable[bytes]:
    """Returns the lines of a file. Windows marks UTF-8 with a BOM, and PowerShell's ``>`` writes UTF-16."""
    first = file.readline()
    if first.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return (first + file.read()).decode("utf-16").encode().split(b"\n")
    return (line.removeprefix(codecs.BOM_UTF8) for line in itertools.chain([first], file))


def _check_utf8(text: bytes) -> None:
    try:
        text.decode()
    except UnicodeDecodeError as error:
        raise ValueError(f"byte {error.start + 1} is not UTF-8; save the file as UTF-8") from None


def _decoded(line: Any, name: str) -> bytes:
    """Returns the data of a line. Raises ``ValueError`` if no actor could read it."""
    for field, text in (("type", line.type), ("id", line.id)):
        if not 1 <= len(text.encode()) <= 1024 or any(unicodedata.category(one) == "Cc" for one in text):
            raise ValueError(f"{field}={text[:60]!r}: must have 1 to 1024 bytes, and no control characters")
    plain = getattr(line, name)
    if (line.base64 is None) == (plain is None):
        raise ValueError(f"needs either {name} or base64")
    if plain is not None and line.encoding == "msgpack":
        raise ValueError(f"{name} is JSON, but the encoding is msgpack, which needs base64")
    data = bytes(plain) if line.base64 is None else line.base64
    damage = None if line.damaged else _damage(line.encoding, data)
    if damage is not None:
        raise ValueError(f'base64 {damage}; "damaged":true imports it anyway')
    return data


def _import_state(store: _quark.Store, line: Any, replace: bool) -> bool:
    data = _decoded(line, "state")
    while True:
        existing = store.load(line.type, line.id)
        if existing is not None and not replace:
            return False
        over = None if existing is None else Record(*existing).tag
        if store.save(line.type, line.id, over, line.encoding, line.schema, _WRITER, data):
            return True
        # A silo has just changed the record; retry.


def _import_reminder(store: _quark.Store, line: Any, replace: bool) -> bool:
    times, arguments = (line.due_ms, line.every_ms), _decoded(line, "arguments")
    reminder = Reminder(line.type, line.id, line.reminder, *times, line.method, line.encoding, arguments, line.problem)
    written = store.set_reminder(replace, *reminder)
    if written is None:
        raise ValueError(f"there is no state of {line.type}/{line.id}, to which the reminder belongs")
    return written
