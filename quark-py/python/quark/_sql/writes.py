"""Says so when a write escapes the transaction of an atomic method, or would be repeated after a wait."""

from .._runtime.logging import warn_once
from .._runtime.sql_text import is_write
from .._workflows.step_levels import note_effect
from . import turns


def observe(sql: object, connection: object, database: str) -> None:
    """Takes a statement that a framework is about to run. `database` names its connection for the user."""
    if not isinstance(sql, str):
        return
    opened = turns.running_transaction()
    if opened is not None and opened.open.connection is connection:
        if opened.savepoints is not None:
            opened.savepoints.observe(sql)
    elif not is_write(sql):
        return
    elif opened is None:
        note_effect("writes rows")
    elif opened.turn is not None:
        text = (
            "%s is atomic, but writes to %s, which is not in its transaction. Those rows stay if it fails, and are "
            "written again if it is repeated"
        )
        warn_once(f"{opened.method} writes to {database}", text, opened.method, database)
