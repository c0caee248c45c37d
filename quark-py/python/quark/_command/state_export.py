"""Reads all that a store holds, also as the lines of ``quark state export``."""

import itertools
from typing import Any, Callable, Dict, Iterator, NamedTuple, Optional, Tuple

import msgspec

from .. import _quark
from .export_format import with_data

Warn = Callable[[str], None]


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


def export_lines(store: _quark.Store, warn: Warn, actor_type: Optional[str] = None) -> Iterator[bytes]:
    """Returns the lines of each state and its collections, then of reminders, messages and keys. Warns of damaged data."""
    rows, stored = _quark.Rows(store), records(store, actor_type)
    while page := list(itertools.islice(stored, 64)):
        for record, collections in zip(page, rows.collections([record[:2] for record in page])):
            fields: Dict[str, Any] = {"type": record.actor_type, "id": record.actor_id}
            fields.update(encoding=record.encoding, schema=record.schema)
            yield _line(fields, "state", record.data, "the state", warn)
            for name, positions in collections:
                yield from collection_lines(rows, record, name, positions, warn)
    for reminder in reminders(store, actor_type):
        fields = {"type": reminder.actor_type, "id": reminder.actor_id, "reminder": reminder.name}
        fields.update(due_ms=reminder.due, method=reminder.method, encoding=reminder.encoding)
        if reminder.every is not None:
            fields["every_ms"] = reminder.every
        if reminder.problem:
            fields["problem"] = reminder.problem
        yield _line(fields, "arguments", reminder.arguments, f"the reminder {reminder.name}", warn)
    yield from _message_lines(rows, actor_type)
    for (of, actor_id), (name, until, answer) in keys(rows, actor_type):
        method, _, key = name.partition("\n")
        yield msgspec.json.encode({"type": of, "id": actor_id, "idempotency_key": key, "method": method, "until_ms": until, "answer": answer})


def collection_lines(rows: _quark.Rows, record: Record, name: str, positions: Optional[Tuple[int, int]], warn: Warn) -> Iterator[bytes]:
    """Returns a line for a log or a map, and one for each of its items."""
    actor, kind = record[:2], "map" if positions is None else "log"
    head: Dict[str, Any] = {"type": record.actor_type, "id": record.actor_id, kind: name}

    def line(place: Dict[str, Any], item: Tuple[int, bytes]) -> bytes:
        fields = {**head, **place, "encoding": record.encoding, "schema": item[0]}
        return _line(fields, "value", item[1], f"a value in {name}", warn)

    if positions is None:
        yield msgspec.json.encode(head)
        after = None
        while pairs := rows.pairs(actor, name, after):
            yield from (line({"key": msgspec.Raw(key)}, item) for key, item in pairs)
            after = pairs[-1][0]
        return
    entries = rows.entries(actor, name, positions[0])
    start = entries[0][0] if entries else positions[1]
    yield msgspec.json.encode({**head, "start": start})
    # The log may grow faster than it is read.
    while entries and start < positions[1]:
        if entries[0][0] != start:
            warn(f"the log {name} of {'/'.join(actor)} was trimmed while it was read, so an import would stop at its gap")
        yield from (line({"position": position}, item) for position, item in entries)
        start = entries[-1][0] + 1
        entries = rows.entries(actor, name, start)


def _message_lines(rows: _quark.Rows, actor_type: Optional[str]) -> Iterator[bytes]:
    last = None
    while queues := rows.queues(last):
        for actor, queue in queues:
            after = None
            while actor_type in (None, actor[0]) and (messages := rows.messages(actor, queue, after)):
                for _, (message, *rest) in messages:
                    fields = dict(zip(("sender", "sent_ms", "body", "version", "due_ms", "note"), rest))
                    yield msgspec.json.encode({"type": actor[0], "id": actor[1], "message": message, "queue": queue, **fields})
                after = messages[-1][0]
        last = queues[-1]


def keys(rows: _quark.Rows, actor_type: Optional[str] = None) -> Iterator[Tuple[Tuple[str, str], Tuple[str, int, bytes]]]:
    """Returns the actor, and the name, end and answer of each key."""
    after = None
    while found := rows.keys(after):
        yield from (row for row in found if actor_type in (None, row[0][0]))
        after = found[-1]


def _line(fields: Dict[str, Any], name: str, data: bytes, what: str, warn: Warn) -> bytes:
    def report(damage: str) -> None:
        warn(f"{what} of {fields['type']}/{fields['id']} {damage}; it is exported as it is, in Base64")

    return with_data(fields, name, fields["encoding"], data, report)
