"""Settings and options, from the signatures and docstrings of the Python package.

The other languages give the same names to their settings. Their sources tell which ones they have.
"""

import inspect
import re
from collections.abc import Iterator
from typing import Any

import quark
import rust_tables
from markup import duration, prose, table
from quark._tasks.options import Options

#: The structs that hold the settings of a silo in Rust: the section of the page, their file and name, and their place.
STRUCTS = (
    ("Identity", "quark-core/src/silo_config.rs", "SiloConfig", "config"),
    ("Network", "quark-core/src/transport/config.rs", "TransportConfig", "config.transport"),
    ("Membership", "quark-core/src/membership/config.rs", "MembershipConfig", "config.timing"),
)
#: The settings that have a section of their own, whichever struct holds them.
LIMITS = re.compile(r"max_(?!tasks).*|.*_(capacity|bytes|window)")
#: The section of the settings that no struct holds.
WORK = "Tasks, actors and handlers"


def project() -> str:
    return table(("setting", "meaning"), ((f"`{name}`", text) for name, text in _described(quark.configure)))


def task_options() -> str:
    defaults = Options._field_defaults
    rows = ((f"`{name}`", _shown(defaults.get(name)), text) for name, text in _described(quark.task, "name", *defaults))
    return table(("option", "default", "meaning"), rows)


def start_options() -> str:
    return table(("option", "meaning"), ((f"`{name}`", text) for name, text in _described(quark.Task.using)))


def silos() -> str:
    sections: dict[str, list[tuple[str, ...]]] = {name: [] for name in (WORK, "Identity", "Network", "Limits")}
    for section, row in _settings_of_silos():
        sections.setdefault("Limits" if LIMITS.fullmatch(row[0].strip("`")) else section, []).append(row)
    heading = ("setting", "default", "meaning", "in Rust")
    return "\n\n".join(f"## {name}\n\n{table(heading, rows)}" for name, rows in sections.items())


def actors() -> str:
    attribute = r"((?: +#:.*\n)+) +(\w+): \"?ClassVar\[(.*)"
    rows = []
    for comment, name, annotation in re.findall(attribute, rust_tables.source("quark-py/python/quark/_actors/base.py")):
        value = None if name == "type_name" else getattr(quark.Actor, name)
        default = duration(value) if value and "Seconds" in annotation else _shown(value)
        rows.append((f"`{name}`", default, prose(comment.replace("#:", ""))))
    [others] = (one for one in str(inspect.getdoc(quark.Actor)).split("\n\n") if one.startswith("Besides the settings"))
    return f"{prose(others)}\n\n{table(('setting', 'default', 'meaning'), rows)}"


def _settings_of_silos() -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yields the section and the row of each setting. A default is that of the Rust field, if there is one."""
    structs = [(section, place, rust_tables.fields(path, name)) for section, path, name, place in STRUCTS]
    parameters = inspect.signature(quark.Silo).parameters
    for name, text in _described(quark.Silo.__init__):
        stated = re.search(r" \(default ([^)]+)\)", text)
        is_time = "timedelta" in str(parameters[name].annotation)
        default = stated[1] + " s" * is_time if stated else _shown(parameters[name].default)
        # The first struct has a field `transport` too, which holds the second.
        section, place, fields = next((one for one in structs[1:] + structs[:1] if name in one[2]), (WORK, "", {}))
        if name in fields:
            default = fields[name].default or default
        meaning = text.replace(stated[0], "") if stated else text
        yield section, (f"`{name}`", "" if name == "silo_id" else default, meaning, place and f"`{place}`")
    for section, place, fields in structs[1:]:
        for name, field in fields.items():
            if name not in parameters:
                meaning = field.comment.partition(" Default ")[0] if field.default else field.comment
                yield section, (f"`{name}`", field.default or "", f"Only in Rust. {meaning}", f"`{place}`")


def _described(function: Any, *names: str) -> list[tuple[str, str]]:
    """Returns the arguments in a docstring. They must be `names`, or else the parameters of the function."""
    section = str(inspect.getdoc(function)).partition("\nArgs:\n")[2].partition("\n\n")[0]
    found = [(name, prose(text)) for name, text in re.findall(r"^    (\w+): (.*(?:\n {8}.*)*)", section, re.MULTILINE)]
    wanted = set(names or inspect.signature(function).parameters) - {"self"}
    if differing := wanted ^ {name for name, _ in found}:
        raise ValueError(f"the docstring of {function.__qualname__} and its arguments differ in {sorted(differing)}")
    return found


def _shown(value: object) -> str:
    if value is None or value is inspect.Parameter.empty:
        return ""
    return f"{value:,}" if type(value) is int else f"`{value}`"
