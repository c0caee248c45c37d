"""A signal, and the ways in which a transaction sends it.

Each first looks for the job, also among the transaction's own starts. PostgreSQL then stores the signal with the
transaction. Any other store gets it after the commit.
"""

import contextlib
from collections.abc import Iterable
from typing import Any, Callable, NamedTuple, Optional

from .. import _quark
from .._runtime import logging
from .._runtime.errors import InvalidArgumentError, QuarkError
from .._runtime.requests import current
from .._workflows.jobs import asked, job_info, signal_fields
from . import eager_store, stand_in
from .statements import Execute, Statement, explained

#: A deploy may update a program before the first worker has updated the schema.
_IS_POSSIBLE = Statement(
    "SELECT EXISTS (SELECT FROM pg_proc p JOIN pg_namespace n ON n.oid = pronamespace WHERE nspname = 'quark' AND "
    "proname = 'signal_task' AND has_schema_privilege(n.oid, 'USAGE') AND has_function_privilege(p.oid, 'EXECUTE'))"
)
_OPTIONS = "key => {}, cluster => {}, encoded => {}"


class Receiver(NamedTuple):
    """One job or, without `job`, the oldest open one of a task and an id."""

    actor_type: str
    actor_id: str
    job: Optional[str] = None

    @classmethod
    def of_job(cls, job: str) -> "Receiver":
        return cls(*_quark.actor_of_job(job), job)

    def has(self, job: str) -> bool:
        return job == self.job if self.job else _quark.actor_of_job(job) == self[:2]


class Signal:
    """Checked, and ready to be sent. `jobs` opens the store."""

    def __init__(
        self, to: Receiver, name: str, value: object, key: Optional[str], jobs: Callable[[], _quark.Jobs]
    ) -> None:
        self._to, self._fields, self._jobs = to, signal_fields(name, value, key), jobs

    def send_now(self, is_awaited: bool) -> Any:
        """Returns whether there was a job. The signal for one job raises an error instead."""
        stand_in.send_held_in_test()
        (task, id, job), fields, origin = self._to, self._fields, current.get()
        if job is None:
            return asked(is_awaited, lambda bridge: self._jobs().signal_task(bridge, task, id, fields, origin))
        return asked(is_awaited, lambda bridge: self._jobs().job(job).signal(bridge, fields, origin), lambda _: True)

    def recall(self, steps: _quark.Steps) -> tuple[_quark.Recordings, list[Optional[str]]]:
        """Asks the journal of the running job for it, before a transaction sends it."""
        return steps.recall_signal(self._to.actor_type, self._to.job or self._to.actor_id, self._fields)

    # ---- In PostgreSQL

    def send(self, execute: Execute, cluster: str) -> bool:
        """Stores it in a transaction, and returns whether there is a job."""
        if (test := stand_in.current() or eager_store.for_driver()) is not None:
            stand_in.send_held(test)
            return self._hold(test, self.find(False, ()))
        with explained():
            return bool(execute(self._statement(cluster)))

    async def send_async(self, execute: Execute, cluster: str) -> bool:
        if (test := stand_in.current() or eager_store.for_driver()) is not None:
            stand_in.send_held(test)
            return self._hold(test, await self.find(True, ()))
        with explained():
            return bool(await execute(self._statement(cluster)))

    def _hold(self, cluster: str, job: Optional[str]) -> bool:
        if job is not None:
            stand_in.hold(cluster, self.held(job))
        return job is not None

    @staticmethod
    def is_possible(execute: Execute) -> Any:
        """Returns whether `send` can store it in this transaction, or an awaitable of that."""
        return execute(_IS_POSSIBLE)

    def _statement(self, cluster: str) -> Statement:
        name, value, key = self._fields
        if self._to.job is not None:
            return Statement(f"SELECT quark.signal({{}}, {{}}, {_OPTIONS})", (self._to.job, name, key, cluster, value))
        values = (*self._to[:2], name, key, cluster, value)
        return Statement(f"SELECT quark.signal_task({{}}, {{}}, {{}}, {_OPTIONS})", values)

    def hurry(self, is_awaited: bool = False) -> Any:
        """After the commit: passes it on to its job. Silos do so too, but later."""

        def ask(bridge: Any) -> Any:
            return self._jobs().take_in_signals(bridge, *self._to[:2])

        async def awaited() -> None:
            with contextlib.suppress(QuarkError):
                await asked(True, ask)

        if is_awaited:
            return awaited()
        with contextlib.suppress(QuarkError):
            ask(None)

    # ---- In any other store

    def find(self, is_awaited: bool, started: Iterable[str]) -> Any:
        """Returns the id of its job, or None. `started` has the ids that its transaction has given out."""
        own, (actor_type, actor_id, job) = next(filter(self._to.has, started), None), self._to
        if job is None:
            return asked(is_awaited, lambda to: self._jobs().oldest(to, actor_type, actor_id), lambda it: it or own)
        if own is not None:
            return asked(is_awaited, None, lambda _: own)
        return asked(is_awaited, self._jobs().job(job).info, lambda row: None if job_info(row).ended else job)

    def send_after_commit(self, is_awaited: bool = False) -> Any:
        """Sends it once its transaction has committed, when an error would help nobody."""
        actor_type, actor_id, job = self._to

        def ask(bridge: Any) -> Any:
            if job is None:
                return self._jobs().signal_task(bridge, actor_type, actor_id, self._fields)
            return self._jobs().job(job).signal(bridge, self._fields)

        def warn(problem: str) -> None:
            logging.logger("quark.handler").warning("the signal of a transaction has reached nobody: %s", problem)

        def check(has_job: Optional[bool]) -> None:
            if has_job is False:
                warn(f"the jobs of {actor_type} with the id {actor_id!r} have ended before {self._fields[0]!r} came")

        async def awaited() -> None:
            try:
                check(await asked(True, ask))
            except InvalidArgumentError as error:
                warn(error.message)

        if is_awaited:
            return awaited()
        try:
            check(ask(None))
        except InvalidArgumentError as error:
            warn(error.message)

    def held(self, job: str) -> stand_in.Held:
        """Returns it as a test cluster keeps it."""
        return stand_in.Held(job, None, self.send_after_commit)
