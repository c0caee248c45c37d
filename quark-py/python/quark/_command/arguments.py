"""Turns the words of a command line into JSON. Text is a string, and what looks like broken JSON is refused."""

import json
import re
from typing import Callable, Union

from .._values.messages import shortened
from . import output
from .options import Options

#: What surrounds JSON that was pasted: Markdown's fences, comments, and characters that are not seen.
_SURROUNDINGS = re.compile(
    r"(```|~~~)([\w-]*[ \t]*\r?\n|json5?c?\b)?|`|/\*.*?\*/|<!--.*?-->|(?<![^\s,\]}])(//|#)[^\n]*"
    r"|[\ufeff\u200b-\u200f\u2060]",
    re.DOTALL,
)
_QUOTES = "\"'“”„‘’‚«»"
_CONSTANT = re.compile(r"\W*((?i:true|false|null|nil)|None|NONE|NaN|Infinity|undefined)\W*")
#: Text in brackets or quotes, and the beginning of a list, an object or a string that was cut off.
_STRUCTURE = re.compile(
    rf"[\[{{].*[\]}}]|[{_QUOTES}].*[{_QUOTES}]|\"[^\"]*"
    rf"|[\[{{]\s*(([\[{{{_QUOTES}]|-?[\d.]+\s*(,|$)|true\b|false\b|null\b).*)?|\{{\s*\w+\s*:.*",
    re.DOTALL,
)
#: A parameter of a signature that takes only strings, in Python, Rust or C++. Its groups tell whether it takes null.
_STRING = re.compile(r"(?:\*{0,2}\w+: )?(?:str|String|(?:std::)?string)( \| None)?(?:( = None)| = .*)?")
_OPTIONAL_STRING = re.compile(r"(Optional\[|Option<|(std::)?optional<)(str|String|(std::)?string)[\]>]")


def value(options: Options, word: str) -> str:
    """Returns the JSON of a value for which no type is known."""
    return _encoded(options, "the value", word, lambda text: False)


def payload(options: Options, signature: Callable[[], str] = str) -> bytes:
    """Returns the arguments of a call: ``["apple", 3]``, or ``{"": ["apple"], "quantity": 3}`` with names.
    `signature` asks for that of the method, which is empty if nobody knows it.
    """
    values: list[str] = []
    names: dict[str, str] = {}

    def argument(place: Union[int, str], word: str) -> str:
        name = f"the argument {place if isinstance(place, str) else place + 1}"
        return _encoded(options, name, word, lambda text: _takes_as_string(signature(), place, text))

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


def _encoded(options: Options, name: str, word: str, takes_as_string: Callable[[str], bool]) -> str:
    """Returns JSON unchanged, because parsing could round its numbers, and text as a JSON string."""
    is_file = word.startswith("@") and word != "@"
    text = _content(options, name, word) if is_file else word
    flaw = _flaw(text)
    if not flaw:
        return text.strip() if is_file else text
    if (is_file or _looks_like_json(text)) and not takes_as_string(text):
        advice = """write true, false or null, and a string in straight double quotes, as in '"False"'"""
        advice = "the file must have one value of JSON, and nothing around it" if is_file else advice
        raise options.refused(output.printable(f"{name}, {shortened(word)}, is not JSON ({flaw}); {advice}"))
    return json.dumps(text, ensure_ascii=False)


def _content(options: Options, name: str, word: str) -> str:
    try:
        with open(word[1:], "rb") as file:
            data = file.read()
        return data.decode(json.detect_encoding(data))
    except OSError as error:
        problem = f"""{error.strerror}; write a string that begins with @ in double quotes, as in '"@ann"'"""
    except UnicodeDecodeError:
        problem = "it is no text; save it as UTF-8"
    raise options.refused(output.printable(f"{name}, {shortened(word)}, names a file that cannot be read: {problem}"))


def _flaw(text: str) -> str:
    """Returns why a text is no JSON, or nothing."""
    try:
        json.loads(text, parse_constant=int)  # Python accepts NaN and Infinity as JSON; `int` rejects them.
    except json.JSONDecodeError as error:
        return f"at line {error.lineno}, column {error.colno}"
    except ValueError:
        return "it has NaN or Infinity"
    return ""


def _looks_like_json(text: str) -> bool:
    """Looks at the text without its surroundings, and also with them, because a string may contain such marks."""
    if "```json" in text:
        return True
    forms = [form.strip().rstrip(",;").strip() for form in (text, _SURROUNDINGS.sub("", text))]
    return any(not _flaw(form) or _CONSTANT.fullmatch(form) or _STRUCTURE.fullmatch(form) for form in forms)


def _takes_as_string(signature: str, place: Union[int, str], text: str) -> bool:
    """Looks up a parameter by its position or its name in a signature, such as ``(item: str, count: int = 1)``.
    For one that also takes null, a word such as ``None`` stays ambiguous.
    """
    inner, count = _OPTIONAL_STRING.sub("str | None", signature.partition(" -> ")[0][1:-1]), 1
    while count:  # Commas in brackets and quotes separate no parameters.
        inner, count = re.subn(r"""\[[^\[\]]*\]|\([^()]*\)|<[^<>]*>|\{[^{}]*\}|'[^']*'|"[^"]*\"""", "…", inner)
    parameters = [one for one in inner.split(", ") if one not in ("/", "*")]
    if isinstance(place, int):
        further = [one for one in parameters[: place + 1] if re.match(r"\*\w", one)]
        found = further or parameters[place : place + 1]
    else:
        further = [one for one in parameters if one.startswith("**")]
        found = [one for one in parameters if one.partition(":")[0].partition("=")[0] == place] or further
    string = _STRING.fullmatch(found[0]) if found else None
    return string is not None and not (any(string.groups()) and _CONSTANT.fullmatch(text))
