"""Copies of contexts for the program's code.

``decimal`` keeps its settings in a context variable, and programs change that object in place. A plain copy of a
context shares it, so that one run would change the arithmetic of all others.
"""

import contextvars
import decimal
from typing import Any, Optional


def _variables_of_decimal() -> "tuple[contextvars.ContextVar[decimal.Context], ...]":
    """Returns the variable, which has no public name; none if Python was built to use thread-local data instead."""
    empty = contextvars.Context()
    empty.run(decimal.getcontext)
    return tuple(empty)


_OF_DECIMAL = _variables_of_decimal()


def separate(context: Optional[contextvars.Context] = None) -> contextvars.Context:
    """Returns a copy of a context, by default of the current one, with decimal settings of its own."""
    copy = contextvars.copy_context() if context is None else context.copy()
    for variable in _OF_DECIMAL:
        if variable in copy:
            copy.run(variable.set, copy[variable].copy())
    return copy


def copy_programs_variables(source: contextvars.Context, target: contextvars.Context) -> None:
    for variable in filter(_is_of_program, source):
        target.run(variable.set, source[variable])


def _is_of_program(variable: "contextvars.ContextVar[Any]") -> bool:
    return variable not in _OF_DECIMAL and not variable.name.startswith("quark_")
