"""``quark state import``: writes exported lines to a store."""

import itertools
from typing import Any, BinaryIO, Callable, List, NamedTuple, Tuple

from .. import _quark
from .._runtime.errors import InvalidArgumentError
from .export_format import as_utf8, data_of, parser

#: Lines that are written together, and their size.
_MAX_LINES, _MAX_BYTES = 2000, 2 << 20
#: The default of ``max_state``. Only the silos know their own.
_MAX_STATE = 3 << 20
#: The field with the data, for the kinds of lines that have one.
_DATA = {"state": "state", "reminder": "arguments", "position": "value", "key": "value"}
#: The field that names the collection, for the kinds of lines that belong to one.
_COLLECTION = {"log": "log", "position": "log", "map": "map", "key": "map"}


class _Line(NamedTuple):
    number: int
    kind: str
    fields: Any
    data: bytes

    @property
    def actor(self) -> Tuple[str, str]:
        return self.fields.type, self.fields.id


class Import:
    """Collects lines into batches, because a write takes much longer than a line."""

    def __init__(self, store: _quark.Store, replace: bool, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._rows, self._records, self._replace = _quark.Rows(store), _quark.RecordImport(store, replace), replace
        self._written = self._kept = self._bytes = 0
        self._waiting: List[_Line] = []
        #: The rows in which an old export has the jobs of the last actor. They are converted together.
        self._old_jobs: List[_Line] = []
        self._kept_jobs = 0
        #: The actor of the last state, and those of its collections that no line has named since it was replaced.
        self._unnamed: Tuple[Tuple[str, ...], List[str]] = ((), [])

    def run(self, file: BinaryIO, count: Callable[[], None]) -> str:
        """Writes the lines and returns a summary. Raises ``ValueError`` at the first invalid line, when those before it are written."""
        parse, texts = parser(), iter(as_utf8(file))
        for number in itertools.count(1):
            try:
                text = next(texts, None)  # Fails for UTF-16 that is invalid.
                if text is None:
                    break
                if not text.strip():
                    continue
                kind, fields = parse(text)
                self._waiting.append(_Line(number, kind, fields, data_of(fields, _DATA[kind]) if kind in _DATA else b""))
            except ValueError as error:
                self._flush()
                raise self._failed(f"line {number}", error) from None
            self._bytes += len(text)
            if len(self._waiting) >= _MAX_LINES or self._bytes >= _MAX_BYTES:
                self._flush()
            count()
        self._flush(is_last=True)
        self._warn_of_unnamed()
        if self._kept_jobs:
            jobs = "1 job stays as it is" if self._kept_jobs == 1 else f"{self._kept_jobs} jobs stay as they are"
            self._warn(f"{jobs}: an import never replaces a job that the store has, because its steps have taken effect")
        hint = "a log is replaced only as a whole, from its line with start" if self._replace else "--replace overwrites"
        return f"{self._written} imported" + (f", {self._kept} kept ({hint})" if self._kept else "")

    def _failed(self, where: str, error: object) -> ValueError:
        text = error.message if isinstance(error, InvalidArgumentError) else error
        return ValueError(f"{where}: {text}; {self._written} imported")

    def _flush(self, is_last: bool = False) -> None:
        lines, held, self._waiting, self._bytes = self._waiting, self._old_jobs, [], 0
        records = [line for line in lines if line.kind not in ("message", "job", "idempotency_key")]
        try:
            results, failure = self._records.write([line[1:] for line in records])
            for line, result in zip(records, results):
                if result is not None:
                    self._count(line, *result)
            earlier = [line for line in lines if failure is None or line.number < records[failure[0]].number]
            self._write_messages([line for line in earlier if line.kind == "message"], is_last and failure is None)
            self._write_jobs([line for line in earlier if line.kind == "job"])
            self._write_keys([line for line in earlier if line.kind == "idempotency_key"])
        except ValueError as error:
            lines = held + lines
            raise self._failed(f"line {lines[0].number}" + " or a later one" * (len(lines) > 1), error) from None
        if failure is not None:
            raise self._failed(f"line {records[failure[0]].number}", failure[1])

    def _count(self, line: _Line, is_written: bool, collections: List[str]) -> None:
        """Takes the result of a line. `collections` are those of the actor whose state it has replaced."""
        self._written += is_written
        self._kept += not is_written
        if is_written and len(line.data) > _MAX_STATE:
            size = f"line {line.number} has {len(line.data):,} bytes of data"
            self._warn(f"{size}; unless max_state is raised from {_MAX_STATE:,}, {'/'.join(line.actor)} cannot store them again")
        if line.kind == "state":
            self._warn_of_unnamed()
            self._unnamed = line.actor, collections
        elif line.kind in _COLLECTION and line.actor == self._unnamed[0]:
            named = getattr(line.fields, _COLLECTION[line.kind])
            self._unnamed = line.actor, [name for name in self._unnamed[1] if name != named]

    def _write_messages(self, lines: List[_Line], is_last: bool) -> None:
        def row(one: Any) -> Any:
            return (one.type, one.id), one.queue, (one.message, one.sender, one.sent_ms, one.body, one.version, one.due_ms, one.note)

        messages: List[_Line] = []
        old = list(self._old_jobs)
        for line in lines:
            (old if self._rows.has_old_jobs(line.actor, line.fields.queue) else messages).append(line)
        self._rows.import_messages([row(line.fields) for line in messages])
        self._written += len(messages)
        # The next lines may have further rows of the last actor.
        unfinished = None if is_last or not old else old[-1].actor
        self._old_jobs = [line for line in old if line.actor == unfinished]
        if whole := [row(line.fields) for line in old if line.actor != unfinished]:
            self._kept_jobs += self._rows.import_old_jobs(whole)
            self._written += len(whole)

    def _write_jobs(self, lines: List[_Line]) -> None:
        kept = self._rows.import_jobs([(line.actor, line.fields.job, line.fields.data) for line in lines]) if lines else 0
        self._written += len(lines) - kept
        self._kept_jobs += kept

    def _write_keys(self, lines: List[_Line]) -> None:
        def row(one: Any) -> Any:
            return (one.type, one.id), (f"{one.method}\n{one.idempotency_key}", one.until_ms, one.answer)

        written = self._rows.import_keys([row(line.fields) for line in lines], self._replace)
        self._written += written
        self._kept += len(lines) - written

    def _warn_of_unnamed(self) -> None:
        (actor, names), self._unnamed = self._unnamed, ((), [])
        if names:
            self._warn(f"{'/'.join(actor)} keeps {', '.join(names)}, which the import lacks (hint: quark state delete, then import)")
