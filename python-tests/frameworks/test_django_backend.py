"""Quark as the backend of `django.tasks`."""

import sys

import django
import pytest

import command_for_tests
from django_project import project, shop  # noqa: F401
from quark.django import _result_ids

SQLITE = {"ENGINE": "django.db.backends.sqlite3", "TEST": {}}
SETTINGS = "TASKS = {'default': {'BACKEND': 'quark.django.TaskBackend', 'QUEUES': ['default', 'mail']}}"

TASKS = """
import os, time
from django.dispatch import receiver
from django.tasks import signals, task
from .models import Row

@task
def add(one, other=0):
    return (one + other, Row.objects.count())

@task(priority=5, queue_name="mail", takes_context=True)
async def mail(context):
    own = context.task_result
    return [context.attempt, own.id, own.task.priority, own.enqueued_at <= own.started_at]

@task
def fail():
    raise LookupError("no such user")

@task
def wait_for(gate):
    open(gate + ".reached", "x").close()
    while not os.path.exists(gate):
        time.sleep(0.01)

@receiver([signals.task_started, signals.task_finished])
def audit(task_result, **_):
    Row.objects.count()
    if task_result.is_finished:
        raise OSError("a receiver fails")
"""
BEGINNING = """
import asyncio, contextlib, datetime, os, time, pytest
from django.db import transaction
from django.tasks import TaskResultStatus as Status, default_task_backend, signals
from django.tasks.exceptions import TaskResultDoesNotExist, TaskResultMismatch
from django.utils import timezone
from shop.tasks import Row, add, fail, mail, wait_for

def ended(result):
    while not result.is_finished:
        time.sleep(0.02)
        result.refresh()
    return result
"""
PROMISES = """
enqueued = []
signals.task_enqueued.connect(lambda task_result, **_: enqueued.append(task_result.id), weak=False)
with transaction.atomic():
    result = add.enqueue(1, other=2)
    assert (result.status, add.get_result(result.id).status, enqueued) == (Status.READY, Status.READY, [result.id])
    with pytest.raises(ValueError, match="not finished"):
        result.return_value
    Row.objects.create(text="committed with it")
assert ended(result).return_value == [3, 1] and len(result.id) < 64
found = default_task_backend.get_result(result.id)
assert (found.args, found.kwargs, found.attempts, found.task.func) == ([1], {"other": 2}, 1, add.func)
assert found.enqueued_at <= found.started_at <= found.finished_at

from quark.admin import Admin
[job] = Admin().jobs("shop.tasks.add")
assert (add.get_result(job.id).id, add.get_result(job.id).return_value) == (job.id, [3, 1])

with contextlib.suppress(KeyError), transaction.atomic():
    lost = add.enqueue(0)
    raise KeyError
for id in (lost.id, "nonsense", "0" * 12 + result.id[12:]):
    with pytest.raises(TaskResultDoesNotExist):
        add.get_result(id)
with pytest.raises(TaskResultMismatch):
    fail.get_result(result.id)

sent = asyncio.run(mail.using(priority=-7).aenqueue())
assert ended(sent).return_value == [1, sent.id, -7, True] and mail.get_result(sent.id).task.priority == -7
[error] = ended(failed := fail.enqueue()).errors
assert (failed.status, failed.attempts, error.exception_class) == (Status.FAILED, 1, LookupError)
assert 'raise LookupError("no such user")' in error.traceback

later = timezone.now() + datetime.timedelta(seconds=1)
assert ended(add.using(run_after=later).enqueue(0)).started_at >= later - datetime.timedelta(milliseconds=5)
with pytest.raises(TypeError):
    add.enqueue(later)
print(result.id)
"""
LATE = "from django.tasks import task\n@task\ndef {0}():\n    return '{0}'\n"


@pytest.fixture
def app(shop, request):
    shop.write({"shop/tasks.py": TASKS})
    if getattr(request, "param", "sqlite") == "sqlite":
        shop.database = {**SQLITE, "NAME": str(shop.folder / "db.sqlite3")}
    shop.configure(more=SETTINGS)
    shop.migrate()
    return shop


def test_the_id_of_a_result_is_short_and_leads_back_to_its_job():
    name = "a_long_name." * 20 + "export"
    job = f"{name}:~{'1' * 16}:{'2' * 32}"
    short = _result_ids.of_job(job)
    assert short == f"{short[:12]}-{'1' * 16}-{'2' * 32}" and len(short) < 64
    assert _result_ids.job_of(short, lambda: ["other", name]) == _result_ids.job_of(job, list) == job
    assert _result_ids.job_of(short, lambda: ["other"]) is None


if django.VERSION >= (6,):

    @pytest.mark.parametrize("app", ["postgresql", "sqlite"], indirect=True)
    def test_it_keeps_what_django_promises_of_a_backend(app):
        with app.silo():
            id = app.view(BEGINNING + PROMISES)
        code = f"from django.tasks import default_task_backend as it; print(it.get_result({id!r}).return_value)"
        assert app.view(code) == "[3, 1]"  # That process has not imported the task.

    def test_a_task_is_sent_to_the_workers_of_another_queue(app):
        code = """
stays, sent = add.enqueue(1), add.using(queue_name="mail").enqueue(2)
print(ended(sent).return_value[0], add.get_result(sent.id).task.queue_name, add.get_result(stays.id).status)
"""
        command = [sys.executable, "manage.py", "quark"]
        with command_for_tests.child("--queue", "mail", command=command, env=None, cwd=app.folder) as worker:
            worker.wait_for("^running ")
            assert app.view(BEGINNING + code) == "2 mail READY"

    def test_an_attempt_gets_the_task_as_it_was_enqueued(app):
        others = """
import quark
TASKS["same"] = TASKS["default"]
TASKS["patient"] = {**TASKS["default"], "OPTIONS": {"retry": quark.Retry(attempts=3)}}
"""
        app.configure(more=SETTINGS + others, eager=True)
        code = """
def show(task_result, **_):
    print(task_result.backend, task_result.task.backend, task_result.task.queue_name, flush=True)
signals.task_started.connect(show)
for task in (add, add.using(queue_name="mail"), add.using(backend="same"), add.using(backend="patient")):
    task.enqueue(1)
"""
        seen = app.view(BEGINNING + code).splitlines()
        assert seen == [
            "default default default",
            "default default mail",
            "same same default",
            "patient patient default",
        ]

    def test_a_job_has_the_retry_policy_of_the_backend_that_it_is_sent_to(app):
        policies = """
import quark
TASKS["once"] = TASKS["default"]
TASKS["default"] = {**TASKS["default"], "OPTIONS": {"retry": quark.Retry(pauses=(0.01, 0.01))}}
"""
        app.configure(more=SETTINGS + policies)
        charge = "from django.tasks import task\n@task\ndef charge():\n    raise ConnectionError\n"
        app.write({"shop/payments.py": charge})
        code = "from shop.payments import charge; print(charge.using(backend='once').enqueue().id, charge.enqueue().id)"
        ids = app.view(code).split()
        with app.silo():
            code = f"print([ended(default_task_backend.get_result(id)).attempts for id in {ids}])"
            assert app.view(BEGINNING + code) == "[1, 5]"

    def test_a_worker_runs_the_tasks_of_any_module_of_an_app_and_cuts_off_no_job_for_that(app):
        outside = LATE.format("outside") + "print('outside is imported')\n"
        app.write({"shop/early.py": LATE.format("early"), "shop/late.py": LATE.format("late"), "outside.py": outside})
        early = app.view("import outside, shop.early; outside.outside.enqueue(); print(shop.early.early.enqueue().id)")
        gate = str(app.folder / "gate")
        with app.silo("--pool", "spawn", "--max-tasks", "1", "--drain", "0.1") as worker:
            code = f"""
assert ended(default_task_backend.get_result({early.split()[-1]!r})).return_value == "early"
running = wait_for.enqueue({gate!r})
while not os.path.exists({gate!r} + ".reached"):
    time.sleep(0.01)
from shop.late import late
print(running.id, late.enqueue().id)
"""
            ids = app.view(BEGINNING + code).split()
            worker.wait_for("shop.late.late has jobs, but was not imported")
            (app.folder / "gate").touch()
            code = f"print([ended(default_task_backend.get_result(id)).return_value for id in {ids}])"
            assert app.view(BEGINNING + code) == "[None, 'late']"
        assert "outside is imported" not in worker.text and worker.text.count("was not imported") == 1

    def test_the_defaults_of_the_project_leave_its_tasks_alone(app):
        app.configure(more=SETTINGS, eager=True, defaults={"on_failure": "shop.alerts.alert"})
        alert = "import quark\n@quark.task\ndef alert(job: str, error: str) -> None:\n    print('alert of', job[:4])\n"
        app.write({"shop/alerts.py": alert})
        code = """
import quark
quark.task(name="mine", retry=quark.Retry(attempts=1))(lambda: 1 / 0).start()
assert fail.enqueue().status == Status.FAILED
"""
        assert [line for line in app.view(BEGINNING + code).splitlines() if "alert of" in line] == ["alert of mine"]

    def test_with_eager_the_result_has_ended_and_the_signals_come_in_their_order(app):
        app.configure(more=SETTINGS, eager=True)
        code = """
seen = []
for signal in (signals.task_enqueued, signals.task_started, signals.task_finished):
    signal.connect(lambda task_result, **_: seen.append(task_result.status), weak=False)
assert add.enqueue(1, 2).return_value == [3, 0] and seen == [Status.READY, Status.RUNNING, Status.SUCCESSFUL]
assert asyncio.run(mail.aenqueue()).status == Status.SUCCESSFUL and fail.enqueue().status == Status.FAILED
"""
        app.view(BEGINNING + code)
