"""How messages, jobs and reminders are repeated: `quark.Retry` and `quark.RetryLater`, on the clock of a test."""

import asyncio
import contextlib
import math
import pickle
import re
import subprocess
import sys
from datetime import timedelta
from pathlib import Path
from typing import Any, AsyncIterator, Callable, Dict, List, Tuple, Type

import pytest

import quark
from boxes import Closed, request
from quark.testing import Cluster
from support import LIMIT, until

#: The unit of the tests. Their clock also follows real time, which would shift seconds.
MINUTE = 60

each_kind = pytest.mark.parametrize("kind", ["message", "job", "reminder"])


class Work:
    """A message, a job or a reminder whose method calls a function of the test with the number of its attempt."""

    def __init__(self, cluster: Cluster, act: Callable[[int], Any]) -> None:
        self.cluster, self.act, self.now = cluster, act, 0
        #: The minute in which each attempt has run.
        self.times: List[int] = []
        self.actor: Any = None

    async def wait(self, minutes: int) -> List[int]:
        """Moves the clock by single minutes, because it does not wait for jobs."""
        await self.cluster.advance(0)
        await self.cluster.settle()
        for _ in range(minutes):
            self.now += 1
            await self.cluster.advance(MINUTE)
            await self.cluster.settle()
        return self.times


class Worker(quark.Actor[List[str]]):
    work: Work

    async def begin(self, kind: str) -> None:
        if kind == "reminder":
            self.remind("_turn", after=0)
        else:
            self.enqueue(self._job if kind == "job" else self._turn).on_error(self._given_up)

    async def notes(self) -> List[str]:
        return self.state

    async def call(self) -> Any:
        return await self._turn()

    async def _turn(self) -> Any:
        self.state.append("done")
        return self._act()

    @quark.job
    async def _job(self) -> Any:
        async with self.turn():
            return await self._turn()

    async def _given_up(self) -> None:
        self.state.append(str(getattr(request().cause, "message", None)))

    def _act(self) -> Any:
        self.work.times.append(self.work.now)
        return self.work.act(len(self.work.times))


@contextlib.asynccontextmanager
async def begun(cluster: Cluster, kind: str, act: Callable[[int], Any], **settings: Any) -> AsyncIterator[Work]:
    work = Work(cluster, act)
    worker: Any = type("Worker", (Worker,), {"work": work, **settings})
    async with cluster.silo("a", actors=[worker]) as silo:
        work.actor = silo.actor(worker, "1")
        if kind != "nothing":
            await work.actor.begin(kind)
        yield work


def retry(**given: Any) -> quark.Retry:
    return quark.Retry(pauses=(MINUTE, MINUTE), **given)


def later(minutes: int) -> quark.RetryLater:
    return quark.RetryLater(after=minutes * MINUTE)


def raising(*errors: BaseException, then_succeeds: bool = False) -> Callable[[int], None]:
    """Returns a function that raises one error in each attempt, and then the last one again."""

    def act(attempt: int) -> None:
        if attempt <= len(errors) or not then_succeeds:
            raise errors[min(attempt, len(errors)) - 1]

    return act


async def assert_given_up(work: Work, kind: str, error: str) -> None:
    if kind == "reminder":
        [row] = quark._quark.Store(work.cluster.url, "quark").reminders("Worker", None)
        assert error in row[-1] and await work.actor.notes() == []
    else:
        [note] = await work.actor.notes()
        assert error in note


def group(*errors: Exception) -> Exception:
    if sys.version_info < (3, 11):
        pytest.skip("groups of exceptions came with Python 3.11")
    return ExceptionGroup("of tasks", errors)  # noqa: F821


@each_kind
async def test_pauses_double_up_to_the_longest_until_the_attempts_are_used_up(quark_cluster: Cluster, kind: str) -> None:
    policy = quark.Retry(attempts=5, pauses=(2 * MINUTE, timedelta(minutes=7)))
    async with begun(quark_cluster, kind, raising(ValueError("broken")), retry_policy=policy) as work:
        assert await work.wait(30) == [0, 2, 6, 13, 20]
        await assert_given_up(work, kind, "ValueError: broken")


@each_kind
async def test_the_time_limit_of_the_policy_replaces_that_of_the_class(quark_cluster: Cluster, kind: str) -> None:
    policy = quark.Retry(give_up_after=timedelta(minutes=10), pauses=(4 * MINUTE, 4 * MINUTE))
    async with begun(quark_cluster, kind, raising(ValueError("broken")), retry_policy=policy, give_up_after=1) as work:
        assert await work.wait(20) == [0, 4, 8, 12]
        await assert_given_up(work, kind, "ValueError: broken")


@each_kind
@pytest.mark.parametrize(
    "never",
    [LookupError, (OSError, KeyError), [KeyError], lambda error: error.args == ("final",)],
    ids=["class", "tuple", "list", "function"],
)
async def test_an_exception_that_is_never_repeated_ends_the_work_at_once(quark_cluster: Cluster, kind: str, never: Any) -> None:
    act = raising(ValueError("passing"), KeyError("final"))
    async with begun(quark_cluster, kind, act, retry_policy=retry(never=never)) as work:
        assert await work.wait(5) == [0, 1]
        await assert_given_up(work, kind, "KeyError")


async def test_never_also_ends_a_reminder_that_refuses(quark_cluster: Cluster) -> None:
    async with begun(quark_cluster, "reminder", raising(Closed(7)), retry_policy=quark.Retry(never=Closed)) as work:
        assert await work.wait(3) == [0]
        await assert_given_up(work, "reminder", "Closed")


async def test_a_never_that_raises_is_logged_and_counts_as_false(quark_cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    policy = retry(never=lambda error: error.status < 500)
    async with begun(quark_cluster, "message", raising(ValueError(), then_succeeds=True), retry_policy=policy) as work:
        assert (await work.wait(3), await work.actor.notes()) == ([0, 1], ["done"])
    [record] = [record for record in caplog.records if "`never` of Worker.retry_policy" in record.getMessage()]
    assert record.exc_info is not None and record.exc_info[0] is AttributeError


@each_kind
async def test_retry_later_sets_the_pause_and_is_no_failure(quark_cluster: Cluster, kind: str, caplog: pytest.LogCaptureFixture) -> None:
    act = raising(later(3), quark.RetryLater(after=timedelta(minutes=5)), then_succeeds=True)
    async with begun(quark_cluster, kind, act, retry_policy=quark.Retry(attempts=1, never=Exception)) as work:
        assert (await work.wait(10), await work.actor.notes()) == ([0, 3, 8], ["done"])
    assert [record.getMessage() for record in caplog.records if record.levelname in ("WARNING", "ERROR")] == []


@each_kind
async def test_retry_later_counts_towards_the_time_limit(quark_cluster: Cluster, kind: str) -> None:
    async with begun(quark_cluster, kind, raising(later(4)), retry_policy=quark.Retry(give_up_after=10 * MINUTE)) as work:
        assert await work.wait(20) == [0, 4, 8, 12]
        await assert_given_up(work, kind, "RetryLater: after=240")


async def test_only_a_group_of_one_counts_as_its_member(quark_cluster: Cluster) -> None:
    act = raising(group(later(9), KeyError()), group(group(later(5))), group(KeyError()))
    async with begun(quark_cluster, "job", act, retry_policy=retry(never=KeyError)) as work:
        assert await work.wait(10) == [0, 1, 6]
        await assert_given_up(work, "job", "ExceptionGroup")


async def test_a_group_of_only_retry_later_counts_as_its_longest(quark_cluster: Cluster) -> None:
    act = raising(group(later(2), later(4), later(3)), then_succeeds=True)
    async with begun(quark_cluster, "job", act, retry_policy=retry(attempts=1)) as work:
        assert await work.wait(6) == [0, 4]


@pytest.mark.parametrize("kind", ["message", "reminder"])
async def test_a_turn_that_is_not_stored_keeps_the_pauses_and_uses_up_no_attempt(quark_cluster: Cluster, kind: str) -> None:
    async def too_large(self: Worker) -> None:
        self.state.append("x" * 4_000_000)
        self._act()

    too_large.__name__ = "_turn"
    policy = quark.Retry(attempts=1, pauses=(2 * MINUTE, 2 * MINUTE), give_up_after=5 * MINUTE)
    async with begun(quark_cluster, kind, lambda attempt: None, retry_policy=policy, _turn=too_large) as work:
        assert await work.wait(10) == [0, 2, 4, 6]


async def test_the_stop_of_the_last_silo_uses_up_no_attempt(quark_cluster: Cluster) -> None:
    stopping, attempts = asyncio.Event(), []

    class Order(quark.Actor[int]):
        retry_policy = quark.Retry(attempts=1)

        async def pay(self) -> None:
            attempts.append(request().attempt)
            await stopping.wait()
            self.state = await self.silo.actor(Order, "other", timeout=1).total() + 1

        async def total(self) -> int:
            return self.state

    async with quark_cluster.silo("a", actors=[Order]) as silo:
        await quark.enqueue(silo.actor(Order, "1").pay)
        await until("it runs", lambda: bool(attempts))
        asyncio.get_running_loop().call_later(0.3, stopping.set)
    async with quark_cluster.silo("b", actors=[Order]) as silo:
        await quark_cluster.settle()
        assert (await silo.actor(Order, "1").total(), set(attempts)) == (1, {1})


async def test_in_a_call_retry_later_is_a_failure(quark_cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    async with begun(quark_cluster, "nothing", raising(quark.RetryLater(1))) as work:
        with pytest.raises(quark.HandlerFailedError, match="RetryLater: after=1"):
            await work.actor.call()
        assert (await work.wait(3), await work.actor.notes()) == ([0], [])
    assert [record.exc_info[0] for record in caplog.records if record.exc_info] == [quark.RetryLater]


@each_kind
@pytest.mark.parametrize("result", [object(), math.nan], ids=["object", "nan"])
async def test_a_result_that_nobody_gets_need_not_be_encodable(quark_cluster: Cluster, kind: str, result: Any) -> None:
    async with begun(quark_cluster, kind, lambda attempt: result) as work:
        assert (await work.wait(3), await work.actor.notes()) == ([0], ["done"])
        with pytest.raises(quark.HandlerFailedError, match="cannot be encoded"):
            await work.actor.call()


async def test_a_missing_await_still_fails_a_message(quark_cluster: Cluster) -> None:
    async with begun(quark_cluster, "message", lambda attempt: asyncio.sleep(0), retry_policy=quark.Retry(attempts=1)) as work:
        assert await work.wait(3) == [0]
        await assert_given_up(work, "message", "an await is missing")


EXITING = """
import asyncio, sys, quark

class Report(quark.Actor[bool]):
    retry_policy = quark.Retry(pauses=(0.01, 0.01))

    async def is_given_up(self) -> bool:
        return self.state

    async def begin(self) -> None:
        self.enqueue(self._make).on_error(self._given_up)

    @quark.job
    async def _make(self) -> None:
        sys.exit(3)

    async def _given_up(self) -> None:
        self.state = True       # The silo of the last crash may get here while it stops.

async def main():
    async with quark.Silo("a", membership="memory://exits", storage=sys.argv[1], actors=[Report]) as silo:
        await silo.actor(Report, "1", idempotency_key="once").begin()
        while not await silo.actor(Report, "1").is_given_up():
            await asyncio.sleep(0.05)

asyncio.run(main())
"""


@pytest.mark.one_python
def test_a_job_that_exits_ends_its_process_at_most_five_times(tmp_path: Path) -> None:
    codes: List[int] = []
    while len(codes) < 6 and 0 not in codes:
        command = [sys.executable, "-c", EXITING, f"sqlite:{tmp_path}/quark.db"]
        codes.append(subprocess.run(command, capture_output=True, timeout=2 * LIMIT, check=False).returncode)
    assert codes[-1] == 0 and set(codes[:-1]) == {3}, codes


async def test_a_class_may_use_the_name_for_something_else(quark_cluster: Cluster, caplog: pytest.LogCaptureFixture) -> None:
    async def retry_policy(self: Any) -> str:
        return "its own"

    async with begun(quark_cluster, "nothing", raising(), retry_policy=retry_policy) as work:
        assert await work.actor.retry_policy() == "its own"
    async with begun(quark_cluster, "job", raising(ValueError(), then_succeeds=True), retry_policy={"tries": 1}) as work:
        await work.wait(1)
        assert await work.actor.notes() == ["done"]
    assert [record.getMessage() for record in caplog.records if "retry_policy" in record.getMessage()] == [
        "Worker.retry_policy={'tries': 1}: must be a quark.Retry to be a setting; Quark uses its default"
    ]


async def is_final(error: Exception) -> bool:
    return True


BAD: List[Tuple[Dict[str, Any], Type[Exception], str]] = [
    ({"attempts": 0}, quark.InvalidArgumentError, "attempts=0"),
    ({"attempts": -1}, quark.InvalidArgumentError, "attempts=-1"),
    ({"attempts": 2**32}, quark.InvalidArgumentError, "attempts=4294967296"),
    ({"attempts": 2.5}, TypeError, "attempts=2.5"),
    ({"attempts": True}, TypeError, "attempts=True"),
    ({"give_up_after": 0}, quark.InvalidArgumentError, "give_up_after=0"),
    ({"give_up_after": math.inf}, quark.InvalidArgumentError, "give_up_after=inf"),
    ({"give_up_after": "1h"}, TypeError, "give_up_after='1h'"),
    ({"pauses": 5}, TypeError, "pauses=5"),
    ({"pauses": (1, 2, 3)}, TypeError, "pauses=(1, 2, 3)"),
    ({"pauses": (1, None)}, TypeError, "pauses=None"),
    ({"pauses": (0, 1)}, quark.InvalidArgumentError, "pauses=(0.0, 1.0)"),
    ({"pauses": (2, 1)}, quark.InvalidArgumentError, "pauses=(2.0, 1.0)"),
    ({"pauses": (1, math.nan)}, quark.InvalidArgumentError, "pauses=NaN"),
    ({"never": "ValueError"}, TypeError, "never='ValueError'"),
    ({"never": int}, TypeError, "never=<class 'int'>"),
    ({"never": [ValueError("one")]}, TypeError, "never=[ValueError('one')]"),
    ({"never": is_final}, TypeError, "never=<function is_final"),
]


@pytest.mark.parametrize(("given", "error", "text"), BAD, ids=[text for _, _, text in BAD])
def test_a_bad_policy_is_refused_at_once(given: Dict[str, Any], error: Type[Exception], text: str) -> None:
    with pytest.raises(error, match=re.escape(text)):
        quark.Retry(**given)


def test_a_policy_is_a_value_that_does_not_change() -> None:
    classes: List[Type[Exception]] = [KeyError]
    policy: Any = quark.Retry(attempts=3, never=classes)
    classes.append(ValueError)
    assert pickle.loads(pickle.dumps(policy)) == quark.Retry(attempts=3, never=KeyError)
    with pytest.raises(AttributeError):
        policy.attempts = 4


def test_retry_later_takes_a_time_and_nothing_else() -> None:
    assert [pickle.loads(pickle.dumps(quark.RetryLater(after=after))).after for after in (-1, 0, 2.5)] == [0, 0, 2.5]
    with pytest.raises(quark.InvalidArgumentError, match="after=NaN"):
        quark.RetryLater(math.nan)
    with pytest.raises(TypeError, match="after='30'"):
        quark.RetryLater("30")  # type: ignore[arg-type]
