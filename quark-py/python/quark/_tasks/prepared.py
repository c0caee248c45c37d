"""A start of a task that is checked and encoded, to be stored with many others or as a schedule."""

from datetime import tzinfo
from typing import Any, Generic, Optional, TypeVar, Union

from .. import _quark
from .._actors.messages import Letter
from .._actors.times import zone_name
from .._runtime import process
from .._runtime.errors import InvalidArgumentError
from .._runtime.process import has_running_loop
from .._runtime.types import Seconds
from .._values.messages import shortened
from . import schedules
from .definition import Definition

_Result = TypeVar("_Result", covariant=True)


class PreparedStart(Generic[_Result]):
    """A task with its arguments and options. Returned by :meth:`Task.prepare`. It has started nothing yet."""

    def __init__(self, task: Any, letter: Letter, key: Optional[str]) -> None:
        self._definition: Definition = task._definition
        self._fields = (letter, key, True)
        #: The ids that a failed ``start_many`` has given to its jobs. The next one takes them again, in this order.
        self._unconfirmed: Optional[list[str]] = None

    def schedule(
        self, *, cron: Optional[str] = None, zone: Union[str, tzinfo, None] = None, every: Optional[Seconds] = None
    ) -> None:
        """Has the task started again and again: ``digest.using(id=7).prepare(7).schedule(cron="0 8 * * *")``.

        A task and an id have one schedule, which this replaces. Setting it again unchanged does nothing. It needs no
        running worker. Within an atomic function or a transaction of Django, it is stored if that commits.

        Args:
            cron: A cron expression.
            zone: The time zone of ``cron``, as a name or a ``ZoneInfo``. The default is UTC.
            every: An interval of at least 1 s, in place of ``cron``. The first run comes after one interval.
        """
        if has_running_loop():
            raise RuntimeError("schedule() would block the event loop; use `await ….aschedule(…)`")
        self._change(cron, zone, every).make()

    async def aschedule(
        self, *, cron: Optional[str] = None, zone: Union[str, tzinfo, None] = None, every: Optional[Seconds] = None
    ) -> None:
        """Same as :meth:`schedule` on an event loop."""
        await self._change(cron, zone, every).make_async()

    def _change(
        self, cron: Optional[str], zone: Union[str, tzinfo, None], every: Optional[Seconds]
    ) -> schedules.Change:
        name, (letter, key, _) = self._definition.name, self._fields
        if not letter.actor_id:
            raise InvalidArgumentError(f"a schedule needs an id, as in {name}.using(id=7).prepare(…).schedule(…)")
        if key is not None:
            problem = "a schedule cannot have one, because only its first run would start"
            raise InvalidArgumentError(f"idempotency_key={shortened(key)}: {problem}")
        native = process.new_native(_quark.TaskSchedule, letter, cron, zone_name(zone), every)
        return schedules.Change(name, letter.actor_id, native)

    def _keep_unconfirmed(self, job: Optional[str]) -> None:
        if job is not None:
            self._unconfirmed = self._unconfirmed or []
            self._unconfirmed.append(job)

    def __repr__(self) -> str:
        return f"<quark.PreparedStart of {self._definition.name}>"
