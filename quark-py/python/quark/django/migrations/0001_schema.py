"""Creates the schema, so that work can be started before the first worker has run. Workers update it later."""

from collections.abc import Sequence
from typing import Any

from django.db import migrations
from django.db.migrations.operations.base import Operation

from quark.django import _schema


class _CreateSchema(Operation):
    """Unlike ``RunPython``, it asks no router, because one that lists its own apps would leave the schema out."""

    reduces_to_sql = False

    def state_forwards(self, app_label: str, state: object) -> None:
        pass

    def database_forwards(self, app_label: str, schema_editor: Any, from_state: object, to_state: object) -> None:
        _schema.create(schema_editor.connection)

    def database_backwards(self, app_label: str, schema_editor: Any, from_state: object, to_state: object) -> None:
        pass


class Migration(migrations.Migration):
    """Undoing it keeps the schema, with the work in it."""

    atomic = False  # The script has transactions of its own.
    operations: Sequence[Operation] = [_CreateSchema()]
