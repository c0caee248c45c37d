"""The table of behaviour: work that passes from each language to each other."""

import asyncio
import contextlib
import itertools

import pytest

from behaviour import MARKS, Stage
from support import until

pytestmark = MARKS


async def test_a_job_begins_in_one_language_and_goes_on_in_each_other(hosts, server_url, cluster_name, tmp_path):
    for number, pair in enumerate(itertools.permutations(hosts, 2)):
        (folder := tmp_path / str(number)).mkdir()
        first, second = (Stage(host, server_url, f"{cluster_name}-{number}", folder) for host in pair)
        runs, outcomes, stored = first.runs, first.outcomes, "2 1 1 StepFailed(d,broken) Declined(1) none"
        steps = (
            f"@step=a={runs},first,fail @turn=b=add @call=c=add @step=d={runs},fail @turn=e={runs},refuse @until=f=0"
        )
        await first.start("first")
        try:
            async with first.client:
                await first.run(
                    f"job:ann {steps} {outcomes} @step=g=@turn=h=note,@until=i=3600000 @until=j=0 {outcomes}"
                )
                await outcomes.are(stored)
        finally:
            await first.stop("first")
        await second.start("second")
        try:
            async with second.client:
                await second.run("add")
                await outcomes.are(f"{stored} 1 2")
                assert (runs.take(), len((await second.read())[0]), second.stored("card")["count"]) == (
                    "12121",
                    1,
                    1,
                ), [host.name for host in pair]
        finally:
            await second.stop("second")


@pytest.mark.parametrize("server_url", ["redis", "postgres"], indirect=True)
async def test_messages_jobs_and_refusals_pass_between_all_languages(hosts, server_url, cluster_name, tmp_path):
    stages = [Stage(host, server_url, cluster_name, tmp_path) for host in hosts]
    async with contextlib.AsyncExitStack() as stack:
        for stage in stages:
            await stage.start(stage.host.name)
            stack.push_async_callback(stage.stop, stage.host.name)
        client = await stack.enter_async_context(stage.client)
        await until("the client sees all silos", lambda: len(client.silos()) == len(hosts))
        ids = map(str, itertools.count())

        async def pass_between(*languages):
            sender, receiver = (next(who for who in ids if client.owner("Probe", who) == name) for name in languages)
            for script in (f"send:{receiver} add", f"send:{receiver} add", f"job:{receiver} turn add refuse"):
                await stage.run(script, sender, key=script)
            await stage.reaches(200, sender)
            await stage.run(f"send:{receiver} add add refuse", sender)
            await stage.reaches(500, sender)
            await stage.run(f"job:{sender} run:{receiver} decline", sender)
            await stage.reaches(1500, sender)

        await asyncio.gather(*(pass_between(one.name, other.name) for one, other in itertools.permutations(hosts, 2)))
