"""Has an approved call run with the arguments that were put forward.

The library validates a call anew after its approval. A default, a validator or a hook may then give other values.
"""

import contextlib
import enum
import re
import weakref
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any, NamedTuple, Optional
from uuid import UUID

from pydantic import BaseModel, TypeAdapter, ValidationError
from pydantic_ai import ToolCallPart, ToolFailed

from .._runtime.logging import warn_once
from .._workflows.step_levels import Level, current_level
from ._stops import plain

#: The types whose JSON holds all of a value.
_SCALARS = (str, bool, int, float, Decimal, UUID, date, datetime, time, timedelta)


class Asked(NamedTuple):
    """A call as it was put forward."""

    tool: str
    #: The validated arguments, as plain data.
    arguments: dict[str, Any]
    #: Those of the model, if an approval may replace them.
    original: Optional[dict[str, Any]] = None


_of_levels: "weakref.WeakKeyDictionary[Level, dict[str, dict[str, Asked]]]" = weakref.WeakKeyDictionary()


def asked_of(agent: str) -> dict[str, Asked]:
    """Returns the calls by their ids. They outlast a run, since the next one may be given their verdicts."""
    return _of_levels.setdefault(current_level("QuarkDurability"), {}).setdefault(agent, {})


def restore_approved(agent: str, call: ToolCallPart, arguments: dict[str, Any]) -> None:
    """Puts the approved values into `arguments`. Raises ToolFailed if that is not possible."""
    asked = asked_of(agent).get(call.tool_call_id)
    if asked is None or asked.tool != call.tool_name or asked.original not in (None, call.args_as_dict()):
        return
    restored = _restored(arguments, asked.arguments)
    if not _is_same(restored, asked.arguments):
        text = "a call of the tool %r does not run, because its arguments are no longer those that were approved"
        warn_once(f"arguments of {agent} {asked.tool}", text, asked.tool)
        raise ToolFailed("This call was refused, because its arguments have changed since they were approved.")
    arguments.update(restored)


def _restored(value: Any, approved: Any) -> Any:
    if _is_same(value, approved):
        return value
    if isinstance(value, BaseModel) and isinstance(approved, dict):
        return value.model_copy(update=_restored(dict(value), approved))
    if type(value) is dict and isinstance(approved, dict):
        return {key: _restored(one, approved[key]) if key in approved else one for key, one in value.items()}
    if type(value) is list and isinstance(approved, list) and len(value) == len(approved):
        return [_restored(*pair) for pair in zip(value, approved)]
    if type(value) in _SCALARS or isinstance(value, enum.Enum):
        with contextlib.suppress(ValidationError):
            return TypeAdapter(type(value)).validate_python(approved)
    return value


def _is_same(value: Any, approved: Any) -> bool:
    return bool(_comparable(plain(value)) == _comparable(plain(approved)))


def _comparable(data: Any) -> Any:
    """Leaves out the address in the default text of an object, which differs in each run."""
    if isinstance(data, dict):
        return {key: _comparable(one) for key, one in data.items()}
    if isinstance(data, list):
        return [_comparable(one) for one in data]
    return re.sub(r"^(<[\w.<>]+ object) at 0x\w+>$", r"\1>", data) if isinstance(data, str) else data
