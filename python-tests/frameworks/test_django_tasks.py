"""Tasks in a Django project: from the migration to its tests, and the connections of a worker."""

import subprocess
import sys

import django
import pytest

from django_project import project, shop  # noqa: F401

TASKS = """
import threading, time, quark, quark.django
from django.db import connection, transaction
from .models import Row

@quark.task
@quark.django.atomic
def note(text: str) -> int:
    return Row.objects.create(text=text).pk

@quark.task
def count() -> int:
    return Row.objects.count()

@quark.task
def count_in_step() -> int:
    return quark.step("count", Row.objects.count).blocking()

@quark.task
async def buy() -> str:
    return await quark.until("paid")

@quark.task
def fail() -> None:
    raise LookupError("no such user")

@quark.task(retry=quark.Retry(attempts=1))
@quark.django.atomic
def routed() -> None:
    Row.objects.using("other").create(text="escaped")

def others() -> int:
    with connection.cursor() as cursor:
        own = "application_name = 'shop' AND datname = current_database()"
        cursor.execute(f"SELECT count(*) FROM pg_stat_activity WHERE {own}")
        return cursor.fetchone()[0]

def look() -> int:
    seen = others()
    time.sleep(0.1)
    return max(seen, others())

@quark.task(retry=quark.Retry(attempts=1))
def order(together: int) -> int:
    seen = quark.step("look", look).blocking()
    quark.step("meet", meet, together).blocking()
    quark.step("book", book).blocking()
    return seen

@quark.task(retry=quark.Retry(attempts=1))
def copy(first: str, second: str) -> None:
    with transaction.atomic(first):
        time.sleep(0.1)
        Row.objects.using(second).count()

@quark.task
def dun(level: int) -> None:
    Row.objects.create(text=str(quark.now().date()))
    if level < 3:
        dun.using(delay=24 * 3600).start(level + 1)

@quark.task
async def remind(level: int) -> None:
    await (remind.using(delay=24 * 3600).astart(level + 1) if level < 1 else dun.astart(1))

@quark.task
def note_directly() -> None:
    note("within")

@quark.task
def onboard() -> int:
    quark.django.enqueue(note, "alone")
    with transaction.atomic():
        jobs = [note.start("committed"), *quark.start_many([note.prepare("one"), note.prepare("other")])]
        quark.django.signal(twice_paid.using(id=1), "paid")
        try:
            with transaction.atomic():
                note.start("rolled back")
                raise KeyError
        except KeyError:
            pass
    first = quark.step("ids", lambda: [job.id for job in jobs]).blocking()
    if (attempt := quark.current_job().attempt) < 3:
        raise quark.RetryLater(0.01)
    assert first == [job.id for job in jobs]
    twice_paid.using(id=1).signal("paid", "last")
    return attempt

@quark.task
async def twice_paid() -> list:
    return [await quark.until(name, signal="paid") for name in ("first", "second")]

def exporter(name: str):
    return quark.task(name=f"export {name}")(lambda: name)

export_rows = exporter("rows")

barriers = {}

def meet(together: int) -> None:
    barriers.setdefault(together, threading.Barrier(together)).wait(20)

@quark.django.atomic
def book() -> None:
    Row.objects.create(text="booked")
"""
CELERY = "raise SystemExit('a module of Celery was imported')\n"
SQLITE = {"ENGINE": "django.db.backends.sqlite3", "TEST": {}}
both_databases = pytest.mark.parametrize("is_sqlite", [False, True], ids=["postgresql", "sqlite"])


@pytest.fixture
def app(shop, request):
    shop.write({"shop/tasks.py": TASKS, "plain/tasks.py": CELERY})
    if "is_sqlite" in request.fixturenames and request.getfixturevalue("is_sqlite"):
        shop.database = {**SQLITE, "NAME": str(shop.folder / "db.sqlite3")}
        shop.configure()
    return shop


STARTS = """
import asyncio, contextlib
from django.db import transaction
from django.utils.translation import gettext_lazy
from shop.actors import Cart
from shop.tasks import note
import quark.django

jobs = [note.start("outside"), asyncio.run(note.astart(gettext_lazy("lazy")))]
with transaction.atomic():
    jobs.append(note.start("committed"))
    with contextlib.suppress(KeyError), transaction.atomic():
        note.start("rolled back")
        quark.django.enqueue(quark.ref(Cart, 1).add)
        raise KeyError
    savepoint = transaction.savepoint()
    note.start("rolled back by hand")
    transaction.savepoint_rollback(savepoint)
    transaction.on_commit(lambda: jobs.append(note.start("hook")))
quark.django.enqueue(quark.ref(Cart, 1).add)
print([job.id for job in jobs])
"""


@both_databases
def test_what_is_started_after_the_migration_runs_when_the_first_worker_comes(app, is_sqlite):
    app.migrate()
    app.migrate()
    jobs = app.view(STARTS)
    with app.silo() as worker:
        texts = app.view(
            f"""
            from shop.tasks import Row, note
            print(*[Row.objects.get(pk=note.job(job).result(20)).text for job in {jobs}], Row.objects.count())
            """
        )
    assert texts == "outside lazy committed hook 4"
    assert ("PostgreSQL" in worker.text) == is_sqlite, worker.text


@both_databases
def test_a_replay_repeats_nothing_that_a_transaction_has_committed(app, is_sqlite):
    app.migrate()
    with app.silo():
        seen = app.view(
            """
            from shop.tasks import Row, note, onboard, twice_paid
            import quark.admin
            paid = twice_paid.using(id=1).start()
            print(onboard.start().result(20), paid.result(20))
            for job in quark.admin.Admin().jobs("note"):
                note.job(job.id).result(20)
            print(*sorted(Row.objects.values_list("text", flat=True)))
            """
        )
    assert seen.splitlines() == ["3 [True, 'last']", "alone committed one other"]


KEYS = """
import quark
from shop.tasks import connection, export_rows, note, transaction

keyed = note.using(id=7, idempotency_key="one")
print(keyed.start("tea").id == keyed.start("tea").id, export_rows.start().result(20))
try:
    keyed.start("jam")
except quark.InvalidArgumentError as error:
    print(error)
if connection.vendor == "sqlite":
    with transaction.atomic():
        twice = note.using(idempotency_key="two")
        twice.start("tea"), twice.start("jam")  # The store learns of both only after the commit.
        later = export_rows.start()
    later.result(20)
"""


def test_the_migration_asks_no_router(app):
    app.write(
        {"routers.py": "class Own:\n    def allow_migrate(self, db, app_label, **_): return app_label == 'shop'\n"}
    )
    app.configure(more="DATABASE_ROUTERS = ['routers.Own']")
    app.migrate()
    assert app.view("from shop.tasks import count; print(count.start().status())") == "queued"


@both_databases
def test_a_key_refuses_other_arguments_and_a_task_of_a_factory_runs(app, is_sqlite):
    app.migrate()
    with app.silo():
        printed = app.view(KEYS)
    assert printed.startswith("True rows") and "with other arguments" in printed


def test_a_store_in_the_file_of_django_is_refused(app):
    app.configure(database={**SQLITE, "NAME": "db.sqlite3"}, storage="sqlite:./db.sqlite3")
    ended = app.python("manage.py", "quark")
    assert ended.returncode == 1 and "only PostgreSQL can be shared" in ended.stderr, ended


SIGNALS = """
import contextlib
from shop.tasks import buy, transaction

with transaction.atomic():
    job = buy.using(id=7).start()
    with contextlib.suppress(KeyError), transaction.atomic():
        buy.using(id=7).signal("paid", "rolled back")
        job.signal("paid", "rolled back")
        raise KeyError
    buy.using(id=7).signal("paid", "committed")
    assert not buy.using(id=8).signal("paid")
print(job.result(20))
"""


@both_databases
def test_a_signal_follows_the_transaction(app, is_sqlite):
    app.migrate()
    with app.silo():
        said = app.view(SIGNALS)
    assert said.startswith("committed")


def test_a_worker_refuses_a_schedule_without_a_task(app):
    app.migrate()
    app.write({"shop/tasks.py": 'import quark\n@quark.cron("0 3 * * *")\ndef forgotten() -> None: ...\n'})
    command = [sys.executable, "manage.py", "quark"]
    ended = subprocess.run(command, cwd=app.folder, capture_output=True, text=True, timeout=60)
    assert ended.returncode == 1 and "shop.tasks.forgotten has @quark.cron, but would never run" in ended.stderr


def test_other_databases_are_named_at_a_start_and_at_the_first_write(app):
    app.configure(more="DATABASES['other'] = dict(DATABASES['default'])")
    app.migrate()
    with app.silo() as worker:
        said = app.view(
            """
            import quark
            from shop.tasks import note, routed, transaction
            routed.start().result(20), routed.start().result(20)
            try:
                with transaction.atomic("other"):
                    note.start("unsure")
            except quark.InvalidArgumentError as error:
                print(error)
            """
        )
    assert "the database 'other', but Quark is in 'default'" in said
    assert worker.text.count("routed is atomic, but writes to the database 'other'") == 1, worker.text


@both_databases
def test_a_signal_is_never_sent_despite_a_rollback(app, is_sqlite):
    app.configure(more="DATABASES['other'] = dict(DATABASES['default'])")
    app.migrate()
    with app.silo():
        said = app.view(
            """
            import contextlib, quark, quark.django
            from shop.tasks import buy, transaction
            job = buy.using(id=1).start()
            for signal in (job.signal, buy.using(id=1).signal, lambda *given: quark.django.signal(job, *given)):
                try:
                    with transaction.atomic("other"):
                        signal("paid", "in another database")
                        transaction.set_rollback(True, "other")
                except quark.InvalidArgumentError as error:
                    print(error)
            transaction.set_autocommit(False)
            with contextlib.suppress(transaction.TransactionManagementError):  # As for a start with another store.
                job.signal("paid", "managed by hand")
            transaction.rollback()
            transaction.set_autocommit(True)
            with transaction.atomic("other"):
                transaction.on_commit(lambda: job.signal("paid", "committed"), using="other")
            print(job.result(20))
            """
        )
    assert said.count("transaction.on_commit(…, using='other')") == 3 and said.endswith("committed"), said


LEFT_OPEN = """
def leave_open(fails: bool) -> None:
    transaction.atomic().__enter__()
    Row.objects.create(text="lost")
    if fails:
        raise LookupError("its own error")

plain = quark.task(name="plain", retry=quark.Retry(attempts=1))(leave_open)
atomic = quark.task(name="atomic", retry=quark.Retry(attempts=1))(quark.django.atomic(leave_open))
"""


@both_databases
def test_a_task_that_leaves_an_atomic_block_open_fails_alone(app, is_sqlite):
    app.write({"shop/tasks.py": TASKS + LEFT_OPEN})
    app.migrate()
    code = """
        import pytest, quark
        from shop.tasks import atomic, count, note, plain
        for task in (plain, atomic):
            for fails, text in [(True, "its own error"), (False, "was left open")]:
                with pytest.raises(quark.JobFailed, match=text):
                    task.start(fails).result(20)
                note.start("kept").result(20)
                print(count.start().result(20))
    """
    with app.silo("--max-tasks", "1") as worker:
        assert app.view(code).split() == ["1", "2", "3", "4"]
    assert "was left open" in worker.text


STEP_IN_BLOCK = """
def write(text: str) -> None:
    Row.objects.create(text=text)

@transaction.atomic
def order_in_block() -> None:
    quark.step("write", write, "lost").blocking()

whole = quark.task(name="whole")(order_in_block)

@quark.task
async def inner() -> None:
    await quark.step("outer", order_in_block)

@quark.task
def block_in_step() -> None:
    quark.step("write", transaction.atomic(write), "kept").blocking()
"""


@pytest.mark.parametrize(("is_sqlite", "is_managed"), [(False, True), (True, True), (False, False)])
def test_a_step_within_a_transaction_of_its_job_holds_that_before_it_runs(app, is_sqlite, is_managed):
    app.write({"shop/tasks.py": TASKS + STEP_IN_BLOCK})
    app.migrate()
    code = """
        import time
        from shop.tasks import Row, block_in_step, inner, whole
        for job in (whole.start(), inner.start()):
            while not ((info := job.info()).error or info.ended):
                time.sleep(0.05)
            print(info.error)
        block_in_step.start().result(20)
        print(*Row.objects.values_list("text", flat=True))
        """
    with app.silo() if is_managed else app.plain_worker("shop.tasks"):
        said = app.view(code)
    assert said.count("the step 'write' begins within transaction.atomic() on 'default'") == 2, said
    assert said.endswith("\nkept")


POOL = [pytest.param({"pool": {"min_size": 1, "max_size": 4}}, 16, id="pool")] if django.VERSION >= (5, 1) else []


@pytest.mark.parametrize(("options", "connections"), [pytest.param({}, 4, id="setting"), *POOL])
def test_many_jobs_share_few_connections_and_hold_none_between_steps(app, options, connections):
    database = {"OPTIONS": {"application_name": "shop", **options}, "CONN_MAX_AGE": 0 if options else None}
    app.migrate()
    url = "postgresql://{USER}@{HOST}:{PORT}/{NAME}".format(**app.database)
    app.configure(database=database, connections=connections, membership=url, storage=url)
    with app.silo("--max-tasks", "12"):
        most = app.view(
            """
            from django.db import connection
            from shop.tasks import order
            connection.settings_dict["OPTIONS"] = {}
            print(max(job.result(40) for job in [order.start(12) for _ in range(12)]))
            """
        )
    assert 2 <= int(most) <= 4


def test_tasks_that_use_two_databases_in_both_orders_do_not_wait_for_each_other(app):
    app.configure(more="DATABASES['other'] = dict(DATABASES['default'])", connections=2)
    app.migrate()
    with app.silo():
        said = app.view(
            """
            from shop.tasks import copy
            jobs = [copy.start(*order) for order in [("default", "other"), ("other", "default")] * 4]
            print({job.result(25) for job in jobs})
            """
        )
    assert said == "{None}"


TESTS = """
import quark.django
from asgiref.sync import sync_to_async
from django.db import transaction
from django.test import SimpleTestCase, TestCase, TransactionTestCase
from .actors import Cart
from .tasks import Row, count, count_in_step, fail, note, note_directly, remind

class Shared:
    def test_a_start_does_not_run_by_itself(self):
        note.start("never")
        self.assertEqual(Row.objects.count(), 0)

    def test_b_settle_runs_what_was_not_rolled_back_with_the_rows_of_the_test(self):
        Row.objects.create(text="own")
        with self.assertRaises(KeyError), transaction.atomic():
            note.start("rolled back")
            raise KeyError
        with transaction.atomic():
            note.start("sent")
            savepoint = transaction.savepoint()
            note.start("rolled back by hand")
            transaction.savepoint_rollback(savepoint)
        quark.django.settle()
        self.assertEqual(sorted(Row.objects.values_list("text", flat=True)), ["own", "sent"])
        self.assertEqual(count.start().result(), 2)
        self.assertEqual(count_in_step.start().result(), 2)

    def test_b_tasks_that_tasks_start_run_at_their_time(self):
        remind.start(0)
        quark.django.advance(days=30)
        self.assertEqual(Row.objects.values("text").distinct().count(), 3)

    def test_b_a_plain_task_that_calls_an_atomic_one_fails_at_once(self):
        job = note_directly.start()
        with self.assertRaisesMessage(quark.InvalidArgumentError, "the task note_directly that calls it is not"):
            quark.django.settle()
        quark.django.settle(allow_failures=True)
        self.assertEqual(job.status(), "failed")

    def test_c_a_failure_fails_the_test_unless_it_is_allowed(self):
        job = fail.start()
        with self.assertRaisesMessage(LookupError, "no such user"):
            quark.django.settle()
        quark.django.advance(hours=1, allow_failures=True)
        self.assertEqual(job.status(), "failed")

    def test_d_a_delay_needs_the_clock(self):
        note.using(delay=3600).start("late")
        quark.django.settle()
        self.assertEqual(Row.objects.count(), 0)
        quark.django.advance(hours=1, seconds=1)
        self.assertEqual(Row.objects.count(), 1)

class InTransaction(Shared, TestCase):
    def test_actors_are_new_for_each_test(self):
        quark.django.enqueue(quark.ref(Cart, 1).add)
        quark.django.settle()
        self.assertEqual(quark.django.client().actor(Cart, 1).add(), 2)

    test_again = test_actors_are_new_for_each_test

    async def test_async(self):
        await note.astart("awaited")
        await sync_to_async(quark.django.settle)()
        self.assertEqual(await Row.objects.acount(), 1)

class Committing(Shared, TransactionTestCase): ...

class WithoutDatabase(SimpleTestCase):
    def test_a_start(self):
        note.start("never")

class WithData(TestCase):
    @classmethod
    def setUpTestData(cls):
        note.start("for all")

    def test_one(self):
        quark.django.settle()
        self.assertEqual(Row.objects.count(), 1)

    test_two = test_one
"""


@both_databases
@pytest.mark.parametrize("runner", ["manage.py test", "-m pytest -p no:asyncio -p no:anyio shop/tests.py"])
def test_in_the_tests_of_a_project_tasks_run_only_when_asked(app, is_sqlite, runner):
    app.write({"shop/tests.py": TESTS})
    ended = app.python(*runner.split())
    said = ended.stdout + ended.stderr
    assert ended.returncode == 0 and ("Ran 18 tests" in said or "18 passed" in said), said


DATA_MIGRATION = """
from django.db import migrations

def start(apps, editor):
    from shop.tasks import buy
    print("started:", buy.start().id)

class Migration(migrations.Migration):
    run_before = [("quark", "0001_schema")]
    operations = [migrations.RunPython(start)]
"""


def test_a_data_migration_starts_a_task_on_a_new_database(app):
    app.write({"plain/migrations/__init__.py": "", "plain/migrations/0001_data.py": DATA_MIGRATION})
    ended = app.python("manage.py", "migrate")
    assert (ended.returncode, ended.stderr) == (0, ""), ended
    job = ended.stdout.partition("started:")[2].split()[0]
    assert app.view(f"from shop.tasks import buy; print(buy.job({job!r}).status())") == "queued"


EAGER_TASKS = """
@quark.task
async def acount() -> None:
    await Row.objects.acreate(text=f"{await Row.objects.acount()} before")

@quark.task
def chain() -> None:
    with transaction.atomic():
        note.using(delay=60).start("second")
    Row.objects.create(text="first")

@quark.task
def fill_cart() -> int:
    from .actors import Cart

    return quark.step("add", quark.ref(Cart, 1).add).blocking()

def texts() -> list:
    return list(Row.objects.order_by("pk").values_list("text", flat=True))
"""
EAGER_CHECKS = """
import contextlib, pytest, quark
from django.db import transaction
from shop.tasks import Row, acount, buy, chain, fail, fill_cart, note, texts

def check():
    with transaction.atomic():
        with contextlib.suppress(KeyError), transaction.atomic():
            note.start("rolled back")
            raise KeyError
        with transaction.atomic():
            acount.start()
        order = buy.using(id=7).start()
        assert buy.using(id=7).signal("paid", "cash")
        Row.objects.create(text="own")
        assert texts() == ["own"]
    assert texts() == ["own", "1 before"]
    assert order.result() == "cash"
    with contextlib.suppress(KeyError), transaction.atomic():
        note.start("rolled back")
        raise KeyError
    chain.start()
    assert texts()[2:] == ["first", "second"]
    quark.start_many([chain.prepare(), note.prepare("last of many")])
    assert texts()[4] == "first" and sorted(texts()[5:]) == ["last of many", "second"]
    assert [fill_cart.start().result() for _ in range(2)] == [1, 2]
    job = fail.start()
    with pytest.raises(quark.JobFailed, match="no such user"):
        job.result()
"""
EAGER_TESTS = """
import quark.django
from django.test import TestCase, TransactionTestCase
from .checks import Row, acount, buy, check, fail, note, texts

class InTransaction(TestCase):
    def test_all(self):
        check()

    async def test_async(self):
        await acount.astart()
        self.assertEqual(await Row.objects.acount(), 1)

    def test_the_clock_of_the_test_still_moves(self):
        job = fail.start()
        quark.django.settle()
        quark.django.advance(hours=1, allow_failures=True)
        self.assertEqual(job.status(), "failed")
        with self.assertRaisesMessage(quark.InvalidArgumentError, "advance"):
            buy.start().result()

class Committing(TransactionTestCase):
    def test_all(self):
        check()

class WithData(TestCase):
    @classmethod
    def setUpTestData(cls):
        note.start("once")

    def test_one(self):
        note.start("own")
        self.assertEqual(texts(), ["once", "own"])

    test_two = test_one
"""


@both_databases
def test_with_eager_tasks_run_at_the_commit_in_tests_and_in_development(app, is_sqlite):
    app.write({"shop/tasks.py": TASKS + EAGER_TASKS, "shop/checks.py": EAGER_CHECKS, "shop/tests.py": EAGER_TESTS})
    app.configure(eager=True)
    ended = app.python("manage.py", "test")
    assert ended.returncode == 0 and "Ran 6 tests" in ended.stderr, ended.stderr
    app.migrate()
    app.view("import asyncio; from shop.checks import *; check(); asyncio.run(acount.astart()); assert texts()[7:]")
    assert not list(app.folder.glob("*-quark.db"))
    if is_sqlite:
        with app.silo() as worker:
            assert "`eager` is set" in worker.text


HINTS = """
import psycopg, quark._quark
from django.conf import settings
from django.db import connection, transaction
from shop.tasks import count

channel, hint = quark._quark.postgres_hint(settings.QUARK["cluster"], "count")
with psycopg.connect(connection.cursor().connection.info.dsn, autocommit=True) as ear:
    ear.execute(f"LISTEN {channel}")
    with transaction.atomic():
        count.start()
    print(next(ear.notifies()).payload == hint)
"""


@pytest.mark.parametrize("is_sqlite", [False])
def test_a_hint_follows_the_commit_of_a_start(app, is_sqlite):
    app.migrate()
    assert app.view(HINTS) == "True"
