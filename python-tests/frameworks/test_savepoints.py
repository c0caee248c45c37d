"""What a savepoint of an atomic method takes back, and writes that escape its transaction."""

import contextlib

import pytest
import sqlalchemy
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, sessionmaker

import quark
import quark.sqlalchemy
from drivers import database, driver, eventually, server  # noqa: F401
from quark._runtime import logging


class Inbox(quark.Actor[list[int]]):
    async def put(self, item: int) -> None:
        self.state.append(item)

    async def items(self) -> list[int]:
        return self.state


@pytest.fixture(autouse=True)
def no_warning_yet():
    logging._warned.clear()


def nightly(sql):
    """Returns a class that bills each item in a savepoint, or by a nested method. Odd items fail."""

    def send(actor, item):
        actor.enqueue(actor.silo.actor(Inbox, 1).put, item)
        if item % 2:
            actor.remind("forgotten", after=0)
            actor.state += item == 5
            raise KeyError(item)

    class Nightly(quark.Actor[int]):
        if sql.is_async:

            async def _plain(self, item):
                await sql.execute(f"INSERT INTO invoice VALUES ('ann', 0, {item})")
                send(self, item)

            @sql.atomic
            async def one(self, item: int) -> None:
                await self._plain(item)

            @sql.atomic
            async def bill(self, items: list[int], is_nested: bool) -> None:
                for item in items:
                    with contextlib.suppress(KeyError):
                        if is_nested:
                            await self.one(item)
                        else:
                            async with sql.savepoint():
                                await self._plain(item)

        else:

            def _plain(self, item):
                sql.execute(f"INSERT INTO invoice VALUES ('ann', 0, {item})")
                send(self, item)

            @sql.atomic
            def one(self, item: int) -> None:
                self._plain(item)

            @sql.atomic
            def bill(self, items: list[int], is_nested: bool) -> None:
                for item in items:
                    with contextlib.suppress(KeyError), contextlib.nullcontext() if is_nested else sql.savepoint():
                        (self.one if is_nested else self._plain)(item)

        async def forgotten(self) -> None:
            self.enqueue(self.silo.actor(Inbox, 1).put, -1)

    return Nightly


@pytest.mark.parametrize("is_nested", [False, True], ids=["savepoint", "nested method"])
async def test_a_savepoint_takes_back_rows_messages_and_reminders(database, driver, is_nested):
    kind = nightly(driver)
    async with database.silo(kind, Inbox) as silo:
        await silo.actor(kind, 1).bill([1, 2, 3, 4], is_nested)
        await silo.actor(kind, 1).bill([6], is_nested)
        await eventually(silo.actor(Inbox, 1).items, [2, 4, 6])
    assert sorted(item for *_, item in database.invoices()) == [2, 4, 6]


async def test_a_change_of_the_state_in_a_savepoint_that_is_rolled_back_is_warned_of(database, driver, caplog):
    kind = nightly(driver)
    async with database.silo(kind, Inbox) as silo:
        await silo.actor(kind, 1).bill([1, 2], False)
        assert "savepoint" not in caplog.text
        await silo.actor(kind, 1).bill([5], False)
    assert "bill has changed its state, a log or a map within a savepoint" in caplog.text


class Base(DeclarativeBase): ...


class Invoice(Base):
    __tablename__ = "invoice"
    item: Mapped[int] = mapped_column(primary_key=True)


async def test_a_session_that_writes_through_another_engine_is_warned_of(database, caplog):
    own, other = (sqlalchemy.create_engine("postgresql+psycopg:" + database.url.partition(":")[2]) for _ in range(2))

    class Routing(Session):
        def get_bind(self, mapper=None, **options):
            return own if mapper is None else other

    sessions = sessionmaker(class_=Routing)

    class Ledger(quark.Actor[None]):
        @quark.sqlalchemy.atomic(sessions)
        def bill(self) -> None:
            quark.sqlalchemy.session().add(Invoice(item=1))

    async with database.silo(Ledger) as silo:
        await silo.actor(Ledger, 1).bill()
    assert "bill is atomic, but writes to the database" in caplog.text
    with sessions.begin() as session:
        session.add(Invoice(item=2))
        quark.sqlalchemy.enqueue(session, database.ref(Inbox, 1).put, 2)
    assert "a session sends work through one engine" in caplog.text
    own.dispose()
    other.dispose()
