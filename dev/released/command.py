"""Prints the commands and options of `quark`, one fact per line: `command.py TREE`."""

import argparse
import re
import runpy
import sys
from pathlib import Path
from typing import Any, Iterator, List
from unittest import mock

from python import load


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
    needed = [one for one in arguments if is_required(one)]
    words = [command, *((one.option_strings or [one.metavar])[0] for one in needed)]
    yield " ".join(words)
    for one in (one for one in arguments if one.nargs == "?" and not one.option_strings):
        words.append(str(one.metavar))
        yield " ".join(words)
    for one in arguments:
        value = "" if one.nargs == 0 else f" {one.metavar}"
        yield from (f"{command} {name}{value}" for name in one.option_strings)
        if not one.option_strings and not is_required(one):
            yield f"{command} [{one.metavar}]"
        yield from (" ".join([command, *one.option_strings[:1], choice]) for choice in one.choices or ())
        if one.default not in (None, False, 0, [], argparse.SUPPRESS):
            yield f"{command} {one.option_strings[0]} {one.default} (default)"


def main(tree: Path) -> None:
    load(tree)
    everything = parser_of(["--help"])._actions
    print("\n".join(f"quark {name}" for one in everything for name in one.option_strings))
    for command in everything[-1].choices:
        if command == "certs":  # Written in Rust; its arguments are read from its help text.
            written = next(tree.glob("*certs/src/command.rs")).read_text()
            print("\n".join(re.findall(r"^  (quark certs \w+)", written, re.MULTILINE)))
            print("\n".join(f"quark certs {option}" for option in re.findall(r"^  (--\w+ \w+)", written, re.MULTILINE)))
        else:
            print("\n".join(of_parser(f"quark {command}", parser_of([command])._actions)))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
