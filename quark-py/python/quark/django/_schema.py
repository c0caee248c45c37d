"""Creates Quark's schema in the project's PostgreSQL, during ``manage.py migrate``."""

from collections.abc import Sequence
from typing import Any

from django.db import DEFAULT_DB_ALIAS, DatabaseError, connections

from .. import _quark
from .._runtime.logging import logger
from . import _settings

#: Django announces one run of ``migrate`` to each app.
_last_plan: object = None


def before_data_migrations(using: str = DEFAULT_DB_ALIAS, plan: Sequence[Any] = (), **_: Any) -> None:
    """A data migration may start a task before Quark's own migration has had its turn."""
    from django.db.migrations import RunPython
    from django.db.migrations.recorder import MigrationRecorder

    global _last_plan
    is_new, _last_plan = plan is not _last_plan, plan
    if not is_new or using != _settings.database() or not _settings.is_own_database_the_store():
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
    if connection.alias != _settings.database() or not _settings.is_own_database_the_store():
        return
    with connection.cursor() as cursor:
        cursor.execute("SELECT FROM pg_tables WHERE schemaname = 'quark' AND tablename = 'message'")
        if cursor.fetchall():
            return
        cursor.execute("SELECT pubname FROM pg_publication WHERE puballtables")
        if publications := cursor.fetchall():
            _warn(f"the subscribers of the publication {publications[0][0]!r} would stop at its tables")
            return
        try:
            cursor.execute(_quark.postgres_schema())
        except DatabaseError as error:
            cursor.execute("ROLLBACK")
            if "42501" not in (getattr(error.__cause__, "sqlstate", None), getattr(error.__cause__, "pgcode", None)):
                raise
            _warn(str(error).partition("\n")[0])


def _warn(problem: str) -> None:
    text = "the schema quark was not created: %s; have an administrator run `manage.py quark schema | psql`"
    logger("quark.storage").warning(text, problem)
