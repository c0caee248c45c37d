"""A service in which each committed order gets exactly one invoice, and the numbers of invoices have no gaps.

Create the two tables, and run `uvicorn app:app --workers 2`. Each process then runs a silo. Web processes that only
enqueue need none: remove `lifespan`, and run `quark run app:workers` with the URL in QUARK_STORAGE.
"""

import contextlib
import os
from collections.abc import AsyncIterator

from fastapi import FastAPI, HTTPException
from sqlalchemy import ForeignKey
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

import quark
import quark.sqlalchemy

URL = os.environ["DATABASE_URL"]  # postgresql+asyncpg://…
engine = create_async_engine(URL, pool_pre_ping=True)
sessions = async_sessionmaker(engine, expire_on_commit=False)


class Base(DeclarativeBase): ...


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    cents: Mapped[int]


class Invoice(Base):
    __tablename__ = "invoices"
    number: Mapped[int] = mapped_column(primary_key=True)
    order_id: Mapped[int] = mapped_column(ForeignKey(Order.id))


class Ledger(quark.Actor[int]):
    @quark.sqlalchemy.atomic(sessions)  # the row is stored with the state, or not at all
    async def invoice(self, order_id: int) -> None:
        self.state += 1
        quark.sqlalchemy.session().add(Invoice(number=self.state, order_id=order_id))

    async def last_number(self) -> int:
        return self.state


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with quark.Silo(membership=URL, storage=URL, actors=[Ledger]) as app.state.silo:
        yield
    await engine.dispose()


app = FastAPI(lifespan=lifespan)


@app.post("/orders")
async def place(cents: int) -> int:
    async with sessions.begin() as session:
        session.add(order := Order(cents=cents))
        await session.flush()
        await quark.sqlalchemy.enqueue(session, quark.ref(Ledger, "main").invoice, order.id)
        if cents > 100_000:
            raise HTTPException(402)  # rolls back the order and its message
    return order.id


@app.get("/invoices/last")
async def last_number() -> int:
    return await app.state.silo.actor(Ledger, "main").last_number()


@contextlib.asynccontextmanager
async def workers() -> AsyncIterator[list[type[Ledger]]]:
    yield [Ledger]
    await engine.dispose()
