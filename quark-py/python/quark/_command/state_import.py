"""``quark state import``: writes exported lines to a store."""

from typing import Any, BinaryIO, Callable, List, Optional, Tuple

from .. import _quark
from .._runtime.errors import InvalidArgumentError
from .export_format import as_utf8, data_of, parser
from .state_export import Record, Reminder

#: The value of the field ``silo`` in imported records.
_WRITER = "quark-state"
#: Lines that are written together, and their size.
_MAX_LINES, _MAX_BYTES = 2000, 2 << 20


class Import:
    """Collects successive lines of one collection, of messages or of keys, because a write takes much longer than a line."""

    def __init__(self, store: _quark.Store, replace: bool, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._store, self._rows, self._replace = store, _quark.Rows(store), replace
        self._written = self._kept = self._bytes = 0
        #: What the waiting lines belong to, the number of the first, and their rows.
        self._group: Tuple[str, ...] = ()
        self._first = 0
        self._waiting: List[Any] = []
        #: The actor of the last item, and the encoding of its state.
        self._encoding: Tuple[Tuple[str, str], Optional[str]] = (("", ""), None)
        #: The actor whose state was kept and is not from an import. Its collections have a history of their own.
        self._foreign: Tuple[str, ...] = ()
        #: The actor whose state was replaced, and those of its collections that no line has named since.
        self._unnamed: Tuple[Tuple[str, ...], List[str]] = ((), [])

    def run(self, file: BinaryIO, count: Callable[[], None]) -> str:
        """Writes the lines and returns a summary. Raises ``ValueError`` at the first invalid line."""
        parse = parser()
        for number, text in enumerate(as_utf8(file), 1):
            if not text.strip():
                continue
            try:
                kind, line = parse(text)
                group, row = self._row(kind, line)
            except ValueError as error:
                self._flush()
                raise self._failed(f"line {number}", error) from None
            if group != self._group or len(self._waiting) >= _MAX_LINES or self._bytes >= _MAX_BYTES:
                self._flush()
                self._group, self._first = group, number
            self._waiting.append(row)
            self._bytes += len(text)
            if kind in ("state", "reminder"):
                self._flush()
            count()
        self._flush()
        self._warn_of_unnamed()
        hint = "a log is replaced only as a whole, from its line with start" if self._replace else "--replace overwrites"
        return f"{self._written} imported" + (f", {self._kept} kept ({hint})" if self._kept else "")

    def _failed(self, where: str, error: Exception) -> ValueError:
        text = error.message if isinstance(error, InvalidArgumentError) else error
        return ValueError(f"{where}: {text}; {self._written} imported")

    def _row(self, kind: str, line: Any) -> Tuple[Tuple[str, ...], Any]:
        """Returns what a line belongs to, and what is written for it."""
        actor = (line.type, line.id)
        if kind == "state":
            return (kind,), (line, data_of(line, "state"))
        if kind == "reminder":
            times, arguments = (line.due_ms, line.every_ms), data_of(line, "arguments")
            return (kind,), Reminder(*actor, line.reminder, *times, line.method, line.encoding, arguments, line.problem)
        if kind == "message":
            return (kind,), (actor, line.queue, (line.message, line.sender, line.sent_ms, line.body, line.version, line.due_ms, line.note))
        if kind == "idempotency_key":
            return (kind,), (actor, (f"{line.method}\n{line.idempotency_key}", line.until_ms, line.answer))
        group = ("collection", *actor, line.log if kind in ("log", "position") else line.map)
        if kind in ("log", "map"):
            return group, (getattr(line, "start", None), None, None)
        self._check_encoding(actor, line.encoding)
        item = (line.schema, data_of(line, "value"))
        return group, (line.position, None, item) if kind == "position" else (None, bytes(line.key), item)

    def _check_encoding(self, actor: Tuple[str, str], given: str) -> None:
        if self._encoding[0] != actor:
            found = self._store.load(*actor)
            self._encoding = actor, found and Record(*found).encoding
        if self._encoding[1] not in (None, given):
            raise ValueError(f"encoding={given!r}: the state of {'/'.join(actor)} has the encoding {self._encoding[1]}")

    def _flush(self) -> None:
        rows, self._waiting, self._bytes, group, self._group = self._waiting, [], 0, self._group, ()
        try:
            written = self._write(group, rows) if rows else 0
        except ValueError as error:
            raise self._failed(f"line {self._first}" + " or a later one" * (len(rows) > 1), error) from None
        self._written += written
        self._kept += len(rows) - written

    def _write(self, group: Tuple[str, ...], rows: List[Any]) -> int:
        """Returns the number of rows that were written."""
        if group[0] == "collection" and group[1:3] == self._foreign:
            return 0
        if group[0] == "collection":
            if group[1:3] == self._unnamed[0] and group[3] in self._unnamed[1]:
                self._unnamed[1].remove(group[3])
            return self._rows.import_collection((group[1], group[2]), group[3], rows, self._replace)
        if group[0] == "message":
            self._rows.import_messages(rows)
            return len(rows)
        if group[0] == "idempotency_key":
            return self._rows.import_keys(rows, self._replace)
        [row] = rows
        return self._write_state(*row) if group[0] == "state" else self._write_reminder(row)

    def _write_state(self, line: Any, data: bytes) -> bool:
        self._encoding = (("", ""), None)
        self._warn_of_unnamed()
        actor, self._foreign = (line.type, line.id), ()
        while True:
            found = self._store.load(*actor)
            existing = None if found is None else Record(*found)
            if existing is not None and not self._replace:
                self._foreign = () if existing.silo == _WRITER else actor
                return False
            if existing is not None:
                self._unnamed = actor, [name for name, _ in self._rows.collections([actor])[0]]
            over = None if existing is None else existing.tag
            if self._store.save(line.type, line.id, over, line.encoding, line.schema, _WRITER, data):
                return True
            # A silo has just changed the record; retry.

    def _warn_of_unnamed(self) -> None:
        (actor, names), self._unnamed = self._unnamed, ((), [])
        if names:
            self._warn(f"{'/'.join(actor)} keeps {', '.join(names)}, which the import lacks (hint: quark state delete, then import)")

    def _write_reminder(self, reminder: Reminder) -> bool:
        written = self._store.set_reminder(self._replace, *reminder)
        if written is None:
            raise ValueError(f"there is no state of {reminder.actor_type}/{reminder.actor_id}, to which the reminder belongs")
        return written
