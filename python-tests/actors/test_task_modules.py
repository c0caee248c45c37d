"""The module of a task chooses between two definitions of one name, and does nothing else."""

import asyncio
import logging
import sys

import pytest

import quark
from support import LIMIT, until


def send_of(module, queue="default", gate=None):
    async def send(waits: bool = False) -> str:
        if gate is not None:
            await gate.wait()
        if waits:
            await quark.until("go")
        return module

    send.__module__ = module
    return quark.task(queue=queue)(send)


async def results(jobs):
    return {await job.result(LIMIT) for job in jobs}


@pytest.mark.parametrize("old, new", [("shop", "orders"), ("__main__", "orders"), ("shop", "__main__")])
async def test_a_task_that_is_moved_to_another_module_keeps_its_jobs(quark_cluster, old, new):
    before = send_of(old)
    async with quark_cluster.silo("old", tasks=[before]):
        waiting = await before.astart(True)
        await quark_cluster.advance(minutes=1)
    queued = await before.astart()
    async with quark_cluster.silo("new", tasks=[send_of(new)]) as silo:
        await silo.job(waiting.id).signal("go")
        assert await results(silo.job(job.id) for job in (waiting, queued)) == {new}


@pytest.mark.parametrize(
    "store, fairness_key", [("sqlite", None), ("redis", None), ("postgres", None), ("sqlite", "ann")]
)
async def test_jobs_wait_for_the_busy_worker_of_their_module_and_hold_up_no_others(
    quark_cluster, store, fairness_key, request, tmp_path, cluster_name
):
    url = f"sqlite:{tmp_path}/quark.db" if store == "sqlite" else request.getfixturevalue(f"{store}_url")
    gate, place = asyncio.Event(), {"storage": url, "cluster": cluster_name}
    mail, sms = send_of("mail", gate=gate), send_of("sms")
    async with quark_cluster.silo("a", tasks=[mail], max_tasks=1, **place) as first:
        async with quark_cluster.silo("b", tasks=[sms], max_tasks=1, **place) as second:
            # They are more than a worker reads at a time.
            mails = await asyncio.gather(*(mail.using(fairness_key=fairness_key).astart() for _ in range(80)))
            texts = [await sms.using(fairness_key=fairness_key).astart() for _ in range(3)]
            assert await results(texts) == {"sms"}
            assert sum([await job.status() == "queued" for job in mails]) >= 79
            gate.set()
            assert await results(mails[:3]) == {"mail"}
            assert {(await job.info()).attempt for job in mails[:3]} == {1}
            assert first.health.status == second.health.status == "healthy"


async def test_a_worker_takes_the_jobs_that_it_has_left_once_their_module_has_no_worker(quark_cluster):
    mail, sms = send_of("mail"), send_of("sms")
    async with quark_cluster.silo("b", tasks=[sms]) as other:
        async with quark_cluster.silo("a", tasks=[mail], queues=["slow"]):
            left = await mail.astart()
            assert await results([await sms.astart()]) == {"sms"}
            assert await left.status() == "queued"
        assert await other.job(left.id).result(LIMIT) == "sms"


async def test_a_task_of_a_script_is_the_one_of_its_module(quark_cluster, monkeypatch):
    monkeypatch.setattr(sys.modules["__main__"], "__file__", "shop/mail.py", raising=False)
    async with quark_cluster.silo("a", tasks=[send_of("sms")]), quark_cluster.silo("b", tasks=[send_of("shop.mail")]):
        script = send_of("__main__")
        assert await results([await script.astart() for _ in range(20)]) == {"shop.mail"}


async def test_two_queues_for_one_name_and_module_are_reported_while_both_have_workers(quark_cluster, caplog):
    async with quark_cluster.silo("older", tasks=[send_of("tasks", "bills")]) as older:
        async with quark_cluster.silo("later", tasks=[send_of("tasks", "mails")]) as later:
            await until("both name the clash", lambda: older.health.status == later.health.status == "degraded")
            for part in ["older", "later", 'tasks for the queue "bills"', 'for the queue "mails"', "cluster name"]:
                assert part in older.health.reason and part in later.health.reason
            assert ("quark.handler", logging.WARNING, later.health.reason) in caplog.record_tuples
        await until("the clash is over", lambda: older.health.status == "healthy")
