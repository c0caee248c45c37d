"""Lists the interfaces of the Rust crates, from their documentation. A stable toolchain produces no other description of them."""

import re
from html.parser import HTMLParser
from pathlib import Path
from typing import Dict, Iterator, List, Tuple

from headers import closing, parameters

#: What the documentation shows only because another crate needs it: the base of the bindings, and the internals of the stores.
INTERNAL = re.compile(
    r"quark_core::host::|\w+::Redis(Client|Command|Connection|Value)$"
    r"|quark_actors::storage::(StoreOptions|open_with|check_size|PARTITIONS)$"
)
#: The hidden exports of quark_core. rustdoc shows them all the same where quark_actors exports that crate's items.
HIDDEN = re.compile(r"#\[doc\(hidden\)\]\n(?:#.*\n)*pub (?:mod |use [\w:]*::\{?)([\w, ]+)")
#: Compiler traits that programs do not name, and negative implementations.
UNNAMED = re.compile(r"impl(<.*?>)? (!\w+|Freeze|RefUnwindSafe|StructuralPartialEq|UnsafeUnpin|UnwindSafe) for ")


class Page(HTMLParser):
    """The declarations on an item's page: first its own, then those of its parts, with the ids of their sections."""

    def __init__(self, text: str) -> None:
        super().__init__()
        self.found: List[Tuple[str, str]] = []
        self._section = ""
        #: The tag that is being read, and how deeply it is nested in itself.
        self._reading = ("", 0)
        self._hidden = 0
        # Leaves out the methods of other types: those through `Deref`, and the blanket implementations at the end.
        self.feed(re.sub(r'id="deref-methods.*?(?=id="trait-impl)|id="blanket-impl.*', "", text, flags=re.DOTALL))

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
    """Returns a declaration as one line, without attributes, the signs of tooltips and the names of a function's arguments."""
    line = " ".join(re.sub(r"#\[.*?\]\n|ⓘ", "", declaration).split())
    line = line.replace("( ", "(").replace(", )", ")").rstrip(",")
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
        yield from (f"{item}::{field}: {tidy(kind)}" for field, kind in re.findall(r"^    pub (\w+): (.*)", body, re.MULTILINE))
    if may_grow and "pub enum" in head:
        yield from (re.sub(r"\w+", rf"{item}::\g<0>: \g<0>", one, count=1) for one in parameters(tidy(body.rpartition("}")[0])))
    needed = [section.rpartition(".")[2] for section, _ in parts if "id=tymethod." in section]
    if needed:
        yield f"{item}: to be implemented with {', '.join(sorted(needed))}"
    for section, text in parts if "pub type" not in head else ():
        line = tidy(text)
        told = section.startswith("variant") or (section.startswith("impl ") and " for " not in line)
        if not told and "method trait-impl" not in section and not UNNAMED.match(line):
            member = re.search(r"id=\w+\.(\w+)", section)
            yield f"{item}::{member[1]}: {line}" if member else f"{item}: {line}"


def facts(tree: Path, documentation: Path) -> Iterator[str]:
    hidden = set(re.findall(r"\w+", " ".join(HIDDEN.findall((tree / "quark-core/src/lib.rs").read_text()))))
    for crate in ("quark_core", "quark_actors", "quark_certs"):
        for link in re.findall(r'<li><a href="([^"]+\.html)"', (documentation / crate / "all.html").read_text()):
            *module, page = link.split("/")
            path = [*module, page.split(".")[1]]
            name = "::".join([crate, *path])
            if path[0] in hidden or INTERNAL.match(name):
                continue
            if crate == "quark_actors" and path[0] != "host" and (documentation / "quark_core" / link).exists():
                yield f"{name}: as in quark_core"
            else:
                yield from of_page(name, Page((documentation / crate / link).read_text()))
