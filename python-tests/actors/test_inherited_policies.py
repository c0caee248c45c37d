"""A retry policy inherits what it leaves out, and what a job passes on goes through actors too."""

import contextlib

import pytest

import quark
from quark import Retry

runs = []


class MaybeCharged(Exception): ...


@pytest.fixture(autouse=True)
def unconfigured():
    runs.clear()
    yield
    quark.configure(defaults=None)


def pass_minutes(cluster, count):
    for _ in range(count):
        with contextlib.suppress(quark.HandlerFailedError):  # It reports the jobs that fail here on purpose.
            cluster.settle()
        with contextlib.suppress(quark.HandlerFailedError):
            cluster.advance(minutes=1)


MINUTELY = (60, 60)
NO_LIMIT = 9


@pytest.mark.parametrize("where", ["task", "step", "child"])
@pytest.mark.parametrize(
    ("base", "own", "error", "attempts"),
    [
        (None, Retry(pauses=MINUTELY), OSError, 5),
        (None, Retry(never=ValueError), OSError, 5),
        (Retry(attempts=2), Retry(pauses=MINUTELY), OSError, 2),
        (Retry(attempts=2), Retry(attempts=None), OSError, NO_LIMIT),
        (Retry(attempts=2), Retry(give_up_after=86_400), OSError, NO_LIMIT),
        (Retry(give_up_after=90, pauses=MINUTELY), Retry(attempts=7), OSError, 3),
        (Retry(give_up_after=90, pauses=MINUTELY), Retry(attempts=7, give_up_after=None), OSError, 7),
        (Retry(never=MaybeCharged), Retry(attempts=3), MaybeCharged, 1),
        (Retry(never=MaybeCharged), Retry(never=ValueError), MaybeCharged, 1),
        (Retry(never=MaybeCharged), Retry(never=ValueError), ValueError, 1),
        (Retry(never=MaybeCharged), Retry(only=Exception), MaybeCharged, 1),
        (Retry(only=OSError), Retry(attempts=3), ValueError, 1),
        (Retry(only=OSError), Retry(attempts=3, only=ValueError), ValueError, 3),
        (Retry(only=OSError), Retry(attempts=3, only=None), ValueError, 3),
    ],
)
def test_a_policy_inherits_what_it_leaves_out(quark_cluster, where, base, own, error, attempts):
    def charge() -> None:
        runs.append(1)
        if len(runs) < NO_LIMIT:
            raise error

    quark.configure(defaults={"retry": base} if where == "task" and base else None)
    task = quark.task(retry=own if where == "task" else base)(charge)

    @quark.task(retry=base if where == "step" else None)
    async def parent() -> None:
        await quark.step("charge", task if where == "child" else charge).retry(own)

    with quark_cluster.worker(tasks=[task, parent]), contextlib.suppress(quark.JobFailed):
        (task if where == "task" else parent).start().result()
    assert len(runs) == attempts


def test_a_step_inherits_from_the_project_through_its_task(quark_cluster):
    quark.configure(defaults={"retry": Retry(never=MaybeCharged)})

    def charge() -> None:
        runs.append(1)
        raise MaybeCharged

    @quark.task(retry=Retry(attempts=2))
    async def pay() -> None:
        await quark.step("charge", charge).retry(Retry(attempts=3))

    with quark_cluster.worker(tasks=[pay]), pytest.raises(quark.JobFailed):
        pay.start().result()
    assert runs == [1]


def test_a_policy_whose_only_is_never_retried_is_refused():
    with pytest.raises(quark.InvalidArgumentError, match="nothing would be retried"):
        Retry(only=ConnectionError, never=OSError)


def test_a_fairness_key_reaches_the_tasks_below_the_job_of_an_actor(quark_cluster):
    @quark.task
    def page() -> str:
        return quark.current_job().id

    class Report(quark.Actor[int]):
        @quark.job
        async def write(self) -> str:
            return await quark.step("page", page)

    @quark.task
    async def export() -> str:
        return await quark.step("write", quark.ref(Report, "7").write)

    with quark_cluster.worker(tasks=[page, export], actors=[Report]):
        assert page.job(export.using(fairness_key="ann").start().result()).info().fairness_key == "ann"


def test_the_job_of_an_actor_starts_the_default_handler_for_its_failed_child(quark_cluster):
    @quark.task
    def alert(job: str, error: str) -> None:
        runs.append(job.rpartition(":")[0])

    @quark.task
    def page() -> None:
        raise OSError("the disk is full")

    class Report(quark.Actor[int]):
        retry_policy = Retry(attempts=1)

        @quark.job
        async def write(self, has_child: bool) -> None:
            await quark.step("page", page if has_child else lambda: page())

    @quark.task
    async def order_reports() -> None:
        for id in ("parent", "alone"):
            await quark.start(quark.ref(Report, id).write, id == "parent")

    quark.configure(defaults={"on_failure": alert})
    with quark_cluster.worker(tasks=[page, alert, order_reports], actors=[Report]):
        order_reports.start()
        pass_minutes(quark_cluster, 10)
    assert runs == ["Report:parent"]


@pytest.mark.parametrize("way", ["call", "message", "job", "relayed call", "relayed message"])
def test_an_alert_that_goes_through_an_actor_and_fails_causes_no_further_alert(quark_cluster, way):
    @quark.task(retry=Retry(attempts=1))
    def mail() -> None:
        runs.append(quark.current_job().context)
        if len(runs) < 5:
            raise ConnectionError("the mail server is down")

    class Incidents(quark.Actor[int]):
        async def add(self) -> None:
            self.enqueue(mail)

        async def relay(self) -> None:
            other = self.silo.actor(Incidents, "other")
            if way == "relayed call":
                await other.add()
            else:
                self.enqueue(other.add)

        @quark.job
        async def escalate(self) -> None:
            await quark.step("mail", mail.astart)

    @quark.task
    async def alert(job: str, error: str) -> None:
        incidents = quark.ref(Incidents, "shop")
        if way == "message":
            await quark.enqueue(incidents.add)
        else:
            await {"call": incidents.add, "job": incidents.escalate}.get(way, incidents.relay)()

    @quark.task(retry=Retry(attempts=1))
    def export() -> None:
        raise OSError("the disk is full")

    quark.configure(defaults={"on_failure": alert})
    with quark_cluster.worker(tasks=[export, mail, alert], actors=[Incidents]):
        export.start()
        pass_minutes(quark_cluster, 6)
    assert runs == [{}]


@pytest.mark.parametrize("how", ["refused", "failed"])
def test_a_late_failure_handler_can_read_a_job_with_a_short_keep_jobs(quark_cluster, how):
    class Declined(quark.ActorError): ...

    @quark.task
    def apologise(job: str, error: str) -> None:
        runs.append(quark.find_job(job).info().status)

    @quark.task(keep_jobs=60, retry=Retry(attempts=1), on_failure=apologise)
    def debit() -> None:
        raise Declined if how == "refused" else OSError

    with quark_cluster.worker(tasks=[debit]):
        with pytest.raises((Declined, quark.JobFailed)):
            debit.start().result()
        with contextlib.suppress(quark.QuarkError):  # No worker has the handler.
            quark_cluster.advance(minutes=5)
    with quark_cluster.worker(tasks=[debit, apologise]):
        pass_minutes(quark_cluster, 1)
    assert runs == [how]
