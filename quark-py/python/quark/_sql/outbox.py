"""Messages and jobs from a transaction of the application."""

import functools
import uuid
from typing import Any, Callable, Mapping, Optional, Sequence, Tuple

from .. import _quark
from .._actors import messages
from .._actors.jobs import check_is_job
from .._actors.proxies import Terms, Unconnected, target_of
from .._runtime import clock
from .._runtime.errors import InvalidArgumentError
from .._runtime.requests import running_cluster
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

    def send(self, execute: Execute, cluster: Optional[str] = None, after_commit: Optional[Callable[..., object]] = None) -> Any:
        """`cluster` counts if the reference names none. `after_commit` takes a function, and is used only in tests."""
        if (test := stand_in.current()) is not None:
            return self._send_in_test(test, after_commit)
        with messages.sending(self.letter) as letter, explained():
            sent = execute(self._statement(letter, cluster))
        return sent if self._has_handle else None

    async def send_async(self, execute: Execute) -> Any:
        if (test := stand_in.current()) is not None:
            return self._send_in_test(test, None)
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

    def _send_in_test(self, cluster: str, after_commit: Optional[Callable[..., object]]) -> Optional[str]:
        message = (None, self.letter, None, None, self._key)
        alias = self._alias() if self._has_handle else None
        if alias is None:
            hold = functools.partial(stand_in.hold, cluster, lambda native: native.enqueue(*message))
        else:
            hold = functools.partial(stand_in.hold_job, cluster, alias, lambda native: native.jobs(None).start(None, self.letter, None, self._key).id)
        if after_commit is None:
            hold()
        else:
            after_commit(hold)
        return alias

    def _alias(self) -> str:
        """Returns a text in the form of a job's id. As in PostgreSQL, a repeated key gets the same one."""
        actor_type, actor_id, method = self.letter[:3]
        number = uuid.uuid4() if self._key is None else uuid.uuid5(uuid.NAMESPACE_OID, repr((method, self._key)))
        return f"{actor_type}:{actor_id}:{number.hex}"


def _values_of(terms: Terms) -> Tuple[Optional[float], Optional[int], str]:
    delay = None if terms.delay is None else _quark.waiting_time("delay", terms.delay)
    return delay, None if terms.priority is None else int(terms.priority), terms.if_exists or "queue"


def send_held_in_test() -> None:
    """Has a test cluster take what transactions have sent, as PostgreSQL would have by now."""
    if (cluster := clock.cluster.get()) is not None:
        stand_in.send_held(cluster)


def without_transaction(how: str) -> InvalidArgumentError:
    return InvalidArgumentError(f"connection: is in no transaction, so the message would be sent by itself; {how}")
