"""Prints how long a worker takes to update a store that the last release has filled with queued jobs.

Every second job has an idempotency key. Run it with the Python of this release, and name that of the last:

    python dev/bench/python/update.py OLD_PYTHON sqlite:jobs.db postgresql://HOST/EMPTY_DATABASE redis://HOST
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

#: Starts the jobs in a range, and prints the id of the last one with a key.
SENDER = """
import sys, quark

@quark.task
def mail(user: int) -> None:
    pass

users = range(int(sys.argv[1]), int(sys.argv[2]))
for at in range(0, len(users), 1000):
    keys = {user: None if user % 2 else f"mail {user}" for user in users[at : at + 1000]}
    jobs = quark.start_many(mail.using(idempotency_key=key).prepare(user) for user, key in keys.items())
print(jobs[-2].id)
"""
#: Its task is another, so it runs none of the jobs.
WORKER = "import quark\n\n@quark.task\ndef idle() -> None:\n    pass\n"


def seconds_of_update(old_python: str, url: str, jobs: int, folder: Path) -> float:
    """The time is from the launch of the worker to the end of the update."""
    (folder / "sender.py").write_text(SENDER)
    (folder / "worker.py").write_text(WORKER)
    variables = {**os.environ, "QUARK_STORAGE": url}

    def send(python: str, first: int) -> str:
        command = [python, "sender.py", str(first), str(jobs)]
        return subprocess.check_output(command, cwd=folder, env=variables, text=True)

    def run_worker(python: str, until: str) -> float:
        began, command = time.monotonic(), [python, "-m", "quark", "run", "worker"]
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(command, cwd=folder, env=variables, text=True, **pipes) as worker:
            try:
                for line in worker.stdout or ():
                    print(line, end="", file=sys.stderr)
                    if until in line:
                        return time.monotonic() - began
            finally:
                worker.terminate()
                worker.communicate()
        raise SystemExit(f"the worker has ended before it said {until!r}")

    run_worker(old_python, "running idle")
    last = send(old_python, 0)
    seconds = run_worker(sys.executable, "the store is updated")
    if send(sys.executable, jobs - 2) != last:
        raise SystemExit("a key has led to another job after the update")
    return seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("old_python", type=os.path.abspath, help="a Python that has the last release")
    parser.add_argument("stores", nargs="+", help="the URLs of empty stores; a relative path is in a temporary folder")
    parser.add_argument("--thousands", type=int, default=1000, help="the number of jobs, in thousands (default: 1000)")
    given = parser.parse_args()
    if given.thousands < 1:
        parser.error(f"--thousands {given.thousands}: must be at least 1")
    jobs = given.thousands * 1000
    for url in given.stores:
        with tempfile.TemporaryDirectory() as folder:
            seconds = seconds_of_update(given.old_python, url, jobs, Path(folder))
        print(f"{url.partition(':')[0]}: {jobs:,} jobs in {seconds:.1f} s", flush=True)


if __name__ == "__main__":
    main()
