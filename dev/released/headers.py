"""Lists the interface of a C or C++ header.

It reads headers as this project writes them and is not a C++ parser.
"""

import re
from pathlib import Path
from typing import Iterator, List, Tuple

#: Words that can be added to or removed from a declaration without breaking a call.
QUIET = re.compile(r"\b(?:inline|constexpr|noexcept|override|QUARK_HPP_BORROWED)\b|\[\[nodiscard\]\]")
#: Members of the actors' base that only the header itself calls.
PLUMBING = re.compile(r"\b(?:ActorBase|turn|change|keep_problem)\(")
TYPE = re.compile(r"(?:template <.*> )?(?:typedef )?(?:class|struct|union|enum class|enum) ?([\w<>]*)[^()]*")
#: A forward declaration, and a method's definition outside of its class.
ANNOUNCED = re.compile(r"(?:template <.*> )?(?:class|struct) \w+")
DEFINED_APART = re.compile(r"[^(=]*\b(?:[A-Z]\w*(?:<[^()]*>)?|detail)::~?\w+\(")
#: The name in a declaration: that of an operator, a pointer to a function, a type, a function, or anything else.
NAME = re.compile(r"\boperator\b|(?<=\(\*)\w+|\w+(?= : |\(| =|\[|$)")


def macros(source: str) -> Iterator[str]:
    """Yields the macros for programs, each with its parameters or, if it has none, its value."""
    for name, arguments, value in re.findall(r"^#define (?!\w*_HPP|QUARK_H\b)(\w+)(\([^)]*\))?(.*)", source, re.MULTILINE):
        # The numbers of the version change with each release.
        yield f"{name}: #define{arguments or ('' if name.startswith('QUARK_VERSION') else value)}"


def closing(source: str, start: int) -> int:
    """Returns the position after the bracket that closes the one at `start`."""
    depth = 0
    for place in range(start, len(source)):
        depth += (source[place] in "({[") - (source[place] in ")}]")
        if depth == 0:
            return place + 1
    raise ValueError(f"nothing closes {source[start : start + 60]!r}")


def tidy(text: str) -> str:
    return " ".join(QUIET.sub(" ", text).split())


def declarations(source: str) -> Iterator[Tuple[str, str, str]]:
    """Yields the declarations of a scope, each as the text before, within and after its braces. Empty braces give a space."""
    head, place = "", 0
    while place < len(source):
        end = closing(source, place) if source[place] in "({" else place + 1
        if source[place] == "{":
            semicolon = source.find(";", end) if TYPE.fullmatch(tidy(head)) or head.rstrip().endswith("=") else end
            yield tidy(head), source[place + 1 : end - 1] or " ", tidy(source[end:semicolon])
            head, end = "", max(end, semicolon)
        elif source[place] == ";":
            if head.strip():
                yield tidy(head), "", ""
            head = ""
        else:
            head += source[place:end]
        place = end


def parameters(text: str) -> List[str]:
    """Splits a parameter list at its top-level commas."""
    found, depth = [""], 0
    for char in text:
        depth += (char in "(<{[") - (char in ")>}]")
        if char == "," and depth == 0:
            found.append("")
        else:
            found[-1] += char
    return [one.strip() for one in found if one.strip()]


def calls(declaration: str) -> Iterator[str]:
    """Yields a function with the types of its parameters, once for each possible number of arguments."""
    # Removes the initializers of a constructor.
    declaration = re.sub(r"\) :[^:].*", ")", declaration).removesuffix(" = default")
    place = declaration.find("(")
    while place >= 0:  # The last parentheses hold the parameters; earlier ones belong to a template.
        start, end = place, closing(declaration, place)
        place = declaration.find("(", end)
    taken = parameters(declaration[start + 1 : end - 1])
    types = [re.sub(r"(?<=[\s*&])(?!const\b)\w+$", "", one.partition("=")[0].strip()).strip() for one in taken]
    needed = sum("=" not in one for one in taken)
    for count in range(needed, len(types) + 1):
        yield f"{declaration[:start]}({', '.join(types[:count])}){declaration[end:]}"


def named(scope: str, declaration: str) -> str:
    """Puts the name of a declaration before it, and leaves out the names of private types."""
    plain, count = re.sub(r"\{.*\}|decltype", "", declaration), 1
    while count:  # Removes the arguments of templates, from the inside.
        plain, count = re.subn(r"<[^<>]*>", "", plain)
    name = f"{scope.replace('<void>', '')}::{NAME.search(plain.strip())[0]}".lstrip(":")
    return f"{name}: " + re.sub(r"detail::\w+", "detail", declaration)


def of_scope(source: str, scope: str = "") -> Iterator[str]:
    """Yields the declarations of a scope that programs and their derived classes can use."""
    is_public = True
    for head, body, tail in declarations(source):
        kind = TYPE.fullmatch(head)
        if head in ("public", "private", "protected"):
            is_public = head != "private"
        elif re.match(r"namespace (quark::)?detail\b", head):
            yield from inherited(body)
        elif head.startswith(("namespace", "extern")):
            yield from of_scope(body, f"{scope}::{head.partition('namespace ')[2]}".strip(":"))
        elif not is_public or head.startswith(("friend", "static_assert")) or head.endswith("= delete"):
            continue
        elif not body and ANNOUNCED.fullmatch(head) or DEFINED_APART.match(head):
            continue  # These only repeat a declaration, and depend on the order of the files.
        elif head.startswith("enum"):
            yield named(scope, head)
            yield from (named(f"{scope}::{kind[1]}", one) for one in parameters(tidy(body)))
        elif kind and body and not head.startswith("typedef"):
            yield named(scope, head)
            yield from of_scope(re.sub(r"\b(public|private|protected):(?!:)", r"\1;", body), f"{scope}::{kind[1]}")
        elif kind:
            yield named(scope, tidy(f"{head} {{ {body} }} {tail}") if body else head)
        elif "(" in head and not head.startswith(("typedef", "using")):
            yield from (named(scope, call) for call in calls(head))
        else:
            yield named(scope, head)


def inherited(detail: str) -> Iterator[str]:
    """Yields what actors and logs inherit from their bases in the namespace `detail`. Maps have the base of logs."""
    for head, body, _ in declarations(detail):
        if head == "class ActorBase":
            protected = body.partition("protected:")[2].partition("private:")[0]
            yield from (fact for fact in of_scope(protected, "quark::Actor") if not PLUMBING.search(fact))
        elif head.endswith("class Collection"):
            yield from of_scope(body.partition("public:")[2].partition("protected:")[0], "quark::Log")


def with_parts(header: Path) -> str:
    """Returns a header with the files that it includes from folders."""
    files, source = [header.resolve()], ""
    for file in files:
        text = file.read_text()
        source += text
        for name in re.findall(r'^#include "(.+)"', text, re.MULTILINE):
            part = next(place.resolve() for place in (file.parent / name, header.parent / name) if place.exists())
            if part.parent != files[0].parent and part not in files:
                files.append(part)
    return source


def facts(header: Path) -> Iterator[str]:
    # Strips comments but skips literals, which may contain `//`, as URLs do.
    pattern = re.compile(r"""("(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])')|/\*.*?\*/|//[^\n]*""", re.DOTALL)
    source = pattern.sub(lambda found: found[1] or " ", with_parts(header)).replace("\\\n", " ")
    yield from macros(source)
    yield from of_scope(re.sub(r"^[ \t]*#.*", "", source, flags=re.MULTILINE))
