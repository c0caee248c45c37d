"""The processes of a pool share nothing by accident, and lose nothing when they end."""

import contextlib
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

import quark
from command_for_tests import ENVIRONMENT, child, run
from support import LIMIT
from workers import in_folder, wait_until

PROGRAM = """\
import ctypes, os, pathlib, random, socket, subprocess, threading, time
import quark

importer = os.getpid()

@quark.task(retry=quark.Retry(attempts=1))
def evaluate(code: str) -> int:
    return int(eval(code))

"""
IS_FORK = "importer != os.getpid()"
NATIVE_THREAD = "libc = ctypes.CDLL(None); libc.pthread_create(ctypes.byref(ctypes.c_ulong()), None, libc.pause, None)"


@quark.external_task
def evaluate(code: str) -> int: ...


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    with in_folder(tmp_path, monkeypatch):
        yield tmp_path


@contextlib.contextmanager
def worker(at_import, pool="process", before="", words=(), until="^running ", targets=()):
    """`before` runs ahead of the command, like the settings and models of a Django project."""
    Path("shop.py").write_text(PROGRAM + at_import)
    command = [sys.executable, "-c", f"{before}\nimport runpy; runpy.run_module('quark', run_name='__main__')"]
    env = {**ENVIRONMENT, **{name: value for name, value in os.environ.items() if name == "QUARK_STORAGE"}}
    words = "run", "shop", *targets, "--pool", pool, "--max-tasks", "1", *words
    with child(*words, command=command, stderr=subprocess.STDOUT, env=env) as one:
        one.wait_for(until)
        yield one


def in_task(code):
    return evaluate.start(code).result(LIMIT)


@pytest.mark.parametrize(
    ("before", "at_import", "reason"),
    [
        ("import socket; pair = socket.socketpair()", "", "forks would share a socket"),
        ("", "source = open(__file__)", r"forks would share \S+shop.py"),
        ("", NATIVE_THREAD, "a native library has started a thread"),
        ("", "dice = random.Random()", "forks would draw the same numbers from shop.dice"),
    ],
    ids=["socket", "file", "thread", "generator"],
)
def test_a_program_that_a_fork_would_break_is_imported_by_each_process(before, at_import, reason):
    with worker(at_import, before=before) as one:
        assert not in_task(IS_FORK)
        one.wait_for(f"imports the program, because {reason}")


def test_numpy_and_the_threads_and_files_of_quark_do_not_prevent_a_fork(monkeypatch):
    Path(".quark").mkdir()
    monkeypatch.setenv("QUARK_STORAGE", f"sqlite:{Path.cwd()}/.quark/states.db")
    job = evaluate.start(IS_FORK)
    monkeypatch.delenv("QUARK_STORAGE")  # The worker looks into this default store before its import.
    with worker("import importlib.util\nif importlib.util.find_spec('numpy'): import numpy.random") as one:
        assert job.result(LIMIT), one.text


@pytest.mark.parametrize(
    ("at_import", "is_fork", "warning"),
    [
        ("shared = mp.Value('i'), mp.Queue()", True, None),
        ("shared = multiprocessing.get_context('spawn').Lock()", True, None),
        ("shared = multiprocessing.get_context('spawn').Lock(), os.pipe()", True, "although forks would share a pipe"),
        ("lock = open('lock', 'a+'); fcntl.flock(lock, fcntl.LOCK_EX)", True, None),
        ("shared = mp.Lock(); source = open(__file__)", True, "although forks would share"),
        ("shared = mp.Value('i'); pair = socket.socketpair()", False, "do not share the objects of multiprocessing"),
        ("executor = concurrent.futures.ProcessPoolExecutor()", False, "would share a ProcessPoolExecutor"),
    ],
    ids=[
        "value and queue",
        "tracked lock",
        "tracked lock and pipe",
        "file lock",
        "lock and file",
        "value and socket",
        "executor",
    ],
)
def test_what_an_import_shares_on_purpose_is_shared_or_warned_of(at_import, is_fork, warning):
    imports = "import concurrent.futures, fcntl, multiprocessing\nmp = multiprocessing.get_context('fork')\n"
    with worker(imports + at_import) as one:
        assert in_task(IS_FORK) == is_fork
        assert warning in one.text if warning else "the processes of the pool" not in one.text


def test_the_log_of_the_worker_survives_a_program_that_disables_existing_loggers():
    with worker("import logging.config; logging.config.dictConfig({'version': 1}); dice = random.Random()") as one:
        assert "quark.run: each process of the pool imports the program" in one.text


def test_a_fork_can_be_chosen_by_hand():
    with worker(NATIVE_THREAD, pool="fork"):
        assert in_task(IS_FORK)


def test_a_fork_is_refused_where_the_system_has_none():
    with worker("", pool="fork", before="import os; del os.fork", until="--pool fork: this system cannot fork") as one:
        assert one.process.wait(LIMIT) == 2


def server_at_import():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        server = f"socket.create_server({probe.getsockname()})"
    return f"threading.Thread(target={server}.accept, daemon=True).start()\n"


def test_an_import_that_listens_at_a_fixed_port_is_forked_with_a_warning():
    with worker(server_at_import()) as one:
        assert in_task(IS_FORK) and "WARNING quark.run: the import listens at a port" in one.text


def test_a_fixed_port_is_no_reason_to_share_a_pipe():
    with worker(server_at_import() + "os.pipe()", until="^quark: .*repeats the import; see --pool fork") as one:
        assert one.process.wait(LIMIT) == 1


BUFFERS = """\
import atexit
journal = open("journal", "a")
journal.write("imported\\n")

def note(text):
    pathlib.Path(f"{text} {os.getpid()}").touch()

def after_main_thread():
    threading.main_thread().join()
    note("thread")

def sell():
    journal.write("sold\\n")
    atexit.register(note, "task")
    threading.Thread(target=after_main_thread).start()
    return os.getpid()

atexit.register(note, "import")
"""


@pytest.mark.parametrize("pool", ["process", "spawn"])
def test_a_process_joins_its_threads_flushes_and_runs_only_its_own_exit_functions(pool):
    is_fork = pool == "process"
    with worker(BUFFERS, pool) as one:
        pid = in_task("sell()")
        assert one.end(signal.SIGTERM) == 0
    noted = {path.name.split()[0] for path in Path().glob(f"* {pid}")}
    assert noted == ({"task", "thread"} if is_fork else {"task", "thread", "import"})
    assert sorted(Path("journal").read_text().split()) == ["imported"] * (1 if is_fork else 2) + ["sold"]
    assert ("shop uses atexit" in one.text) == is_fork


PATIENT = """\
@quark.task(grace=600)
def upload() -> None:
    def after_main_thread():
        threading.main_thread().join()
        time.sleep(4)
        pathlib.Path("uploaded").touch()

    threading.Thread(target=after_main_thread).start()
"""


def test_a_grace_gives_a_replaced_process_more_time_also_if_its_worker_stops():
    @quark.external_task
    def upload() -> None: ...

    with worker(PATIENT, words=["--max-memory", "1MB"]) as one:
        upload.start().result(LIMIT)
        assert one.end(signal.SIGTERM) == 0 and Path("uploaded").exists()


ASYNC_STEP = """\
import asyncio

async def send() -> None:
    try:
        pathlib.Path("began").touch()
        await asyncio.sleep(3600)
    finally:
        await asyncio.sleep(0.5)
        pathlib.Path("aborted").touch()

@quark.task(grace=600)
def upload() -> None:
    quark.step("send", send).blocking()
"""


def test_an_async_step_cleans_up_before_its_process_ends():
    @quark.external_task
    def upload() -> None: ...

    with worker(ASYNC_STEP):
        job = upload.start()
        wait_until(Path("began").exists, "the step")
        job.cancel()
        with pytest.raises(quark.JobCancelled):
            job.result(LIMIT)
        assert Path("aborted").exists()


def test_a_worker_that_adopts_orphans_like_process_1_keeps_no_zombies():
    subreaper = "import ctypes; ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)"
    with worker("", before=subreaper, words=["--max-memory", "1MB"]):
        orphan = in_task("subprocess.Popen(['sleep', '3600']).pid")
        wait_until(lambda: not Path(f"/proc/{orphan}").exists(), "the end of the zombie")


def test_the_import_finds_no_other_thread_that_a_patch_of_threading_would_break():
    with worker("threads = threading.active_count()", pool="thread"):
        assert in_task("threads") == 1


SLOW_SUCCESSOR = """\
import contextlib

@contextlib.contextmanager
def lifespan():
    while pathlib.Path("loading").exists():
        time.sleep(0.05)
    yield []
"""


def test_a_worker_stays_healthy_while_a_new_process_loads_its_program():
    with worker(SLOW_SUCCESSOR, words=["--max-memory", "1MB"], targets=["shop:lifespan"]) as one:
        in_task("pathlib.Path('loading').touch() or 0")
        job = evaluate.start("7")
        one.wait_for("evaluate could not begin here")
        statuses = [run("status") for _ in range(2)]
        Path("loading").unlink()
        assert [status.returncode for status in statuses] == [0, 0], statuses[-1].stdout
        assert job.result(LIMIT) == 7
