"""Tasks with real processes: `quark run`, the programs that start them, and the other commands."""

import contextlib
import json
import re
import signal
import sqlite3
import subprocess
import sys
import time
from datetime import datetime, timedelta
from pathlib import Path

import pytest

from command_for_tests import ENVIRONMENT, Child, child, printed, run, wrong
from support import LIMIT
from time_limits import keep_waiting

HELLO = """\
import os, quark

@quark.task
async def welcome(name: str) -> str:
    await quark.step("greet", print, "hello", name, flush=True)
    await quark.sleep("pause", 2)
    return f"{name} is on board"

@quark.task(queue="billing")
async def approve(amount: int, extra: int = 0) -> int:
    return amount + extra + await quark.until("more")

@quark.task
def pid() -> int:
    return os.getpid()

if __name__ == "__main__":
    print(welcome.start("Ann").result())
"""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "hello.py").write_text(HELLO)
    return tmp_path


@contextlib.contextmanager
def worker(*arguments, cwd=None, **variables):
    with child(
        "run", "hello", *arguments, stderr=subprocess.STDOUT, env={**ENVIRONMENT, **variables}, cwd=cwd
    ) as started:
        started.wait_for("^running ")
        yield started


def python(code, **variables):
    command = [sys.executable, "-c", f"from hello import *\n{code}"]
    return subprocess.run(command, capture_output=True, text=True, timeout=LIMIT, env={**ENVIRONMENT, **variables})


def test_the_first_program_goes_through_a_kill():
    assert "in QUARK_STORAGE" in python("welcome.start('Ann')").stderr
    with worker() as first, contextlib.closing(Child("hello.py", command=[sys.executable])) as program:
        first.wait_for("^hello Ann")
        [job] = [json.loads(line) for line in printed("jobs", "list", "--json").splitlines()]
        end = time.monotonic() + LIMIT
        while "pause" not in printed("jobs", "show", job["id"]):
            keep_waiting(end, "the step is stored")
        first.end(signal.SIGKILL)
        with worker() as second:
            program.wait_for("^Ann is on board")
            assert "hello Ann" not in second.text


def test_a_start_that_has_returned_is_kept_without_a_worker_also_around_a_fork():
    with worker():
        pass
    code = "a = pid.start()\nchild = os.fork()\nprint(pid.start().id, a.status(), flush=True)\n"
    code += "child and os.wait()\nos._exit(0)"
    ended = python(code)
    assert ended.stdout.count("queued") == 2, ended
    assert ended.stderr.count("no worker has .quark/states.db open") == 1
    with worker() as running:
        for line in ended.stdout.splitlines():
            assert python(f"print(pid.job({line.split()[0]!r}).result())").stdout == f"{running.process.pid}\n"


def test_commands_start_show_and_signal_tasks_and_name_those_without_a_worker():
    with worker("--queue", "default") as first:
        first.wait_for("^running welcome, pid; jobs are in")
        assert printed("call", "pid") == f"{first.process.pid}\n"
        assert "--task" in wrong("call", "unknown", "5", code=2)
        job = printed("call", "--task", "approve", "5", "extra=1", "--priority", "7", "--enqueue").strip()
        late = printed("call", "welcome", "Bob", "--delay", "3600", "--enqueue").strip()
        assert "priority  7" in printed("jobs", "show", job) and "due  " in printed("jobs", "show", late)
        end = time.monotonic() + 2 * LIMIT
        while '1 job of approve waits in the queue "billing", which no worker takes' not in (
            status := run("status").stdout
        ):
            keep_waiting(end, status)
        assert printed("jobs", "signal", job, "more", "10") == "sent\n"
        with worker("--queue", "billing", "--max-tasks", "1"):
            assert python(f"print(approve.job({job!r}).result())").stdout == "16\n"
            assert "result    16\n" in printed("jobs", "show", job)
        assert "has ended as done" in wrong("jobs", "signal", job, "more", code=2)


def test_a_list_shows_arguments_as_a_call_has_them():
    with worker():
        python("late = approve.using(delay=3600); late.start(5, extra=1); late.start(amount=6); late.start(7, 2)")
        calls = re.findall(r"\(.*\)", printed("jobs", "list"))
    assert sorted(calls) == ["(5, extra=1)", "(7, 2)", "(amount=6)"]


def test_a_worker_takes_a_queue_that_only_starts_name_and_an_export_keeps_that(folder):
    first = {"QUARK_STORAGE": f"sqlite:{folder}/first.db"}
    job = python("print(pid.using(queue='big', fairness_key='ann').start().id)", **first).stdout.strip()
    exported = run("state", "export", env=first).stdout
    moved = {"QUARK_STORAGE": f"sqlite:{folder}/moved.db"}
    assert run("state", "import", input=exported, env=moved).returncode == 0
    with contextlib.closing(sqlite3.connect(folder / "moved.db")) as file:
        assert file.execute("SELECT queue, fairness_key FROM job").fetchall() == [("big", "ann")]
    with worker("--queue", "big", "--pool", "process", "--max-tasks", "1", **moved) as big:
        big.wait_for("^running the queue big; jobs are in")
        assert int(python(f"print(pid.job({job!r}).result())", **moved).stdout) != big.process.pid
    assert 'no task has the queue "big"' in big.text and "the tasks have billing, default" in big.text


def test_a_misspelt_value_of_a_signal_is_refused_and_a_misspelt_name_is_told():
    with worker():
        job = printed("call", "--task", "approve", "5", "--enqueue").strip()
        end = time.monotonic() + LIMIT
        while "more" not in printed("jobs", "show", job):
            keep_waiting(end, "the wait is stored")
        for value in ("False", "None", "“false”", "'true'", "{'ok': False}"):
            assert "is not JSON" in wrong("jobs", "signal", job, "more", value, code=2)
        misspelt = run("jobs", "signal", job, "more ", '"False"')
        assert misspelt.stdout == "sent\n" and "waits for 'more', not for 'more '" in misspelt.stderr
        right = run("jobs", "signal", job, "more", "1")
        assert (right.stdout, right.stderr) == ("sent\n", "")


def test_a_call_does_not_pass_the_false_of_python_as_a_true_string(folder):
    with (folder / "hello.py").open("a") as source:
        source.write(
            "@quark.task\ndef purge(tags: dict[str, int] = {'a, b': 1}, reason: str = '', for_real=False):\n"
            "    return [reason, for_real]\n"
        )
    with worker():
        for words in (["for_real=False"], ["for_real=True"], ["{}", "why", "None"]):
            assert "write true, false or null" in wrong("call", "purge", *words, code=2)
        assert (
            printed("call", "purge", "{}", "False", "false")
            == printed("call", "purge", "reason=False")
            == '["False",false]\n'
        )
        (folder / "yes.json").write_text("true\n")
        assert printed("call", "purge", "{}", "[1,]", "@yes.json") == '["[1,]",true]\n'


def test_spaces_around_an_id_a_type_or_a_filter_are_dropped_or_named():
    with worker():
        job = printed("call", "--task", "approve", "5", "--enqueue").strip()
    assert job in printed("jobs", "show", f" {job} ")
    assert job in printed("jobs", "list", " approve ", "--method", "run ", "--status", " open", "--since", "1h ")
    assert "--argument '5 ' begins or ends with a space" in run("jobs", "list", "--argument", "5 ").stderr


def test_a_filter_that_is_given_twice_is_refused():
    assert "--id: takes one value, but got '7' and '8'" in wrong("jobs", "cancel", "--id", "7", "--id", "8", code=2)


@pytest.mark.parametrize("server", ["postgres_url", "redis_url"])
def test_one_variable_joins_the_workers_of_different_folders(request, server, cluster_name, folder):
    variables = {"QUARK_STORAGE": request.getfixturevalue(server), "QUARK_CLUSTER": cluster_name}
    early = python("print(pid.start().id)", **variables).stdout.strip()
    (folder / "other").mkdir()
    (folder / "other" / "hello.py").write_text(HELLO)
    with worker(**variables) as one, worker(cwd=folder / "other", **variables) as other:
        assert int(python(f"print(pid.job({early!r}).result())", **variables).stdout) == one.process.pid
        assert len(json.loads(run("status", "--json", env=variables).stdout)["silos"]) == 2
        assert int(printed("call", "pid", env=variables)) in (one.process.pid, other.process.pid)
        assert "only silos in this folder" not in one.text


def test_a_call_names_the_tasks_for_a_misspelt_one_and_cancels_a_job_whose_arguments_do_not_fit():
    with worker():
        assert "no worker runs a task named welcom; the workers run approve, pid, welcome" in wrong(
            "call", "welcom", "Ann", code=2
        )
        for words, problem in [
            ((), "approve: amount is missing"),
            (("five",), "amount='five'"),
            (("1", "2", "3"), "3 is one argument too many"),
            (("1", "amount=1"), "amount is given twice"),
            (("1", "tip=1"), "tip=1 has no parameter"),
        ]:
            assert problem in wrong("call", "approve", *words, code=2)
        end = time.monotonic() + LIMIT
        while (jobs := printed("jobs", "list")).count("cancelled") < 5:
            keep_waiting(end, jobs)


def test_a_call_tells_why_its_task_has_not_ended(folder):
    with (folder / "hello.py").open("a") as source:
        source.write("@quark.task(retry=quark.Retry(pauses=(600, 600)))\ndef down():\n    raise OSError('no mail')\n")
    with worker():
        with child("call", "down", "--key", "k", "--timeout", "1h", stderr=subprocess.STDOUT) as call:
            call.wait_for("^quark: warning: down has failed, and will be retried: OSError: no mail")
        said = run("call", "down", "--key", "k", "--timeout", "0.5")
        assert said.returncode == 1
        assert re.search(r"its last error: OSError: no mail \(hint: .*quark jobs show down:\S+\)$", said.stderr)
    assert "no worker has begun it yet" in wrong("call", "--task", "pid", "--timeout", "0.1")


def test_durations_take_units_and_times_take_a_date():
    with worker():
        job = printed("call", "pid", "--delay", "5m", "--enqueue").strip()
    shown = json.loads(printed("jobs", "show", job, "--json"))
    due, sent = (datetime.fromisoformat(shown[name].replace("Z", "+00:00")) for name in ("due", "sent"))
    assert round((due - sent) / timedelta(minutes=1)) == 5
    assert job in printed("jobs", "list", "--since", f"{sent:%Y-%m-%d}")
    assert job not in printed("jobs", "list", "--until", f"{sent - timedelta(days=1):%Y-%m-%d}")


def test_the_status_has_the_tasks_also_while_no_worker_runs():
    with worker():
        printed("call", "approve", "5", "--enqueue")
        end = time.monotonic() + 2 * LIMIT
        while not re.search(
            r"\ntask +workers +running +unfinished +problems\napprove +1 +\d +1 +0\n", run("status").stdout
        ):
            keep_waiting(end, "the job is counted")
    status = run("status")
    assert (status.returncode, status.stderr) == (1, "")
    assert "0 silos\n\n1 job of approve waits, because no silo runs this type or task" in status.stdout


def test_the_status_has_the_failed_jobs_also_while_no_worker_runs():
    with open("hello.py", "a") as source:
        source.write("@quark.task(retry=quark.Retry(attempts=1))\ndef down():\n    raise OSError('no mail')\n")
    with worker():
        assert "no mail" in run("call", "down").stderr
    assert "1 job of down is a problem; see `quark jobs list down --status problem`" in run("status").stdout


@pytest.mark.parametrize("server", ["postgres_url", "redis_url"])
def test_the_status_of_a_database_without_workers_has_its_waiting_jobs(request, server, cluster_name):
    variables = {"QUARK_STORAGE": request.getfixturevalue(server), "QUARK_CLUSTER": cluster_name}
    python("pid.start(), pid.start()", **variables)
    [problem] = json.loads(run("status", "--json", env=variables).stdout)["problems"]
    assert problem["text"].startswith("2 jobs of pid wait")


def test_a_worker_runs_the_tasks_in_classes_and_names_those_of_a_submodule(folder):
    (folder / "shop").mkdir()
    (folder / "shop" / "mail.py").write_text("import quark\n@quark.task\ndef send(): ...\n")
    (folder / "shop" / "__init__.py").write_text(
        "import quark\nfrom . import mail\nclass Reports:\n    @staticmethod\n    @quark.task\n    def digest(): ...\n"
    )
    with child("run", "shop", stderr=subprocess.STDOUT) as started:
        started.wait_for("^running digest; ")
        assert "send is only imported, and does not run here; add shop.mail:send" in started.text


def test_a_worker_runs_the_failure_handlers_of_other_modules_and_names_their_other_tasks(folder):
    (folder / "billing.py").write_text("import quark\n@quark.task\ndef refund(): ...\n")
    (folder / "alerts.py").write_text(
        "import quark\n@quark.task(queue='phone')\ndef ring(id, error): ...\n"
        "@quark.task(on_failure=ring)\ndef report(id, error): print('reported', error, flush=True)\n"
        "@quark.external_task\ndef archive(id: str, error: str) -> None: ...\n"
    )
    (folder / "hello.py").write_text(
        "import quark, alerts, billing\n@quark.task(on_failure=alerts.archive)\ndef ship(): ...\n"
        "@quark.task(on_failure=alerts.report, retry=quark.Retry(attempts=1))\ndef buy(): raise OSError('sold out')\n"
    )
    with worker() as started:
        started.wait_for("^running ship, buy, report; ")
        python("buy.start()")
        started.wait_for("^reported .*sold out")
        started.wait_for("ring is only imported, and does not run here; add alerts:ring")
        started.wait_for("the tasks of billing are only imported, .* add billing to the command")


@pytest.mark.slow
def test_a_worker_names_the_line_at_which_its_import_waits(folder):
    (folder / "hello.py").write_text(HELLO.replace('if __name__ == "__main__":', "if True:"))
    with child("run", "hello", stderr=subprocess.STDOUT) as started:
        started.wait_for(
            r"no task runs until hello is imported, and that waits at \S*hello.py:18: print\(welcome.start"
        )


@pytest.mark.parametrize("server", ["redis", "postgres"])
def test_a_call_stores_a_task_and_a_message_on_a_server_while_no_worker_runs(server, request, cluster_name):
    env = {**ENVIRONMENT, "QUARK_STORAGE": request.getfixturevalue(f"{server}_url")}
    job = printed("call", "pid", "--task", "--enqueue", "--cluster", cluster_name, env=env).strip()
    assert job in printed("jobs", "list", "--cluster", cluster_name, env=env)
    stored = run("call", "Account", "ann", "book", "--enqueue", "--cluster", cluster_name, env=env)
    assert stored.returncode == 0 and "waits until a silo runs the type Account" in stored.stderr
    assert "book" in printed("messages", "list", "--cluster", cluster_name, env=env)


def test_a_call_stores_a_message_in_the_file_of_a_worker_that_has_stopped():
    with worker():
        printed("call", "pid")
    assert "waits until a silo runs the type Account" in run("call", "Account", "ann", "book", "--enqueue").stderr
    assert "book" in printed("messages", "list")
    assert printed("call", "pid", "--enqueue").startswith("pid:")
