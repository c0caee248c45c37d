"""Prints the interface of a Rust crate, one fact per line: `rustdoc.py FOLDER`.

FOLDER contains the crate's documentation, the only description of its types that a stable toolchain produces. The
module `quark_core::host` is left out: it serves only the bindings in this repository.
"""

import re
import sys
from html.parser import HTMLParser
from pathlib import Path
from typing import Dict, Iterator, List, Tuple

from headers import closing, parameters

SKIPPED = ["quark_core", "host"]
#: Hidden items of quark_core. rustdoc shows them all the same where quark_actors exports that crate's items.
HIDDEN = ("quark_actors::postgres::", "quark_actors::variable_text")
#: Compiler traits that programs do not name, and negative implementations.
UNNAMED = re.compile(r"impl(<.*?>)? (!\w+|Freeze|RefUnwindSafe|StructuralPartialEq|UnsafeUnpin|UnwindSafe) for ")
#: Two released names of the type `HostAssignment`. Each has its own facts, but declarations may spell the type in any of the three ways.
ALIASES = re.compile(r"\b(Job|HostTask)<")


class Page(HTMLParser):
    """The declarations on an item's page: first its own, then those of its parts, with the ids of their sections."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.found: List[Tuple[str, str]] = []
        self._section = ""
        #: The tag that is being read, and how deeply it is nested in itself.
        self._reading = ("", 0)
        self._hidden = 0
        # The standard library's blanket implementations, which every type has, are at the end.
        self.feed(text.partition('id="blanket-implementations"')[0])

    def handle_starttag(self, tag: str, attributes: "List[Tuple[str, str | None]]") -> None:
        has: Dict[str, str] = {name: value or "" for name, value in attributes}
        if tag == "section":
            self._section = f"{has.get('class')} id={has.get('id')}"
        elif tag == self._reading[0]:
            self._reading = (tag, self._reading[1] + 1)
        elif not self._reading[0] and {"code-header", "item-decl"} & set(has.get("class", "").split()):
            self._reading = (tag, 1)
            self.found.append((self._section, ""))
        elif self._reading[0]:
            self._hidden += tag == "summary"
            self.handle_data("\n" if tag == "div" else "")

    def handle_endtag(self, tag: str) -> None:
        if tag == self._reading[0]:
            self._reading = (tag, self._reading[1] - 1) if self._reading[1] > 1 else ("", 0)
        elif self._reading[0]:
            self._hidden -= tag == "summary"
            self.handle_data("\n" if tag == "div" else "")

    def handle_data(self, text: str) -> None:
        if self._reading[0] and not self._hidden:
            section, before = self.found[-1]
            self.found[-1] = (section, before + text)


def tidy(declaration: str) -> str:
    """Returns a declaration as one line, without attributes and without the names of a function's arguments."""
    line = " ".join(re.sub(r"#\[.*?\]\n", "", declaration).split())
    line = ALIASES.sub("HostAssignment<", line).replace("( ", "(").replace(", )", ")").rstrip(",")
    angles = 0
    for start, char in enumerate(line.replace("->", "  ") if re.search(r"\bfn \w", line) else ""):
        angles += (char == "<") - (char == ">")
        if char == "(" and angles == 0:
            end = closing(line, start)
            return line[:start] + re.sub(r"(\(|, )(?:mut )?\w+: ", r"\1", line[start:end]) + line[end:]
    return line


def of_page(item: str, page: Page) -> Iterator[str]:
    """Yields an item, and everything that a program can do with it."""
    (_, declaration), *parts = page.found
    head, _, body = declaration.replace("(/* private fields */);", " {/* private fields */}").partition("{")
    may_grow = "#[non_exhaustive]" in declaration or "/* private fields */" in declaration or "pub trait" in head
    yield f"{item}: {tidy(head if may_grow else declaration)}"
    if may_grow and "pub struct" in head:
        yield from (f"{item}: {tidy(line)}" for line in body.splitlines() if line.startswith("    pub "))
    if may_grow and "pub enum" in head:
        yield from (f"{item}: {variant}" for variant in parameters(tidy(body.rpartition("}")[0])))
    needed = [section.rpartition(".")[2] for section, _ in parts if "id=tymethod." in section]
    if needed:
        yield f"{item}: to be implemented with {', '.join(sorted(needed))}"
    for section, text in parts if "pub type" not in head else ():
        line = tidy(text)
        told = section.startswith("variant") or (section.startswith("impl ") and " for " not in line)
        if not told and "method trait-impl" not in section and not UNNAMED.match(line):
            yield f"{item}: {line}"


def main(folder: Path) -> None:
    # Only the pages listed in all.html are up to date: the folder may still have pages of removed items.
    for link in re.findall(r'<li><a href="([^"]+\.html)"', (folder / "all.html").read_text()):
        *module, page = link.split("/")
        name = "::".join([folder.name, *module, page.split(".")[1]])
        if name.startswith(HIDDEN):
            continue
        if folder.name == "quark_actors" and module[:1] != ["host"] and (folder.parent / "quark_core" / link).exists():
            print(f"{name}: as in quark_core")
        elif [folder.name, *module[:1]] != SKIPPED:
            print("\n".join(of_page(name, Page((folder / link).read_text()))))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
