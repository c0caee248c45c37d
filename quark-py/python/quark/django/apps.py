"""The app, which brings the command ``manage.py quark`` and a migration, and has tasks started in the project's store."""

from django.apps import AppConfig
from django.db.models.signals import pre_migrate

from .._silo import stores
from . import _eager, _schema, _settings, _update
from ._transactions import Django


class QuarkConfig(AppConfig):
    """Gives the app another label than ``django``."""

    name = "quark.django"
    label = "quark"

    def ready(self) -> None:
        """From now on, ``start`` joins Django's transactions."""
        _settings.install()
        stores.framework = Django()
        _eager.install()
        pre_migrate.connect(_update.before_migrations)
        pre_migrate.connect(_schema.before_data_migrations)
