"""Error codes, metrics, variables and settings, from their tables in the source of the Rust crates."""

import math
import re
from pathlib import Path
from typing import NamedTuple, Optional

import quark
from markup import duration, prose, size, table

ROOT = Path(__file__).resolve().parents[2]


class Field(NamedTuple):
    """A public field of a struct of settings."""

    #: Its value, if the source computes that from numbers alone.
    default: Optional[str]
    comment: str


def source(path: str) -> str:
    return (ROOT / path).read_text("utf-8")


def error_codes() -> str:
    kinds = re.findall(r'((?: +///.*\n)+) +\w+ = \d+, "(\w+)", (\w+), (\w+);', source("quark-core/src/types/error.rs"))
    classes = {kind.name: kind.__name__ for kind in quark.QuarkError.__subclasses__() if "name" in vars(kind)}
    rows = (
        (f"`{code}`", f"`{classes[code]}`", _comment(about), delivered.lower(), "yes" if retryable == "true" else "no")
        for about, code, delivered, retryable in kinds
    )
    return table(("code", "class in Python", "cause", "delivered", "retryable"), sorted(rows))


def metrics() -> str:
    """Describes each constant of the type `Instrument`, except those that are indented, as in tests."""
    rows = []
    for file in (file for crate in ("quark-core", "quark-actors") for file in (ROOT / crate / "src").rglob("*.rs")):
        constants = r"^(?:pub\S* )?const \w+: Instrument =(.*?[)}]);$"
        for value in re.findall(constants, file.read_text("utf-8"), re.DOTALL | re.MULTILINE):
            name, unit, description = re.findall(r'"((?:[^"\\]|\\.)*)"', value, re.DOTALL)
            [kind] = re.findall(r"InstrumentKind::(\w+)", value)
            suffix = {"s": "_seconds", "By": "_bytes", "1": "_ratio"}.get(unit, "") + "_total" * (kind == "Counter")
            kind = "gauge" if kind == "UpDownCounter" else kind.lower()
            meaning = prose(description.replace("\\\n", ""))
            rows.append((f"`{name}`", f"`{name.replace('.', '_')}{suffix}`", kind, meaning))
    return table(("metric", "in Prometheus", "type", "meaning"), sorted(rows))


def variables() -> str:
    names = re.findall(r'^    \("(\w+)", Kind::', source("quark-core/src/silo_config/environment.rs"), re.MULTILINE)
    return ", ".join(f"`QUARK_{name.upper()}`" for name in names) + "."


def fields(path: str, struct: str) -> dict[str, Field]:
    """Returns the documented public fields of a struct, with the values that its default or constructor gives them."""
    text = source(path)
    [body] = re.findall(rf"^pub struct {struct} \{{\n(.*?)^\}}", text, re.DOTALL | re.MULTILINE)
    values = dict(re.findall(r"^            (\w+): (.+),$", text.partition("#[cfg(test)]")[0], re.MULTILINE))
    found = re.findall(r"((?: +///.*\n)+) +pub (\w+):", body)
    return {name: Field(_value(values.get(name, ""), comment), _comment(comment)) for comment, name in found}


def _value(expression: str, comment: str) -> Optional[str]:
    if time := re.fullmatch(r"Duration::from_(secs|millis)\((\d+)\)", expression):
        return duration(int(time[2]) / (1 if time[1] == "secs" else 1000))
    if not re.fullmatch(r"[\d_ *]+", expression):
        return None
    number = math.prod(int(factor) for factor in expression.split("*"))
    return size(number) if re.search(r"Default \d+ [KM]iB", _comment(comment)) else f"{number:,}"


def _comment(lines: str) -> str:
    return prose(lines.replace("///", ""))
