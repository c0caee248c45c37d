"""Tasks move coins between carts in Python and C++, while their workers and the carts' silos are killed."""

import collections
import contextlib
import os
import random
import subprocess
import sys
import time

import pytest

import transfers
from command_for_tests import ENVIRONMENT, child
from quark import blocking
from support import LIMIT, ROOT, compiled
from time_limits import keep_waiting

pytestmark = [pytest.mark.one_python, pytest.mark.slow, pytest.mark.timeout(900)]

FOLDER = ROOT / "python-tests" / "interop"
ROUNDS = 20 if os.environ.get("QUARK_TEST_DEEP") else 2
CARTS, COINS, TRANSFERS_IN_ROUND = [f"cart-{number}" for number in range(8)], 1000, 24


def wait_until(condition, event):
    end = time.monotonic() + LIMIT
    while not condition():
        keep_waiting(end, event)
        time.sleep(0.01)


class Processes(contextlib.ExitStack):
    """The workers and silos of one cluster."""

    def __init__(self, membership, cluster, storage):
        super().__init__()
        self._settings = [membership, cluster, storage]
        variables = dict(zip(("QUARK_MEMBERSHIP", "QUARK_CLUSTER", "QUARK_STORAGE"), self._settings))
        self._env = {**ENVIRONMENT, **variables, "PYTHONPATH": str(FOLDER)}

    def silo(self, language, number):
        program = [sys.executable, FOLDER / "cart.py"] if language == "python" else [compiled(FOLDER / "cart.cpp")]
        silo = self._start("^ready", f"{language}-{number}", *self._settings, command=program, stdin=subprocess.PIPE)
        self.enter_context(silo.stdin)
        return silo

    def worker(self, *words):
        command = [sys.executable, "-m", "quark"]
        return self._start("^running ", "run", "transfers", "--max-tasks", "2", *words, command=command)

    def _start(self, line, *words, **options):
        started = self.enter_context(child(*words, stderr=subprocess.STDOUT, env=self._env, **options))
        started.wait_for(line)
        return started.process


@pytest.mark.parametrize("store", ["sqlite", "postgres", "redis"])
def test_each_coin_arrives_or_returns_once(request, tmp_path, monkeypatch, cluster_name, store):
    membership = request.getfixturevalue("postgres_url" if store == "postgres" else "redis_url")
    storage = f"sqlite:{tmp_path}/carts.db" if store == "sqlite" else membership
    monkeypatch.setenv("QUARK_STORAGE", storage)
    monkeypatch.setenv("QUARK_CLUSTER", cluster_name)
    monkeypatch.chdir(tmp_path)
    chance, expected, jobs = random.Random(store), collections.Counter(dict.fromkeys(CARTS, COINS)), []

    def start_transfers():
        for number in range(TRANSFERS_IN_ROUND):
            (source, target), is_withdrawn = chance.sample(CARTS, 2), number % 3 == 0
            task = transfers.transfer_coin if number % 2 else transfers.transfer_coin_blocking
            jobs.append((task.start(source, target, is_withdrawn), is_withdrawn))
            expected.update({} if is_withdrawn else {source: -1, target: 1})
        return [job for job, _ in jobs[-TRANSFERS_IN_ROUND:]]

    def add(name, coins):
        return client.actor("Cart", name, timeout=LIMIT, retry=True).add("coin", coins)

    with Processes(membership, cluster_name, storage) as processes:
        silos = collections.deque((language, processes.silo(language, 0)) for language in ("cpp", "python"))
        client = processes.enter_context(blocking.Client(membership=membership, cluster=cluster_name))
        assert [add(name, COINS) for name in CARTS] == [COINS] * len(CARTS)
        for round in range(ROUNDS):
            new = start_transfers()
            worker = processes.worker(*(("--pool", "process") if round % 2 else ()))
            language, silo = silos.popleft()
            for process, job in ((silo, new[2]), (worker, new[TRANSFERS_IN_ROUND // 2])):
                wait_until(job.steps, "a transfer has begun")
                process.kill()
            silos.append((language, processes.silo(language, round + 1)))
        processes.worker()
        for job, is_withdrawn in jobs:
            with pytest.raises(transfers.Withdrawn) if is_withdrawn else contextlib.nullcontext():
                job.result(LIMIT)
        wait_until(lambda: sum(add(name, 0) for name in CARTS) >= COINS * len(CARTS), "the last compensation")
        assert {name: add(name, 0) for name in CARTS} == dict(expected)
