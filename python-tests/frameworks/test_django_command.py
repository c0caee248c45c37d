"""`manage.py quark` behaves like Django's own commands."""

import subprocess
import sys

import pytest

import command_for_tests
from django_project import project  # noqa: F401
from quark.django.management.commands.quark import _with_long_verbosity

pytestmark = pytest.mark.one_python

FILES = {
    "shop/models.py": """
import os, socket
from django.core import checks
from django.core.cache import cache
from django.core.cache.backends.locmem import LocMemCache
from . import tasks

class Connected(LocMemCache):
    def __init__(self, *values):
        super().__init__(*values)
        self.sockets = socket.socketpair()

    def close(self, **_):
        for one in self.sockets:
            one.close()

@checks.register()
def reaches_the_cache(**_):
    print("a check runs", flush=True)
    cache.get("key")
    return [checks.Error("the shop is closed")] if os.path.exists("closed") else []
""",
    "shop/tasks.py": """
import logging, os, quark

log, importer = logging.getLogger(__name__), os.getpid()

@quark.task
def is_fork() -> bool:
    return importer != os.getpid()

@quark.task(retry=quark.Retry(attempts=1))
def talk() -> None:
    log.info("a remark")
    log.warning("a complaint")
    raise LookupError

@quark.task
async def awaited() -> None: ...
""",
}
CACHES = "CACHES = {'default': {'BACKEND': 'shop.models.Connected'}}\n"
#: Without `disable_existing_loggers`, which then is true.
LOGGING = """
LOGGING = {
    "version": 1,
    "formatters": {name: {"format": name + " %(name)s: %(message)s"} for name in ("root", "own")},
    "handlers": {name: {"class": "logging.StreamHandler", "formatter": name} for name in ("root", "own")},
    "root": {"handlers": ["root"]},
    "loggers": {"quark": {"handlers": ["own"], "propagate": False}},
}
"""
SPAWN = ("--pool", "spawn", "--max-tasks", "1")
TALK = "import pytest, quark, shop.tasks\nwith pytest.raises(quark.JobFailed): shop.tasks.talk.start().result(30)"


@pytest.fixture
def app(project):
    project.database = {"ENGINE": "django.db.backends.sqlite3", "NAME": str(project.folder / "db")}
    project.write(FILES)
    project.configure(more=CACHES)
    return project


@pytest.mark.parametrize("options", [(), SPAWN, ("--reload", *SPAWN)], ids=["alone", "pool", "supervised"])
def test_each_process_keeps_the_logging_of_the_project(app, options):
    app.configure(more=LOGGING)
    with app.silo("--skip-checks", *options) as worker:
        app.view(TALK)
        worker.wait_for("^own quark.task: .*talk")
    assert worker.text.count("a complaint") == worker.text.count("root shop.tasks: a complaint") == 1
    assert ("own quark.run: the pool does not contain `async` tasks" in worker.text) == bool(options)
    assert "a remark" not in worker.text and "a check runs" not in worker.text


@pytest.mark.parametrize(
    ("options", "settings", "levels"),
    [
        ((), "", ["INFO quark", "INFO shop"]),
        (("-v", "0"), "", ["INFO shop"]),
        (("-v", "2"), "", ["DEBUG quark", "INFO quark", "INFO shop"]),
        ((), "LOGGING = {'version': 1, 'root': {'level': 'WARNING'}}", []),
    ],
    ids=["default", "quiet", "verbose", "level of the project"],
)
def test_the_verbosity_and_the_project_choose_what_is_logged(app, options, settings, levels):
    app.configure(more=settings)
    with app.silo(*options) as worker:
        app.view(TALK)
    assert [level for level in ("DEBUG quark", "INFO quark", "INFO shop") if level in worker.text] == levels
    assert "WARNING shop.tasks: a complaint" in worker.text


@pytest.mark.parametrize(
    ("given", "meant"),
    [
        ("-v 2 --queue mail", "--verbosity=2 --queue mail"),
        ("status -v0", "status --verbosity=0"),
        ("-v --workers 2 -vv", None),
        ("call add -v 2", None),
        ("jobs list -- -v2", None),
    ],
)
def test_a_number_after_v_is_the_verbosity_unless_it_is_an_argument(given, meant):
    assert _with_long_verbosity(given.split()) == (meant or given).split()


def test_the_checks_run_once_and_their_connection_to_a_cache_prevents_no_fork(app):
    with app.silo("--pool", "process", "--max-tasks", "1") as worker:
        assert app.view("from shop.tasks import is_fork; print(is_fork.start().result(30))") == "True"
    assert worker.text.count("a check runs") == 1


def test_a_failed_check_stops_the_worker_unless_the_checks_are_skipped(app):
    app.write({"closed": ""})
    ended = app.python("manage.py", "quark", "--no-color", "--traceback")
    assert ended.returncode == 1 and "Traceback" in ended.stderr and "the shop is closed" in ended.stderr
    code = "import django.core.management; django.setup(); django.core.management.call_command('quark'{})"
    assert "the shop is closed" in app.python("-c", code.format("")).stderr
    command = [sys.executable, "-c", code.format(", skip_checks=True")]
    with command_for_tests.child(command=command, stderr=subprocess.STDOUT, env=None, cwd=app.folder) as worker:
        worker.wait_for("^running ")


def test_until_empty_ends_the_worker_when_its_jobs_are_done(app):
    job = app.view("from shop.tasks import is_fork; print(is_fork.start().id)").splitlines()[0]
    ended = app.python("manage.py", "quark", "--until-empty")
    assert ended.returncode == 0, ended
    assert app.view(f"import quark; print(quark.find_job({job!r}).status())") == "done"


def test_a_test_case_seeds_and_reads_an_actor_through_a_reference(app):
    test = """
import quark, quark.django
from django.test import TestCase
from shop.actors import Cart

class Carts(TestCase):
    def test_it(self):
        quark.ref(Cart, "ann").add()
        self.assertEqual(quark.django.client().actor(Cart, "ann").add(), 2)

    test_the_next_begins_anew = test_it
"""
    app.write({"shop/test_carts.py": test})
    ended = app.python("manage.py", "test", "shop.test_carts")
    assert ended.returncode == 0 and "Ran 2 tests" in ended.stderr, ended
