"""Helpers shared by the tests."""

import asyncio
import contextlib
import fcntl
import hashlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import textwrap
import time
from typing import Any, Callable, Iterator, Optional, Sequence, Tuple

from time_limits import OutOfTime, keep_waiting

ROOT = pathlib.Path(__file__).resolve().parent.parent
#: The folder of the library for C and of the Rust programs, which `cargo xtask test` builds.
BUILT = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug"
#: The folder of the library that programs in C and C++ are linked with. In a long run, it is optimized.
LIBRARY = pathlib.Path(os.environ.get("QUARK_TEST_LIBRARY", BUILT))
#: Seconds to wait for an event before a test fails. Long enough for a heavily loaded machine.
LIMIT = 20.0


def vectors(name: str) -> Any:
    """Reads a file of test data shared by all languages."""
    return json.loads((ROOT / "dev" / "testdata" / name).read_text(encoding="utf-8"))


def compiled(source: pathlib.Path, *flags: str) -> pathlib.Path:
    """Returns the program of a file in C or C++. It is compiled again only if the file or a header has changed."""
    variable, compiler, standard = ("CC", "cc", "c11") if source.suffix == ".c" else ("CXX", "c++", "c++17")
    command = [os.environ.get(variable, compiler), f"-std={standard}", "-Wall", "-Wextra", "-Werror", f"-I{ROOT / 'include'}"]
    command += [str(source), *flags, f"-L{LIBRARY}", "-lquark", "-pthread", f"-Wl,-rpath,{LIBRARY}"]
    texts = [file.read_bytes() for file in (source, *sorted((ROOT / "include").rglob("*.h*")))]
    program = BUILT / "programs" / f"{source.name}-{hashlib.sha256(repr([command, texts]).encode()).hexdigest()[:16]}"
    program.parent.mkdir(exist_ok=True)
    # Files of tests run side by side. One compiles, and the others wait for it.
    with program.with_name(f"{source.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not program.exists():
            unfinished = program.with_name(f"unfinished-{os.getpid()}")
            subprocess.run([*command, "-o", str(unfinished)], check=True)
            unfinished.rename(program)
    return program


def protobuf_flags() -> Optional[list[str]]:
    """Returns the flags that link a program in C++ with protobuf; None if that is not installed."""
    if not shutil.which("protoc") or not shutil.which("pkg-config"):
        return None
    found = subprocess.run(["pkg-config", "--cflags", "--libs", "protobuf"], capture_output=True, text=True)
    return found.stdout.split() if found.returncode == 0 else None


def _first_line(keeper: "subprocess.Popen[str]") -> str:
    """Returns what the keeper of a server prints when that has started."""
    line = keeper.stdout.readline()
    if not line:
        keeper.communicate()
        raise RuntimeError("the server does not start; standard error has the reason")
    return line.rstrip("\n")


@contextlib.contextmanager
def shared_redis() -> Iterator[Tuple[str, str]]:
    """Starts the Redis of a whole run, in Docker if that answers. Gives its URL, and says how it runs."""
    with subprocess.Popen([BUILT / "quark-test-redis", "--shared"], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as keeper:
        url, how = _first_line(keeper).split(" ", 1)
        yield url, how


class OwnRedis:
    """A Redis for one test, started with these arguments of redis-server. It ends with the ``with`` block."""

    def __init__(self, *arguments: str) -> None:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self._keeper = subprocess.Popen([BUILT / "quark-test-redis", *arguments], text=True, **pipes)
        self.url = _first_line(self._keeper)

    def __enter__(self) -> "OwnRedis":
        return self

    def __exit__(self, *_: Any) -> None:
        self._keeper.communicate()

    def kill(self) -> None:
        self._tell("kill")

    def start(self) -> None:
        """Starts an empty server at the same port."""
        self._tell("start")

    def _tell(self, word: str) -> None:
        print(word, file=self._keeper.stdin, flush=True)
        assert self._keeper.stdout.readline() == f"{word}\n"


@contextlib.contextmanager
def own_postgres(*options: str) -> Iterator[str]:
    """Starts a PostgreSQL, and gives its URL."""
    with subprocess.Popen([BUILT / "quark-test-postgres", *options], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as keeper:
        yield keeper.stdout.readline().rstrip("\n")


def postgres_program(name: str) -> pathlib.Path:
    """Returns the path of one of PostgreSQL's programs."""
    return pathlib.Path(subprocess.check_output([BUILT / "quark-test-postgres", "--programs"], text=True).rstrip("\n")) / name


async def until(what: str, holds: Callable[[], bool], limit: float = LIMIT) -> None:
    """Waits until a condition holds. Fails after `limit` seconds, and names the condition by `what`."""
    began = time.monotonic()
    while not holds():
        keep_waiting(began + limit, what)
        # A long wait leaves the processors to the tests beside it.
        await asyncio.sleep(0.002 if time.monotonic() < began + 0.2 else 0.02)


async def eventually(check):
    """Returns the first true result of a coroutine function. Fails after LIMIT seconds."""

    async def poll():
        while not (result := await check()):
            await asyncio.sleep(0.05)
        return result

    return await asyncio.wait_for(poll(), LIMIT)


def run_child(
    code: str,
    timeout: float = 30.0,
    *,
    flags: Sequence[str] = (),
    args: Sequence[str] = (),
    folder: Optional[pathlib.Path] = None,
) -> "subprocess.CompletedProcess[str]":
    """Runs a program in a separate process, where warnings are errors.

    With `folder`, the program is saved there as a file, which ``multiprocessing`` needs. A program that exceeds the
    timeout fails the test, and the stacks of all its threads are shown.
    """
    command = [sys.executable, "-X", "faulthandler", "-W", "error", *flags]
    code = textwrap.dedent(code)
    if folder is None:
        command += ["-c", code]
    else:
        (folder / "program.py").write_text(code, encoding="utf-8")
        command += [str(folder / "program.py")]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*command, *args], text=True, start_new_session=True, **pipes) as child:
        try:
            out, error = child.communicate(timeout=timeout)
        except subprocess.TimeoutExpired:
            os.killpg(child.pid, signal.SIGABRT)  # Includes its children, one of which may be hanging.
            out, error = child.communicate(timeout=timeout)
            raise OutOfTime(f"not within {timeout} s\n{out[-2000:]}\n{error[-4000:]}") from None
    return subprocess.CompletedProcess(command, child.returncode, out, error)


def ends_well(code: str, timeout: float = 30.0, **options: Any) -> str:
    """Runs a program in a separate process, which must succeed without output on stderr. Returns its output."""
    ended = run_child(code, timeout, **options)
    well = (ended.returncode, ended.stderr) == (0, "")
    assert well, f"{ended.returncode}\n{ended.stdout}\n{ended.stderr}"
    return ended.stdout


def gauge(caller: Any, name: str) -> float:
    """Returns the sum of a metric of a silo or client, by its name in Prometheus."""
    rows = (line.rsplit(" ", 1) for line in caller.metrics_text().splitlines())
    return sum(float(row[1]) for row in rows if row[0].partition("{")[0] == name)
