"""`manage.py quark` survives its tasks."""

import collections
import os
import shlex
import subprocess
import threading
from pathlib import Path

import psycopg
import pytest

from django_project import project, shop  # noqa: F401
from support import LIMIT

pytestmark = pytest.mark.one_python

TASKS = """
import ctypes, os, time, quark, quark.django
from django.db import connection
from .models import Row

quark.Actor.turn_timeout = float(os.environ.get("SHOP_PATIENCE", 300))
ONCE, KEPT = quark.Retry(attempts=1), []

@quark.task
def mail(number: int) -> None:
    Row.objects.create(text=f"mail {number}")

@quark.task(timeout=1)
def hangs() -> None:
    Row.objects.count()
    time.sleep(3600)

@quark.task(retry=ONCE)
@quark.django.atomic
def segfaults() -> None:
    Row.objects.create(text="rolled back")
    ctypes.string_at(0)

@quark.task(timeout=2)
@quark.django.atomic
def locks() -> None:
    connection.cursor().execute("LOCK shop_row; SELECT pg_sleep(3600)")

@quark.task(timeout=2)
def cleans_up() -> None:
    try:
        connection.cursor().execute("SELECT pg_sleep(3600)")
    finally:
        Row.objects.create(text="cleaned up")

@quark.task
@quark.django.atomic
def leaks() -> None:
    Row.objects.create(text="leaked")
    KEPT.append(b"x" * (50 << 20))
"""
LOAD = """
import collections, contextlib, quark
from shop.tasks import hangs, leaks, mail, segfaults

jobs = []
for number in range({mails}):
    jobs.append(mail.start(number))
    if number % 10 == 0:
        jobs.append((hangs, segfaults, leaks)[number // 10 % 3].start())
for job in jobs:
    with contextlib.suppress(quark.JobFailed, quark.JobCancelled):
        job.result(60)
print(sorted(collections.Counter(job.status() for job in jobs).items()))
"""


def family(pid):
    try:
        children = [one for path in Path(f"/proc/{pid}/task").glob("*/children") for one in path.read_text().split()]
    except OSError:
        return []
    return [pid, *(member for child in children for member in family(int(child)))]


def megabytes(pid):
    try:
        return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGESIZE") >> 20
    except OSError:
        return 0


@pytest.mark.timeout(900)
def test_mails_among_tasks_that_hang_crash_and_leak_are_each_sent_once_by_workers_that_stay(shop, postgres_url):
    mails = 2000 if os.environ.get("QUARK_TEST_DEEP") else 30
    shop.write({"shop/tasks.py": TASKS})
    shop.migrate()
    words, peaks, is_over = ("--pool", "process", "--max-memory", "150MB", "--max-tasks", "4"), {}, threading.Event()
    database = psycopg.connect(postgres_url, dbname=shop.database["NAME"], autocommit=True)

    def watch(*workers):
        while not is_over.wait(0.2):
            processes = [member for worker in workers for member in family(worker.process.pid)]
            [connections] = database.execute(
                "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database()"
            ).fetchone()
            now = {"processes": len(processes), "megabytes": max(map(megabytes, processes)), "connections": connections}
            peaks.update({name: max(value, peaks.get(name, 0)) for name, value in now.items()})

    with database, shop.silo(*words) as one, shop.silo(*words) as other:
        (watcher := threading.Thread(target=watch, args=[one, other])).start()
        try:
            statuses = shop.view(LOAD.format(mails=mails), patience=600)
        finally:
            is_over.set()
            watcher.join()
        rows = collections.Counter(text for (text,) in database.execute("SELECT text FROM shop_row"))
    hung, crashed, leaked = (len(range(first, mails // 10, 3)) for first in range(3))
    print(statuses, peaks)
    assert statuses == str([("cancelled", hung), ("done", mails + leaked), ("failed", crashed)])
    assert rows == {"leaked": leaked, **{f"mail {number}": 1 for number in range(mails)}}
    assert (one.text + other.text).count("running Cart") == 2
    assert peaks["processes"] <= 16 and peaks["megabytes"] < 250 and peaks["connections"] < 40


def test_with_the_pool_a_time_limit_ends_the_query_of_a_task(shop):
    shop.write({"shop/tasks.py": TASKS})
    shop.migrate()
    code = """
        import contextlib, quark
        from shop.tasks import Row, cleans_up, locks
        for task in (cleans_up, locks):
            with contextlib.suppress(quark.JobCancelled):
                task.start().result(20)
        print(*Row.objects.values_list("text", flat=True))
    """
    with shop.silo("--pool", "process", "--max-tasks", "1"):
        assert shop.view(code) == "cleaned up"


@pytest.mark.skipif(not os.environ.get("QUARK_TEST_DEEP"), reason="only with --deep")
@pytest.mark.timeout(900)
def test_an_atomic_task_that_hangs_on_a_thread_loses_its_slot_in_the_end(shop):
    shop.write({"shop/tasks.py": TASKS})
    shop.migrate()
    code = """
        from shop.tasks import locks
        try:
            locks.start().result(400)
        except Exception as error:
            print(repr(error))
    """
    with shop.silo("--max-tasks", "1", "--drain", "0.1"):
        assert "JobCancelled" in shop.view(code, patience=500)


def test_a_worker_whose_connections_are_all_lost_replaces_itself(shop, monkeypatch):
    monkeypatch.setenv("SHOP_PATIENCE", "0.1")
    shop.write({"shop/tasks.py": TASKS})
    shop.configure(connections=2)
    shop.migrate()
    with shop.silo("--drain", "0.1") as worker:
        shop.view("from shop.tasks import hangs; hangs.start()")
        worker.wait_for(r"hold all connections for jobs, so this worker stops and is replaced[\s\S]*^running ")
        assert shop.view("from shop.tasks import mail; print(mail.start(1).result(20))") == "None"


def test_each_of_several_workers_finds_the_tasks_that_only_the_urls_import(project):
    project.write({"urls.py": "import quark\nurlpatterns = []\n@quark.task\ndef of_a_view() -> None: ...\n"})
    project.configure(more="ROOT_URLCONF = 'urls'")
    with project.silo("--workers", "2") as workers:
        assert "running Cart, Awaited, of_a_view;" in workers.text


@pytest.mark.parametrize("options", [(), ("--workers", "2")])
def test_a_worker_suggests_commands_that_run_and_names_a_file_that_it_has_not_loaded(project, options):
    project.configure(database={"ENGINE": "django.db.backends.sqlite3", "NAME": str(project.folder / "db")})
    ported = "from .own import periodic  # It was: from celery import shared_task\n"
    project.write({"shop/tasks.py": ported, "plain/tasks.py": "import celery\n"})
    with project.silo(*options) as running:
        suggested = shlex.split(running.wait_for("^  (.* actors)$")[1])
        ended = subprocess.run(suggested, cwd=project.folder / "plain", capture_output=True, text=True, timeout=LIMIT)
        assert "Cart on " in ended.stdout, ended
        assert "the word `quark` is not in the source: shop.tasks (hint" in running.text
