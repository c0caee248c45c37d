"""Checks the links and examples of all pages, and that the generated ones are up to date."""

import inspect
import os
import re
import subprocess
import sys

import pytest

import quark
from support import LIMIT, ROOT


def text_of(path: str) -> str:
    return (ROOT / path).read_text(encoding="utf-8")


def without_code(page: str) -> str:
    return re.sub(r"^ *```.*?^ *```$", "", page, flags=re.DOTALL | re.MULTILINE)


PAGES = sorted(
    str(page.relative_to(ROOT)) for folder in (".", "docs/**", "dev") for page in ROOT.glob(f"{folder}/*.md")
)


def anchors(path: str) -> set[str]:
    """Returns the anchors that GitHub gives to the headings of a page."""
    headings = re.findall(r"^#+ (.+)$", without_code(text_of(path)), re.MULTILINE)
    plain = (re.sub(r"\[(.+?)\]\(.*?\)", r"\1", heading).lower() for heading in headings)
    return {re.sub(r"[^\w\- ]", "", heading).replace(" ", "-") for heading in plain}


@pytest.mark.parametrize("page", PAGES)
def test_the_links_of_a_page_lead_somewhere(page: str) -> None:
    for link in re.findall(r"\]\(([^)\s]+)\)", re.sub(r"`[^`]*`", "", without_code(text_of(page)))):
        path, _, anchor = link.partition("#")
        if "://" in link:
            continue
        target = os.path.normpath(os.path.join(os.path.dirname(page), path)) if path else page
        assert (ROOT / target).exists(), f"{page}: {link}"
        assert not anchor or not target.endswith(".md") or anchor in anchors(target), f"{page}: {link}"


@pytest.mark.parametrize("page", PAGES)
def test_each_complete_program_is_marked_to_be_run(page: str) -> None:
    for before, code in re.findall(r"^(.*)\n```\w*\n((?s:.*?))^```$", text_of(page), re.MULTILINE):
        is_complete = re.search(r"^( *asyncio\.run\(|(async )?fn main\(|int main\(|if __name__ )", code, re.MULTILINE)
        assert not is_complete or before.startswith(("<!-- run: ", "<!-- continued ", "<!-- step: ")), (
            f"{page}:\n{code}"
        )


@pytest.mark.parametrize("program", ["examples/c/greeter.c", "examples/c/call_greeter.py"])
def test_the_page_for_c_shows_the_programs_that_its_first_commands_run(program: str) -> None:
    assert f"\n{text_of(program)}```\n" in text_of("docs/languages/c.md")


def test_the_index_has_every_page() -> None:
    listed = re.findall(r"\((docs/[\w/-]+\.md)\)", text_of("README.md").partition("\n## Documentation\n")[2])
    assert set(listed) == {page for page in PAGES if page.startswith("docs/")}


@pytest.mark.parametrize(
    "page", [page for page in PAGES if page.startswith("docs/") and page != "docs/reference/speed.md"]
)
def test_a_page_names_no_release_of_quark(page: str) -> None:
    assert re.findall(r"(?<![\d.])0\.\d+\.\d+(?![\d.]\d)", without_code(text_of(page))) == []


def test_c_and_cpp_name_the_settings_of_a_silo_as_python_does() -> None:
    registered = {"silo_id", "handlers", "actors", "tasks", "labels"}
    shared = set(inspect.signature(quark.Silo).parameters) - registered - {"around", "drain", "handler_threads"}
    assert shared <= set(re.findall(r"quark_config_set_(\w+?)(?:_ms)?\(", text_of("include/quark.h")))
    assert shared <= set(re.findall(r"^    Config &(\w+)\(", text_of("include/quark/config.hpp"), re.MULTILINE))


@pytest.mark.one_python
def test_the_generated_pages_are_up_to_date() -> None:
    ended = subprocess.run(
        [sys.executable, ROOT / "dev/manual", "--check"], capture_output=True, text=True, timeout=LIMIT
    )
    assert ended.returncode == 0, ended.stderr
