"""Reads all that a store holds, also as the lines of ``quark state export``."""

from typing import Any, Callable, Dict, Iterator, List, NamedTuple, Optional, Tuple, TypeVar

import msgspec

from .. import _quark
from .export_format import with_data, without_shape

Warn = Callable[[str], None]
#: The beginning of a collection: the entries of a log, the pairs of a map, and whether more may follow.
FirstPage = Tuple[List[Tuple[int, Tuple[int, bytes]]], List[Tuple[str, Tuple[int, bytes]]], bool]

_Source = TypeVar("_Source")
_Page = TypeVar("_Page")

#: The number of collections or queues whose beginnings are read at once, and are in memory together.
_READS_AT_ONCE = 64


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

    @property
    def shown(self) -> bytes:
        """Its data without the shape."""
        return without_shape(self.encoding, self.data)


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
    cron: Optional[str]
    problem: str


def records(store: _quark.Store, actor_type: Optional[str] = None) -> Iterator[Record]:
    """Returns the stored states."""
    return (record for page in _record_pages(store, actor_type) for record in page)


def _record_pages(store: _quark.Store, actor_type: Optional[str]) -> Iterator[List[Record]]:
    after: Optional[Tuple[str, str]] = None
    while found := [Record(*fields) for fields in store.list(actor_type, after)]:
        yield found
        after = found[-1][:2]


def reminders(store: _quark.Store, actor_type: Optional[str] = None) -> Iterator[Reminder]:
    """Returns the stored reminders."""
    after: Optional[Tuple[str, str, str]] = None
    while found := [Reminder(*fields) for fields in store.reminders(actor_type, after)]:
        yield from found
        after = found[-1][:3]


def export_lines(store: _quark.Store, warn: Warn, actor_type: Optional[str] = None) -> Iterator[bytes]:
    """Returns the lines of each state and its collections, then of reminders, messages, jobs and keys. Warns of damaged data."""
    rows = _quark.Rows(store)
    for page in _record_pages(store, actor_type):
        listed = rows.collections([record[:2] for record in page])
        first_pages = _read_ahead(rows.first_pages, [collection for collections in listed for collection in collections])
        for record, collections in zip(page, listed):
            fields: Dict[str, Any] = {"type": record.actor_type, "id": record.actor_id}
            fields.update(encoding=record.encoding, schema=record.schema)
            yield _line(fields, "state", record.data, "the state", warn)
            for collection in collections:
                yield from collection_lines(rows, record, collection, next(first_pages), warn)
    for reminder in reminders(store, actor_type):
        fields = {"type": reminder.actor_type, "id": reminder.actor_id, "reminder": reminder.name}
        fields.update(due_ms=reminder.due, method=reminder.method, encoding=reminder.encoding)
        if reminder.every is not None:
            fields["every_ms"] = reminder.every
        if reminder.problem:
            fields["problem"] = reminder.problem
        yield _line(fields, "arguments", reminder.arguments, f"the reminder {reminder.name}", warn)
    yield from _message_lines(rows, actor_type)
    yield from _job_lines(rows, actor_type)
    # The import of a job sets the key that it holds.
    for (of, actor_id), (name, until, answer) in keys(rows, actor_type, with_held=False):
        method, _, key = name.partition("\n")
        yield msgspec.json.encode({"type": of, "id": actor_id, "idempotency_key": key, "method": method, "until_ms": until, "answer": answer})


def _read_ahead(read: Callable[[List[_Source]], List[_Page]], sources: List[_Source]) -> Iterator[_Page]:
    """Returns the first page of each source. Most have no second one, and a round trip for each would take hours."""
    for start in range(0, len(sources), _READS_AT_ONCE):
        yield from read(sources[start : start + _READS_AT_ONCE])


def collection_lines(
    rows: _quark.Rows, record: Record, collection: _quark.Collection, first: FirstPage, warn: Warn, *, has_shapes: bool = True
) -> Iterator[bytes]:
    """Returns a line for a log or a map, and one for each of its items."""
    name, positions, (entries, pairs, has_more) = collection.name, collection.positions, first
    actor, kind = record[:2], "map" if positions is None else "log"
    head: Dict[str, Any] = {"type": record.actor_type, "id": record.actor_id, kind: name}

    def line(place: Dict[str, Any], item: Tuple[int, bytes]) -> bytes:
        fields = {**head, **place, "encoding": record.encoding, "schema": item[0]}
        return _line(fields, "value", item[1] if has_shapes else without_shape(record.encoding, item[1]), f"a value in {name}", warn)

    if positions is None:
        yield msgspec.json.encode(head)
        while pairs:
            yield from (line({"key": msgspec.Raw(key)}, item) for key, item in pairs)
            pairs = rows.pairs(actor, name, pairs[-1][0]) if has_more else []
        return
    start = entries[0][0] if entries else positions[1]
    yield msgspec.json.encode({**head, "start": start})
    # The log may grow faster than it is read.
    while entries and start < positions[1]:
        if entries[0][0] != start:
            warn(f"the log {name} of {'/'.join(actor)} was trimmed while it was read, so an import would stop at its gap")
        yield from (line({"position": position}, item) for position, item in entries)
        start = entries[-1][0] + 1
        entries = rows.entries(actor, name, start) if has_more and start < positions[1] else []


def _message_lines(rows: _quark.Rows, actor_type: Optional[str]) -> Iterator[bytes]:
    last = None
    while queues := rows.queues(last):
        wanted = [listed for listed in queues if actor_type in (None, listed[0][0])]
        for (actor, queue, left), messages in zip(wanted, _read_ahead(rows.first_messages, [listed[:2] for listed in wanted])):
            while messages:
                for _, (message, *rest) in messages:
                    fields = dict(zip(("sender", "sent_ms", "body", "version", "due_ms", "note"), rest))
                    yield msgspec.json.encode({"type": actor[0], "id": actor[1], "message": message, "queue": queue, **fields})
                left -= len(messages)
                messages = rows.messages(actor, queue, messages[-1][0]) if left > 0 else []
        last = queues[-1][:2]


def _job_lines(rows: _quark.Rows, actor_type: Optional[str]) -> Iterator[bytes]:
    after = None
    while True:
        jobs, after = rows.jobs(actor_type or "", after)
        for (of, actor_id), job, method, status, data in jobs:
            yield msgspec.json.encode({"type": of, "id": actor_id, "job": job, "method": method, "status": status, "data": data})
        if after is None:
            return


def keys(
    rows: _quark.Rows, actor_type: Optional[str] = None, *, with_held: bool = True
) -> Iterator[Tuple[Tuple[str, str], Tuple[str, int, bytes]]]:
    """Returns the actor, and the name, end and answer of each key. `with_held` includes those of the jobs that have not ended."""
    after = None
    while found := rows.keys(after):
        yield from ((actor, key) for actor, key, is_held in found if actor_type in (None, actor[0]) and (with_held or not is_held))
        after = found[-1][:2]


def _line(fields: Dict[str, Any], name: str, data: bytes, what: str, warn: Warn) -> bytes:
    def report(damage: str) -> None:
        warn(f"{what} of {fields['type']}/{fields['id']} {damage}; it is exported as it is, in Base64")

    return with_data(fields, name, fields["encoding"], data, report)
