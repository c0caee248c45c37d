"""What `quark.configure` says once for all tasks of a project."""

import contextlib
import dataclasses
import pickle
import re
from typing import Callable, Optional, Union

import pytest

import command_for_tests
import quark
import quark.sql
from support import LIMIT

ONCE = quark.Retry(attempts=1)
LARGE = "x" * (5 << 20)
seen = []


@pytest.fixture(autouse=True)
def unconfigured():
    seen.clear()
    yield
    quark.configure(storage=None, cluster=None, around=None, max_payload=None, defaults=None)


def failing(name, **options):
    def fail(error: str = "ValueError") -> None:
        seen.append(name)
        raise {"ValueError": ValueError, "ConnectionError": ConnectionError, "TimeoutError": TimeoutError}[error]

    return quark.task(name=name, **options)(fail)


def fail_for_good(task, *values):
    with pytest.raises(quark.JobFailed):
        task.start(*values).result()


@quark.task
def project_alert(job: str, error: str) -> None:
    seen.append(f"alert of {job.partition(':')[0]}")


@quark.task
def project_size(text: str) -> int:
    return len(text)


# Defaults


def test_a_default_applies_to_earlier_and_later_tasks_unless_they_have_their_own_option(quark_cluster):
    earlier = failing("earlier")
    earlier.prepare()
    quark.configure(defaults={"retry": quark.Retry(attempts=2), "queue": "slow"})
    tasks = [earlier, failing("later"), failing("own", retry=ONCE), failing("none", retry=None, queue="default")]
    assert [task.queue for task in tasks] == ["slow", "slow", "slow", "default"]
    with quark_cluster.worker(tasks=tasks):
        for task in tasks:
            fail_for_good(task)
    assert [seen.count(task.name) for task in tasks] == [2, 2, 1, 5]


@pytest.mark.parametrize("handler", [project_alert, f"{__name__}.project_alert"])
def test_the_default_handler_leaves_out_children_and_tasks_with_their_own_choice(quark_cluster, handler):
    quark.configure(defaults={"retry": ONCE, "on_failure": handler})

    @quark.task
    def own_alert(job: str, error: str) -> None:
        seen.append(f"own alert of {job.partition(':')[0]}")

    child, own, none = failing("child"), failing("own", on_failure=own_alert), failing("none", on_failure=None)

    @quark.task
    async def parent() -> None:
        with contextlib.suppress(quark.StepFailed):
            await quark.step("own", own)
        await quark.step("child", child)

    with quark_cluster.worker(tasks=[project_alert, own_alert, child, own, none, parent]):
        for task in (child, none, parent):
            fail_for_good(task)
        with pytest.raises(quark.HandlerFailedError, match="the job none:"):
            quark_cluster.settle()
    assert sorted(one for one in seen if "alert" in one) == ["alert of child", "alert of parent", "own alert of own"]


@pytest.mark.parametrize("is_own", [False, True])
def test_the_default_handler_leaves_out_all_that_descends_from_a_failure_handler(quark_cluster, is_own):
    @quark.task
    def mail(hops: int) -> None:
        job = quark.current_job()
        seen.append((hops, job.context, mail.job(job.id).info().context))
        if hops:
            quark.start_many([mail.prepare(hops - 1)])
        raise OSError("the mail server is down")

    @quark.task
    def notify(job: str, error: str) -> None:
        if len(seen) < 10:
            mail.start(1)
        raise OSError("so is the pager")

    quark.configure(defaults={"retry": ONCE, "on_failure": project_alert if is_own else notify})
    first = failing("first", **({"on_failure": notify} if is_own else {}))
    with quark_cluster.worker(tasks=[first, mail, notify, project_alert]):
        fail_for_good(first.using(context={"tenant": "ann"}))
        with contextlib.suppress(quark.HandlerFailedError):
            quark_cluster.settle()
    assert seen == ["first", (1, {}, {}), (0, {}, {})]


# Around


def noting(name):
    @contextlib.contextmanager
    def around(run):
        seen.append(f"{name} begins")
        try:
            yield
        except ValueError:
            seen.append(f"{name} swallows")

    return around


by_path = noting("inner")


def test_several_around_nest_within_that_of_the_silo_and_none_swallows_an_exception(quark_cluster):
    quark.configure(around=[noting("outer"), f"{__name__}.by_path"])
    task = failing("task", retry=ONCE)
    with quark_cluster.worker(tasks=[task], around=noting("silo")):
        fail_for_good(task)
    names = ["silo", "outer", "inner"]
    assert seen == [*(f"{name} begins" for name in names), "task", *(f"{name} swallows" for name in names[::-1])]


APP = """
import contextlib, contextvars, os, quark

application = contextvars.ContextVar("application")

@quark.task
def render(text: str) -> None:
    raise OSError(f"{len(text)} in {application.get()}")

@contextlib.contextmanager
def within(run):
    application.set("shop")
    yield

defaults = {"retry": quark.Retry(attempts=1), "on_failure": "alerts.alert"}
quark.configure(storage="sqlite:jobs.db", around=within, max_payload=8 << 20, defaults=defaults)
"""
ALERTS = """
import quark

@quark.task
def alert(job: str, error: str) -> None:
    print("alert:", error, flush=True)
"""


@pytest.mark.parametrize("pool", ["thread", "process"])
def test_a_worker_follows_the_settings_that_its_module_makes_last(tmp_path, pool):
    (tmp_path / "app.py").write_text(APP)
    (tmp_path / "alerts.py").write_text(ALERTS)
    quark.configure(storage=f"sqlite:{tmp_path}/jobs.db", cluster=command_for_tests.CLUSTER, max_payload=8 << 20)

    @quark.external_task
    def render(text: str) -> None: ...

    with command_for_tests.child("run", "app", "--pool", pool, "--max-tasks", "1", cwd=tmp_path) as worker:
        render.start(LARGE)
        worker.wait_for(f"alert: OSError: {len(LARGE)} in shop")


# The size of a start


@pytest.mark.parametrize("store", ["sqlite", "postgres", "redis"])
def test_a_raised_limit_holds_for_each_way_of_starting(store, request, tmp_path, cluster_name):
    url = f"sqlite:{tmp_path}/jobs.db" if store == "sqlite" else request.getfixturevalue(f"{store}_url")
    quark.configure(storage=url, cluster=cluster_name)
    with pytest.raises(quark.PayloadTooLargeError, match="project_size have 5242942 bytes.* 4194304.*max_payload"):
        project_size.start(LARGE)
    quark.configure(max_payload=8 << 20)
    jobs = [project_size.start(LARGE), *quark.start_many([project_size.prepare(LARGE)])]
    assert [job.info().arguments.args == (LARGE,) for job in jobs] == [True, True]
    project_size.using(id=1).prepare(LARGE).schedule(every=3600)
    project_size.using(id=1).unschedule()
    for start in (project_size.start, lambda text: quark.start_many([project_size.prepare(text)])):
        with pytest.raises(quark.PayloadTooLargeError, match="project_size have 10485822 bytes.* 8388608.*max_payload"):
            start(2 * LARGE)


def test_a_raised_limit_holds_within_a_job(quark_cluster):
    quark.configure(max_payload=8 << 20)

    @quark.task
    def parent() -> int:
        return quark.step("child", project_size, LARGE).blocking()

    with quark_cluster.worker(tasks=[parent, project_size]):
        assert parent.start().result(LIMIT) == len(LARGE)


# Retry(only=…)


@pytest.mark.parametrize("where", ["task", "function", "step", "child"])
@pytest.mark.parametrize(("error", "attempts"), [("ConnectionError", 3), ("ValueError", 1), ("TimeoutError", 1)])
def test_only_the_named_exceptions_are_retried_and_never_still_applies(quark_cluster, where, error, attempts):
    only = (lambda error: isinstance(error, OSError)) if where == "function" else OSError
    policy, is_own = quark.Retry(attempts=3, only=only, never=TimeoutError), where in ("task", "function")
    task = failing("task", retry=policy if is_own else None)

    @quark.task
    async def parent(error: str) -> None:
        await quark.step("work", task if where == "child" else lambda error: task(error), error).retry(policy)

    with quark_cluster.worker(tasks=[task, parent]):
        fail_for_good(task if is_own else parent, error)
    assert len(seen) == attempts


def test_a_policy_keeps_its_only_in_copies():
    policy = quark.Retry(only=[OSError])
    assert pickle.loads(pickle.dumps(policy)).only == dataclasses.replace(policy, attempts=2).only == (OSError,)


# Mistakes


@pytest.mark.parametrize(
    ("mistake", "problem"),
    [
        (lambda: quark.configure(default={}), "argument 'default'; did you mean 'defaults'?"),
        (lambda: quark.configure(defaults={"graze": 3}), "defaults['graze']: is unknown; did you mean 'grace'?"),
        (lambda: quark.configure(defaults={"name": "a"}), "defaults['name']: is unknown"),
        (lambda: quark.configure(defaults={"retry": 3}), "defaults: retry=3: must be a quark.Retry"),
        (lambda: quark.configure(defaults={"grace": "3"}), "defaults: grace"),
        (lambda: quark.configure(defaults={"timeout": "3"}), "defaults: timeout"),
        (lambda: quark.configure(defaults={"on_failure": project_size}), "must take two arguments"),
        (lambda: quark.configure(defaults=[]), "defaults: must be a dict"),
        (lambda: quark.configure(around=[7]), "around=7: must be a function"),
        (lambda: quark.configure(max_payload="8MB"), "max_payload='8MB': must be an int"),
        (lambda: quark.configure(max_payload=0), "max_payload=0: must be 1 to"),
        (lambda: quark.configure(eager="always"), "eager='always': must be bool or 'inline'"),
        (lambda: quark.task(retries=3), "task() got an unexpected keyword argument 'retries'; did you mean 'retry'?"),
        (lambda: quark.task(bind=True), "'bind'; there are attempt_timeout, grace"),
        (lambda: quark.Retry(max_retries=3), "did you mean 'attempts'?"),
        (lambda: quark.Retry(only="OSError"), "only='OSError': must be a class of exceptions"),
        (lambda: project_size.using(priorty=1), "did you mean 'priority'?"),
        (lambda: project_size.using(countdown=1), "did you mean 'delay'?"),
        (lambda: project_size.start("a", delay=60), "as in project_size.using(delay=…).start(…)"),
        (lambda: project_size.prepare("a", countdown=60), "as in project_size.using(delay=…).start(…)"),
    ],
)
def test_a_mistake_is_named_with_its_remedy(mistake, problem):
    with pytest.raises((TypeError, quark.InvalidArgumentError), match=re.escape(problem)):
        mistake()


def test_a_path_that_leads_nowhere_stops_the_worker(quark_cluster):
    quark.configure(defaults={"on_failure": f"{__name__}.missing"})
    with pytest.raises(quark.InvalidArgumentError, match=r"defaults\['on_failure'\]='.*missing': cannot be imported"):
        quark_cluster.silo("a", tasks=[project_size])


def test_annotations_cause_one_warning_each_and_only_if_a_start_cannot_work(quark_cluster, caplog):
    class Project: ...

    @quark.task
    def works(project: Union[int, Project], told: Optional[Callable[[str], None]] = None) -> int:
        return project

    @quark.task
    def cannot_work(project: Project) -> None: ...

    with quark_cluster.worker(tasks=[works, cannot_work]):
        assert works.start(7).result(LIMIT) == 7
        with pytest.raises(TypeError, match="Project is not supported"):
            works.start(Project())
    assert [message.partition(":")[0] for message in caplog.messages] == ["cannot_work"]


def test_after_settle_a_job_that_waits_has_that_status(quark_cluster):
    @quark.task
    async def review() -> None:
        await quark.until("approved")

    with quark_cluster.worker(tasks=[review]):
        for _ in range(5):
            job = review.start()
            quark_cluster.settle()
            assert job.status() == "waiting"
