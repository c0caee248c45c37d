"""Private parts of other libraries are touched only behind the fence, which falls back if they are not as expected."""

import configparser
import re
from pathlib import Path

import pytest

import quark
from support import run_child
from trespasses import UNKNOWN, Package

PACKAGE = Path(quark.__file__).parent
LISTS = configparser.ConfigParser()
LISTS.optionxform = str
LISTS.read_string(Path(__file__).with_name("fence.ini").read_text(encoding="utf-8"))
#: Each has the name of a list in `fence.ini`, the key of a line, and one name.
ALLOWED = {(title, key, name) for title in LISTS for key, names in LISTS[title].items() for name in names.split()}


def is_of_fence(path):
    return path.startswith("_fence/") or path.endswith("_internals.py")


def entries_for(path, use):
    """Returns the entries of which each would allow a use."""
    if use.owner == UNKNOWN and not use.is_patch:
        places = [("strings", path)]
    elif use.is_patch:
        places = [("fields", use.owner), ("public", use.owner), ("breaches", f"{path} {use.owner}")]
    else:
        places = [("private", use.owner)]
    return {(title, key, use.name) for title, key in [*places, ("fence", path)]}


def uses_in(sources):
    package = Package(sources)
    return [(path, use) for path in sources for use in package.uses(path)]


def trespasses(uses):
    return [f"{path}:{use.line}: {use.owner}.{use.name}" for path, use in uses if not entries_for(path, use) & ALLOWED]


@pytest.fixture(scope="module")
def sources():
    return {path.relative_to(PACKAGE).as_posix(): path.read_bytes() for path in PACKAGE.rglob("*.py")}


@pytest.fixture(scope="module")
def uses(sources):
    return uses_in(sources)


@pytest.mark.one_python
def test_no_other_file_touches_private_parts_of_a_library(uses):
    found = trespasses((path, use) for path, use in uses if not is_of_fence(path))
    assert found == [], "use a public interface; if the object is Quark's own, list the name in fence.ini"


@pytest.mark.one_python
def test_the_fence_gets_no_further_file_and_touches_nothing_further(sources, uses):
    assert sorted(filter(is_of_fence, sources)) == sorted(LISTS["fence"])
    assert trespasses((path, use) for path, use in uses if is_of_fence(path)) == []


@pytest.mark.one_python
def test_the_lists_allow_nothing_that_the_package_does_not_do(uses):
    needed = {entry for path, use in uses for entry in entries_for(path, use)}
    assert sorted(ALLOWED - needed) == [], "remove these from fence.ini"


#: Stands before each example, because a name is no more allowed on other objects if Quark also has it.
OWN_CLASS = """
class Own:
    def __init__(self):
        self._ready = self._loop = self._context = self._queue = self._result = self._cache = self._waiters = None
        self.transaction = None
    def _wait(self): ...
    def _run(self): ...
"""


def trespasses_of(code, path="example.py"):
    return trespasses(uses_in({path: OWN_CLASS + code}))


@pytest.mark.parametrize(
    "code",
    [
        # Names that Quark has too.
        "loop._ready",
        "task._context",
        "future._result",
        "handle._run()",
        "executor._queue.put(None)",
        "import logging; logging.getLogger()._cache.clear()",
        "import asyncio; asyncio.get_running_loop()._ready.append(handle)",
        "class Holder(Own):\n def peek(self): return self._loop._ready",
        "class Holder(Own):\n def peek(self): return cast(Any, self.lock)._waiters",
        # Other names.
        "task._fut_waiter",
        "import uvloop; uvloop.Loop._get_backend_id",
        "session._transaction",
        "model._meta.db_table",
        "thread._Thread__target",
        "connection.run_on_commit",
        "import gc; gc.get_referrers(task)",
        # Subclasses and mixins.
        "import asyncio\nclass Loop(asyncio.SelectorEventLoop):\n def count(self): return len(self._ready)",
        "from asyncio import Queue\nclass Mine(Queue):\n def __init__(self): self._queue = []",
        "from asyncio import Handle\nclass Mine(Handle): ...\nclass Below(Mine):\n def _run(self): ...",
        "class Mixin:\n def cursor(self): return super()._cursor()",
        # Strings.
        "getattr(loop, '_ready', None)",
        "hasattr(future, '_loop')",
        "import operator; operator.attrgetter('_loop._ready')(task)",
        "from operator import methodcaller as call; call('_run')(handle)",
        "NAME = '_ready'; getattr(loop, NAME)",
        "getattr(loop, '_' + name)",
        "getattr(loop, f'_{name}')",
        "object.__getattribute__(loop, '_ready')",
        "import inspect; inspect.getattr_static(task, '_context')",
        # Dictionaries of attributes.
        "vars(loop)['_ready']",
        "loop.__dict__.get('_ready')",
        "'_ready' in vars(loop)",
        "vars(loop).update(_ready=[])",
        # Imports.
        "from asyncio.tasks import _wait",
        "from asyncio.tasks import _wait as wait",
        "import _asyncio",
        "import concurrent.futures._base as base",
        "from pydantic._internal import fields",
        "import importlib; importlib.import_module('pydantic_ai._utils')",
        "import atexit; atexit._clear()",
        # Aliases, also with a word that the lists allow.
        "import asyncio as proxy; proxy._timeout",
        "import asyncio; level = asyncio.tasks; level.task = None",
        "from . import tasks\ndef peek(tasks): return tasks._wait",
        "read = getattr; read(loop, '_ready')",
        # Patches.
        "import asyncio; asyncio.wait = wait",
        "import asyncio; asyncio.tasks.wait = wait",
        "import asyncio; setattr(asyncio, 'wait', wait)",
        "import asyncio; del asyncio.wait",
        "import asyncio; vars(asyncio)[name] = wait",
        "import sys; sys.excepthook = hook",
        "import sys; sys.modules['asyncio'].wait = wait",
        "from django.db import transaction; transaction.Atomic.__exit__ = leave",
        "from unittest import mock; mock.patch('asyncio.wait', wait).start()",
        "loop.call_soon = keep",
        "type(loop).call_soon = keep",
        "attributes = vars(loop); attributes['call_soon'] = keep",
        "connection.transaction = watched",
        "connection.close_if_health_check_failed = check",
        "os.environ.__class__ = Noting",
        "function.__code__ = other.__code__",
    ],
)
def test_each_kind_of_access_is_found(code):
    assert trespasses_of(code)


@pytest.mark.parametrize(
    "code",
    [
        "class Below(Own):\n def go(self): self._wait(); super()._run(); return getattr(self, '_ready')",
        "class Slotted:\n __slots__ = ('_ready',)\n def go(self): self.count = self._ready",
        "from typing import Generic\nclass Box(Generic[T]):\n def __init__(self): self._value = 1",
        "from typing import TypeVar; _Result = TypeVar('_Result'); found: '_Result'",
        "Own._wait",
        "from . import _quark, errors; from .steps import _Entry; errors._restore; errors.hook = None; _Entry._run",
        "from quark._runtime import clock; import importlib; importlib.import_module('quark._runtime.clock')",
        "self.silo._native; proxy._timeout; level.task = None",
        "getattr(function, '_quark_task', None); vars(error)['_quark_details'] = text",
        "point._replace(x=1)._asdict()",
        "import os, sys, _thread; sys._getframe(); os._exit(1)",
        "import os; os.environ['QUARK_STORAGE'] = url",
        "import asyncio; asyncio.get_running_loop().call_soon(print, type(task).__name__, getattr(task, name))",
        "for _ in vars(module): counts[name] = name + '_'",
    ],
)
def test_ordinary_code_passes(code):
    assert trespasses_of(code) == []


def test_a_file_of_the_fence_may_touch_only_its_own_names():
    assert trespasses_of("task._must_cancel", "_fence/cancellation.py") == []
    assert trespasses_of("loop._ready", "_fence/cancellation.py")


def test_with_unknown_internals_a_job_still_runs_and_each_part_is_named_once():
    ended = run_child(
        """
        import asyncio, collections, logging, warnings
        import quark

        del warnings._warn_unawaited_coroutine
        logging.root._cache = collections.OrderedDict()
        usual = asyncio.wait
        asyncio.wait = asyncio.tasks.wait = lambda *values, **names: usual(*values, **names)

        class OtherLoop(asyncio.SelectorEventLoop):
            __slots__ = ("_scheduled",)

        class OtherQueue(list):
            def popleft(self):
                return self.pop(0)

        @quark.task
        async def total() -> int:
            return sum(await asyncio.gather(quark.step("a", abs, -1), quark.step("b", abs, -2), quark.until("c")))

        async def main():
            has_looked = asyncio.Event()
            logging.getLogger("quark.silo").addFilter(lambda r: "timers" in r.getMessage() and has_looked.set() or True)
            async with quark.testing.Cluster() as cluster, cluster.silo("a", tasks=[total]):
                job = await total.astart()
                await has_looked.wait()
                await job.signal("c", 4)
                print(await job.result())

        loop = OtherLoop()
        loop._ready = OtherQueue()
        loop.run_until_complete(main())
        loop.close()
        """
    )
    assert ended.stdout == "7\n", ended.stderr
    parts = ["asyncio.wait", "the event loop's queue", "the event loop's timers", "the module logging"]
    assert sorted(re.findall("this version of (.*?), so", ended.stderr)) == [*parts, "the module warnings"]


def test_with_unknown_hooks_django_still_sends_at_the_commit_and_not_after_a_rollback():
    pytest.importorskip("django")
    ended = run_child(
        """
        import collections, django.conf
        from django.db import connection, transaction

        database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
        django.conf.settings.configure(DATABASES={"default": database})
        django.setup()
        from quark.django import _pending

        for ending in ("rollback", "commit"):
            with transaction.atomic():
                connection.run_on_commit = collections.UserList()
                _pending.keep(connection, lambda: print("sent"), store=lambda *_: None)
                print(ending)
                transaction.set_rollback(ending == "rollback")
        """
    )
    assert ended.stdout.split() == ["rollback", "commit", "sent"], ended.stderr
    assert ended.stderr.count("this version of Django's on_commit") == 1
