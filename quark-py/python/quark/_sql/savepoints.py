"""Takes back what an atomic method has sent within a savepoint that is rolled back."""

import re
from typing import Any, Callable, Optional

from .._runtime.logging import warn_once

_STATEMENT = re.compile(r"\s*(SAVEPOINT|ROLLBACK\s+TO(?:\s+SAVEPOINT)?)\s+\"?([^\s\";]+)", re.IGNORECASE)


class Savepoints:
    """Those of one turn."""

    def __init__(self, actor: Any, turn: Any, method: str) -> None:
        self._actor, self._turn, self._method = actor, turn, method
        self._by_name: dict[str, Callable[[], None]] = {}

    def begin(self) -> Callable[[], None]:
        """Returns the function to call if the savepoint that begins now is rolled back."""
        mark, state = self._turn.savepoint(), self._state()

        def rolled_back() -> None:
            if self._turn.roll_back(mark) or self._state() != state:
                text = (
                    "%s has changed its state, a log or a map within a savepoint that was rolled back. That change "
                    "stays, unlike rows and messages; make it after the savepoint"
                )
                warn_once(f"savepoint in {self._method}", text, self._method)

        return rolled_back

    def observe(self, sql: str) -> None:
        """Takes each statement of a framework that has no other way to tell."""
        if (found := _STATEMENT.match(sql)) is None:
            return
        if found[1].upper() == "SAVEPOINT":
            self._by_name[found[2]] = self.begin()
        elif found[2] in self._by_name:
            self._by_name[found[2]]()

    def _state(self) -> Optional[bytes]:
        try:
            encoded: Optional[bytes] = self._actor._quark_runner.state.changed(self._actor._quark_state, None)
        except TypeError:  # It is in the middle of a change.
            return None
        return encoded
