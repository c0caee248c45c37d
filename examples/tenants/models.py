"""The tables. `python models.py` creates them."""

from typing import Optional

from sqlalchemy import create_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

from settings import DATABASE_URL

engine = create_engine(DATABASE_URL, pool_pre_ping=True)
sessions = sessionmaker(engine)


class Base(DeclarativeBase):
    pass


class Upload(Base):
    __tablename__ = "uploads"

    id: Mapped[int] = mapped_column(primary_key=True)
    tenant: Mapped[str]
    #: One address in each line.
    text: Mapped[str]
    #: The id of the job that imports it.
    job: Mapped[Optional[str]]


class Contact(Base):
    __tablename__ = "contacts"

    tenant: Mapped[str] = mapped_column(primary_key=True)
    email: Mapped[str] = mapped_column(primary_key=True)


if __name__ == "__main__":
    Base.metadata.create_all(engine)
