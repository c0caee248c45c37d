"""An operator finds the cause of a failure, a flood and a crash, with the commands, the page and the metrics."""

import asyncio
import json
import os
import re
import signal

import pytest

import chores
import quark
from browser import Browser
from command_for_tests import CLUSTER, gossip, on_a_terminal, printed, run, wrong
from quark.admin import Admin
from support import LIMIT
from test_command_web import REVERSE, click, in_browser, sees, until
from test_page_of_tasks import failed, gate, office_on
from workers import in_folder, worker

pytestmark = pytest.mark.one_python

ONCE = quark.Retry(attempts=1)
MODELS = quark.Limit("models", at_once=1)
#: A key with markup, and with a character that would reverse its line.
FLOODER = f"<i>acme{REVERSE}"
errors = []


@quark.task(retry=ONCE)
def translate_page(is_broken: bool = True) -> None:
    if is_broken:
        raise KeyError("text" + "x" * 400)


@quark.task
def translate() -> None:
    quark.step("page 0", translate_page).blocking()


@quark.task
def book() -> None:
    quark.until("approved", timeout=0.01).blocking()
    for number in range(7):
        quark.step(f"page {number}", translate_page, False).blocking()


@quark.task(retry=quark.Retry(attempts=9, pauses=(0.001, 0.001)))
def flaky() -> None:
    raise OSError(errors.pop(0))


@quark.task
def ask_model() -> None:
    quark.step("ask", gate.wait).limit(MODELS["east"]).blocking()


@quark.task
def export() -> None:
    """No worker has it."""


TASKS = [translate_page, translate, book, flaky, ask_model]


@pytest.fixture
def storage(tmp_path):
    return f"sqlite:{tmp_path}/jobs.db"


@pytest.fixture
def office(storage):
    with office_on(storage, TASKS) as started:
        yield started


def flood(admin):
    """Lets three jobs of one tenant and one of another wait at the limit."""
    holder = ask_model.start()
    until(lambda: [one.holders for one in admin.limits()] == [[holder.id]])
    jobs = [ask_model.using(fairness_key=key).start() for key in (FLOODER, "small", FLOODER, FLOODER)]
    until(lambda: admin.limits()[0].waiting == 4)
    return jobs


def test_an_error_begins_with_the_exception_of_a_child_and_a_cut_shows(office, storage, caplog):
    job = failed(translate.using(id=3).start())
    assert job.info().error.startswith('StepFailed: the step "page 0" has failed: JobFailed: '), "as programs know it"
    until(lambda: re.search(f"failed for good: KeyError: 'text.*{job.id}", caplog.text))
    listed = on_a_terminal("jobs", "list", "--status", "problem", "--storage", storage)
    assert re.search(r"^    KeyError: 'textx+…$", listed, re.M)
    shown = printed("jobs", "show", "translate/3", "--storage", storage)
    assert re.search(
        r"""^error +KeyError: 'textx+' \(in the job translate_page:\S+, in the step "page 0"\)$""", shown, re.M
    )
    [cause] = Admin(storage, CLUSTER).jobs().causes()
    assert (
        re.fullmatch("KeyError: 'textx+…", cause.text) and Admin(storage, CLUSTER).jobs(cause=cause.text).count() == 2
    )
    status = "status", "--membership", gossip(office.silo), "--storage", storage
    until(lambda: re.search(f"{job.id} has failed: KeyError: 'textx+…$", printed(*status), re.M))


def test_a_job_keeps_its_first_and_its_latest_failures(office, storage):
    errors[:] = "abbcdefgh"
    job = failed(flaky.start())
    shown = json.loads(printed("jobs", "show", job.id, "--json", "--storage", storage))
    earlier = [(one["attempt"], one["error"].removeprefix("OSError: ")) for one in shown["earlier_failures"]]
    assert (earlier, shown["error"]) == ([(1, "a"), (5, "d"), (6, "e"), (7, "f"), (8, "g")], "OSError: h")
    assert re.search("^1 +OSError: a$", printed("jobs", "show", job.id, "--storage", storage), re.M)


def test_commands_take_the_name_that_the_page_shows_unless_it_is_ambiguous(office, storage):
    first, second = (export.using(id="a/7", delay=3600).start() for _ in range(2))
    store = "--storage", storage
    assert printed("jobs", "list", "export/a/7", *store).count("export:a/7:") == 2
    assert (
        "has 2 such jobs" in (refusal := wrong("jobs", "cancel", "export/a/7", *store, code=2)) and first.id in refusal
    )
    assert "the newest of 2 jobs" in run("jobs", "show", "export/a/7", *store).stderr
    assert printed("jobs", "cancel", first.id, *store) == "cancelled\n"
    until(lambda: first.status() == "cancelled")
    assert printed("jobs", "signal", "export/a/7", "go", "a/7", *store) == "sent\n"
    assert printed("jobs", "cancel", "export/a/7", *store) == "cancelled\n"
    until(lambda: second.status() == "cancelled")
    assert "no job with the name export/8" in wrong("jobs", "show", "export/8", *store, code=2)
    assert "Cart/ann" in wrong("state", "show", "Cart/ann", *store, code=2)


@pytest.mark.parametrize("kind", ["sqlite", "redis", "postgres"])
def test_status_and_the_metrics_count_the_jobs_at_limits_and_name_the_keys(request, storage, kind, cluster_name):
    storage = storage if kind == "sqlite" else request.getfixturevalue(f"{kind}_url")
    options = {"membership": "gossip://127.0.0.1:0", "storage": storage, "cluster": cluster_name}
    gate.clear()
    with quark.blocking.Silo(tasks=TASKS, **options) as silo:
        request.addfinalizer(gate.set)
        admin, store = Admin(storage, cluster_name), ("--storage", storage, "--cluster", cluster_name)
        jobs = flood(admin)
        ready = [export.using(fairness_key="gone", queue=queue).start() for queue in ("big", "small")]
        export.using(fairness_key="later", delay=3600).start()

        def status(*words):
            return printed("status", "--membership", gossip(silo), *store, *words)

        report = json.loads(status("--json"))
        assert [(one["name"], one["waiting"]) for one in report["job_limits"]] == [("models/east", 4)]
        keys = [(one["key"], one["task"], one["ready"], one["at_limits"]) for one in report["fairness_keys"]]
        assert keys == [(FLOODER, "ask_model", 0, 3), ("gone", "export", 2, 0), ("small", "ask_model", 0, 1)]
        assert all(0 < one["waited"] < 600 for one in (*report["job_limits"], *report["fairness_keys"]))

        assert {job.id for job in admin.jobs(fairness_key="gone")} == {job.id for job in ready}
        assert jobs[0].info().fairness_key == FLOODER
        for job in ready:
            admin.forget(job)
        texts = (
            status(),
            printed("jobs", "list", "--fairness-key", FLOODER, *store),
            printed("jobs", "show", jobs[0].id, *store),
        )
        assert re.search(r"^models/east +4 +\d+ s$", texts[0], re.M) and "gone" not in texts[0]
        assert (
            all("<i>acme\\u202e" in text and REVERSE not in text for text in texts)
            and texts[1].count("ask_model:") == 3
        )

        metrics = until(
            lambda: (
                'quark_jobs_backlog{quark_limit="models",quark_reason="limit"} 4' in (text := silo.metrics_text())
                and text
            )
        )
        assert 'quark_jobs_backlog_age_seconds{quark_limit="models"' in metrics and not re.search("acme|east", metrics)
        assert re.search(r'^quark_jobs_backlog{quark_actor_type="book",.*quark_reason="worker"} 0$', metrics, re.M)
        gate.set()
        [job.result(LIMIT) for job in jobs]


async def test_a_run_that_ends_to_wait_is_no_error_in_the_metrics(quark_cluster):
    @quark.task
    async def approval() -> None:
        await quark.until("approved")

    async with quark_cluster.silo("a", tasks=[approval]) as silo:
        await approval.astart()
        await quark_cluster.advance(hours=1)
        [served] = [metric for metric in silo.metrics() if metric.name == "rpc.server.call.duration"]
        assert [attributes.get("error.type") for attributes, _ in served.points] == [None]


def test_all_commands_take_the_store_and_after_crashes_status_names_the_jobs_of_each_worker(tmp_path, monkeypatch):
    def crashes():
        report = json.loads(run("status", "--json", *store).stdout)
        return sorted((one["job_ids"] for one in report["problems"] if one["kind"] == "crash"), key=len)

    with in_folder(tmp_path, monkeypatch):
        store = "--storage", os.environ["QUARK_STORAGE"]
        (elsewhere := tmp_path / "elsewhere").mkdir()
        with worker() as first:
            admin = Admin()
            for words in (["status"], ["actors"], ["top", "--once"], ["ring"], ["call", "pid"]):
                assert printed(*words, *store, cwd=elsewhere)
            poison, bystander = chores.waits_for_file.start("never"), chores.waits_for_file.start("go")
            until(lambda: admin.jobs(status="running").count() == 2)
            assert crashes() == []
            first.end(signal.SIGKILL)
        assert crashes() == [sorted([poison.id, bystander.id])]
        (tmp_path / "go").touch()
        with worker() as second:
            bystander.result(LIMIT)
            until(lambda: poison.info().attempts == 1 and poison.status() == "running")
            assert crashes() == [sorted([poison.id, bystander.id])], "it has taken both over"
            second.end(signal.SIGKILL)
        text = run("status", *store).stdout
        assert f"and was running 1 job: {poison.id} (in 2 crashes)" in text and "advertise" not in text
    assert "storage" in wrong("status", "--storage", "nonsense:", code=2, cwd=elsewhere)


def test_status_counts_the_crashes_of_a_job_that_waits_to_run_alone(tmp_path, monkeypatch):
    def crashes():
        report = json.loads(run("status", "--json", "--storage", os.environ["QUARK_STORAGE"]).stdout)
        return [one["text"] for one in report["problems"] if one["kind"] == "crash"]

    def statuses_after(crashed):
        return sorted(info.status for info in (job.info() for job in jobs) if info.attempts == crashed)

    with in_folder(tmp_path, monkeypatch):
        jobs = [chores.waits_for_file.start("go") for _ in range(2)]
        for crashed in (0, 1):
            with worker("--id", f"worker-{crashed}") as one:
                until(lambda crashed=crashed: statuses_after(crashed) == ["running", "running"])
                one.end(signal.SIGKILL)
        with worker():
            until(lambda: statuses_after(2) == ["queued", "running"])
            names = ", ".join(sorted(f"{job.id} (in 2 crashes)" for job in jobs))
            assert crashes() == [f"has crashed while it was running 2 jobs: {names}"] * 2
            (tmp_path / "go").touch()


def test_the_report_of_a_finished_action_leaves_the_page(storage, monkeypatch):
    from quark._command.web import operations
    from quark._command.web.queries import Query

    with quark.blocking.Silo(membership="memory://actions", storage=storage, cluster=CLUSTER, tasks=TASKS):
        failed(translate_page.start())
    monkeypatch.setattr(operations, "_SHOWN_IF_WHOLE", 0)
    page = operations.Operations(Admin(storage, CLUSTER))
    page.changes["act"](Query({"action": "dismiss"}))
    until(
        lambda: (
            [(one["done"], one["is_running"]) for one in page.views["runs"](Query({}))["runs"].values()] == [(1, False)]
        )
    )
    assert page.views["runs"](Query({})) == {"runs": {}}


@in_browser
async def test_in_a_browser_a_flood_leads_to_its_tenant_and_a_failure_to_its_exception(office, storage, tmp_path):
    def prepare():
        errors[:] = "abbbbbbbb"
        done = book.using(id=1).start()
        done.result(LIMIT)
        failed(translate.using(id=3).start()), failed(flaky.using(id=4).start())
        flood(Admin(storage, CLUSTER))
        return done

    def row(first_cell):
        rows = "[...document.querySelectorAll('main tr')]"
        return f"{rows}.find(row => row.cells[0].innerText == {json.dumps(first_cell)})?.cells"

    done = await asyncio.to_thread(prepare)
    async with Browser(tmp_path / "browser") as browser:
        tab = await browser.open(office.link)
        await tab.until(f"{row('models/east')}?.[1].innerText == '4'")
        await tab.until(f"{row('translate_page')}?.[5].innerText == '1' && {row('translate_page')}[6].innerText == '0'")
        await tab.until("document.querySelector('#problems')?.innerText.includes('1 of flaky, 1 of translate')")
        await click(tab, "#problems summary", "Jobs have failed")
        assert (
            await tab.value("getComputedStyle(document.querySelector('#problems [open] summary'), '::after').content")
            == "none"
        )
        assert re.search("^KeyError: 'textx+…$", await tab.value("document.querySelector('.jobs').innerText"), re.M)
        await click(tab, "main td a", "<i>acme")
        await tab.until(
            "document.querySelector('[name=fairness_key]') && document.querySelectorAll('.jobs tr').length == 4"
        )
        await click(tab, "main td a", "ask_model/")
        await tab.until("document.querySelector('main dl')?.innerText.includes('<i>acme\\\\u202e')")
        assert not await tab.value("!!document.querySelector('main i')")

        await click(tab, "nav a", "Overview")
        await click(tab, "main td a", "flaky/4")
        await sees(tab, "attempt 1: OSError: a")

        await tab.enter(done.id)
        await sees(tab, "7 children")
        assert await tab.value("document.querySelector('#timeline .status.timeout').innerText") == "timed out"
        await click(tab, "#timeline a", "show each")
        await tab.until("document.querySelectorAll('#timeline a[title^=translate_page]').length == 7")


def test_the_failures_of_a_step_and_of_a_child_are_counted_and_have_one_cause(storage):
    def refund() -> None:
        raise ConnectionError("no bank")

    thrice = quark.Retry(attempts=3, pauses=(0.01, 0.01))
    child = quark.task(name="refund_in_child", retry=thrice)(refund)

    @quark.task(retry=thrice)
    def refund_all(name: str) -> None:
        quark.step(name, child if name == "bob" else refund).blocking()

    with office_on(storage, [child, refund_all]):
        for name in ("ann", "bob"):
            shown = printed("jobs", "show", failed(refund_all.start(name)).id, "--storage", storage)
            assert re.search(rf"^{name} +failed .* 3 +ConnectionError", shown, re.M), shown
    assert [cause[:2] for cause in Admin(storage, CLUSTER).jobs(refund_all).causes()] == [
        ("ConnectionError: no bank", 2)
    ]
