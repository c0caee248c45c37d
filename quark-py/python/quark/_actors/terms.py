"""The options of a start, which go to the core whole."""

from collections.abc import Mapping
from typing import Any, Literal, NamedTuple, Optional

from .. import _quark
from .._runtime.logging import logger

IfExists = Literal["queue", "skip", "replace"]


class Terms(NamedTuple):
    """Whether a job is a task, and the options of its start. The core knows their names, and checks their values."""

    is_task: bool = False
    #: Never changed in place.
    options: dict[str, Any] = {}

    def using(self, **options: object) -> "Terms":
        """Returns it with further options, checked one by one. None sets nothing, and a map adds to an earlier one."""
        changed = dict(self.options)
        for name, value in options.items():
            if isinstance(value, Mapping):
                earlier = changed.get(name)
                changed[name] = {**earlier, **value} if isinstance(earlier, dict) else dict(value)
            elif value is not None:
                changed[name] = value
        terms = Terms(self.is_task, changed)
        terms.check(has_id=True)  # A later call may give the id.
        return terms

    def check(self, *, has_id: bool, task: Optional[str] = None) -> None:
        """With the `task` of a start, it also logs the warning of the core, in the caller's thread and context."""
        if self.options and (warning := _quark.check_terms(self, has_id, task)) is not None:
            logger("quark.handler").warning("%s", warning)

    def __str__(self) -> str:
        return ", ".join(f"{name}={value!r}" for name, value in self.options.items())
