"""Runs the programs of examples/ in real processes."""

import asyncio
import os
import re
import signal
import socket
import sys
from pathlib import Path
from typing import Any, List, Mapping, TypeVar

from support import ROOT
from time_limits import OutOfTime

EXAMPLES = ROOT / "examples"
#: Seconds to wait for an event before a test fails.
LIMIT = 30.0

Self = TypeVar("Self", bound="Program")


def free_ports(count: int, kind: socket.SocketKind) -> List[str]:
    sockets = [socket.socket(socket.AF_INET, kind) for _ in range(count)]
    try:
        for free in sockets:
            free.bind(("127.0.0.1", 0))
        return [str(free.getsockname()[1]) for free in sockets]
    finally:
        for free in sockets:
            free.close()


class Program:
    """Runs a program and collects its output. Kills its process group at the end of the `async with` block."""

    def __init__(self, *command: str, folder: Path, variables: Mapping[str, str] = {}) -> None:
        self._command, self._folder, self._variables = command, folder, variables
        self.output = ""
        self._grown = asyncio.Event()

    async def __aenter__(self: Self) -> Self:
        self.process = await asyncio.create_subprocess_exec(
            *self._command,
            cwd=self._folder,
            env={**os.environ, "PYTHONUNBUFFERED": "1", **self._variables},
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            start_new_session=True,
        )
        self._reading = asyncio.ensure_future(self._read())
        return self

    async def _read(self) -> None:
        assert self.process.stdout is not None
        async for line in self.process.stdout:
            self.output += line.decode()
            self._grown.set()

    async def shows(self, pattern: str, times: int = 1) -> List[str]:
        """Waits until the output has at least `times` matches of `pattern`. Returns them as `re.findall` does."""

        async def found() -> List[str]:
            while len(matches := re.findall(pattern, self.output)) < times:
                self._grown.clear()
                await self._grown.wait()
            return matches

        try:
            return await asyncio.wait_for(found(), LIMIT)
        except asyncio.TimeoutError:
            raise OutOfTime(f"not {times} times within {LIMIT} s: {pattern}\n{self.output}") from None

    async def ends(self) -> str:
        """Waits until the program has succeeded. Returns its output."""
        code = await asyncio.wait_for(self.process.wait(), LIMIT)
        await self._reading
        assert code == 0, self.output
        return self.output

    async def __aexit__(self, *error: Any) -> None:
        try:
            os.killpg(self.process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        await self.process.wait()
        await self._reading


class Service(Program):
    """A web service of uvicorn."""

    def __init__(self, app: str, port: str, workers: int, example: str, folder: Path, variables: Mapping[str, str]) -> None:
        self._workers = workers
        options = ["--app-dir", str(EXAMPLES / example), "--port", port, "--workers", str(workers), "--no-access-log"]
        super().__init__(sys.executable, "-m", "uvicorn", app, *options, folder=folder, variables=variables)

    async def ready(self) -> str:
        """Waits until all workers serve. Returns the URL."""
        await self.shows("startup complete", times=self._workers)
        return (await self.shows(r"running on (http://\S+)"))[0]

    async def kill_worker(self) -> None:
        worker, *_ = await self.shows(r"Started server process \[(\d+)\]", times=2)
        os.kill(int(worker), signal.SIGKILL)

    async def kill_workers(self) -> None:
        for worker in await self.shows(r"Started server process \[(\d+)\]", times=self._workers):
            os.kill(int(worker), signal.SIGKILL)
