"""Lists the interface of the Python package.

The package is imported from its source, with the stubs in place of the native module, so that nothing has to be built.
"""

import __future__

import ast
import dis
import enum
import importlib
import inspect
import os
import re
import sys
import types
import typing
from importlib.machinery import FileFinder, SourceFileLoader
from pathlib import Path
from typing import Any, Dict, Iterator, List, Tuple

#: Keeps annotations as source text, because each Python version prints objects of `typing` differently.
AS_TEXT = __future__.annotations.compiler_flag

#: The special methods that a program uses through Python's syntax.
PROTOCOLS = re.compile(r"__(a?(enter|exit|iter|next)|await|bool|call|contains|(get|set|del)item|getattr|len|reversed|r?(or|sub))__")
#: Public classes whose objects only Quark creates.
NOT_CONSTRUCTED = {"quark.admin.JobSelection", "quark.Enqueued", "quark.Entries", "quark.JobHandle", "quark.Jobs", "quark.States", "quark.Step", "quark.Wait"}
#: Classes that programs only create. Their members are the hooks of another library.
ONLY_CONSTRUCTED = {"quark.pydantic_ai.QuarkDurability"}
#: The public modules.
MODULES = ["quark", *(f"quark.{name}" for name in "admin blocking testing storage otel prometheus sql sqlalchemy django pydantic_ai".split())]
#: Classes that programs get from public members, such as `Log.blocking`, but cannot import.
RESULTS = ("AsyncParts", "BlockingParts", "BlockingLog", "BlockingMap")
#: The variants of each overloaded function, by its module and name.
OVERLOADS: Dict[Tuple[str, str], List[Any]] = {}


class Loader(SourceFileLoader):
    """Keeps annotations as text, and writes no bytecode."""

    def get_code(self, fullname: str) -> Any:
        path = self.get_filename(fullname)
        return compile(self.get_data(path), path, "exec", flags=AS_TEXT, dont_inherit=True)


def load(tree: Path) -> Any:
    """Imports the package `quark` of a source tree."""
    sources = (tree / "quark-py/python").resolve()

    def only_these(folder: str) -> FileFinder:
        if sources not in (Path(folder), *Path(folder).parents):
            raise ImportError
        return FileFinder(folder, (Loader, [".py"]))

    for name in [name for name in os.environ if name.startswith("QUARK_")]:
        del os.environ[name]  # These variables change the defaults of the `quark` command.
    sys.path_hooks.insert(0, only_these)
    sys.path.insert(0, str(sources))
    sys.modules["quark._quark"] = native(sources / "quark/_quark.pyi")
    typing.overload = note_overload  # type: ignore[assignment]
    import quark

    return quark


class StandIn(type):
    """A class that stands for anything of a library that is not imported."""

    def __getattr__(cls, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        return StandIn(name, (Exception,), {"__init__": lambda *_, **__: None})

    def __getitem__(cls, _: object) -> Any:
        return cls


def stand_in_for_pydantic_ai(tree: Path) -> None:
    """It needs Python 3.11, and the facts must be the same on each version."""
    for source in (tree / "quark-py/python/quark/pydantic_ai").glob("*.py"):
        for name in re.findall(r"^ *from (pydantic[\w.]*) import", source.read_text(), re.MULTILINE):
            sys.modules[name] = StandIn(name, (), {})  # type: ignore[assignment]


def note_overload(function: Any) -> Any:
    OVERLOADS.setdefault(key_of(function), []).append(function)
    return function


def key_of(function: Any) -> Tuple[str, str]:
    """The package changes the `__module__` of what it exports, so that cannot be the key."""
    return getattr(function, "__globals__", {}).get("__name__", ""), getattr(function, "__qualname__", "")


def native(stubs: Path) -> types.ModuleType:
    """Creates the native module from its stubs."""
    source = ast.parse(stubs.read_text())
    # Imports and aliases are only for type checkers, and would be circular.
    source.body = [part for part in source.body if isinstance(part, (ast.ClassDef, ast.FunctionDef))]
    module = types.ModuleType("quark._quark")
    module.__dict__.update(final=lambda kind: kind, disjoint_base=lambda kind: kind, __version__="")
    exec(compile(source, str(stubs), "exec", flags=AS_TEXT), module.__dict__)
    module.__dict__.update(error_kinds=dict, actor_settings=list)
    return module


def of_module(module: Any) -> Iterator[str]:
    """Yields everything that a module exports."""
    for name in module.__all__:
        shown, value = f"{module.__name__}.{name}", getattr(module, name)
        if isinstance(value, type) and shown not in ONLY_CONSTRUCTED:
            yield from of_class(shown, value, shown not in NOT_CONSTRUCTED)
        elif callable(value):
            yield from of_callable(shown, value)
        else:
            yield f"{shown}: a value"


def type_of(annotation: Any) -> str:
    """Returns a type without what changes when its definition moves: quotes, modules and a leading underscore."""
    if annotation is inspect.Signature.empty:
        return "Any"
    return re.sub(r"""['"]|\b[a-z_]\w*\.|\b_(?=[A-Z])""", "", str(annotation))


def of_callable(name: str, function: Any) -> Iterator[str]:
    """Yields the signature of a function, and those of its overloads."""
    for variant in [function, *OVERLOADS.get(key_of(function), [])]:
        yield from of_signature(name, variant)


def of_signature(name: str, function: Any) -> Iterator[str]:
    """Yields the shortest call, each argument with its position if it has one, and the return type."""
    signature = inspect.signature(function)
    parameters = [one for one in signature.parameters.values() if one.name not in ("self", "cls") and one.name[0] != "_"]
    several = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    needed = [one.name for one in parameters if one.default is one.empty and one.kind not in several]
    yield f"{name}: needs ({', '.join(needed)})"
    for place, one in enumerate(parameters, 1):
        shown = str(one.replace(annotation=one.empty)).replace("Ellipsis", "...")
        yield f"{name}({one.name}): {shown}" + ("" if one.kind in (one.KEYWORD_ONLY, *several) else f" at {place}")
    if not isinstance(function, type):
        awaited = "await " if inspect.iscoroutinefunction(function) else ""
        yield f"{name}: {awaited}-> {type_of(signature.return_annotation)}"


def of_class(name: str, kind: type, is_constructed: bool = True) -> Iterator[str]:
    """Yields a class, with the members that it inherits from bases that are not public."""
    hidden = [base for base in kind.__bases__ if is_hidden(base)]
    for base in dict.fromkeys(base for one in (kind, *hidden) for base in one.__bases__):
        if base is not object and not is_hidden(base):
            yield f"{name}: derives from {base.__name__}"
    if issubclass(kind, enum.Enum):
        yield from (f"{name}.{member.name}: {member.value!r}" for member in kind)
        return
    annotations: Dict[str, str] = {}
    members: Dict[str, Any] = {}
    for one in reversed(kind.__mro__):
        if one is kind or is_hidden(one):
            annotations.update(one.__dict__.get("__annotations__", {}))
            members.update(vars(one))
    if is_constructed and ("__init__" in members or "__new__" in members):
        yield from of_callable(name, kind)
        yield from (f"{name}.{attribute}: an attribute" for attribute in set_by(members.get("__init__")))
    yield from (f"{name}.{attribute}: {type_of(text)}" for attribute, text in annotations.items() if attribute[0] != "_")
    for attribute, value in members.items():
        shown = f"{name}.{attribute}"
        if PROTOCOLS.fullmatch(attribute):
            yield f"{shown}: defined"
        elif attribute in annotations or attribute.startswith("_"):
            continue
        elif isinstance(value, property):
            yield f"{shown}: {type_of(inspect.signature(value.fget).return_annotation)}"  # type: ignore[arg-type]
        elif callable(getattr(kind, attribute)):
            yield from of_callable(shown, getattr(kind, attribute))


def is_hidden(kind: type) -> bool:
    """Returns True for a class that is not public itself but a base of public ones."""
    return kind.__module__.startswith("quark") and (kind.__module__.startswith("quark._") or kind.__name__.startswith("_"))


def set_by(constructor: Any) -> Iterator[str]:
    """Yields the public attributes that a constructor sets."""
    steps = dis.get_instructions(constructor) if hasattr(constructor, "__code__") else ()
    yield from (one.argval for one in steps if one.opname == "STORE_ATTR" and not one.argval.startswith("_"))


def facts(tree: Path) -> Iterator[str]:
    """The package must be loaded."""
    stand_in_for_pydantic_ai(tree)
    for name in MODULES:
        yield from of_module(importlib.import_module(name))
    modules = [module for known, module in sys.modules.items() if known.startswith("quark.")]
    for name in RESULTS:
        [kind] = {vars(module)[name] for module in modules if name in vars(module)}
        yield from of_class(f"quark.{name}", kind, is_constructed=False)
