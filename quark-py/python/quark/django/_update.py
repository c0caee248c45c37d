"""Updates a store of an earlier format during ``manage.py migrate``, before a data migration can start a task."""

import os
from collections.abc import Sequence
from typing import Any

from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS

from .. import _quark, blocking
from .._actors.base import Actor
from .._runtime.errors import IncompatibleError, QuarkError
from . import _internals, _settings

#: Django announces one run of ``migrate`` to each app.
_last_plan: object = None


class QuarkMigrate(Actor[None]):
    """Only a silo with actors updates its store."""

    def ping(self) -> None:
        """An actor needs a method."""


def before_migrations(using: str = DEFAULT_DB_ALIAS, plan: Sequence[Any] = (), **_: Any) -> None:
    """Lets a silo join and leave, because that also looks for the workers of the earlier format."""
    global _last_plan
    is_new, _last_plan = plan is not _last_plan, plan
    # The databases of a test are migrated too, and the store may be the real one.
    if is_new and using == _settings.database() and not _internals.is_testing() and _has_other_format():
        with blocking.Silo(f"migrate-{os.getpid()}", actors=[QuarkMigrate], **_settings.options_for_update()):
            pass


def _has_other_format() -> bool:
    """A store that is away, or not there yet, holds up no migration."""
    try:
        _quark.Store(*_settings.location()).load(QuarkMigrate.__name__, "-")
    except (QuarkError, ImproperlyConfigured) as error:
        return isinstance(error, IncompatibleError)
    return False
