"""The settings that the web process and the worker share."""

import contextvars
import logging
import os

import quark

DATABASE_URL = os.environ.get("DATABASE_URL", "sqlite:///tenants.db")

#: The id of the request that the web process is answering.
request_id: contextvars.ContextVar[str] = contextvars.ContextVar("request_id", default="")


def context() -> dict[str, str]:
    """Returns what each start takes along. A job passes its own context on by itself."""
    return {"request": request_id.get()} if request_id.get() else {}


# PostgreSQL keeps the jobs beside the tables. With SQLite, they need a file of their own.
quark.configure(storage=DATABASE_URL if DATABASE_URL.startswith("postgresql") else "sqlite:jobs.db", context=context)

handler = logging.StreamHandler()
handler.addFilter(quark.ContextFilter())
logging.basicConfig(level=logging.INFO, format="%(levelname)s %(quark_context)s %(message)s", handlers=[handler])
