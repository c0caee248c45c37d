"""``manage.py quark``: the command ``quark``, with the project's settings, tasks and actors."""

import argparse
import os
import sys
from typing import Any, List

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError, CommandParser
from django.db import connections

from ...._command import main, output, suggestions
from ...._silo import environment
from ... import _settings


class Command(BaseCommand):
    """Passes its arguments on."""

    help = "Runs each app's tasks.py and actors.py, with the options of `quark run`; or another command of quark, such as `status`."

    def add_arguments(self, parser: CommandParser) -> None:
        """Takes any words."""
        parser.add_argument("args", nargs=argparse.REMAINDER)

    def run_from_argv(self, argv: List[str]) -> None:
        """Leaves out Django's parser, which would take ``-v`` and ``--help``. The two options here have had their effect."""
        parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False)
        parser.add_argument("--settings")
        parser.add_argument("--pythonpath")
        own, words = parser.parse_known_args(argv[2:])
        kept = [f"--{name}={value}" for name, value in vars(own).items() if value is not None]
        suggestions.prefix = suggestions.within(sys.argv[0], ["quark", *kept])
        try:
            sys.exit(self._run(words))
        except (CommandError, ImproperlyConfigured) as error:
            sys.exit(f"quark: {error}")

    def handle(self, *words: str, **options: Any) -> None:
        """Serves ``call_command``."""
        if code := self._run(list(words)):
            raise CommandError(f"quark has ended with the code {code}", returncode=code)

    def _run(self, words: List[str]) -> int:
        for name, value in _settings.variables().items():
            environment.provide(name, value, "Django's settings")
        command, *others = words if words and not words[0].startswith("-") else ["run", *words]
        if command == "run":
            self.check()
            connections.close_all()
            if not _settings.has_one_transaction() and not {"-h", "--help"} & set(others):
                output.warn("work is stored after Django's commit, so a crash between the two can lose or repeat it; PostgreSQL has both in one transaction")
            os.environ["PYTHONPATH"] = os.pathsep.join(map(os.path.abspath, sys.path))  # For workers.
            others.insert(0, "quark.django._service:lifespan")
        elif [command, *others[:1]] == ["jobs", "check"]:
            others.insert(1, "quark.django._service:lifespan")
        return main([command, *others])
