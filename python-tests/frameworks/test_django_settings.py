"""Django's `QUARK` takes the settings of `quark.configure`."""

import pytest

from django_project import project, shop  # noqa: F401

TASKS = """
import contextlib, threading, quark, quark.django
from django.db import connection
from .models import Row

seen = []

@quark.task
def count() -> int:
    seen.append((threading.current_thread().name, quark.current_job().context))
    return Row.objects.count()

@quark.task
@quark.django.atomic
def add(text: str) -> None:
    Row.objects.create(text=text[:9])

@quark.task
def fail() -> None:
    raise KeyError("mail")

def tenant():
    return {"tenant": "ann"}

def inner(run):
    from .tracing import runs
    runs.append("inner")
    return contextlib.nullcontext()
"""
ALERTS = """
import quark
from .tasks import seen

@quark.task
def alert(job: str, error: str) -> None:
    seen.append(error)
"""
TESTS = """
import quark, quark.django
from django.db import transaction
from django.test import TestCase, override_settings
from . import tasks, tracing
from .models import Row

class Tasks(TestCase):
    def setUp(self):
        tasks.seen.clear(), tracing.runs.clear()

    def test_a_task_runs_on_the_thread_of_the_test_within_both_around(self):
        tasks.add.start("a")
        quark.configure(around=tasks.inner)
        self.addCleanup(quark.configure, around=None)
        assert tasks.count.start().result() == Row.objects.count() == 1
        assert tasks.seen == [("MainThread", {"tenant": "ann"})]
        assert tracing.runs == ["run", "run", "inner"]

    def test_the_end_of_the_block_raises_after_the_default_handler_has_run(self):
        with self.assertRaises(KeyError), transaction.atomic():
            tasks.fail.start()
            Row.objects.create(text="kept")
        assert (tasks.seen, Row.objects.count()) == (["KeyError: 'mail'"], 1)

    def test_an_overridden_setting_counts(self):
        with override_settings(QUARK={}):
            job = tasks.fail.start()
            quark.django.settle(allow_failures=True)
            assert job.info().retry_at is not None
"""
DEFAULTS = 'import quark\nQUARK["defaults"] = {"retry": quark.Retry(attempts=1), "on_failure": "shop.alerts.alert"}\n'


@pytest.fixture
def app(shop):
    shop.write({"shop/tasks.py": TASKS, "shop/alerts.py": ALERTS, "shop/tests.py": TESTS})
    return shop


def test_inline_tasks_follow_the_settings_in_tests_and_keep_the_connection_of_a_view(app):
    app.configure(more=DEFAULTS, eager="inline", context="shop.tasks.tenant")
    ended = app.python("manage.py", "test", "shop.tests", "--noinput")
    assert ended.returncode == 0 and "Ran 3 tests" in ended.stderr, ended.stderr
    app.migrate()
    view = """
        from django.db import connection, transaction
        from shop import tasks

        with transaction.atomic():
            tasks.add.start("a")
            before = connection.connection
        print(tasks.count.start().result(), tasks.seen[0][0], connection.connection is before)
    """
    assert app.view(view) == "1 MainThread True"


def test_a_raised_limit_holds_within_the_transaction(app):
    app.configure(max_payload=8 << 20)
    app.migrate()
    view = """
        import contextlib, quark
        from django.db import transaction
        from shop.tasks import add

        large = "x" * (5 << 20)
        with contextlib.suppress(KeyError), transaction.atomic():
            add.start(large)
            raise KeyError
        with transaction.atomic():
            jobs = [add.start(large), *quark.start_many([add.prepare(large)])]
        jobs += [add.start(large), *quark.start_many([add.prepare(large)])]
        print([job.info().arguments.args == (large,) for job in jobs].count(True))
        with transaction.get_connection().cursor() as cursor:
            cursor.execute("SELECT count(*) FROM quark.jobs")
            print(cursor.fetchone()[0])
    """
    assert app.view(view).split() == ["4", "4"]


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"default": {}}, "QUARK['default']: is unknown; did you mean 'defaults'?"),
        ({"defaults": {"graze": 3}}, "QUARK['defaults']['graze']: is unknown; did you mean 'grace'?"),
        ({"defaults": {"retry": 3}}, "QUARK['defaults']: retry=3: must be a quark.Retry"),
        ({"eager": "yes"}, "QUARK['eager']='yes': must be bool or 'inline'"),
        ({"max_payload": "8MB"}, "QUARK['max_payload']='8MB': must be an int"),
    ],
)
def test_a_wrong_setting_stops_each_program_at_its_start(project, settings, problem):
    project.configure(**settings)
    ended = project.python("-c", "import django; django.setup()")
    assert ended.returncode == 1 and f"ImproperlyConfigured: {problem}" in ended.stderr, ended
