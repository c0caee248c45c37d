"""Gives each process of ``manage.py quark`` the state of a management command: Django's apps, logging and checks."""

import json
import logging
import os
from typing import NamedTuple, Union

import django
from django import conf
from django.apps import apps
from django.core import checks

#: Passes the options on to the processes of ``--workers``, of ``--reload`` and of a pool that spawns.
_VARIABLE = "DJANGO_QUARK_OPTIONS"
#: The level of the logger ``quark``, by Django's verbosity. At 1, the project's own applies.
_LEVELS = {0: logging.WARNING, 2: logging.DEBUG, 3: logging.DEBUG}

_has_checked = False


class DjangoOptions(NamedTuple):
    """The options that the command shares with Django's own."""

    verbosity: int = 1
    skips_checks: bool = False

    def provide(self) -> None:
        """Sets them for this process, and for those that it starts."""
        os.environ[_VARIABLE] = json.dumps(self)
        self.set_log_level()

    def set_log_level(self) -> None:
        if self.verbosity in _LEVELS:
            logging.getLogger("quark").setLevel(_LEVELS[self.verbosity])


def note_checks() -> None:
    """Says that the command has run the system checks in this process."""
    global _has_checked
    _has_checked = True


def set_up() -> None:
    """Does what the command has not done in this process."""
    options = DjangoOptions(*json.loads(os.environ.get(_VARIABLE, "[]")))
    # A second setup would apply LOGGING again, which by default disables the loggers of all that is imported by then.
    if not apps.ready:
        logging.root.setLevel(logging.WARNING)  # As under manage.py, where LOGGING comes before `quark run`.
        django.setup()
    if not logging.root.handlers:  # Then `quark run` adds its own.
        logging.root.setLevel(_root_level())
    options.set_log_level()
    # The checks import the URLs, and with them tasks outside of tasks.py. All processes must have the same tasks.
    if not options.skips_checks and not _has_checked:
        checks.run_checks()


def _root_level() -> Union[int, str]:
    """Returns the level that LOGGING gives the root logger, or else that of ``quark run``."""
    given = conf.settings.LOGGING if isinstance(conf.settings.LOGGING, dict) else {}
    root = given.get("root") or given.get("loggers", {}).get("", {})
    level: Union[int, str] = root.get("level", logging.INFO)
    return level
