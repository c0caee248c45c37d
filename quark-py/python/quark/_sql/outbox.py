"""Messages and jobs from a transaction of the application."""

import functools
import uuid
from typing import Any, Callable, Mapping, Optional, Sequence, Tuple

from .. import _quark
from .._actors import messages
from .._actors.jobs import check_is_job
from .._actors.proxies import Terms, Unconnected, target_of
from .._runtime.errors import InvalidArgumentError
from .._runtime.properties import cached_property
from .._runtime.requests import current, running_cluster
from . import stand_in
from .statements import Execute, Statement, explained

_CALL = "SELECT quark.%s({}, {}, {}, key => {}, cluster => {}, encoded => {}, encoding => {}, traceparent => {})"
_TERMS = "delay => make_interval(secs => {}), priority => {}, if_exists => {}, key => {}, cluster => {}, encoded => {}, traceparent => {}"
_START_JOB = f"SELECT quark.start_job({{}}, {{}}, {{}}, encoding => {{}}, {_TERMS})"
_START_TASK = f"SELECT quark.start_task({{}}, id => {{}}, {_TERMS})"


class Message:
    """A message or a job, checked and ready to be sent. With `has_handle`, sending it returns the id of the job."""

    def __init__(self, method: Any, values: Sequence[Any], names: Mapping[str, Any], has_handle: bool) -> None:
        target = target_of(method)
        if target is None or not isinstance(target.caller, Unconnected):
            raise messages.not_a_method(method, 'a reference, as in quark.ref(Account, "ann").deposit, or a function with @quark.task')
        if has_handle:
            check_is_job(target)
        self.letter, self._key, self._has_handle = messages.letter_for(target, values, names), target.key, has_handle
        self._cluster: Optional[str] = target.caller.cluster
        if self._key is not None:
            _quark.note_stored_key(current.get())

    @property
    def is_task(self) -> bool:
        return self.letter.terms is not None and self.letter.terms.is_task

    def send(self, execute: Execute, cluster: Optional[str] = None, after_commit: Optional[Callable[..., object]] = None) -> Any:
        """`cluster` counts if the reference names none. `after_commit` takes a function, and is used only in tests."""
        if (test := stand_in.current()) is None:
            return self.send_in_sql(execute, cluster)
        (after_commit or (lambda hold: hold()))(functools.partial(self.hold, test))
        return self.id

    def send_in_sql(self, execute: Execute, cluster: Optional[str]) -> Any:
        with messages.sending(self.letter) as letter, explained():
            sent = execute(self._statement(letter, cluster))
        return sent if self._has_handle else None

    async def send_async(self, execute: Execute) -> Any:
        if (test := stand_in.current()) is not None:
            return self.hold(test)
        with messages.sending(self.letter) as letter, explained():
            sent = await execute(self._statement(letter, None))
        return sent if self._has_handle else None

    def _statement(self, letter: messages.Letter, cluster: Optional[str]) -> Statement:
        cluster = self._cluster or running_cluster() or cluster or _quark.variable("QUARK_CLUSTER") or "quark"
        if letter.terms is not None:
            common = (*_values_of(letter.terms), self._key, cluster, bytes(letter.payload), letter.traceparent)
            if letter.terms.is_task:
                return Statement(_START_TASK, (letter.actor_type, letter.actor_id or None, *common))
            return Statement(_START_JOB, (*letter[:3], letter.encoding, *common))
        values = (*letter[:3], self._key, cluster, bytes(letter.payload), letter.encoding, letter.traceparent)
        return Statement(_CALL % ("start" if self._has_handle else "enqueue"), values)

    def hold(self, cluster: str, holds: Callable[[], bool] = lambda: True, id: Optional[str] = None) -> Optional[str]:
        """Has a test cluster keep it until its next `settle`, and send it if it `holds` by then. Returns the id of its job."""

        def start() -> Optional[str]:
            jobs = stand_in.jobs_of(cluster) if self.is_task else stand_in.any_of(cluster).jobs(None)
            return str(jobs.start(None, self.letter, None, self._key).id)

        def enqueue() -> None:
            stand_in.any_of(cluster).enqueue(None, self.letter, None, None, self._key)

        if (id := id or self.id) is not None:
            stand_in.hold_job(cluster, id, lambda: start() if holds() else None)
        else:
            stand_in.hold(cluster, lambda: (start if self.is_task else enqueue)() if holds() else None)
        return id

    def store(self, jobs: _quark.Jobs) -> None:
        """Stores it now, under its `id`, in a store that no transaction of the application reaches."""
        with messages.sending(self.letter._replace(actor_id=self._actor_id)) as letter:
            jobs.store_as(letter, self._number.hex, self._has_handle, self._key)

    @property
    def id(self) -> Optional[str]:
        """The id of its job before that is stored. As in PostgreSQL, a repeated key gets the same one."""
        actor_type = self.letter.actor_type.replace("%", "%25").replace(":", "%3A")
        return f"{actor_type}:{self._actor_id}:{self._number.hex}" if self._has_handle else None

    @property
    def _actor_id(self) -> str:
        return self.letter.actor_id or f"~{self._number.hex[:16]}"

    @cached_property
    def _number(self) -> uuid.UUID:
        return uuid.uuid4() if self._key is None else uuid.uuid5(uuid.NAMESPACE_OID, repr((self.letter.method, self._key)))


def _values_of(terms: Terms) -> Tuple[Optional[float], Optional[int], str]:
    delay = None if terms.delay is None else _quark.waiting_time("delay", terms.delay)
    return delay, None if terms.priority is None else int(terms.priority), terms.if_exists or "queue"


def send_held_in_test() -> None:
    """Has a test cluster take what transactions have sent, as PostgreSQL would have by now."""
    if (cluster := stand_in.test_cluster()) is not None:
        stand_in.send_held(cluster)


def without_transaction(how: str) -> InvalidArgumentError:
    return InvalidArgumentError(f"connection: is in no transaction, so the message would be sent by itself; {how}")
