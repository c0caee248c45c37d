"""The only code that reads or changes private parts of Django, by the rules of `quark._fence`.

| part | is needed so that |
|---|---|
| the list of ``on_commit`` hooks | the starts of a transaction are stored together, whatever other hooks raise |
| the list of atomic blocks | a block that is left open is rolled back, and that of a ``TestCase`` does not count |
| the state and the teardown of tests | each test has a cluster of its own without any set-up |
| the class of a connection | the threads of a worker share a bounded number of connections |
| the value of a ``TaskResult`` | the backend of ``django.tasks`` returns results |
"""

import functools
import sys
from collections.abc import Iterator
from typing import Any, Callable, Optional

from django.db import transaction

from .._fence import fallback

_patched_tests: set[type] = set()


class _EarlierSavepoints(set[str]):
    """Those whose rollback drops a hook. Django lists only those of blocks, not of ``transaction.savepoint()``."""

    #: The number with which the name of the latest one ends.
    latest = 0

    def __contains__(self, name: object) -> bool:
        number = str(name).rpartition("_x")[2]
        return super().__contains__(name) or number.isdecimal() and int(number) <= self.latest


def has_known_hooks(connection: Any) -> bool:
    listed = getattr(connection, "run_on_commit", None)
    if isinstance(listed, list) and hasattr(connection, "savepoint_state"):
        if all(isinstance(last, tuple) and isinstance(last[0], set) for last in listed[-1:]):
            return True
    fallback.warn("Django's on_commit", "a hook that raises can lose later starts, and a TestCase runs no tasks")
    return False


def hooks(connection: Any) -> Iterator[Any]:
    """Yields the ``on_commit`` hooks of the open transaction."""
    if has_known_hooks(connection):
        yield from (hook for _, hook, *_ in connection.run_on_commit)


def on_commit(connection: Any, hook: Callable[[], None]) -> None:
    """Adds a hook to the open transaction. Like a row, it is dropped by the rollback of any earlier savepoint."""
    transaction.on_commit(hook, connection.alias)
    if has_known_hooks(connection):
        of_blocks, *others = connection.run_on_commit[-1]
        savepoints = _EarlierSavepoints(of_blocks)
        savepoints.latest = connection.savepoint_state
        connection.run_on_commit[-1] = (savepoints, *others)


def put_last_hook_first(connection: Any) -> set[str]:
    """Returns the savepoints with which Django would drop that hook."""
    if not has_known_hooks(connection):
        return set()
    connection.run_on_commit.insert(0, connection.run_on_commit.pop())
    savepoints: set[str] = connection.run_on_commit[0][0]
    return savepoints


def open_blocks(connection: Any) -> list[Any]:
    """Returns the atomic blocks that a connection is in, the innermost last."""
    blocks = getattr(connection, "atomic_blocks", None)
    if isinstance(blocks, list) and hasattr(connection, "savepoint_ids"):
        return blocks
    fallback.warn("Django's atomic blocks", "it notices neither a block that is left open, nor that of a TestCase")
    return []


def blocks_of_test_case(connection: Any) -> int:
    """Counts the outer blocks, which a ``TestCase`` will roll back."""
    return sum(getattr(block, "_from_testcase", False) for block in open_blocks(connection))


def is_in_own_block(connection: Any) -> bool:
    """Returns whether a connection is in an atomic block other than those of a ``TestCase``."""
    blocks = open_blocks(connection)
    return len(blocks) > blocks_of_test_case(connection) if blocks else bool(connection.in_atomic_block)


def transaction_of(connection: Any) -> Optional[str]:
    """Tells the transactions within a ``TestCase`` apart. They are savepoints, whose hooks stay after their end."""
    if not is_in_own_block(connection):
        return None
    outer = blocks_of_test_case(connection)
    return connection.savepoint_ids[outer - 1] if outer else ""


def outer_savepoint(connection: Any) -> Optional[str]:
    """Returns the name of the first savepoint that the application has within a ``TestCase``."""
    outer = blocks_of_test_case(connection)
    return next(filter(None, connection.savepoint_ids[outer - 1 :]), None) if outer else None


def after_each_test(ended: Callable[[], None]) -> None:
    """Django has no hook for the end of a test. pytest-django calls the same method. Only the first call counts."""
    from django import test

    def tear_down(case: object, plain: Callable[..., None]) -> None:
        ended()
        plain(case)

    for kind in {test.SimpleTestCase, test.TransactionTestCase} - _patched_tests:
        patched: Any = kind
        if "_post_teardown" in vars(kind):
            patched._post_teardown = functools.partialmethod(tear_down, vars(kind)["_post_teardown"])
        else:
            fallback.warn("Django's test cases", "all tests share one cluster")
        _patched_tests.add(kind)


def is_testing() -> bool:
    """Returns whether Django's runner or pytest-django runs tests in this process."""
    utils = sys.modules.get("django.test.utils")
    if hasattr(utils, "setup_test_environment") and not hasattr(utils, "_TestState"):
        fallback.warn("Django's test environment", "it takes the outbox of django.core.mail as the sign of a test")
        return hasattr(sys.modules.get("django.core.mail"), "outbox")
    return hasattr(getattr(utils, "_TestState", None), "saved_data")


def add_mixin(connection: Any, mixin: type) -> None:
    """Puts a class before that of a connection. Its ``before_cursor`` gets each new cursor of the driver."""
    if hasattr(connection, "_prepare_cursor") and hasattr(connection, "close_if_health_check_failed"):
        connection.__class__ = _mixed_class(mixin, connection.__class__)
    else:
        fallback.warn("Django's connections", "each thread of a worker has its own, whatever QUARK['connections'] is")


def _new_mixed_class(mixin: type, kind: Any) -> type:
    def prepare_cursor(self: Any, cursor: Any) -> Any:
        self.before_cursor(cursor)
        return kind._prepare_cursor(self, cursor)

    return type(kind.__name__, (mixin, kind), {"__module__": kind.__module__, "_prepare_cursor": prepare_cursor})


_mixed_class: Callable[[type, type], type] = functools.cache(_new_mixed_class)


def set_return_value(result: Any, value: object) -> None:
    """Does what Django's own backends do to a ``TaskResult``."""
    if hasattr(result, "_return_value"):
        object.__setattr__(result, "_return_value", value)
    else:
        fallback.warn("django.tasks", "its results have no return_value")
