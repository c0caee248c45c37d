"""`quark run`, and the commands that find it in its folder."""

import contextlib
import json
import os
import pty
import re
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, Callable, ContextManager, Dict
from urllib.parse import urlsplit

import pytest

import quark
import quark.blocking
from command_for_tests import COMMAND, ENVIRONMENT, Child, child, printed, run, wrong
from support import LIMIT
from time_limits import keep_waiting

SHOP = """\
import quark

class Cart(quark.Actor[int]):
    async def add(self) -> int:
        self.state += 1
        return self.state
"""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "shop.py").write_text(SHOP)
    return tmp_path


def running(*arguments: str, **variables: str) -> ContextManager[Child]:
    return child("run", *arguments, stderr=subprocess.STDOUT, env={**ENVIRONMENT, **variables})


def status_when(holds: Callable[[Dict[str, Any]], bool], *options: str) -> Dict[str, Any]:
    deadline = time.monotonic() + LIMIT
    while not holds(report := json.loads(run("status", "--json", *options).stdout)):
        keep_waiting(deadline, report)
    return dict(report)


def test_a_file_with_a_class_answers_calls_and_keeps_its_states() -> None:
    with running("shop") as first:
        first.wait_for(r"^running Cart; states are in \.quark/states\.db$")
        assert printed("call", "Cart", "ann", "add") == "1\n"
        assert first.end(signal.SIGTERM) == 0
        assert re.search(r"INFO quark\.silo: stopped", first.text)
    assert printed("state", "show", "Cart", "ann") == "1\n"
    with running("./shop.py:Cart") as second:
        second.wait_for("^running Cart")
        assert printed("call", "Cart", "ann", "add") == "2\n"
    assert "no worker runs in this folder" in wrong("call", "Cart", "ann", "add", code=2), "it was killed"


def test_a_connection_string_is_not_printed_as_the_name_of_the_store(postgres_url: str, cluster_name: str) -> None:
    url = urlsplit(postgres_url)
    storage = f"host={url.hostname} port={url.port} user={url.username} dbname={url.path[1:]} password={url.password or 'unused'}"
    with running("shop", "--cluster", cluster_name, QUARK_STORAGE=storage) as silo:
        silo.wait_for("^running Cart")
        assert "states are in postgresql\n" in silo.text and "password" not in silo.text


def test_a_client_finds_the_run_of_its_folder_and_goes_on_with_the_next_after_a_kill(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("QUARK_MEMBERSHIP", raising=False)
    with contextlib.ExitStack() as stack:
        with running("shop") as first:
            first.wait_for("^running Cart")
            client = stack.enter_context(quark.blocking.Client())
            cart = client.actor("Cart", "ann", retry=True, timeout=LIMIT)
            assert cart.add() == 1
            [killed] = client.silos()
        with running("shop"):
            assert cart.add() == 2
            assert [silo.silo_id for silo in client.silos()] == [killed.silo_id], "it took the place of the other"


def test_a_reload_keeps_the_states_and_outlasts_a_mistake(folder: Path) -> None:
    with running("shop", "--reload") as service:
        service.wait_for("^running Cart")
        assert printed("call", "Cart", "ann", "add") == "1\n"
        (folder / "shop.py").write_text(SHOP + "oops(\n")
        service.wait_for(r"SyntaxError[^$]*waiting for a change")
        (folder / "shop.py").write_text(SHOP.replace("+= 1", "+= 5"))
        service.wait_for(r"waiting for a change[\s\S]*^running Cart")
        assert printed("call", "Cart", "ann", "add") == "6\n"
        assert service.end(signal.SIGINT) == 0


def test_workers_are_one_cluster_are_restarted_and_end_with_their_supervisor(folder: Path) -> None:
    (folder / "shop.py").write_text(f"{SHOP}\n    def pid(self) -> int:\n        import os\n        return os.getpid()\n")
    with running("shop", "--workers", "2", "--id", "shop") as service:
        service.wait_for("^running Cart")
        assert printed("call", "Cart", "ann", "add") == "1\n"
        os.kill(int(printed("call", "Cart", "ann", "pid")), signal.SIGKILL)
        service.wait_for(r"has ended with the code -9, and starts again[\s\S]*quark\.silo: started")
        report = status_when(lambda report: len(report["silos"]) == 2 and not report["problems"])
        assert [silo["id"] for silo in report["silos"]] == ["shop-1", "shop-2"]
        assert printed("call", "Cart", "ann", "add") == "2\n"
        service.process.kill()
        service.wait_for(r"quark\.silo: stopped[\s\S]*quark\.silo: stopped")


def test_sighup_updates_one_worker_after_the_other_and_stops_at_one_that_does_not_start(folder: Path) -> None:
    with running("shop", "--workers", "3", "--id", "shop", PYTHONDONTWRITEBYTECODE="1") as service:
        service.wait_for(r"(quark\.silo: started[\s\S]*){3}")
        status_when(lambda report: len(report["silos"]) == 3 and not report["problems"])
        (folder / "shop.py").write_text("def broken(:\n")
        service.process.send_signal(signal.SIGHUP)
        report = status_when(lambda report: ["cannot be imported" in one["text"] for one in report["problems"]] == [True])
        assert len(report["silos"]) == 3 and "updating worker" not in service.text

        (folder / "shop.py").write_text(f"{SHOP}\nopen('only the trial can create this', 'x').close()\n")
        problem = "the worker shop-1 does not start, and ends with the code 1"
        status_when(lambda report: [problem in one["text"] for one in report["problems"]] == [True])
        assert run("status").returncode == 1
        assert printed("call", "Cart", "ann", "add") == "1\n" and "updating worker 2" not in service.text

        (folder / "shop.py").write_text(SHOP.replace("+= 1", "+= 5"))
        service.wait_for(r"updating worker 3 of 3[\s\S]*\[3\] INFO quark\.silo: started")
        status_when(lambda report: len(report["silos"]) == 3 and not report["problems"])
        assert printed("call", "Cart", "ann", "add") == "6\n"
        course = re.findall(r"\[(\d)\] INFO quark\.silo: (started|stopped)", service.text)[3:]
        assert course == [(number, what) for number in "123" for what in ("stopped", "started")]
        assert service.end(signal.SIGTERM) == 0


def test_workers_end_when_their_terminal_is_closed() -> None:
    control, terminal = pty.openpty()
    in_terminal = "import os, sys; os.open(sys.argv[1], os.O_RDWR); os.execv(sys.argv[2], sys.argv[2:])"
    command = [sys.executable, "-c", in_terminal, os.ttyname(terminal), *COMMAND]
    with child("run", "shop", "--workers", "2", command=command, stderr=subprocess.STDOUT, start_new_session=True) as service:
        service.wait_for("^running Cart")
        os.close(terminal)
        os.close(control)
        assert service.process.wait(LIMIT) == 0


def test_systemd_is_not_told_that_a_silo_is_ready_which_others_cannot_reach(folder: Path, redis_url: str) -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd, socket.socket() as closed:
        systemd.bind("notify")
        systemd.settimeout(LIMIT)
        closed.bind(("127.0.0.1", 0))
        variables = {"NOTIFY_SOCKET": "notify", "QUARK_MEMBERSHIP": redis_url}
        with running("shop", "--id", "old", "--advertise", "localhost:0", **variables) as old:
            assert systemd.recv(100) == b"READY=1"
            with running("shop", "--id", "new", "--advertise", f"127.0.0.1:{closed.getsockname()[1]}", **variables) as new:
                new.wait_for("other silos cannot reach this one")
                assert new.end(signal.SIGTERM) == 0
            assert systemd.recv(100) == b"STOPPING=1"
            assert old.end(signal.SIGTERM) == 0


def test_a_stopped_process_is_not_taken_for_a_wrong_address(redis_url: str, cluster_name: str) -> None:
    options = ("--membership", redis_url, "--cluster", cluster_name)
    with running("shop", *options) as service:
        service.wait_for("^running Cart")
        service.process.send_signal(signal.SIGSTOP)
        [problem] = status_when(lambda report: report["problems"], *options)["problems"]
        assert "its process is stopped" in problem["text"] and "advertise" not in problem["text"]


def test_only_the_classes_that_a_module_defines_run(folder: Path) -> None:
    (folder / "orders.py").write_text(
        "import quark\nfrom shop import Cart\nclass Base(quark.Actor): pass\n"
        "class Order(Base):\n    def place(self): raise ValueError('a\\nINFO b \\x1b[31m')\n"
        "class Nightly(Base):\n    @quark.cron('@daily')\n    def _run(self): pass\n"
    )
    with running("orders") as service:
        service.wait_for(r"Cart is only imported, and does not run here; add shop:Cart[\s\S]*^running Order, Nightly;")
        wrong("call", "Order", "7", "place")
        service.wait_for(r"^    INFO b \\x1b\[31m$")


def test_a_silo_that_waits_for_others_says_so_and_stops_on_a_signal() -> None:
    with running("shop", QUARK_MIN_SILOS="2") as service:
        service.wait_for("WARNING quark.silo: the program waits until its silo serves .* waits for 2 silos")
        assert "(min_silos)" in wrong("call", "Cart", "ann", "add")
        assert service.end(signal.SIGTERM) == 0


@pytest.mark.parametrize(
    ("target", "source", "problem"),
    [
        ("shops", "", "there is no module shops"),
        ("shop:Basket", "", "shop has no 'Basket'; it has Cart"),
        ("other", "from shop import Cart", "defines no task, and no subclass of quark.Actor .* quark run shop:Cart"),
        ("other:app", "app = 3", "other:app must be a subclass"),
        ("other", SHOP + "    def __init__(self, prices): ...", r"functools.partial\(Cart, …\), and run that as MODULE:NAME"),
    ],
)
def test_a_wrong_target_is_named(folder: Path, target: str, source: str, problem: str) -> None:
    (folder / "other.py").write_text(source)
    assert re.search(problem, wrong("run", target, code=2))


def test_an_error_in_the_import_ends_all_workers_with_its_traceback(folder: Path) -> None:
    (folder / "shop.py").write_text("import missing_library\n")
    ended = run("run", "shop", "--workers", "2")
    assert ended.returncode == 1
    assert 'shop.py", line 1' in ended.stderr and "missing_library" in ended.stderr and "importlib" not in ended.stderr


POOLED = """\
import contextlib, functools, quark

class Cart(quark.Actor):
    def __init__(self, pool):
        self.pool = pool

    async def use(self) -> list:
        return self.pool

    async def on_deactivate(self, reason):
        print("deactivated", flush=True)

@contextlib.asynccontextmanager
async def lifespan():
    pool = ["open"]
    yield GIVEN
    print("closed", flush=True)
"""


def test_a_lifespan_gives_dependencies_and_options_and_ends_after_the_actors(folder: Path) -> None:
    given = '{"actors": [functools.partial(Cart, pool)], "around": lambda run: contextlib.nullcontext(pool.append(run.name))}'
    (folder / "shop.py").write_text(POOLED.replace("GIVEN", given))
    with running("shop:lifespan") as service:
        service.wait_for("^running Cart")
        assert json.loads(printed("call", "Cart", "ann", "use")) == ["open", "on_activate", "use"]
        assert service.end(signal.SIGTERM) == 0
        assert re.search(r"^deactivated$[\s\S]*^closed$", service.text, re.MULTILINE)


def test_a_lifespan_with_only_handlers_is_served_without_a_store(folder: Path) -> None:
    (folder / "shop.py").write_text(POOLED.replace("GIVEN", '{"handlers": {"Greeter": lambda request: request.silo.silo_id.encode()}}'))
    with running("shop:lifespan", "--id", "front") as service:
        service.wait_for("^running Greeter$")
        assert printed("call", "Greeter", "ann", "greet").strip() == "front"
        assert re.search(r"^front .* Greeter *$", printed("status"), re.MULTILINE)
        assert service.end(signal.SIGTERM) == 0
        assert "closed" in service.text and "states" not in service.text
    assert not (folder / ".quark" / "states.db").exists()


@pytest.mark.parametrize(
    ("given", "code", "problem"),
    [("None", 2, "what shop:lifespan yields must be a subclass"), ("[]", 2, "yields no actors"), ("1 / 0", 1, r"ZeroDivisionError.*\n.*shop:lifespan does not start")],
)
def test_a_wrong_lifespan_is_named(folder: Path, given: str, code: int, problem: str) -> None:
    (folder / "shop.py").write_text(POOLED.replace("GIVEN", given))
    ended = run("run", "shop:lifespan")
    assert ended.returncode == code and re.search(problem, ended.stderr), ended


def test_ending_a_forked_child_does_not_end_the_worker(folder: Path) -> None:
    (folder / "forks.py").write_text(
        "import multiprocessing, time, warnings, quark\n"
        "warnings.simplefilter('ignore')\n"
        "forks = multiprocessing.get_context('fork')\n"
        "def rest(has_begun): has_begun.set(); time.sleep(600)\n"
        "@quark.task\n"
        "def convert() -> int:\n"
        "    child = forks.Process(target=rest, args=[has_begun := forks.Event()])\n"
        "    child.start(); has_begun.wait(); child.terminate(); child.join(10); child.kill()\n"
        "    return child.exitcode\n"
    )
    with running("forks") as service:
        service.wait_for("^running convert")
        assert [printed("call", "convert") for _ in range(2)] == [f"-{signal.SIGTERM.value}\n"] * 2


def test_a_thread_of_the_event_loop_does_not_outlast_the_stop(folder: Path) -> None:
    (folder / "exports.py").write_text(
        "import asyncio, atexit, time, quark\n"
        "atexit.register(print, 'cleaned up')\n"
        "def work(): print('working', flush=True); time.sleep(600)\n"
        "@quark.task\n"
        "async def export() -> None: await asyncio.to_thread(work)\n"
    )
    with running("exports", "--drain", "0.1") as service:
        service.wait_for("^running export")
        printed("call", "export", "--enqueue")
        service.wait_for("^working")
        assert service.end(signal.SIGTERM) == 0
        assert "still run after the drain time" in service.text and "cleaned up" in service.text


def test_an_asyncio_task_of_the_program_can_use_a_thread_while_it_is_cancelled(folder: Path) -> None:
    (folder / "buffers.py").write_text(
        "import asyncio, quark\n"
        "kept = []\n"
        "async def flusher():\n"
        "    try: await asyncio.Event().wait()\n"
        "    finally: await asyncio.to_thread(print, 'flushed'.upper())\n"
        "class Buffer(quark.Actor):\n"
        "    async def open(self) -> None: kept.append(asyncio.create_task(flusher()))\n"
    )
    with running("buffers") as service:
        service.wait_for("^running Buffer")
        printed("call", "Buffer", "one", "open")
        assert service.end(signal.SIGTERM) == 0
        assert "FLUSHED" in service.text
