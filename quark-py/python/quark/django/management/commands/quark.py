"""``manage.py quark``: the command ``quark``, with the project's settings, tasks and actors."""

import argparse
import os
import re
import sys
from typing import Any, List, Tuple

from django.core.exceptions import ImproperlyConfigured
from django.core.management.base import BaseCommand, CommandError, CommandParser
from django.db import connections

from ...._command import main, output, suggestions
from ...._runtime.errors import InvalidArgumentError
from ...._silo import environment
from ... import _settings, _worker

_VERBOSITIES = range(4)


class _Ended(CommandError):
    """The command has failed, and has said why."""


class Command(BaseCommand):
    """Passes its arguments on."""

    help = "Runs each app's tasks.py and actors.py, with the options of `quark run`; or another command of quark, such as `status`."
    #: Only a worker runs the checks, also under ``call_command``, because they import some of its tasks.
    requires_system_checks: Any = ()

    def add_arguments(self, parser: CommandParser) -> None:
        """Takes any words. ``call_command`` would set an option with the name ``skip_checks`` by itself."""
        parser.add_argument("--skip-checks", action="store_true", dest="skips_checks")
        parser.add_argument("args", nargs=argparse.REMAINDER)

    def run_from_argv(self, argv: List[str]) -> None:
        """Leaves out Django's parser, which would take ``--help`` and Quark's ``-v``, and refuse the options of ``quark run``."""
        parser = argparse.ArgumentParser(prog="manage.py quark", add_help=False, allow_abbrev=False)
        parser.add_argument("--settings")  # This and the next have had their effect.
        parser.add_argument("--pythonpath")
        parser.add_argument("--verbosity", type=int, choices=_VERBOSITIES, default=1)
        parser.add_argument("--skip-checks", action="store_true", dest="skips_checks")
        for flag in ("--traceback", "--no-color", "--force-color"):
            parser.add_argument(flag, action="store_true")
        own, words = parser.parse_known_args(_with_long_verbosity(argv[2:]))
        kept = [f"--{name}={value}" for name in ("settings", "pythonpath") if (value := getattr(own, name)) is not None]
        suggestions.prefix = suggestions.within(sys.argv[0], ["quark", *kept])
        try:
            self.execute(*words, **vars(own))
        except _Ended as ended:
            sys.exit(ended.returncode)
        except (CommandError, ImproperlyConfigured) as error:
            if own.traceback:
                raise
            sys.exit(f"quark: {error}")

    def handle(self, *words: str, **options: Any) -> None:
        """Also serves ``call_command``."""
        try:
            _settings.location()  # Refuses a project without a store, or with two.
        except InvalidArgumentError as error:
            raise CommandError(error.message) from error
        environment.provide(_settings.variables())
        command, others = _command_in(list(words))
        verbosity = options["verbosity"]
        is_verbose = any(re.fullmatch("-v+|--verbose", word) for word in others)
        given = _worker.DjangoOptions(max(verbosity, 2) if is_verbose else verbosity, options["skips_checks"])
        if command == "run":
            self.prepare_worker(given, is_for_help=bool({"-h", "--help"} & set(others)))
            others.insert(0, "quark.django._service:lifespan")
        elif [command, *others[:1]] == ["jobs", "check"]:
            _worker.DjangoOptions(skips_checks=given.skips_checks).provide()  # That command sets its own log level.
            others.insert(1, "quark.django._service:lifespan")
        end = others.index("--") if "--" in others else len(others)
        if code := main([command, *others[:end], *["--verbose"] * (verbosity - 1), *others[end:]]):
            raise _Ended(f"quark has ended with the code {code}", returncode=code)

    def prepare_worker(self, given: _worker.DjangoOptions, is_for_help: bool) -> None:
        """Runs the checks, and passes the options and the search path on to further processes."""
        given.provide()
        if not given.skips_checks:
            self.check()
            _worker.note_checks()
        connections.close_all()
        if not _settings.has_one_transaction() and not is_for_help:
            output.warn("work is stored after Django's commit, so a crash between the two can lose or repeat it; PostgreSQL has both in one transaction")
        os.environ["PYTHONPATH"] = os.pathsep.join(map(os.path.abspath, sys.path))


def _command_in(words: List[str]) -> Tuple[str, List[str]]:
    """Returns the command of ``quark``, and its words."""
    return (words[0], words[1:]) if words and not words[0].startswith("-") else ("run", words)


def _with_long_verbosity(words: List[str]) -> List[str]:
    """Spells out Django's ``-v 2`` and ``-v2``. Quark's own ``-v`` has no value, so in ``call add -v 2`` the 2 is an argument."""
    spelled: List[str] = []
    for word in words:
        if "--" in spelled:
            spelled.append(word)
        elif re.fullmatch(r"-v\d+", word):
            spelled.append(f"--verbosity={word[2:]}")
        elif word.isdecimal() and spelled[-1:] == ["-v"] and words[0] != "call":
            spelled[-1] = f"--verbosity={word}"
        else:
            spelled.append(word)
    return spelled
