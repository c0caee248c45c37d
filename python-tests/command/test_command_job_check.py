"""The command `quark jobs check`."""

import os
import pty
import subprocess
import sys

import pytest

import quark
from quark.admin import Admin
from support import LIMIT

PROGRAM = """
import os, quark

os.environ.setdefault("QUARK_STORAGE", "sqlite:shop.db")

@quark.task(name="subscription")
async def subscription() -> None:
    await quark.step({step!r}, print, "charged")
    await quark.until("next")

subscription.start()
"""


def check(folder, *words, stderr=subprocess.PIPE):
    command = [sys.executable, "-m", "quark", "jobs", "check", *words]
    return subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, stderr=stderr, text=True, timeout=LIMIT)


async def test_it_finds_the_store_of_the_program_and_exits_with_1_for_a_finding(quark_cluster, tmp_path):
    @quark.task(name="subscription")
    async def subscription() -> None:
        await quark.step("charge", print)
        await quark.until("next")

    url = f"sqlite:{tmp_path}/shop.db"
    async with quark_cluster.silo("old", tasks=[subscription], storage=url):
        job = await subscription.astart()
        await quark_cluster.advance(minutes=1)
    (tmp_path / "same.py").write_text(PROGRAM.format(step="charge"))
    (tmp_path / "renamed.py").write_text(PROGRAM.format(step="debit"))

    renamed = check(tmp_path, "renamed")
    assert (renamed.returncode, renamed.stderr) == (1, "")
    assert renamed.stdout.startswith(f'1 job of subscription would be held\n    such as {job.id}: "debit" is new')

    screen, terminal = (open(end, "r+b", buffering=0) for end in pty.openpty())
    with screen, terminal:
        same = check(tmp_path, "same", stderr=terminal)
        assert (same.returncode, same.stdout) == (0, "1 job would wait as before\n")
        os.set_blocking(screen.fileno(), False)
        assert b"] 1 of 1 job" in screen.read(4096)
    assert [one.id for one in Admin(url).jobs()] == [job.id]

    (tmp_path / "lacking.py").write_text(PROGRAM.format(step="charge").replace('name="subscription"', 'name="plan"'))
    strict, lenient = check(tmp_path, "lacking"), check(tmp_path, "lacking", "--no-strict")
    assert (strict.returncode, lenient.returncode, check(tmp_path, "same", "--strict").returncode) == (1, 0, 0)
    assert "if other services run what these modules lack, add --no-strict" in strict.stdout
    assert all("1 job of subscription would never run" in one.stdout for one in (lenient, strict))
    assert check(tmp_path, "renamed", "--no-strict").returncode == 1


REFUNDS = """
import quark

@quark.task(name={name!r})
def refund() -> None: ...

@quark.task
async def refunded_order() -> None:
    await quark.step("charge", print).undo(refund)
    await quark.until("next")
"""


async def test_it_fails_for_a_renamed_compensation_and_for_a_mistyped_cluster(quark_cluster, tmp_path):
    @quark.task
    def stored_refund() -> None: ...

    @quark.task
    async def refunded_order() -> None:
        await quark.step("charge", print).undo(stored_refund)
        await quark.until("next")

    url = f"sqlite:{tmp_path}/shop.db"
    async with quark_cluster.silo("old", tasks=[refunded_order], storage=url):
        job = await refunded_order.astart()
        await quark_cluster.advance(minutes=1)
    (tmp_path / "same.py").write_text(REFUNDS.format(name="stored_refund"))
    (tmp_path / "renamed.py").write_text(REFUNDS.format(name="repayment"))
    store = ("--storage", url)

    assert check(tmp_path, "same", *store).returncode == 0
    mistyped = check(tmp_path, "same", *store, "--cluster", "typo")
    assert mistyped.returncode == 2 and "the cluster 'typo' has no jobs" in mistyped.stderr
    renamed = check(tmp_path, "renamed", *store)
    assert renamed.returncode == 1 and "1 compensation of stored_refund would never run" in renamed.stdout
    assert f"such as {job.id}" in renamed.stdout


@pytest.mark.parametrize("words, error", [((), "check takes the modules"), (("shpo",), "there is no module shpo")])
def test_bad_input_is_named(tmp_path, words, error):
    ended = check(tmp_path, *words)
    assert ended.returncode == 2 and error in ended.stderr
