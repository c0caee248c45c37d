"""What a job tells of itself while it waits, and when it resumes."""

import asyncio
import logging

import pytest

import quark
from shops import Order, shop, started  # noqa: F401
from support import LIMIT, until


def fail():
    raise ConnectionError("the provider is down")


@pytest.mark.parametrize("minutes", [0, 5], ids=["in memory", "suspended"])
async def test_info_tells_a_pause_after_a_failure_from_a_wait_for_a_person(quark_cluster, shop, minutes):
    pausing = await started(shop, lambda _: quark.step("ask", fail).retry(quark.Retry(pauses=(3600, 3600))), "a")
    waiting = await started(shop, lambda _: quark.until("approved", timeout=3600), "b")
    await quark_cluster.settle()
    await quark_cluster.advance(minutes=minutes)
    pause, wait = await pausing.info(), await waiting.info()
    assert (pause.status, pause.waits_for, pause.error) == ("waiting", "ask", "ConnectionError: the provider is down")
    assert (pause.retry_at - pause.began).total_seconds() >= 3599
    assert (wait.status, wait.waits_for, wait.error, wait.retry_at) == ("waiting", "approved", None, None)
    await waiting.signal("approved")
    await waiting.result(LIMIT)
    assert (await waiting.info()).waits_for is None


async def test_a_filter_drops_the_lines_that_a_resumed_job_logs_again(quark_cluster, shop, caplog):
    log = logging.getLogger("shop")

    async def outer():
        log.warning("outer")
        await quark.sleep("night", 3600)
        log.warning("morning")

    async def script(_):
        log.warning("first")
        await quark.step("a", log.warning, "in a step")
        await quark.step("outer", outer)
        log.warning("between")
        await quark.sleep("day", 3600)
        log.warning("last")

    caplog.handler.addFilter(quark.skip_replayed)
    job = await started(shop, script)
    await quark_cluster.advance(hours=3)
    await job.result(LIMIT)
    caplog.handler.removeFilter(quark.skip_replayed)
    assert caplog.messages == ["first", "in a step", "outer", "morning", "between", "last"]
    assert not quark.is_replaying()


async def test_the_end_of_a_block_waits_for_the_drain_time_of_the_silo(quark_cluster):
    seen = []

    async def work():
        seen.append("begun")
        await asyncio.sleep(2)
        seen.append("ended")

    async with quark_cluster.silo("a", actors=[Order], drain=0) as silo:
        await started(silo, lambda _: quark.step("work", work))
        await until("the step has begun", lambda: seen)
    assert seen == ["begun"], "the default would have let it end"
    with pytest.raises(quark.InvalidArgumentError, match="drain=-1"):
        quark.Silo(membership="memory://drain", drain=-1)
