"""Lists the commands and options of `quark`."""

import argparse
import re
import runpy
from pathlib import Path
from typing import Any, Iterator, List
from unittest import mock


class Asked(BaseException):
    """Carries the parser that was about to parse a command line, past the command's handling of errors."""


def parser_of(words: List[str]) -> Any:
    """Returns the parser that the command uses for these words."""

    def stop(parser: Any, *_: Any) -> None:
        raise Asked(parser)

    try:
        with mock.patch.multiple(argparse.ArgumentParser, parse_args=stop, parse_intermixed_args=stop), mock.patch("sys.argv", ["quark", *words]):
            runpy.run_module("quark", run_name="__main__")
    except Asked as asked:
        return asked.args[0]


def is_required(argument: Any) -> bool:
    """Says the same on each Python. Only the earlier ones count a positional list without a default as required."""
    return bool(argument.required or argument.nargs == "*" and not argument.option_strings and argument.default is None)


def of_parser(command: str, arguments: List[Any]) -> Iterator[str]:
    """Yields the shortest command line, those with its optional words, and each argument."""
    words = [str((one.option_strings or [one.metavar])[0]) for one in arguments if is_required(one)]
    yield f"{command}: takes [{' '.join(words)}]"
    for one in (one for one in arguments if one.nargs == "?" and not one.option_strings):
        words.append(str(one.metavar))
        yield f"{command}: takes [{' '.join(words)}]"
    for one in arguments:
        name = " ".join([command, *one.option_strings[:1]])
        yield from (f"{command} {option}: {'a flag' if one.nargs == 0 else one.metavar}" for option in one.option_strings)
        if not one.option_strings and not is_required(one):
            yield f"{command}: may take {one.metavar}"
        yield from (f"{name} {choice}: a choice" for choice in one.choices or ())
        if one.default not in (None, False, 0, [], argparse.SUPPRESS):
            yield f"{name}: by default {one.default}"


def facts(tree: Path) -> Iterator[str]:
    """The package must be loaded."""
    everything = parser_of(["--help"])._actions
    yield from (f"quark {option}: a flag" for one in everything for option in one.option_strings)
    for command in everything[-1].choices:
        if command == "certs":  # Written in Rust; its arguments are read from its help text.
            written = (tree / "quark-certs/src/command.rs").read_text()
            yield from (f"{name}: a choice" for name in re.findall(r"^  (quark certs \w+)", written, re.MULTILINE))
            yield from (f"quark certs {option}: {value}" for option, value in re.findall(r"^  (--\w+) (\w+)", written, re.MULTILINE))
        else:
            yield from of_parser(f"quark {command}", parser_of([command])._actions)
