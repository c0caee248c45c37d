"""Creates the schema, so that work can be started before the first worker has run. Workers update it later."""

from collections.abc import Sequence
from typing import Any

from django.db import DatabaseError, migrations
from django.db.migrations.operations.base import Operation

from quark import _quark
from quark._runtime.logging import logger
from quark.django import _settings


def _create(editor: Any) -> None:
    connection = editor.connection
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


class _CreateSchema(Operation):
    """Unlike ``RunPython``, it asks no router, because one that lists its own apps would leave the schema out."""

    reduces_to_sql = False

    def state_forwards(self, app_label: str, state: object) -> None:
        pass

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: object, to_state: object) -> None:
        _create(schema_editor)

    def database_backwards(self, app_label: str, schema_editor: Any, from_state: object, to_state: object) -> None:
        pass


class Migration(migrations.Migration):
    """Undoing it keeps the schema, with the work in it."""

    atomic = False  # The script has transactions of its own.
    operations: Sequence[Operation] = [_CreateSchema()]
