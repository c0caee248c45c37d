"""A process of the pool can use each native object that the code of a task can reach."""

import ast
from pathlib import Path

from quark import _quark
from quark._command.run.pool import shared

#: Only actors and clients have logs, maps and lists of jobs.
NOT_FOR_TASKS = {"Collections", "JobPages"}
STUB = ast.parse(Path(shared.__file__).parents[3].joinpath("_quark.pyi").read_text())


def test_what_a_shared_class_returns_is_shared_too():
    classes = {one.name: one for one in STUB.body if isinstance(one, ast.ClassDef) and hasattr(_quark, one.name)}
    names = {kind.__name__ for kind in shared.CLASSES} & classes.keys()
    members = [member for name in names for member in classes[name].body]
    results = filter(None, (getattr(one, "returns", None) or getattr(one, "annotation", None) for one in members))
    returned = {part.id for result in results for part in ast.walk(result) if isinstance(part, ast.Name)}
    assert (returned & classes.keys()) - names == NOT_FOR_TASKS, "add the new class to CLASSES of pool/shared.py"


def test_each_native_function_that_takes_a_shared_object_has_a_message():
    names = {kind.__name__ for kind in shared.CLASSES}
    functions = [one for one in STUB.body if isinstance(one, ast.FunctionDef)]
    takers = {one.name for one in functions for part in ast.walk(one.args) if getattr(part, "id", None) in names}
    assert takers == {"note_stored_key"}, "a child has only a stand-in for that object; make the function its method"
