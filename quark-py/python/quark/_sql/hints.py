"""Tells workers at once of what a transaction has sent. They also poll, so a hint may be left out."""

import time
from typing import Optional

from .. import _quark
from .statements import Statement

#: Commits with a NOTIFY take turns, so it is a transaction of its own, and does not wait long.
_NOTIFY = "SELECT set_config('lock_timeout', '100ms', true), pg_notify({}, {})"
#: The seconds after a hint in which a silo looks again by itself.
_LASTS_FOR = 0.05

_last_sent: dict[tuple[str, Optional[str]], float] = {}


def statement(cluster: str, task: Optional[str]) -> Optional[Statement]:
    """Returns the hint for a task or, without one, for other work; None if that has just been sent."""
    now = time.monotonic()
    if now < _last_sent.get((cluster, task), -_LASTS_FOR) + _LASTS_FOR:
        return None
    _last_sent[cluster, task] = now
    return Statement(_NOTIFY, _quark.postgres_hint(cluster, task))
