"""Messages and jobs from a transaction of the application, and lists of starts. The core checks them, and writes them for the store."""

import contextlib
import functools
import json
from collections.abc import Generator, Mapping, Sequence
from typing import Any, Callable, Optional

from .. import _quark
from .._actors import messages
from .._actors.messages import Letter
from .._workflows.jobs import check_is_job
from .._actors.proxies import Unconnected, target_of
from .._workflows.step_levels import admit_request, running_job, running_task
from .._runtime import configuration, process
from .._runtime.errors import InvalidArgumentError, StorageUnavailableError
from .._runtime.requests import current, note_stored_key, running_cluster
from . import eager_store, hints, stand_in, turns
from .statements import Execute, Statement, explain

_START = "SELECT quark.start_prepared({}, CAST(CAST({} AS text) AS quark.new_start[]), {}, {}, {}, {}, {})"

#: A start as the core takes it: its letter, its key, and whether its sender gets a handle.
Fields = tuple[Letter, Optional[str], bool]


class Message:
    """A message or a job, checked and ready to be sent. With `has_handle`, sending it returns the id of the job."""

    def __init__(self, letter: Letter, key: Optional[str], *, has_handle: bool, cluster: Optional[str] = None) -> None:
        self.letter, self.key, self._has_handle, self._cluster = letter, key, has_handle, cluster
        self._job_id: Optional[str] = None
        if self.key is not None:
            note_stored_key(current.get())
        #: The steps of the running job, if that starts its own task and id.
        self._predecessor: Optional[_quark.Steps] = None
        if (job := running_job()) is not None and (running_task(), job.actor_id) == self.letter[:2]:
            self._predecessor = job.steps()
            if letter.terms is not None:
                inherited = json.loads(self._predecessor.options_of_successor())
                terms = letter.terms._replace(options=inherited, predecessor=self._predecessor.job_id)
                self.letter = letter._replace(terms=terms.using(**letter.terms.options))
            # The job gets this id unless PostgreSQL or a direct start gives it another.
            self._predecessor.note_successor(self.job_id)

    @classmethod
    def of(cls, method: Any, values: Sequence[Any], names: Mapping[str, Any], *, has_handle: bool) -> "Message":
        """Checks and encodes the call of a task, or of the method of a reference."""
        admit_request()
        target = target_of(method)
        if target is None or not isinstance(target.caller, Unconnected):
            raise messages.not_a_method(method, 'a reference, as in quark.ref(Account, "ann").deposit, or a function with @quark.task')
        if has_handle:
            check_is_job(target)
        return cls(messages.letter_for(target, values, names), target.key, has_handle=has_handle, cluster=target.caller.cluster)

    @property
    def is_task(self) -> bool:
        return self.letter.terms is not None and self.letter.terms.is_task

    def send(self, execute: Execute, cluster: Optional[str] = None, after_commit: Optional[Callable[..., object]] = None) -> Any:
        """`cluster` counts if the reference names none. `after_commit` takes a function, and is used only in tests."""
        if (test := self._stand_in()) is None:
            return self.send_in_sql(execute, cluster)
        (after_commit or (lambda hold: hold()))(functools.partial(stand_in.hold, test, self.held(test)))
        return self.id

    def send_in_sql(self, execute: Execute, cluster: Optional[str]) -> Any:
        return Batch.of_one(self).send_in_sql(execute, cluster)[0]

    async def send_async(self, execute: Execute) -> Any:
        if (test := self._stand_in()) is not None:
            stand_in.hold(test, self.held(test))
            return self.id
        return (await Batch.of_one(self).send_in_sql_async(execute))[0]

    def _stand_in(self) -> Optional[str]:
        return stand_in.current() or (eager_store.for_driver() if self.is_task else None)

    def stored_as(self, job: Any) -> Any:
        """Takes the id that the store has given to its job. Returns that if the sender gets a handle."""
        if self._predecessor is not None:
            self._predecessor.note_successor(job)
        return job if self._has_handle else None

    def hint(self, cluster: Optional[str]) -> Optional[Statement]:
        """Returns what should follow the commit, if anything."""
        return hints.statement(self.cluster_name(cluster), self.letter.actor_type if self.is_task else None)

    def cluster_name(self, cluster: Optional[str]) -> str:
        """`cluster` counts if neither the reference nor the running code names one."""
        return self._cluster or running_cluster() or cluster or configuration.cluster()

    def fields(self, letter: Optional[Letter] = None) -> Fields:
        """Returns it as the core takes it. `letter` is its own with a span."""
        return letter or self.letter, self.key, self._has_handle

    def held(self, cluster: str, id: Optional[str] = None) -> stand_in.Held:
        """Returns it as a test cluster keeps it. `id` is one that PostgreSQL has given to its job."""
        if self._has_handle or self.is_task:
            return stand_in.Held(id or self.id, self.request(id))
        Batch.of_one(self).check()
        return stand_in.Held(None, None, lambda: stand_in.any_of(cluster).jobs(None).enqueue(None, self.letter, None, self.key))

    def request(self, id: Optional[str] = None) -> tuple[Any, str]:
        """Returns it for a store that no transaction of the application reaches."""
        with messages.sending(self.letter) as letter:
            return self.fields(letter), id or self.job_id

    @property
    def id(self) -> Optional[str]:
        """The id of its job before that is stored, if its sender gets a handle."""
        return self.job_id if self._has_handle else None

    @property
    def job_id(self) -> str:
        """The same whether or not its sender gets a handle."""
        if self._job_id is None:
            self._job_id = _quark.id_before_commit(self.fields())
            if self.key is not None:
                receiver = self._job_id.rpartition(":")[0]
                self._job_id = stand_in.id_of_key((receiver, self.letter.method, self.key), self._job_id)
        return self._job_id

    def give_out(self, job: str) -> None:
        """Sets that id."""
        self._job_id = job
        self.stored_as(job)


class Batch:
    """The starts of one call. It is sent like one :class:`Message`, and gives the ids of all jobs."""

    def __init__(
        self, starts: list[Fields], ids: Sequence[Optional[str]], messages: Optional[list[Message]] = None, *, is_list: bool = True
    ) -> None:
        """`ids` are those that the jobs have had in an attempt that has failed. The errors of a list name a position."""
        self._starts, self._is_list = starts, is_list
        #: The same, including this attempt.
        self.ids = ids
        #: None while no start needs more than its fields.
        self._messages = messages

    @classmethod
    def of(cls, messages: list[Message], ids: Sequence[Optional[str]], *, is_list: bool = True) -> "Batch":
        return cls([message.fields() for message in messages], ids, messages, is_list=is_list)

    @classmethod
    def of_one(cls, message: Message) -> "Batch":
        return cls.of([message], [None], is_list=False)

    @classmethod
    def of_tasks(cls, starts: list[Fields], ids: Sequence[Optional[str]]) -> "Batch":
        """Takes starts with handles. A :class:`Message` adds something only to one with a key, and within a job."""
        batch = cls(starts, ids)
        return cls.of(batch.messages, ids) if batch.has_keys() or running_job() is not None else batch

    @property
    def messages(self) -> list[Message]:
        if self._messages is None:
            self._messages = [self.message(position) for position in range(len(self._starts))]
        return self._messages

    def message(self, position: int) -> Message:
        if self._messages is not None:
            return self._messages[position]
        letter, key, has_handle = self._starts[position]
        return Message(letter, key, has_handle=has_handle)

    @property
    def _first_letter(self) -> Letter:
        return self._starts[0][0]

    def check(self) -> None:
        """Raises the error of the first bad start. It precedes the sending of the messages one by one."""
        if self._starts:
            self._native(self._first_letter)

    def has_keys(self) -> bool:
        return any([key is not None for _, key, _ in self._starts])

    def look_up(self, jobs: Callable[[], _quark.Jobs]) -> None:
        """Same as :meth:`check` before a commit on another database. For keys it asks the store, and blocks."""
        if not self.has_keys():
            return self.check()
        native = self._native(self._first_letter)
        # The transaction must not depend on the store. If that is away, the ids become aliases.
        with contextlib.suppress(StorageUnavailableError):
            for message, job in zip(self.messages, native.look_up(jobs())):
                message.give_out(job)

    def recall(self, steps: _quark.Steps) -> tuple[_quark.Recordings, list[Optional[str]]]:
        """Asks the journal of the running job for them, before a transaction sends them."""
        return steps.recall_letters([start[::2] for start in self._starts])

    def one_of_each_task(self) -> list[Message]:
        positions = {letter.actor_type: position for position, (letter, _, _) in enumerate(self._starts)}
        return [self.message(position) for position in positions.values()]

    def store(self, bridge: Optional[_quark.Bridge], jobs: _quark.Jobs) -> Any:
        """Needs no transaction, but at least one start. Its answer is for :meth:`stored_as`."""
        with messages.sending(self._first_letter) as first:
            return self._attempt(first).store(bridge, jobs, _scope())

    def send(self, execute: Execute) -> list[str]:
        if not _is_held():
            return self.send_in_sql(execute, None)
        self.check()
        return [message.send(execute) for message in self.messages]

    async def send_async(self, execute: Execute) -> list[str]:
        if not _is_held():
            return await self.send_in_sql_async(execute)
        self.check()
        return [await message.send_async(execute) for message in self.messages]

    def send_in_sql(self, execute: Execute, cluster: Optional[str]) -> list[str]:
        if not self._starts:
            return []
        with messages.sending(self._first_letter) as first:
            dialog, answer = self._dialog(self._attempt(first), cluster), None
            try:
                while isinstance(step := dialog.send(answer), Statement):
                    answer = execute(step)
            except Exception as error:
                explain(error)
                raise
        return self.stored_as(step)

    async def send_in_sql_async(self, execute: Execute) -> list[str]:
        if not self._starts:
            return []
        with messages.sending(self._first_letter) as first:
            dialog, answer = self._dialog(self._attempt(first), None), None
            try:
                while isinstance(step := dialog.send(answer), Statement):
                    answer = await execute(step)
            except Exception as error:
                explain(error)
                raise
        return self.stored_as(step)

    def stored_as(self, jobs: Sequence[Any]) -> list[str]:
        """Takes the ids that the store has given to the jobs."""
        if self._messages is None:
            return list(jobs)
        return [message.stored_as(job) for message, job in zip(self._messages, jobs)]

    def _attempt(self, first: Letter) -> _quark.Starts:
        """Begins an attempt to send them. All starts share the span of the first."""
        native = self._native(first)
        self.ids = native.ids()
        return native

    def _native(self, first: Letter) -> _quark.Starts:
        starts = [(first, *self._starts[0][1:]), *self._starts[1:]]
        native: _quark.Starts = process.new_native(_quark.Starts, list(zip(starts, self.ids)), _scope(), self._is_list)
        return native

    def _dialog(self, native: _quark.Starts, cluster: Optional[str]) -> Generator[Any, Any, None]:
        """Yields each statement and takes its answer. At last it yields the ids of the jobs."""
        name = self.message(0).cluster_name(cluster)
        jobs: list[str] = []
        for starts, trace, position in native.statements():
            # The answer has a line for each start with a key.
            answer = yield Statement(_START, (name, starts, *trace, self._max_payload(), position))
            jobs += answer.split("\n") if answer else []
        keyed = iter(jobs)
        yield [job if key is None else next(keyed) for (_, key, _), job in zip(self._starts, self.ids)]

    def _max_payload(self) -> Optional[int]:
        """Returns the highest limit that a start was prepared with; None for the default, which the core has checked."""
        return max([letter.max_payload or 0 for letter, _, _ in self._starts]) or None


def _scope() -> Any:
    return None if turns.is_left_over() else current.get()


def _is_held() -> bool:
    """Returns whether a test cluster or the setting ``eager`` stands in for PostgreSQL."""
    return stand_in.current() is not None or eager_store.current() is not None


def without_transaction(how: str) -> InvalidArgumentError:
    return InvalidArgumentError(f"connection: is in no transaction, so the message would be sent by itself; {how}")
