"""The program of `quark-actors/testdata/0.2.0/sagas.tar.xz`: an SQLite store whose log has each commit of two sagas.

It was run once, on the wheel of 87e925f3: `PYTHONPATH=python-tests python python-tests/actors/sagas_of_0_2.py`.
"""

import asyncio
import subprocess
import tempfile

import quark
from jobs_of_0_2 import CLUSTER, KEPT, ONCE, ONE, Kept, Part
from quark.testing import Cluster


class Saga(Kept):
    @quark.job
    async def fulfil(self) -> str:
        stock = self.silo.actor(Part, f"stock of {self.id}")
        await quark.step("reserve", stock.note, "take").undo(stock.note, "give back")
        await self._step("pay").limit(ONE).undo(self.note, quark.RESULT)
        await quark.step("child", self.silo.actor(Saga, f"child of {self.id}").pack)
        return await self._step("ship", "fails always" if self.id == "undone" else None).retry(ONCE)

    @quark.job
    async def pack(self) -> None:
        await self._step("wrap").limit(ONE)
        await self._step("label")


async def run_both(silo):
    """Starts them unless they are there, and checks how they end."""
    jobs = [await quark.start(silo.actor(Saga, name, idempotency_key="once").fulfil) for name in ("shipped", "undone")]
    shipped, undone = await asyncio.gather(*(job.result(60) for job in jobs), return_exceptions=True)
    assert shipped == "ship of shipped" and isinstance(undone, quark.JobFailed), (shipped, undone)


async def write():
    with tempfile.TemporaryDirectory() as folder:
        options = {"actors": [Saga, Part], "storage": f"sqlite:{folder}/sagas.db", "cluster": CLUSTER}
        async with Cluster() as cluster:
            async with cluster.silo("creator", **options):
                pass
            async with cluster.silo("killed", **options) as silo:
                await run_both(silo)
                await cluster.settle()
                files = ["sagas.db", "sagas.db-wal"]
                subprocess.run(
                    ["tar", "-cJf", KEPT / "sagas.tar.xz", "--owner=0", "--group=0", "-C", folder, *files], check=True
                )


if __name__ == "__main__":
    assert quark.__version__ == "0.2.0" and not (KEPT / "sagas.tar.xz").exists(), "that release writes this file once"
    asyncio.run(write())
