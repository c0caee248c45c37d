"""The stored forms of decisions. Running jobs depend on them.

A form is used only when the program now decides otherwise, so a value that JSON cannot hold is stored as its string.
"""

from typing import Any, Union

from pydantic_ai import ApprovalRequired, CallDeferred, ToolApproved, ToolDenied, ToolReturnPart
from pydantic_ai.durable_exec import JSON_CODEC
from pydantic_ai.exceptions import ToolFailedError, ToolRetriesExceeded, ToolRetryError
from pydantic_core import to_jsonable_python

DEFERRALS = (ApprovalRequired, CallDeferred)
#: What the library raises for a call that does not get through to its tool.
STOPS = (*DEFERRALS, ToolRetryError, ToolFailedError, ToolRetriesExceeded)

Verdict = Union[bool, ToolApproved, ToolDenied]


def kind_of(stop: object) -> str:
    """A stop is one of `STOPS`, or a result that was given in place of the tool's."""
    if isinstance(stop, CallDeferred):
        return stop.kind
    kinds = {ApprovalRequired: "approval", ToolRetryError: "retry", ToolFailedError: "failed", Exception: "error"}
    return next((kind for error, kind in kinds.items() if isinstance(stop, error)), "result")


def dump_stop(stop: object) -> dict[str, Any]:
    if isinstance(stop, DEFERRALS):
        value: object = stop.metadata
    elif isinstance(stop, ToolRetryError):
        value = stop.tool_retry
    else:
        value = stop.tool_failed if isinstance(stop, ToolFailedError) else stop
    return {"kind": kind_of(stop), "value": plain(value)}


def load_stop(stored: dict[str, Any]) -> object:
    kind, value = stored["kind"], stored["value"]
    if kind == "approval":
        return ApprovalRequired(value)
    if kind in ("external", "question"):
        return CallDeferred(value, kind=kind)
    if kind == "retry":
        return ToolRetryError(JSON_CODEC.load(ToolReturnPart, value))
    return ToolFailedError(JSON_CODEC.load(ToolReturnPart, value)) if kind == "failed" else value


def is_approval(verdict: object) -> bool:
    return verdict is True or isinstance(verdict, ToolApproved)


def dump_verdict(verdict: Verdict) -> Any:
    return plain(verdict)


def load_verdict(stored: Any) -> Verdict:
    verdict: Verdict = JSON_CODEC.load(Verdict, stored)
    return verdict


def plain(value: object) -> Any:
    return to_jsonable_python(value, serialize_unknown=True, bytes_mode="base64", inf_nan_mode="strings")
