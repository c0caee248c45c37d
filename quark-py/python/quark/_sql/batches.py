"""Many starts of tasks that are stored together: directly, or in a transaction of the application."""

import contextlib
from collections.abc import Iterator, Sequence
from typing import Any, Optional

from .. import _quark
from .._actors import messages
from .._runtime import process
from .._runtime.requests import current
from . import eager_store, stand_in, turns
from .outbox import Message
from .statements import Execute, Statement, explained

_START = "SELECT quark.start_tasks_12({}, CAST(CAST({} AS text) AS quark.new_task_12[]), {}, {}, {})"


class Batch:
    """Is sent like one :class:`Message`, and gives the ids of all jobs."""

    def __init__(self, starts: list[Message], ids: Sequence[Optional[str]]) -> None:
        """`ids` are those that the jobs have had in an attempt that has failed."""
        self.messages = starts
        #: The same, including this attempt.
        self.ids = ids

    def check(self) -> None:
        """Raises the error of the first bad start. It precedes the sending of the messages one by one."""
        if self.messages:
            self._native(self.messages[0].letter)

    def one_of_each_task(self) -> list[Message]:
        return list({message.letter.actor_type: message for message in self.messages}.values())

    def store(self, bridge: Optional[_quark.Bridge], jobs: _quark.Jobs) -> Any:
        """Needs no transaction, but at least one start. Its answer is for :meth:`stored_as`."""
        with self._sending() as native:
            return native.store(bridge, jobs, None if turns.is_left_over() else current.get())

    def send(self, execute: Execute) -> list[str]:
        if not _is_held():
            return self.send_in_sql(execute, None)
        self.check()
        return [message.send(execute) for message in self.messages]

    def send_in_sql(self, execute: Execute, cluster: Optional[str]) -> list[str]:
        if not self.messages:
            return []
        with self._sending() as native, explained():
            return self._answered([execute(statement) for statement in self._statements(native, cluster)])

    async def send_async(self, execute: Execute) -> list[str]:
        if _is_held() or not self.messages:
            self.check()
            return [await message.send_async(execute) for message in self.messages]
        with self._sending() as native, explained():
            return self._answered([await execute(statement) for statement in self._statements(native, None)])

    def stored_as(self, jobs: Sequence[Any]) -> list[str]:
        """Takes the ids that the store has given to the jobs."""
        return [message.stored_as(job) for message, job in zip(self.messages, jobs)]

    @contextlib.contextmanager
    def _sending(self) -> Iterator[_quark.Starts]:
        """All starts share the span of the first."""
        with messages.sending(self.messages[0].letter) as first:
            native = self._native(first)
            self.ids = native.ids()
            yield native

    def _native(self, first: messages.Letter) -> _quark.Starts:
        letters = [first, *(message.letter for message in self.messages[1:])]
        starts = list(zip(letters, (message.key for message in self.messages), self.ids))
        scope = None if turns.is_left_over() else current.get()
        native: _quark.Starts = process.new_native(_quark.Starts, starts, scope)
        return native

    def _statements(self, native: _quark.Starts, cluster: Optional[str]) -> list[Statement]:
        for message in self.messages:
            message.check_fits_sql()
        name = self.messages[0].cluster_name(cluster)
        return [Statement(_START, (name, tasks, *trace)) for tasks, trace in native.statements()]

    def _answered(self, answers: list[Optional[str]]) -> list[str]:
        """Each statement returns a line for each of its starts with a key."""
        keyed = (job for answer in answers if answer for job in answer.split("\n"))
        return self.stored_as([job if one.key is None else next(keyed) for one, job in zip(self.messages, self.ids)])


def _is_held() -> bool:
    """Returns whether a test cluster or the setting ``eager`` stands in for PostgreSQL."""
    return stand_in.current() is not None or eager_store.current() is not None
