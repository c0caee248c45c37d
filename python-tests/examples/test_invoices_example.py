"""The application behind FastAPI in examples/invoices."""

import pytest

from support import ROOT, ends_well, own_postgres

pytestmark = pytest.mark.one_python

APPLICATION = (ROOT / "examples/invoices/app.py").read_text()
CUSTOMERS = """
import asyncio, httpx, sqlalchemy

async def main():
    async with engine.begin() as connection:
        await connection.run_sync(Base.metadata.create_all)
    http = httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://127.0.0.1")
    async with lifespan(app), http:
        answers = [await http.post("/orders", params={"cents": cents}) for cents in (5, 500_000, 7)]
        assert [answer.status_code for answer in answers] == [200, 402, 200]
        while (await http.get("/invoices/last")).json() < 2:
            await asyncio.sleep(0.05)
        async with sessions() as session:
            query = sqlalchemy.select(Invoice.number, Order.cents).join(Order).order_by(Invoice.number)
            print((await session.execute(query)).all())
    async with workers() as actors:
        assert actors == [Ledger]

asyncio.run(main())
"""


def test_committed_orders_get_invoices(monkeypatch):
    with own_postgres() as url:  # The example has the default name of a cluster.
        monkeypatch.setenv("DATABASE_URL", url.replace("postgresql:", "postgresql+asyncpg:"))
        assert ends_well(APPLICATION + CUSTOMERS, 60) == "[(1, 5), (2, 7)]\n"
