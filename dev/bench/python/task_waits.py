"""Prints how long tasks wait for a worker: `python dev/bench/python/task_waits.py URL`.

It needs a store that nothing else uses: an empty PostgreSQL database, or a new file as in `sqlite:/tmp/waits.db`.
"""

import asyncio
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import quark

BULK, WORKERS = 100_000, 8


@quark.task
def bulk() -> None:
    time.sleep(0.05)


@quark.task
def began(seconds: float = 0) -> float:
    now = time.time()
    time.sleep(seconds)
    return now


@contextlib.contextmanager
def workers(count: int, slots: int) -> Iterator[None]:
    command = [sys.executable, "-m", "quark", "run", "task_waits", f"--workers={count}", f"--max-tasks={slots}"]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).resolve().parent)}
    with tempfile.TemporaryDirectory() as folder:
        with subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.DEVNULL) as process:
            try:
                began.using(priority=100).start().result(120)
                time.sleep(2 * count)
                yield
            finally:
                process.terminate()


async def start_bulk() -> None:
    for _ in range(BULK // 250):
        await asyncio.gather(*(bulk.astart() for _ in range(250)))


def wait_of_urgent() -> float:
    time.sleep(0.37)
    sent = time.time()
    return began.using(priority=10).start().result(120) - sent


def main(url: str) -> None:
    os.environ["QUARK_STORAGE"] = url
    with workers(WORKERS, 1):
        times = [job.result(120) for job in [began.start(5) for _ in range(WORKERS)]]
    print(f"{WORKERS} tasks of 5 s on {WORKERS} workers with one slot begin within {max(times) - min(times):.2f} s")
    asyncio.run(start_bulk())
    with workers(1, 8):
        waits = sorted(wait_of_urgent() for _ in range(21))
    print(f"behind {BULK:,} tasks, an urgent one begins after {waits[10]:.2f} s; the slowest of 21: {waits[-1]:.2f} s")


if __name__ == "__main__":
    main(sys.argv[1])
