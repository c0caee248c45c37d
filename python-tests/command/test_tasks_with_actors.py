"""A task uses actors through `quark.ref`. The same code runs on a worker, in its pool, in tests and with `eager`."""

import contextlib
import os
import subprocess
import sys
import uuid
from pathlib import Path

import pytest

import quark
import tellers
from command_for_tests import ENVIRONMENT, child
from support import LIMIT
from workers import POOL, in_folder, wait_until

WAYS = ["threads", "pool", "quark_worker", "eager", "inline"]


@contextlib.contextmanager
def worker_with_one_slot(folder, *words):
    with pytest.MonkeyPatch.context() as patch, in_folder(folder, patch):
        env = {**ENVIRONMENT, "QUARK_STORAGE": os.environ["QUARK_STORAGE"]}
        env["PYTHONPATH"] = str(Path(tellers.__file__).parent)
        options = {"command": [sys.executable, "-m", "quark"], "stderr": subprocess.STDOUT, "env": env}
        with child("run", "tellers", "--max-tasks", "1", *words, **options) as worker:
            worker.wait_for("^running ")
            yield


@pytest.fixture(scope="module", params=WAYS)
def way(request, tmp_path_factory):
    with contextlib.ExitStack() as stack:
        if request.param in ("threads", "pool"):
            words = POOL if request.param == "pool" else ()
            stack.enter_context(worker_with_one_slot(tmp_path_factory.mktemp("worker"), *words))
        elif request.param != "quark_worker":
            quark.configure(eager=request.param == "eager" or "inline")
            stack.callback(quark.configure, eager=None)
        yield request.param


@pytest.fixture(autouse=True)
def _running(request, way):
    if way == "quark_worker":
        request.getfixturevalue(way)


@pytest.fixture
def ann():
    return uuid.uuid4().hex


def run(task, *values):
    return task.start(*values).result(LIMIT)


def reaches(name, cents):
    wait_until(lambda: run(tellers.balance_of, name) >= cents, f"a balance of {cents}")
    assert run(tellers.balance_of, name) == cents


@pytest.mark.parametrize("remit", [tellers.remit, tellers.remit_blocking])
def test_steps_move_money_once_and_a_refusal_returns_it(remit, ann):
    bob = f"{ann}'s friend"
    run(tellers.pay_in, ann, 100)
    assert run(remit, ann, bob, 30, 1) == 30
    with pytest.raises(tellers.Overdrawn) as refusal:
        run(remit, ann, bob, 60, 10)
    assert refusal.value.missing == 1
    reaches(ann, 69)
    reaches(bob, 30)


@pytest.mark.parametrize("use", [tellers.use_wallet, tellers.use_wallet_blocking])
def test_a_task_calls_streams_follows_starts_and_sends(use, ann):
    assert run(use, ann) == [1, 2, 3, 3, 3, [0, 1, 2], (2, 1), 23]
    reaches(ann, 123)


def test_a_reference_from_the_import_finds_the_silo_of_each_job():
    assert [run(tellers.pay_fee, cents) for cents in (2, 3)] == [2, 3]


def test_one_slot_is_enough_for_an_actor_that_starts_a_task(ann):
    run(tellers.call_wallet, ann, "order_bonus", 5)
    reaches(ann, 5)
    assert run(tellers.call_wallet, ann, "earn_through_task", 2) == 7


def test_an_actor_uses_references_too(ann):
    run(tellers.call_wallet, "any", "pass_on", ann)
    reaches(ann, 1)


@pytest.mark.parametrize(
    ("mistake", "error"),
    [
        ("type", "no worker runs the actor Walet; add its module to `quark run`|nothing runs the actor Walet: `eager`"),
        ("method", "Wallet has no method 'balanse'; it has add, "),
        ("method by name", "Wallet has no method 'balanse'; it has add, "),
        ("cluster", "cluster='other': this code runs in the cluster '.+'.*; leave cluster out"),
        ("cluster of a step", "cluster='other': this code runs in"),
        ("cluster of a message", "cluster='other': this code runs in"),
        ("thread", r"run its threads with contextvars\.copy_context\(\)\.run"),
    ],
)
def test_a_mistake_fails_the_job_with_advice(mistake, error):
    with pytest.raises(Exception, match=error):
        run(tellers.misuse_wallet, mistake)
