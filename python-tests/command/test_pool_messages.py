"""A process of the pool can use each native object that the code of a task can reach, and share its progress."""

import ast
import mmap
import socket
import tempfile
from pathlib import Path

from quark import _quark
from quark._command.run.pool import shared
from quark._command.run.pool.progress_slot import ProgressSlot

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
    # A child runs only tasks, for which neither `holds_slot` nor `is_after_failure` is asked.
    problem = "a child has only a stand-in for that object; make the function its method"
    assert takers == {"note_stored_key", "holds_slot", "is_after_failure"}, problem


def taken(slot):
    reports = []
    slot.take(lambda *report: reports.append(report))
    return reports


def test_a_report_that_was_cut_off_leaves_the_one_before():
    with tempfile.TemporaryFile() as file:
        file.truncate(1 << 16)
        worker, child, memory = ProgressSlot(file.fileno()), ProgressSlot(file.fileno()), mmap.mmap(file.fileno(), 0)
    for json in (b'"first"', b'"second"', b'"third"'):
        child.put(7, json)
    memory[memory.find(b"third")] = ord("f")
    assert (taken(worker), taken(worker)) == ([(7, b'"second"')], [])


def test_a_thread_of_an_earlier_task_does_not_replace_a_report():
    ours, theirs = socket.socketpair()
    with ours, theirs:
        worker, child = ProgressSlot.offered(ours), ProgressSlot.accepted(theirs)
    assert child.put(7, b"1") and not child.put(3, b"2")
    assert taken(worker) == [(7, b"1")]


def test_a_pool_needs_no_folder_that_can_be_written(monkeypatch, tmp_path):
    monkeypatch.setattr("quark._command.run.pool.progress_slot._IN_MEMORY", tmp_path / "missing")
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    ours, theirs = socket.socketpair()
    with ours, theirs:
        assert (ProgressSlot.offered(ours), ProgressSlot.accepted(theirs)) == (None, None)
