"""The trouble of jobs in `quark status`, `quark top`, the page's report and the metrics; and the jobs that are none."""

import asyncio
import contextlib
import json
import os
import re
import signal
import subprocess
import threading
import time
import urllib.request
from pathlib import Path
from typing import Any, AsyncIterator, Dict, Iterator, List, Set

import pytest

import quark
from command_for_tests import CLUSTER, ENVIRONMENT, Child, child, printed
from quark._runtime.event_loop import bridge
from support import ROOT
from time_limits import keep_waiting

pytestmark = pytest.mark.one_python
only_deep = pytest.mark.skipif(not os.environ.get("QUARK_TEST_DEEP"), reason="only with --deep")

#: Seconds to wait for an event. Some troubles are named only after 10 s.
PATIENCE = 90.0
DAY = 86400
ONE = quark.Limit("models", at_once=1)
DAILY = quark.Limit("mails", rate=1, per=DAY)
RESTARTS, WAITING, BATCH = 20, 3000, 60

mended = threading.Event()


async def charge() -> None:
    if not mended.is_set():
        raise ConnectionError("no bank")


async def work(hangs: bool = False) -> None:
    while hangs and not mended.is_set():
        await asyncio.sleep(0.1)


class Order(quark.Actor[bool]):
    @quark.job
    async def pay(self, attempts: int) -> None:
        await quark.step("charge", charge).retry(quark.Retry(attempts=attempts, pauses=(0.01, 0.2)))

    @quark.job
    async def pay_or_refund(self) -> None:
        with contextlib.suppress(quark.StepFailed):
            await quark.step("charge", charge).retry(quark.Retry(attempts=1)).undo(self._refund)

    @quark.job
    async def pack(self, number: int, hangs: bool) -> None:
        await quark.step(f"box {number}", work, hangs)

    @quark.job
    async def ask(self) -> None:
        await quark.step("ask", work, True).limit(ONE["east"])

    @quark.job
    async def wait(self, way: int) -> None:
        await quark.step("before", work)
        await quark.step("outer", self._wait, way)

    @quark.interleaved
    async def _wait(self, way: int) -> None:
        if way == 1:
            await quark.sleep("night", DAY)
        elif way == 2:
            await quark.until("approved", lambda: self.state)
        elif way == 3:
            await quark.step("mail", work).limit(DAILY)

    async def approve(self) -> None:
        self.state = True

    async def _refund(self) -> None:
        pass


class Report(quark.Actor[int]):
    max_jobs = 3

    @quark.job
    async def make(self, hangs: bool) -> None:
        await work(hangs)

    @quark.job
    async def make_later(self) -> None:
        await quark.sleep("a moment", 0.5)
        await quark.step("make", work, True)


@pytest.fixture(autouse=True)
def broken() -> Iterator[None]:
    mended.clear()
    yield
    mended.set()


@pytest.fixture
async def silo(cluster_name: str) -> AsyncIterator[quark.Silo]:
    url = f"memory://{cluster_name}"
    async with quark.Silo("a", membership=url, storage=url, actors=[Order, Report], http="127.0.0.1:0") as running:
        yield running
        mended.set()


async def problems(observer: Any) -> List[str]:
    return [problem["text"] for problem in json.loads(await observer._native.look(bridge())[0])["problems"]]


async def named(observer: Any, *patterns: str, concerning: str = r"\b(jobs?|steps?|messages?)\b") -> None:
    """Waits until these are the problems, in this order; by default, of those that concern jobs."""
    deadline = time.monotonic() + PATIENCE
    while True:
        found = [text for text in await problems(observer) if re.search(concerning, text)]
        if len(found) == len(patterns) and all(map(re.fullmatch, patterns, found)):
            return
        keep_waiting(deadline, found)
        await asyncio.sleep(0.2)


def troubled(silo: quark.Silo) -> Dict[str, float]:
    points = [point for metric in silo.metrics() if metric.name == "quark.jobs.troubled" for point in metric.points]
    return {f"{attributes['quark.actor.type']} {attributes['quark.reason']}": count for attributes, count in points}


async def test_a_step_that_keeps_failing_is_named_with_its_job_until_it_succeeds_or_the_job_ends(silo: quark.Silo) -> None:
    for ending in ("cancelled", "done"):
        job = await quark.start(silo.actor(Order, ending).pay, 1_000_000)
        await named(silo, rf'the step "charge" of the job {job.id} has failed \d+ times in a row: ConnectionError: no bank')
        assert troubled(silo) == {"Order failing": 1}
        await job.cancel() if ending == "cancelled" else mended.set()
        await named(silo)
        assert troubled(silo) == {}


async def test_a_failed_job_and_an_undo_in_doubt_are_named_also_by_the_next_silo(tmp_path: Path, cluster_name: str) -> None:
    options: Dict[str, Any] = {"membership": f"memory://{cluster_name}", "storage": f"sqlite:{tmp_path}/shop.db", "actors": [Order]}
    async with quark.Silo("a", http="127.0.0.1:0", **options) as silo:
        failed, doubtful = await quark.start(silo.actor(Order, "7").pay, 2), await quark.start(silo.actor(Order, "8").pay_or_refund)
        doubt = f'the job {doubtful.id} has a step with an unknown outcome: nobody knows whether "charge" has taken effect'
        failure = rf'the job {failed.id} has failed: ConnectionError: no bank \(in the step "charge"\)'
        await named(silo, doubt, failure)
        assert troubled(silo) == {"Order doubt": 1, "Order failed": 1}
        for command in (["status"], ["top", "--once"]):
            assert re.search(f"^{doubt}\n{failure}$", await asyncio.to_thread(printed, *command, "--via", str(silo.http_endpoint)), re.MULTILINE)
    async with quark.Silo("b", **options) as silo:
        await named(silo, doubt, failure)
        mended.set()
        for action, job in (("retry", failed), ("dismiss", doubtful)):
            await asyncio.to_thread(printed, "jobs", action, job.id, "--storage", options["storage"], "--cluster", "quark")
        await named(silo)
        assert troubled(silo) == {}


async def test_more_failed_jobs_than_a_silo_knows_by_name_are_all_counted(silo: quark.Silo) -> None:
    for number in range(30):
        await quark.start(silo.actor(Order, str(number)).pay, 1)
    await named(silo, r"the job Order:\S+ has failed \(one of 30 such jobs of Order\): ConnectionError: no bank .*")


@pytest.mark.parametrize("has_waited", [False, pytest.param(True, marks=only_deep)])
async def test_jobs_that_wait_behind_hanging_ones_are_named(silo: quark.Silo, has_waited: bool) -> None:
    for number in range(8):
        report = silo.actor(Report, str(number))
        await (quark.enqueue(report.make_later) if has_waited else quark.enqueue(report.make, True))
    await named(silo, "5 jobs of Report wait, because all max_jobs=3 slots of a silo are taken, and none has become free for a while")
    assert troubled(silo) == {"Report places": 5}
    mended.set()
    await named(silo)


async def test_a_limit_is_named_while_its_queue_grows(silo: quark.Silo) -> None:
    async def order() -> None:
        for number in range(1_000_000):
            await quark.enqueue(silo.actor(Order, str(number)).ask)
            await asyncio.sleep(0.1)

    ordering = asyncio.ensure_future(order())
    try:
        await named(silo, r"\d\d+ or more steps wait for the limit models/east, and the queue grows")
        assert list(troubled(silo)) == ["quark.limit limit"]
    finally:
        ordering.cancel()
    mended.set()
    await named(silo)


async def test_what_runs_far_longer_than_its_kind_is_shown_and_what_waits_is_not(silo: quark.Silo) -> None:
    for number in range(3):
        await silo.actor(Order, "quick").wait(0)
        await silo.actor(Order, "quick").pack(number, False)
        await silo.actor(Report, "quick").make(False)
    for way in (1, 2):
        await quark.enqueue(silo.actor(Order, f"waits {way}").wait, way)
    step, job = await quark.start(silo.actor(Order, "7").pack, 99, True), await quark.start(silo.actor(Report, "7").make, True)
    slow = r"has run for \d+ s, and usually takes up to \d+ m?s"
    await named(silo, f'the step "box 99" of the job {step.id} {slow}', f"the job {job.id} {slow}")
    assert troubled(silo) == {"Order slow": 1, "Report slow": 1}
    mended.set()
    await named(silo)


async def count_waiting(jobs: List[Any]) -> int:
    """Waits until each job waits or is done, and counts the former."""
    count = 0
    for first in range(0, len(jobs), BATCH):
        deadline, batch = time.monotonic() + PATIENCE, jobs[first : first + BATCH]
        while not {"waiting", "done"}.issuperset(statuses := await asyncio.gather(*(job.status() for job in batch))):
            keep_waiting(deadline, statuses)
            await asyncio.sleep(1)
        count += statuses.count("waiting")
    return count


def alarming_series(silo: Child) -> List[str]:
    """Returns the metrics that could raise an alert. The errors that are left out come with moves and stops."""
    address = silo.wait_for(r"the page is at (\S+)").group(1)
    with urllib.request.urlopen(f"{address}/metrics", timeout=PATIENCE) as answer:
        failures = '(?:db|rpc_server|quark_unawaited|quark_activation)_.*error_type="(?!CANCELLED|NOT_OWNER|NOT_RUNNING)'
        return re.findall(f"^(?:quark_jobs_troubled|{failures}).*", answer.read().decode(), re.MULTILINE)


@only_deep
@pytest.mark.timeout(1200)
async def test_rolling_restarts_with_waiting_jobs_raise_no_alarm(postgres_url: str) -> None:
    """Each silo has a process. Within one they would share a thread, and hold up each other's reads of the store."""
    environment = {**ENVIRONMENT, "PYTHONPATH": str(ROOT / "python-tests"), "QUARK_MEMBERSHIP": postgres_url, "QUARK_STORAGE": postgres_url}
    silos: Dict[str, Child] = {}
    alarms: Set[str] = set()
    looks = 0

    def restart(name: str) -> None:
        if name in silos:
            alarms.update(alarming_series(silos[name]))
            assert silos[name].end(signal.SIGTERM) == 0
        command = child("run", __file__, "--id", name, "--http", "127.0.0.1:0", env=environment, stderr=subprocess.STDOUT)
        silos[name] = cleanup.enter_context(command)
        silos[name].wait_for("^running ")

    async def watch() -> None:
        nonlocal looks
        while True:
            report = json.loads(await client._native.look(bridge())[0])
            alarms.update(problem["text"] for problem in report["problems"])
            alarms.update(event["text"] for event in report["events"] if event["kind"] == "error")
            looks += 1
            await asyncio.sleep(0.5)

    async with contextlib.AsyncExitStack() as cleanup:
        for name in "abc":
            restart(name)
        client = await cleanup.enter_async_context(quark.Client(membership=postgres_url, cluster=CLUSTER))
        jobs: List[Any] = []
        # Those for the limit come first and at once, because a queue that grows for long is trouble.
        ways = sorted((1 + number % 2 if number % 10 else 3 for number in range(WAITING)), reverse=True)
        for first in range(0, WAITING, BATCH):
            numbers = range(first, first + BATCH)
            jobs += await asyncio.gather(*(quark.start(client.actor(Order, str(number)).wait, ways[number]) for number in numbers))
        await count_waiting(jobs)
        await named(client, concerning="")
        watching = asyncio.ensure_future(watch())
        cleanup.callback(watching.cancel)
        for name in RESTARTS * "abc":
            await asyncio.to_thread(restart, name)
        # Trouble is named within this time.
        await asyncio.sleep(15)
        alarms.update(*map(alarming_series, silos.values()))
        assert not watching.done() and alarms == set()
        await client.actor(Order, str(ways.index(2))).approve()
        await jobs[ways.index(2)].result(timeout=PATIENCE)
        waiting = await count_waiting(jobs)
        print(f"{RESTARTS} rolling restarts of 3 silos, {waiting} jobs still wait, {looks} looks, no alarm")
        assert waiting == WAITING - 2, "one has had the limit's place, and one was approved"
