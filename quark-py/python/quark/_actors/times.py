"""The times of reminders, and ``@quark.cron``."""

from datetime import datetime, timedelta, timezone, tzinfo
from typing import Callable, Optional, Union

from .. import _quark
from .._runtime.errors import InvalidArgumentError
from .._values.messages import shortened
from .interleaving import Function

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


def cron(text: str, *, zone: Union[str, tzinfo, None] = None) -> Callable[[Function], Function]:
    """Runs a :func:`task`, a method or a :func:`job` at the times of a cron text, once in the cluster: ``@quark.cron("0 3 * * *", zone="Europe/Berlin")``.

    It is a :meth:`reminder <Actor.remind>` of the class's actor with the id ``"cron"``, which needs no first call. The zone is a name
    or a ``ZoneInfo``, and UTC unless given. New times take effect when all silos of the class have them. A silo whose class lacks the decorator drops the reminder.
    The schedule of a task ends when none of its workers has it.
    """
    name = zone_name(zone)
    _quark.check_cron(text, name)

    def mark(method: Function) -> Function:
        if hasattr(method, "_quark_cron"):
            raise TypeError(f"cron={text!r}: the method has a @quark.cron already; give each text a method of its own")
        setattr(method, "_quark_cron", (text, name))
        getattr(method, "_quark_set_cron", lambda cron: None)((text, name))  # Of a task.
        return method

    return mark


def zone_name(zone: Union[str, tzinfo, None]) -> Optional[str]:
    """Returns the name of a zone, because that is what a reminder stores."""
    if not isinstance(zone, tzinfo):
        return zone
    name = "UTC" if zone == timezone.utc else getattr(zone, "key", None) or getattr(zone, "zone", None)  # zoneinfo, pytz
    if not isinstance(name, str):
        raise InvalidArgumentError(f'zone={shortened(zone)}: must have the name of a time zone, as ZoneInfo("Europe/Berlin") has')
    return name


def unix_microseconds(name: str, time: object) -> int:
    """Converts an argument that is a ``datetime`` with a zone. One before 1970 is past like any other, and becomes 0."""
    if not isinstance(time, datetime):
        raise TypeError(f"{name}={shortened(time)}: must be a datetime")
    if time.utcoffset() is None:
        raise InvalidArgumentError(f"{name}={time!r}: needs a time zone, because silos may have different ones")
    return max(0, (time - _EPOCH) // timedelta(microseconds=1))
