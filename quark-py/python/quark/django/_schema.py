"""Creates or updates Quark's schema in the project's PostgreSQL, during ``manage.py migrate``."""

from collections.abc import Sequence
from typing import Any

from django.db import DEFAULT_DB_ALIAS, DatabaseError, connections

from .. import _quark
from .._runtime.logging import logger
from . import _settings

#: Django announces one run of ``migrate`` to each app.
_last_plan: object = None


def before_migrations(using: str = DEFAULT_DB_ALIAS, plan: Sequence[Any] = (), **_: Any) -> None:
    """Updates a schema that exists. Creates it early for a data migration, which may start a task before Quark's own has had its turn."""
    from django.db.migrations import RunPython
    from django.db.migrations.recorder import MigrationRecorder

    global _last_plan
    is_new, _last_plan = plan is not _last_plan, plan
    if not is_new or using != _settings.database() or not _settings.is_own_database_the_store():
        return
    if _exists(connections[using]):
        if _run_script(connections[using], "updated"):
            _quark.Rows(_quark.Store(*_settings.location())).complete_update()
        return
    for migration, is_backwards in plan or ():
        if migration.app_label == "quark":
            return
        if not is_backwards and any(isinstance(operation, RunPython) for operation in migration.operations):
            if ("quark", "0001_schema") not in MigrationRecorder(connections[using]).applied_migrations():
                create(connections[using])
            return


def create(connection: Any) -> None:
    """Does nothing if the schema exists, or the store is elsewhere."""
    if connection.alias != _settings.database() or not _settings.is_own_database_the_store() or _exists(connection):
        return
    with connection.cursor() as cursor:
        cursor.execute("SELECT pubname FROM pg_publication WHERE puballtables")
        publications = cursor.fetchall()
    if publications:
        _warn("created", f"the subscribers of the publication {publications[0][0]!r} would stop at its tables")
    else:
        _run_script(connection, "created")


def _exists(connection: Any) -> bool:
    with connection.cursor() as cursor:
        cursor.execute("SELECT FROM pg_tables WHERE schemaname = 'quark' AND tablename = 'message'")
        return bool(cursor.fetchall())


def _run_script(connection: Any, outcome: str) -> bool:
    """Returns false, after a warning, if the role lacks a privilege for it."""
    with connection.cursor() as cursor:
        try:
            cursor.execute(_quark.postgres_schema())
        except DatabaseError as error:
            cursor.execute("ROLLBACK")
            if "42501" not in (getattr(error.__cause__, "sqlstate", None), getattr(error.__cause__, "pgcode", None)):
                raise
            _warn(outcome, str(error).partition("\n")[0])
            return False
    return True


def _warn(outcome: str, problem: str) -> None:
    text = "the schema quark was not %s: %s; have an administrator run `manage.py quark schema | psql`"
    logger("quark.storage").warning(text, outcome, problem)
