"""The traceback that a job keeps of a failure."""

import traceback
from types import TracebackType
from typing import Optional

from .logging import from_program
from .requests import encodable


def traceback_text(error: BaseException) -> str:
    """Returns the traceback from the program's first frame on, without local variables. It never raises."""
    try:
        described = traceback.TracebackException(type(error), error, from_program(error.__traceback__))
        _end_chain_at_quark(described, error)
        return encodable("".join(described.format()))
    except Exception:  # The job must fail with its own error, whatever the class of that does.
        return ""


def _end_chain_at_quark(described: traceback.TracebackException, error: BaseException) -> None:
    """Quark's own messages leave out secrets, but their causes, such as the error of a validator, may quote them."""
    if _is_raised_by_quark(error.__traceback__):
        vars(described).update(__cause__=None, __context__=None)
    inner = [(described.__cause__, error.__cause__), (described.__context__, error.__context__)]
    inner += zip(getattr(described, "exceptions", None) or (), getattr(error, "exceptions", ()))
    for its_description, one in inner:
        if its_description is not None and one is not None:
            _end_chain_at_quark(its_description, one)


def _is_raised_by_quark(trace: Optional[TracebackType]) -> bool:
    modules = [str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_tb(trace)]
    return bool(modules) and modules[-1].partition(".")[0] == "quark"
