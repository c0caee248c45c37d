"""What `run-again` does with the signals of a job, in the command and on the page."""

import asyncio

import pytest

import quark
from command_for_tests import CLUSTER, printed, run
from support import LIMIT


@quark.task
async def withdraw_draft() -> None:
    pass


@quark.task(retry=quark.Retry(attempts=1))
async def publishing() -> int:
    await quark.step("draft", str).undo(withdraw_draft)
    copies = await quark.until("approved").returns(int)
    if copies == 0:
        raise OSError("the site is down")
    return copies


@pytest.fixture
async def storage(quark_cluster, tmp_path):
    url = f"sqlite:{tmp_path}/jobs.db"
    async with quark_cluster.silo("a", tasks=[publishing, withdraw_draft], storage=url, cluster=CLUSTER):
        yield url


async def failed_by(cluster, value):
    job = await publishing.astart()
    await job.signal("approved", value)
    with pytest.raises(quark.JobFailed):
        await job.result(LIMIT)
    await cluster.advance(5)
    return job


async def new_job(cluster, old):
    await cluster.advance(60)
    return publishing.ajob((await old.info()).run_again_as)


@pytest.mark.parametrize("by", ["id", "filter"])
@pytest.mark.parametrize("flags", [(), ("--without-signals",)])
async def test_the_command_names_the_signals_that_it_sends_again_or_leaves_them_out(quark_cluster, storage, by, flags):
    job = await failed_by(quark_cluster, 0)
    words = [job.id] if by == "id" else ["publishing", "--yes"]
    said = await asyncio.to_thread(printed, "jobs", "run-again", *words, *flags, "--storage", storage)
    assert ("signals of its old one again: 'approved'; --without-signals" in said) == (not flags)
    assert await (await new_job(quark_cluster, job)).status() == ("waiting" if flags else "failed")


def test_no_other_action_takes_that_flag(tmp_path):
    refused = run("jobs", "retry", "--all", "--without-signals", "--storage", f"sqlite:{tmp_path}/jobs.db")
    assert "--without-signals is not for retry" in refused.stderr
