"""Sphinx settings for the site of the manual, which `cargo xtask site` builds from the Markdown of the repository.

The table "Documentation" of the README is the site's menu. Pages that it lacks follow under "More".
"""

import re
import shutil
import sys
from pathlib import Path
from typing import List, Optional

from pygments.lexers.special import TextLexer
from sphinx.application import Sphinx
from sphinx.util import logging

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
sys.path.insert(0, str(HERE))

from links import problems

#: The start pages of the references, in the folder `reference` of the site.
REFERENCES = {"Python": "python/index.html", "Rust": "rust/quark_actors/index.html", "C and C++": "c/index.html"}
#: A fenced block, or else a link with its text and its path.
LINK = re.compile(r"^```.*?^```$|\[([^\[\]]+)\]\(([^)#:\s]+)\)", re.DOTALL | re.MULTILINE)

project = html_title = "Quark"
extensions = ["myst_parser"]
root_doc = "README"
include_patterns = ["*.md", "docs/**.md", "dev/*.md", "deploy/README.md", "examples/*/README.md"]
exclude_patterns = [".*", "target", "dist", "dev/*/*"]  # Sphinx would look through them.
myst_heading_anchors = 6
highlight_language = "text"
smartquotes = False
suppress_warnings = ["misc.highlighting_failure"]  # Examples leave things out with "…".
templates_path = ["templates"]
html_theme = "furo"
html_sidebars = {"**": [f"sidebar/{part}.html" for part in "brand search scroll-start navigation references scroll-end".split()]}
html_copy_source = html_show_copyright = html_show_sphinx = html_use_index = False


def link_on_the_site(link: "re.Match[str]", page: Path) -> str:
    """A link to a folder leads to its README, or becomes text. Sphinx offers other files for download."""
    text, path = link.groups()
    if path is None or not (page.parent / path).is_dir():
        return link[0]
    return f"[{text}]({path}/README.md)" if (page.parent / path / "README.md").exists() else text


def menu(app: Sphinx, readme: str) -> str:
    table = readme.partition("\n## Documentation\n")[2]
    rows = re.findall(r"^\| \*\*(.+?)\*\* \|(.+)$", table, re.MULTILINE)
    groups = {name: [f"{text} <{page}>" for text, page in re.findall(r"\[([^\]]+)\]\(([^)]+)\.md\)", row)] for name, row in rows}
    groups["More"] = sorted(page for page in app.env.found_docs if page != root_doc and f"({page}.md)" not in table)
    return "".join("\n".join(["", "```{toctree}", ":hidden:", f":caption: {name}", *pages, "```", ""]) for name, pages in groups.items() if pages)


def adapt(app: Sphinx, name: str, source: List[str]) -> None:
    source[0] = LINK.sub(lambda link: link_on_the_site(link, ROOT / name), source[0])
    if name == root_doc:
        source[0] += menu(app, source[0])


def find_references(app: Sphinx) -> None:
    """That of C is missing on a machine without Doxygen."""
    pages = {language: f"reference/{page}" for language, page in REFERENCES.items()}
    app.config.html_context["references"] = {language: page for language, page in pages.items() if Path(app.outdir, page).exists()}


def finish(app: Sphinx, error: Optional[Exception]) -> None:
    if error is not None:
        return
    site = Path(app.outdir)
    shutil.copy(site / f"{root_doc}.html", site / "index.html")
    for problem in problems(site / f"{name}.html" for name in sorted({*app.env.found_docs, "search"})):
        logging.getLogger(__name__).warning(problem)


def setup(app: Sphinx) -> None:
    app.add_lexer("mermaid", TextLexer)
    app.connect("builder-inited", find_references)
    app.connect("source-read", adapt)
    app.connect("build-finished", finish)
