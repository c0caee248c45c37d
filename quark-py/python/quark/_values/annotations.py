"""Resolves type variables, and the names in quotes within annotations."""

import sys
import types
import typing
from typing import Any, Dict, Mapping, Optional

from .._runtime.annotations import written_annotations


def substituted(annotation: Any, given: Mapping[Any, Any]) -> Any:
    """Replaces type variables."""
    if isinstance(annotation, typing.TypeVar):
        return given.get(annotation, annotation.__bound__ or Any)
    variables = getattr(annotation, "__parameters__", ())
    return annotation[tuple(given.get(variable, Any) for variable in variables)] if variables else annotation


def type_arguments(kind: Any) -> Dict[Any, Dict[Any, Any]]:
    """Returns the types that a class, such as ``Box[int]``, gives for the type variables of itself and its bases."""
    found: Dict[Any, Dict[Any, Any]] = {}

    def visit(base: Any, outer: Mapping[Any, Any]) -> None:
        origin = typing.get_origin(base) or base
        values = [substituted(value, outer) for value in typing.get_args(base)]
        if isinstance(origin, type) and (values or origin not in found):
            # Classes such as `dict` do not name their variables, so they are numbered.
            found[origin] = dict(zip(getattr(origin, "__parameters__", None) or range(len(values)), values))
            for inner in vars(origin).get("__orig_bases__", origin.__bases__):
                visit(inner, found[origin])

    visit(kind, {})
    return found


def field_hints(kind: Any) -> Dict[str, Any]:
    """Returns the annotations of a class and its bases, with names and type variables resolved."""
    cls, given = typing.get_origin(kind) or kind, type_arguments(kind)
    try:
        hints = typing.get_type_hints(cls, include_extras=True)
    except NameError:  # A class within a function may name itself.
        hints = typing.get_type_hints(cls, localns={base.__name__: base for base in cls.__mro__}, include_extras=True)
    owners = {name: base for base in reversed(cls.__mro__) for name in written_annotations(base)}
    return {name: substituted(hint, given.get(owners.get(name), {})) for name, hint in hints.items()}


def resolved(annotation: Any, module: Optional[str]) -> Any:
    """Replaces names in quotes by what they mean in a module."""
    holder = types.SimpleNamespace(__annotations__={"it": annotation})
    names = getattr(sys.modules.get(module or ""), "__dict__", {})
    # `typing` shares `List["Item"]` between modules, and reuses its first meaning unless the namespaces differ.
    return typing.get_type_hints(holder, names, {}, include_extras=True)["it"]


def special_form(origin: Any) -> str:
    """Returns a name such as ``Literal``, whether it comes from ``typing`` or ``typing_extensions``; otherwise an empty one."""
    is_special = not isinstance(origin, type) and type(origin).__module__ in ("typing", "typing_extensions")
    return repr(origin).partition(".")[2] if is_special else ""


def is_protocol(cls: type) -> bool:
    return any(base.__name__ == "Protocol" and base.__module__ in ("typing", "typing_extensions") for base in cls.__bases__)
