"""The application behind FastAPI in docs/reference/transactions.md."""

import re

import pytest

from support import ROOT, ends_well, own_postgres

pytestmark = pytest.mark.one_python

SECTION = (ROOT / "docs/reference/transactions.md").read_text().partition("## Actors behind FastAPI")[2]
APPLICATION, WORKERS = re.findall(r"```python\n(.*?)```", SECTION, re.DOTALL)[:2]
CUSTOMERS = """
import asyncio, httpx, sqlalchemy

async def main():
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    async with lifespan(app), httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://127.0.0.1") as http:
        answers = [await http.post("/orders", params={"cents": cents}) for cents in (5, 500_000, 7)]
        assert [answer.status_code for answer in answers] == [200, 402, 200]
        while (await http.get("/invoices/last")).json() < 2:
            await asyncio.sleep(0.05)
        async with sessions() as session:
            print((await session.execute(sqlalchemy.select(Invoice.number, Order.cents).join(Order).order_by(Invoice.number))).all())
    async with workers() as actors:
        assert actors == [Ledger]

asyncio.run(main())
"""


def test_committed_orders_get_invoices(monkeypatch):
    with own_postgres() as url:  # The page has the default name of a cluster.
        monkeypatch.setenv("DATABASE_URL", url.replace("postgresql:", "postgresql+asyncpg:"))
        assert ends_well(APPLICATION + WORKERS + CUSTOMERS, 60) == "[(1, 5), (2, 7)]\n"
