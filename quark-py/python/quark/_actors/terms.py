"""The options of a start, which go to the core whole."""

from collections.abc import Mapping
from typing import Any, Literal, NamedTuple, Optional

from .. import _quark

IfExists = Literal["queue", "skip", "replace"]


class Terms(NamedTuple):
    """Whether a job is a task, and the options of its start. The core knows their names, and checks their values."""

    is_task: bool = False
    #: Never changed in place.
    options: dict[str, Any] = {}
    #: The id of the job that starts its own task and id with them.
    predecessor: Optional[str] = None

    def using(self, task: str = "", /, **options: object) -> "Terms":
        """Returns it with further options. None sets nothing, and a map adds to an earlier one. Errors name `task`."""
        changed = dict(self.options)
        for name, value in options.items():
            if value is None:
                continue
            if isinstance(value, Mapping):
                earlier = changed.get(name)
                value = {**earlier, **value} if isinstance(earlier, dict) else dict(value)
            changed[name] = value
        if not changed:
            return self
        terms = Terms(self.is_task, changed, self.predecessor)
        _quark.check_terms(terms, task, has_id=True, is_start=False)  # A later call may give the id.
        return terms

    def check(self, task: str, *, has_id: bool, is_replayed: bool) -> None:
        """Precedes a start. In code that may be replayed, what depends on the moment is checked as it is made."""
        if self.options:
            _quark.check_terms(self, task, has_id=has_id, is_start=not is_replayed)

    def __str__(self) -> str:
        return ", ".join(f"{name}={value!r}" for name, value in self.options.items())
