"""Messages and jobs from a transaction of the application."""

import functools
import json
import uuid
from typing import Any, Callable, Mapping, Optional, Sequence, Tuple

from .. import _quark
from .._actors import messages
from .._workflows.jobs import check_is_job
from .._actors.proxies import Unconnected, target_of
from .._workflows.step_levels import running_job, running_task
from .._runtime import configuration
from .._runtime.errors import InvalidArgumentError, PayloadTooLargeError
from .._runtime.properties import cached_property
from .._runtime.requests import current, note_stored_key, running_cluster
from . import eager_store, hints, stand_in
from .statements import Execute, Statement, explained

_CALL = "SELECT quark.%s({}, {}, {}, key => {}, cluster => {}, encoded => {}, encoding => {}, traceparent => {})"
_TERMS = "delay => make_interval(secs => {}), priority => {}, if_exists => {}, key => {}, cluster => {}, encoded => {}, traceparent => {}"
_START_JOB = f"SELECT quark.start_job({{}}, {{}}, {{}}, encoding => {{}}, {_TERMS})"
_START_TASK = f"SELECT quark.start_task({{}}, id => {{}}, {_TERMS})"
_START_WITH = "SELECT quark.start_task_with({}, id => {}, options => CAST(CAST({} AS text) AS jsonb), key => {}, cluster => {}, encoded => {}, traceparent => {})"
#: The default of ``max_payload``. The functions of PostgreSQL take no more, whatever the setting says.
_DEFAULT_PAYLOAD = 4 << 20


class Message:
    """A message or a job, checked and ready to be sent. With `has_handle`, sending it returns the id of the job."""

    def __init__(self, letter: messages.Letter, key: Optional[str], *, has_handle: bool, cluster: Optional[str] = None) -> None:
        self.letter, self._key, self._has_handle, self._cluster = letter, key, has_handle, cluster
        if self._key is not None:
            note_stored_key(current.get())
        #: The steps of the running job, if that starts its own task and id.
        self._predecessor: Optional[_quark.Steps] = None
        if (job := running_job()) is not None and (running_task(), job.actor_id) == self.letter[:2]:
            self._predecessor = job.steps()
            self._predecessor.note_own_start()
            if letter.terms is not None and (inherited := json.loads(self._predecessor.options_of_successor())):
                self.letter = letter._replace(terms=letter.terms._replace(options=inherited).using(**letter.terms.options))
            # The job gets this id unless PostgreSQL or a direct start gives it another.
            self._predecessor.note_successor(_quark.job_id(*self.letter[:2], self._number.hex))

    @classmethod
    def of(cls, method: Any, values: Sequence[Any], names: Mapping[str, Any], *, has_handle: bool) -> "Message":
        """Checks and encodes the call of a task, or of the method of a reference."""
        target = target_of(method)
        if target is None or not isinstance(target.caller, Unconnected):
            raise messages.not_a_method(method, 'a reference, as in quark.ref(Account, "ann").deposit, or a function with @quark.task')
        if has_handle:
            check_is_job(target)
        letter = messages.letter_for(target, values, names)
        # The core would refuse it only after the commit of a transaction.
        if len(letter.payload) > (limit := letter.max_payload or _DEFAULT_PAYLOAD):
            raise _too_large(letter, f"{limit}; pass less, or raise max_payload with quark.configure")
        return cls(letter, target.key, has_handle=has_handle, cluster=target.caller.cluster)

    @property
    def key(self) -> Optional[str]:
        return self._key

    @property
    def is_task(self) -> bool:
        return self.letter.terms is not None and self.letter.terms.is_task

    @property
    def fits_sql(self) -> bool:
        """Whether a transaction of PostgreSQL can store it."""
        return len(self.letter.payload) <= _DEFAULT_PAYLOAD

    def check_fits_sql(self) -> None:
        if not self.fits_sql:
            advice = "max_payload cannot raise that, so pass less, or start it after the commit"
            raise _too_large(self.letter, f"{_DEFAULT_PAYLOAD} within a transaction of PostgreSQL; {advice}")

    def send(self, execute: Execute, cluster: Optional[str] = None, after_commit: Optional[Callable[..., object]] = None) -> Any:
        """`cluster` counts if the reference names none. `after_commit` takes a function, and is used only in tests."""
        if (test := self._stand_in()) is None:
            return self.send_in_sql(execute, cluster)
        (after_commit or (lambda hold: hold()))(functools.partial(stand_in.hold, test, self.held(test)))
        return self.id

    def send_in_sql(self, execute: Execute, cluster: Optional[str]) -> Any:
        with messages.sending(self.letter) as letter, explained():
            sent = execute(self._statement(letter, cluster))
        return self.stored_as(sent)

    async def send_async(self, execute: Execute) -> Any:
        if (test := self._stand_in()) is not None:
            stand_in.hold(test, self.held(test))
            return self.id
        with messages.sending(self.letter) as letter, explained():
            sent = await execute(self._statement(letter, None))
        return self.stored_as(sent)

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

    def _statement(self, letter: messages.Letter, cluster: Optional[str]) -> Statement:
        self.check_fits_sql()
        cluster = self.cluster_name(cluster)
        if letter.terms is not None:
            options = _quark.options_json(letter.terms) if letter.terms.options else "{}"
            released, common = _released_values(json.loads(options)), (self._key, cluster, bytes(letter.payload), letter.traceparent)
            if not letter.terms.is_task:
                return Statement(_START_JOB, (*letter[:3], letter.encoding, *(released or ()), *common))
            if released is None:
                return Statement(_START_WITH, (letter.actor_type, letter.actor_id or None, options, *common))
            return Statement(_START_TASK, (letter.actor_type, letter.actor_id or None, *released, *common))
        values = (*letter[:3], self._key, cluster, bytes(letter.payload), letter.encoding, letter.traceparent)
        return Statement(_CALL % ("start" if self._has_handle else "enqueue"), values)

    def held(self, cluster: str, id: Optional[str] = None) -> stand_in.Held:
        """Returns it as a test cluster keeps it. `id` is one that PostgreSQL has given to its job."""
        if self._has_handle or self.is_task:
            return stand_in.Held(id or self.id, self.request(id))
        return stand_in.Held(None, None, lambda: stand_in.any_of(cluster).jobs(None).enqueue(None, self.letter, None, self._key))

    def request(self, id: Optional[str] = None) -> Tuple[messages.Letter, str, bool, Optional[str]]:
        """Returns it for a store that no transaction of the application reaches."""
        with messages.sending(self.letter) as letter:
            return letter, self._number.hex if id is None else id[-32:], self._has_handle, self._key

    @property
    def id(self) -> Optional[str]:
        """The id of its job before that is stored. As in PostgreSQL, a repeated key gets the same one."""
        return self.job_id if self._has_handle else None

    @property
    def job_id(self) -> str:
        """The same for a task whose sender gets no handle."""
        return _quark.job_id(*self.letter[:2], self._number.hex)

    @cached_property
    def _number(self) -> uuid.UUID:
        return uuid.uuid4() if self._key is None else uuid.uuid5(uuid.NAMESPACE_OID, repr((self.letter.method, self._key)))


def _too_large(letter: messages.Letter, limit: str) -> PayloadTooLargeError:
    name = letter.actor_type if letter.terms is not None and letter.terms.is_task else letter.method
    return PayloadTooLargeError(f"the arguments of {name} have {len(letter.payload)} bytes, the limit is {limit}")


def _released_values(options: "dict[str, Any]") -> Optional[Tuple[Optional[float], Optional[int], str]]:
    """Returns the options for the functions of 0.4.0, which a schema has before its update too; None if those lack one."""
    values = options.pop("delay", None), options.pop("priority", None), options.pop("if_exists", "queue")
    return None if options or isinstance(values[0], str) else values


def without_transaction(how: str) -> InvalidArgumentError:
    return InvalidArgumentError(f"connection: is in no transaction, so the message would be sent by itself; {how}")
