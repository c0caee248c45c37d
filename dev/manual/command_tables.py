"""The commands and their options, from the parsers of the command line."""

import argparse
import importlib
import re
from types import ModuleType
from typing import Any, Callable

from markup import table
from quark import _quark
from quark._command import options, stores

Row = tuple[str, str]


class Recorder(argparse.ArgumentParser):
    """A parser that describes each argument that is added to it, or to one of its groups."""

    def __init__(self) -> None:
        super().__init__(add_help=False)
        self.rows: list[Row] = []
        self.positionals: list[str] = []

    def add_argument(self, *names: str, **settings: Any) -> argparse.Action:
        action = super().add_argument(*names, **settings)
        if action.option_strings:
            value = "" if action.nargs == 0 else action.metavar or "|".join(action.choices or [action.dest.upper()])
            self.rows.append((f"`{', '.join(names)} {value}`".replace(" `", "`"), _with_code(action.help or "")))
        else:
            word = f"{action.metavar or action.dest.upper()}{' ...' if action.nargs in ('*', '+') else ''}"
            self.positionals.append(f"[{word}]" if action.nargs in ("?", "*") else word)
        return action

    def add_argument_group(self, *_: Any, **__: Any) -> Any:
        return self if hasattr(self, "rows") else super().add_argument_group()

    def add_mutually_exclusive_group(self, **_: Any) -> Any:
        return self


def overview() -> str:
    rows = ((f"[`{name}`](#quark-{name})", _module(name).HELP) for name in options.COMMANDS)
    return f"{table(('command', 'purpose'), rows)}\n\n{_with_code(options.EPILOG)}"


def common_options() -> str:
    return table(("option", "meaning"), _rows(stores.add_option) + _rows(options.add_cluster) + _rows(options.add_app))


def commands() -> str:
    return "\n\n".join(f"## quark {name}\n\n{_command(name)}" for name in options.COMMANDS)


def _command(name: str) -> str:
    if name == "certs":  # Its parser is native.
        return f"```\n{_quark.certs(['--help']).strip()}\n```"
    command, common = _module(name), _rows(options.add_cluster)
    paragraphs = command.DESCRIPTION.strip().split("\n\n")
    command.add_options(recorder := Recorder())
    if f"  quark {name}" not in command.DESCRIPTION:
        paragraphs.insert(0, " ".join(["  quark", name, *recorder.positionals]))
    parts = [f"```\n{one}\n```" if "  " in one else _with_code(one) for one in paragraphs]
    rows, storage = recorder.rows, _rows(stores.add_option)
    if own := [row for row in rows if row not in storage + common]:
        parts.append(table(("option", "meaning"), own))
    if shared := [row for row in common if row in rows]:
        names = ", ".join(option for option, _ in shared)
        taken = "the" if len(shared) > 3 else f"{names} of the"
        parts.append(f"It takes {'`--storage` and ' * (storage[0] in rows)}{taken} [common options](#common-options).")
    return "\n\n".join(parts).replace("\n```\n\n```\n", "\n\n")


def _module(name: str) -> ModuleType:
    return importlib.import_module(f"quark._command.{name}")


def _rows(add_options: Callable[[argparse.ArgumentParser], None]) -> list[Row]:
    add_options(recorder := Recorder())
    return recorder.rows


def _with_code(text: str) -> str:
    """Marks the options, variables and URLs in a help text as code."""
    code = r"`[^`]*`|(--[a-z][\w-]*|QUARK_\w+(?:=1)?|\w+://\S*[^\s,.;]|sqlite:\w+|@\w+(?:\.\w+)*|__all__|'\S+')"
    return re.sub(code, lambda found: f"`{found[1]}`" if found[1] else found[0], text.replace("%%", "%"))
