"""What the page, `Admin`, `quark status` and `quark jobs` tell those who run tasks."""

import asyncio
import contextlib
import json
import os
import re
import threading
import time

import psycopg
import pydantic
import pytest

import chores
import quark
from browser import Browser
from command_for_tests import CLUSTER, child, gossip, on_a_terminal, printed, run
from quark.admin import Admin, Queue
from support import LIMIT, own_postgres
from test_command_web import REVERSE, Shop, ask, click, in_browser, sees, until
from workers import POOL, in_folder, worker

pytestmark = pytest.mark.one_python

ONCE = quark.Retry(attempts=1)
#: Lets the extracts end.
gate = threading.Event()
addresses = {}


@quark.task(queue="big")
def extract(name: str) -> None:
    quark.current_job().report({"done": 3, "total": 9})
    gate.wait()


def address_of(user: str) -> str:
    local_variable = "not for the page"  # noqa: F841
    return addresses[user]


@quark.task(retry=ONCE)
def invite(user: str, password: pydantic.SecretStr = pydantic.SecretStr("")) -> str:  # noqa: B008
    return address_of(user)


@quark.task(retry=quark.Retry(pauses=(3600, 3600)))
def sync(user: str) -> None:
    if user == "polite":
        raise quark.RetryLater(3600)
    address_of(user)


@quark.task(retry=ONCE)
def onboard(user: str) -> None:
    quark.step("render", time.sleep, 0.05).blocking()
    quark.step("send", address_of, user).blocking()


@quark.task(retry=ONCE)
def hire(user: str) -> None:
    quark.step("offer", str).undo(extract, "withdrawn").blocking()
    quark.until("approved").blocking()
    address_of(user)


TASKS = [extract, invite, sync, onboard]


@contextlib.contextmanager
def office_on(storage, tasks=TASKS):
    """A worker with two slots, and the page."""
    gate.clear()
    addresses.clear()
    options = {"cluster": CLUSTER, "storage": storage, "tasks": tasks, "max_tasks": 2}
    with (
        quark.blocking.Silo("a", membership="gossip://127.0.0.1:0", **options) as silo,
        child("web", "--listen", "127.0.0.1:0", "--membership", gossip(silo), "--storage", storage) as web,
    ):
        try:
            yield Shop(silo, web)
        finally:
            gate.set()


@pytest.fixture
def storage(tmp_path):
    return f"sqlite:{tmp_path}/jobs.db"


@pytest.fixture
def office(storage):
    with office_on(storage) as started:
        yield started


def failed(job):
    with pytest.raises(quark.JobFailed):
        job.result(LIMIT)
    return job


def test_admin_status_and_the_page_have_the_same_queues_and_workers(office, storage):
    running = [extract.start("a"), extract.using(queue="urgent").start("b")]
    until(lambda: all(job.info().progress for job in running))
    ready = [extract.start("c"), extract.start("d"), invite.using(queue="urgent").start("e")]
    extract.using(delay=3600).start("later")
    admin = Admin(storage, CLUSTER)
    expected = [
        Queue("big", 2, None, 1, 0, ("a",)),
        Queue("default", 0, None, 0, 0, ("a",)),
        Queue("urgent", 1, None, 1, 0, ("a",)),
    ]

    def without_ages(queues):
        assert [queue["waited"] is not None for queue in queues] == [True, False, True]
        return [Queue(**{**queue, "waited": None, "workers": tuple(queue["workers"])}) for queue in queues]

    environment = {"QUARK_MEMBERSHIP": gossip(office.silo), "QUARK_STORAGE": storage}
    status = json.loads(printed("status", "--json", env=environment))
    assert without_ages(status["job_queues"]) == expected
    until(lambda: without_ages(office.get("queues")["queues"]) == expected)
    until(lambda: without_ages([queue._asdict() for queue in admin.queues()]) == expected)
    [one] = admin.workers()
    assert one[:-1] == ("a", quark.__version__, "active", "healthy", ("big", "default"), True, "thread", 2, 2)
    assert {job[:3] for job in one.jobs} == {(running[0].id, "extract", "big"), (running[1].id, "extract", "urgent")}
    text = printed("status", env=environment)
    assert re.search(r"^big +2 +\d+ s +1 +0 +1$", text, re.M) and re.search(
        r"^a +all +thread +\S+ +2 of 2 +extract, ", text, re.M
    )

    assert {job.id for job in admin.jobs(queue="urgent")} == {running[1].id, ready[2].id}
    assert (ready[2].info().queue, ready[0].info().queue) == ("urgent", None)
    assert office.get("found", queue="big", status="queued")["count"] == 3 and admin.jobs(queue="default").count() == 0
    assert printed("jobs", "list", "--queue", "big", "--storage", storage).count("extract:") == 4


def test_a_worker_is_found_through_its_store_and_its_queues_outlast_it(tmp_path, monkeypatch):
    with in_folder(tmp_path, monkeypatch):
        with worker(*POOL, "--max-tasks", "1", "--queue", "default"):
            [one] = Admin().workers()
            assert (one.pool, one.queues, one.takes_all, one.slots, one.jobs) == ("process", ("default",), False, 1, ())
        with quark.blocking.Silo(
            membership="memory://once", storage=os.environ["QUARK_STORAGE"], cluster=CLUSTER, tasks=[extract]
        ):
            until(lambda: Admin()._native.task_queues().get("extract") == "big")
        extract.start("a"), chores.pid.start()
        assert Admin().workers() == []
        assert [(queue.name, queue.ready, queue.workers) for queue in Admin().queues()] == [
            ("big", 1, ()),
            ("default", 1, ()),
        ]
        assert re.search(r"^big +1 ", run("status", env={"QUARK_STORAGE": os.environ["QUARK_STORAGE"]}).stdout, re.M)


@pytest.mark.parametrize("kind", ["sqlite", "redis", "postgres"])
def test_the_chart_counts_each_job_once_in_its_minute(request, storage, kind, cluster_name):
    storage = storage if kind == "sqlite" else request.getfixturevalue(f"{kind}_url")
    addresses["ann"] = "ann@example.org"
    with quark.blocking.Silo(membership=f"memory://{cluster_name}", storage=storage, cluster=cluster_name, tasks=TASKS):
        catalog, jobs = quark._quark.Catalog(quark._quark.Store(storage, cluster_name)), []
        for more in (20, 1):
            done = [invite.start("ann") for _ in range(more)] + [sync.start("ann")]
            jobs += [*done, failed(invite.start("nobody"))]
            [job.result(LIMIT) for job in done]
            expected = {}
            for info in (job.info() for job in jobs):
                minute = str(int(info.ended.timestamp()) // 60 * 60_000)
                expected.setdefault(minute, {"done": 0, "failed": 0})[info.status] += 1
            assert [json.loads(catalog.chart(span))["minutes"] for span in (3600, 86_400)] == [expected] * 2


def test_the_chart_remembers_the_past_and_leaves_out_what_is_older_than_its_span(postgres_url, cluster_name):
    with server_with_ended_jobs(postgres_url, cluster_name, 1440, seconds_apart=60) as server:
        catalog = quark._quark.Catalog(quark._quark.Store(postgres_url, cluster_name))

        def done(span):
            chart = until(
                lambda: (
                    (found := json.loads(catalog.chart(span)))["counted_since"] <= found["now"] - 1000 * span and found
                )
            )
            return [minute["done"] for minute in chart["minutes"].values()]

        assert set(done(3600)) == {1} and len(done(3600)) in (59, 60) and len(done(86_400)) in (1439, 1440)
        server.execute("DELETE FROM quark.job WHERE cluster = %s", [cluster_name])
        assert len(done(3600)) in (59, 60)


def test_a_failed_job_has_its_traceback_context_and_the_durations_of_its_steps(office, storage):
    job = failed(onboard.using(context={"request": "r7"}).start("bob"))
    story = office.get("job", id=job.id)
    assert story["traceback"].endswith("KeyError: 'bob'\n") and "return addresses[user]" in story["traceback"]
    assert "not for the page" not in story["traceback"] and story["context"] == job.info().context == {"request": "r7"}
    render = job.steps()[0]
    assert (render.ended - render.began).total_seconds() >= 0.04 and story["duration"] >= 0.04
    shown = printed("jobs", "show", job.id, "--storage", storage)
    assert ", in address_of\n" in shown and '{"request": "r7"}' in shown

    addresses["bob"] = "bob@example.org"
    assert office.post("retry-job", id=job.id)[0] == 200
    until(lambda: job.status() == "done")
    assert office.get("job", id=job.id)["traceback"] is None
    assert ask(office.address, "/store/chart?span=week", X_Quark_Token=office.token)[0] == 400


async def test_a_traceback_is_limited_quotes_no_secret_and_belongs_to_the_last_failure(storage, cluster_name):
    @quark.task(retry=ONCE)
    def long() -> None:
        raise ValueError("x" * 100_000)

    class Login(pydantic.BaseModel):
        password: pydantic.SecretStr
        port: int

    @quark.task(retry=ONCE)
    def unfit() -> None:
        secret = "".join(["s3", "cret"])
        quark.step("read", lambda: {"password": secret}).returns(Login).blocking()

    @quark.task(retry=quark.Retry(attempts=2, pauses=(0.01, 0.01)), attempt_timeout=0.5)
    async def hangs() -> None:
        await asyncio.sleep(3600 / (quark.current_job().attempt - 1))

    async with quark.Silo(membership=f"memory://{cluster_name}", storage=storage, tasks=[long, unfit, hangs]):
        jobs = [await task.astart() for task in (long, unfit, hangs)]
        await asyncio.gather(*(job.result(LIMIT) for job in jobs), return_exceptions=True)
    catalog = quark._quark.Catalog(quark._quark.Store(storage, "quark"))
    of_long, of_unfit, of_hangs = (catalog.story(job.id)[1]["traceback"] for job in jobs)
    assert ", in long\n" in of_long and len(of_long) < 16_500 and "bytes left out" in of_long
    assert "cannot be stored" in (story := repr(catalog.story(jobs[1].id))) and "s3cret" not in story
    assert of_unfit is of_hangs is None


def test_a_list_has_arguments_attempts_and_backoffs_and_stops_on_a_terminal(office, storage):
    secret = failed(invite.start(f"<i>\x1b[31m{REVERSE}", pydantic.SecretStr("s3cret")))
    backoff, polite, running = sync.start("bob"), sync.start("polite"), extract.start("books")
    until(lambda: backoff.info().retry_at and polite.info().retry_at and running.info().progress)
    listed = {job["id"]: job for job in office.get("jobs")["jobs"]}
    facts = [
        [listed[job.id][name] for name in ("status", "arguments", "attempt", "progress", "error")]
        for job in (backoff, polite, running)
    ]
    assert facts == [
        ["waiting", '["bob"]', 1, "", "KeyError: 'bob'"],
        ["waiting", '["polite"]', 1, "", None],
        ["running", '["books"]', 1, '{"done":3,"total":9}', None],
    ]
    as_json = [json.loads(line) for line in printed("jobs", "list", "--json", "--storage", storage).splitlines()]
    assert {job["id"]: job["arguments"] for job in as_json} == {id: job["arguments"] for id, job in listed.items()}
    texts = [printed("jobs", "list", "--storage", storage), on_a_terminal("jobs", "list", "--storage", storage)]
    for text in texts:
        assert secret.id in text and '"books"' in text and '"done":3' in text and "its next attempt, due at" in text
    assert not any(part in text for text in (*texts, json.dumps(listed)) for part in ("s3cret", "\x1b", REVERSE))

    addresses["bob"] = "bob@example.org"
    assert office.post("end-wait", subject=backoff.id)[0] == 200
    backoff.result(LIMIT)
    assert office.get("job", id=backoff.id)["attempt"] == 2

    newest = [invite.using(delay=3600).start(str(number)) for number in range(21)][-1]
    for filters in ((), ("--status", "queued")):
        text = on_a_terminal("jobs", "list", *filters, "--storage", storage)
        assert text.count("invite:") == 20 and newest.id in text and "--all lists all" in text
    assert on_a_terminal("jobs", "list", "--all", "--storage", storage).count("invite:") == 22


async def test_a_job_that_waits_in_memory_for_long_is_listed_as_waiting(storage, cluster_name):
    has_signal = asyncio.Event()

    @quark.task
    async def approve() -> None:
        beside = asyncio.ensure_future(asyncio.sleep(3600))  # It keeps the job from being suspended.
        await quark.until("approved")
        beside.cancel()
        await has_signal.wait()

    def listed():
        return [(job.status, job.waits_for) for job in Admin(storage, "quark").jobs()]

    async with quark.Silo(membership=f"memory://{cluster_name}", storage=storage, tasks=[approve]):
        job = await approve.astart()
        await asyncio.to_thread(until, lambda: listed() == [("waiting", "approved")])
        assert Admin(storage, "quark").jobs(status="running").count() == 1, "it still has its claim"
        await job.signal("approved")
        await asyncio.to_thread(until, lambda: listed() == [("running", None)])
        has_signal.set()
        await job.result(LIMIT)


def test_a_cron_reminder_of_an_actor_has_its_last_run(storage, cluster_name):
    class Report(quark.Actor[int]):
        def set(self) -> None:
            self.remind("_due", cron="* * * * * *")
            self.remind("_send", every=1)

        def _due(self) -> None:
            pass

        @quark.job
        def _send(self) -> None:
            pass

    with quark.blocking.Silo(membership=f"memory://{cluster_name}", storage=storage, actors=[Report]) as silo:
        silo.actor(Report, "ann").set()
        until(lambda: [one.last is not None for one in Admin(storage, "quark").schedules()] == [True, True])


def test_the_log_advises_no_retry_of_a_job_that_has_sent_compensations(tmp_path, monkeypatch):
    with in_folder(tmp_path, monkeypatch), worker() as one:
        job = chores.is_refunded.start()
        one.wait_for(f"is_refunded .* cannot be retried; quark jobs show {job.id} says what to do")
        assert "quark jobs retry" not in one.text
        assert "run-again" in printed("jobs", "show", job.id, "--storage", os.environ["QUARK_STORAGE"])


@in_browser
async def test_in_a_browser_a_growing_queue_leads_to_the_line_of_a_failure_which_is_retried(office, tmp_path):
    user = f"<i>{REVERSE}"
    job = await asyncio.to_thread(lambda: failed(invite.using(context={"tenant": user}).start(user)))
    queue = "[...document.querySelectorAll('main tr')].find(row => row.cells[0].innerText == 'big')?.cells"
    async with Browser(tmp_path / "browser") as browser:
        tab = await browser.open(office.link)
        for count, ready in ((3, 1), (4, 5)):
            await asyncio.gather(*(extract.astart("books") for _ in range(count)))
            await tab.until(f"{queue}?.[1].innerText == '{ready}' && {queue}[3].innerText.includes('2 busy, 0 free')")
        await sees(tab, "Jobs have failed")
        assert await tab.value("document.querySelectorAll('#chart .failed').length") == 1
        assert not re.search("Messages|requests/s", await tab.value("document.body.innerText"))
        await click(tab, "nav a", "Workers")
        await click(tab, "main td a", "extract/")
        await tab.until("document.querySelector('main progress')?.value == 3")
        await click(tab, "nav a", "Overview")
        await click(tab, "main td a", "invite/")
        await tab.until("document.querySelector('#traceback')?.innerText.includes('return addresses[user]')")
        assert REVERSE not in await tab.value("document.querySelector('main').innerHTML")
        assert not await tab.value("!!document.querySelector('main i')")
        addresses[user] = "ann@example.org"
        gate.set()
        await click(tab, "main button", "Retry")
        await click(tab, "#confirm")
        await sees(tab, '"ann@example.org"')
        assert await asyncio.to_thread(job.status) == "done"

        backoff = await sync.astart("eve")
        await click(tab, "nav a", "Jobs")
        await sees(tab, "KeyError: 'eve'")
        addresses["eve"] = "eve@example.org"
        await click(tab, "main td button", "Run now")
        await click(tab, "#confirm")
        await backoff.result(LIMIT)


@quark.task(retry=ONCE)
def invite_all(users: list[str]) -> None:
    for user in users:
        quark.step(user, invite, user).blocking()


#: The words of the arguments that stand on two lines.
BROKEN_WORDS = """[...document.querySelectorAll('td.arguments code')]
    .flatMap(code => [...code.childNodes]).filter(node => node.data)
    .flatMap(node => [...node.data.matchAll(/\\w+/g)].filter(({ 0: word, index }) => {
        const range = new Range();
        range.setStart(node, index), range.setEnd(node, index + word.length);
        return range.getClientRects().length > 1;
    }).map(([word]) => word))"""


@in_browser
async def test_in_a_browser_children_fold_under_their_parent_and_count_as_one_problem(storage, tmp_path):
    users = ["annabella", "bartholomew", "christopher", "dorothea", "engelbert", "friederike", "gwendolyn"]
    rows = "document.querySelectorAll('.jobs td:first-child').length"
    with office_on(storage, [invite, invite_all]) as office:
        addresses.update(dict.fromkeys(users[:-1], "an address"))
        await asyncio.to_thread(lambda: failed(invite_all.start(users)))
        async with Browser(tmp_path / "browser") as browser:
            tab = await browser.open(office.link)
            await tab.command(
                "Emulation.setDeviceMetricsOverride", width=1280, height=900, deviceScaleFactor=1, mobile=False
            )
            await sees(tab, "gwendolyn")
            assert await tab.value(BROKEN_WORDS) == []
            assert await tab.value("document.querySelector('.total.bad').innerText") == "1"
            await click(tab, "nav a", "Jobs")
            await sees(tab, "children here: 6 done, 1 failed")
            assert await tab.value(rows) == 1
            await click(tab, "button.fold")
            await tab.until(f"{rows} == 8")
            await click(tab, "button.fold")
            await click(tab, "main nav a", "done")
            await tab.until(f"location.hash == drawnAddress && {rows} == 1 && !document.querySelector('td.arguments')")
            await tab.value("location.hash = '#/jobs?type=invite'")
            await tab.until(f"{rows} == 7")


def failed_after_approval():
    gate.set()
    job = hire.start("ann")
    job.signal("approved")
    failed(job)
    until(lambda: not Admin(os.environ["QUARK_STORAGE"], CLUSTER).jobs(status="open").count())
    return job


@in_browser
async def test_in_a_browser_running_again_names_the_signals_and_may_leave_them_out(storage, tmp_path, monkeypatch):
    monkeypatch.setenv("QUARK_STORAGE", storage)
    with office_on(storage, [hire, extract]) as office:
        job = await asyncio.to_thread(failed_after_approval)
        async with Browser(tmp_path / "browser") as browser:
            tab = await browser.open(office.link)
            await click(tab, "main td a", "hire/")
            await click(tab, "main button", "Run again")
            await tab.until("document.querySelector('dialog code')?.innerText == 'approved'")
            await click(tab, "dialog input[name=without_signals]")
            await click(tab, "#confirm")
            await sees(tab, "run again as")
        again = hire.job((await asyncio.to_thread(job.info)).run_again_as)
        await asyncio.to_thread(until, lambda: again.info().waits_for == "approved")


@contextlib.contextmanager
def server_with_ended_jobs(url, cluster, count, seconds_apart):
    """Copies one job that is done into the past."""
    addresses["ann"] = "ann@example.org"
    with quark.blocking.Silo(membership=f"memory://{cluster}", storage=url, cluster=cluster, tasks=[invite]):
        invite.start("ann").result(LIMIT)
    with psycopg.connect(url, autocommit=True) as connection:
        listing = (
            "SELECT array_agg(attname::text) FROM pg_attribute WHERE attrelid = 'quark.job'::regclass AND attnum > 0"
        )
        columns = connection.execute(f"{listing} AND attgenerated = '' AND NOT attisdropped").fetchone()[0]
        own = {"job": "decode(md5(n::text), 'hex')", "id": "n::text", "number": "number + n", "journal": "-n"}
        own["is_plain"] = "false"
        own.update({time: f"{time} - (n * {1000 * seconds_apart})::int8" for time in ("sent", "began", "ended")})
        values = ", ".join(own.get(column, column) for column in columns)
        copies = f"SELECT {values} FROM quark.job, generate_series(1, %s::int8) n WHERE cluster = %s"
        connection.execute(f"INSERT INTO quark.job ({', '.join(columns)}) {copies}", [count, cluster])
        connection.execute("DELETE FROM quark.job WHERE cluster = %s AND coalesce(journal, number) > 0", [cluster])
        yield connection


@pytest.mark.skipif(not os.environ.get("QUARK_TEST_DEEP"), reason="only with --deep")
@pytest.mark.timeout(900)
def test_an_open_page_reads_as_little_beside_a_million_jobs_as_beside_100_000():
    """Prints the buffers that PostgreSQL has read for each look of the first screen."""
    views = [
        ("totals", {}),
        ("jobs", {"status": "problem", "most": 5}),
        ("paused", {}),
        ("queues", {}),
        ("chart", {"span": "day"}),
    ]

    def buffers_of_a_look(count):
        with (
            own_postgres("--counting") as url,
            server_with_ended_jobs(url, CLUSTER, count, seconds_apart=80_000 / count) as server,
        ):
            server.execute("CREATE EXTENSION pg_stat_statements")
            server.execute("VACUUM ANALYZE quark.job")
            with child("web", "--listen", "127.0.0.1:0", "--membership", url, "--storage", url) as web:
                page = Shop(None, web)
                while (chart := page.get("chart", span="day"))["counted_since"] > chart["now"] - 86_400_000:
                    pass
                assert sum(minute["done"] for minute in chart["minutes"].values()) == count
                assert page.get("totals")["types"]["invite"]["done"] == count
                server.execute("SELECT pg_stat_statements_reset()")
                for _ in range(looks := 35):
                    time.sleep(2)  # As the page does.
                    [page.get(view, **parameters) for view, parameters in views]
                read = "SELECT sum(shared_blks_hit + shared_blks_read) FROM pg_stat_statements"
                return int(server.execute(f"{read} WHERE query ~ '^SELECT (answer|quark)'").fetchone()[0]) / looks

    small, large = map(buffers_of_a_look, (100_000, 1_000_000))
    print(f"\nbuffers for each look: {small:.0f} beside 100,000 finished jobs, {large:.0f} beside a million")
    assert large <= 1.5 * small
