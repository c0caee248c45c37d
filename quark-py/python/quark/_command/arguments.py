"""Turns the words of a command line into JSON. What is no JSON is a string."""

import json
import re
from typing import Callable, Union

from . import output
from .options import Options

#: A word that is no JSON, but was probably meant to be.
_MISSPELT = re.compile(r"\W*(true|false|null|none|nil)\W*$|\s*[\[{\"'“”„‘’«»]", re.IGNORECASE)
#: As strings, these would count as true.
_FALSE_IN_PYTHON = ("False", "FALSE", "None")
_ADVICE = """write true, false or null, and a string in straight double quotes, as in '"False"'"""
#: A parameter of a signature that takes only strings, in Python, Rust or C++.
_STRING = re.compile(r"(\*{0,2}\w+: )?(str|String|(std::)?string)( = (?!None$).*)?")


def value(options: Options, word: str) -> str:
    """Returns the JSON of a value for which no type is known."""
    if _is_misspelt(word):
        raise options.refused(output.printable(f"the value {word} is not JSON; {_ADVICE}"))
    return _as_json(word)


def payload(options: Options, signature: Callable[[], str] = str) -> bytes:
    """Returns the arguments of a call: ``["apple", 3]``, or ``{"": ["apple"], "quantity": 3}`` with names.
    `signature` asks for that of the method, which is empty if nobody knows it.
    """
    values: list[str] = []
    names: dict[str, str] = {}

    def argument(place: Union[int, str], word: str) -> str:
        if _is_misspelt(word) and not _takes_string(signature(), place):
            if word in _FALSE_IN_PYTHON:
                return value(options, word)
            output.warn(output.printable(f"{word} is not JSON, so it is passed as a string"))
        return _as_json(word)

    for word in options.payload:
        name, equals, given = word.partition("=")
        if not equals or not name.isidentifier():
            values.append(argument(len(values), word))
        elif name in names:
            raise options.refused(f"{name} is given twice")
        else:
            names[name] = argument(name, given)
    content = f"[{', '.join(values)}]"
    if names:
        fields = {"": content, **names}
        content = "{" + ", ".join(f'"{name}": {encoded}' for name, encoded in fields.items()) + "}"
    try:
        return content.encode() if options.payload else b""
    except UnicodeEncodeError:
        raise options.refused("arguments must be UTF-8") from None


def _as_json(word: str) -> str:
    """Returns JSON unchanged, because parsing could round its numbers, and any other word as a JSON string."""
    try:
        json.loads(word, parse_constant=int)  # Python accepts NaN and Infinity as JSON; `int` rejects them.
        return word
    except ValueError:
        return json.dumps(word, ensure_ascii=False)


def _is_misspelt(word: str) -> bool:
    return _as_json(word) != word and _MISSPELT.match(word) is not None


def _takes_string(signature: str, place: Union[int, str]) -> bool:
    """Looks up a parameter by its position or its name in a signature, such as ``(item: str, count: int = 1)``."""
    inner, count = signature.partition(" -> ")[0][1:-1], 1
    while count:  # Commas in brackets and quotes separate no parameters.
        inner, count = re.subn(r"""\[[^\[\]]*\]|\([^()]*\)|<[^<>]*>|\{[^{}]*\}|'[^']*'|"[^"]*\"""", "…", inner)
    parameters = [one for one in inner.split(", ") if one not in ("/", "*")]
    found = (
        parameters[place : place + 1]
        if isinstance(place, int)
        else [one for one in parameters if one.startswith(f"{place}: ")]
    )
    return any(map(_STRING.fullmatch, found))
