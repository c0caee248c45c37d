"""Starts in a database whose schema is older than format 13. A deploy may update a program before its first worker."""

import json
from typing import Any, Optional

from .. import _quark
from .._actors.messages import Letter
from .statements import Statement

_COMMON = "key => {}, cluster => {}, encoded => {}, traceparent => {}"
_TERMS = f"delay => make_interval(secs => {{}}), priority => {{}}, if_exists => {{}}, {_COMMON}"
_CALL = f"SELECT quark.%s({{}}, {{}}, {{}}, encoding => {{}}, {_COMMON})"
_START_JOB = f"SELECT quark.start_job({{}}, {{}}, {{}}, encoding => {{}}, {_TERMS})"
_START_TASK = f"SELECT quark.start_task({{}}, id => {{}}, {_TERMS})"
_START_WITH = f"SELECT quark.start_task_with({{}}, id => {{}}, options => CAST(CAST({{}} AS text) AS jsonb), {_COMMON})"


def statement(letter: Letter, key: Optional[str], cluster: str, *, has_handle: bool) -> Statement:
    """Returns the call of the oldest released function that takes this start."""
    common = (key, cluster, bytes(letter.payload), letter.traceparent)
    if letter.terms is None:
        return Statement(_CALL % ("start" if has_handle else "enqueue"), (*letter[:3], letter.encoding, *common))
    options = _quark.options_json(letter.terms)
    released = _released_values(json.loads(options))
    if not letter.terms.is_task:
        return Statement(_START_JOB, (*letter[:3], letter.encoding, *(released or ()), *common))
    if released is None:
        return Statement(_START_WITH, (letter.actor_type, letter.actor_id or None, options, *common))
    return Statement(_START_TASK, (letter.actor_type, letter.actor_id or None, *released, *common))


def _released_values(options: dict[str, Any]) -> Optional[tuple[Optional[float], Optional[int], str]]:
    """Returns the options for the functions of format 10; None if those lack one."""
    values = options.pop("delay", None), options.pop("priority", None), options.pop("if_exists", "queue")
    return None if options or isinstance(values[0], str) else values
