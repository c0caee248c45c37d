"""Private parts of other libraries are touched only behind the fence, which falls back if they are not as expected."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

import quark
from support import run_child

PACKAGE = Path(quark.__file__).parent
FENCE = ("_fence/", "_sql/driver_internals.py", "django/_internals.py", "pydantic_ai/_internals.py")
#: Python's manual has these, despite their underscores.
DOCUMENTED = {"_asdict", "_current_frames", "_exit", "_field_defaults", "_fields", "_getframe", "_make", "_replace"}
#: These are private, or reveal what is, although they have no underscore.
UNDOCUMENTED = {"atomic_blocks", "get_referents", "get_referrers", "run_on_commit", "savepoint_ids", "savepoint_state"}
#: Quark sets these on objects of its own.
MARKS = ("_quark", "_of_django")


def is_private(name: str) -> bool:
    return re.fullmatch(r"_[a-zA-Z]\w*", name) is not None


def defined_in(tree: ast.AST) -> Iterator[str]:
    for node in ast.walk(tree):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
            yield node.name
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.id
        elif isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self":
            yield node.attr


def attributes_in(node: ast.AST) -> list[str]:
    """Returns the names that a node reads or sets, also by a string."""
    if isinstance(node, ast.Attribute):
        return [node.attr]
    keys = []
    if isinstance(node, ast.Call):
        function = getattr(node.func, "id", None) or getattr(node.func, "attr", "")
        keys = node.args if re.fullmatch(r"_*(get|set|has|del)attr_*|get", function) else []
    elif isinstance(node, ast.Subscript):
        keys = [node.slice]
    return [key.value for key in keys if isinstance(key, ast.Constant) and isinstance(key.value, str)]


def trespasses(tree: ast.AST, own: set[str]) -> Iterator[str]:
    """Yields the code that imports or uses a private name of another library, or patches one."""
    libraries = set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Import) or isinstance(node, ast.ImportFrom) and not node.level:
            for alias in node.names:
                path = f"{getattr(node, 'module', '')}.{alias.name}".strip(".").split(".")
                if path[0] != "quark":
                    libraries.add(alias.asname or alias.name.partition(".")[0])
                    yield from (part for part in path if is_private(part) and part != "_thread")  # That is documented.
    for node in ast.walk(tree):
        is_of_library = isinstance(node, ast.Attribute) and getattr(node.value, "id", None) in libraries
        is_set = isinstance(getattr(node, "ctx", None), ast.Store)
        for name in attributes_in(node):
            is_own = not is_of_library and (name in own or name.startswith(MARKS))
            is_foreign = name in UNDOCUMENTED or is_private(name) and name not in DOCUMENTED and not is_own
            is_patch = is_set and (name in ("__class__", "__code__") or is_of_library and node.value.id != "sys")
            if is_foreign or is_patch:
                yield ast.unparse(node)


@pytest.mark.one_python
def test_no_other_file_touches_private_parts_of_a_library():
    files = {str(path.relative_to(PACKAGE)): path for path in [*PACKAGE.rglob("*.py"), PACKAGE / "_quark.pyi"]}
    trees = {name: ast.parse(path.read_bytes()) for name, path in files.items() if not name.startswith(FENCE)}
    own = {name for tree in trees.values() for name in defined_in(tree)}
    assert [(name, code) for name, tree in trees.items() for code in trespasses(tree, own)] == []


@pytest.mark.parametrize(
    "code",
    [
        "task._fut_waiter",
        "getattr(loop, '_selector', None)",
        "vars(loop)['_scheduled']",
        "from asyncio.tasks import _wait",
        "import atexit; atexit._clear()",
        "import asyncio; asyncio.wait = wait",
        "os.environ.__class__ = Noting",
        "connection.run_on_commit",
    ],
)
def test_each_kind_of_access_is_found(code):
    assert list(trespasses(ast.parse(code), own={"_wait", "_clear"}))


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
                _pending.keep(connection, lambda: print("sent"), store=list)
                print(ending)
                transaction.set_rollback(ending == "rollback")
        """
    )
    assert ended.stdout.split() == ["rollback", "commit", "sent"], ended.stderr
    assert ended.stderr.count("this version of Django's on_commit") == 1
