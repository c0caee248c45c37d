"""The descriptions that PyPI and `help(quark)` show."""

import importlib.metadata
import re
import textwrap

import quark
from support import ends_well

DESCRIPTION = importlib.metadata.metadata("quark-cluster").get_payload()


def test_it_has_no_link_into_the_repository():
    assert "# Quark" in DESCRIPTION
    assert re.findall(r"\]\((?!https://)[^)]*\)|<img", re.sub(r"(?s)```.*?```", "", DESCRIPTION)) == []


def test_its_program_charges_once(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (program,) = re.findall(r"(?s)```python\n(.*?)```", DESCRIPTION)
    assert [ends_well(program), ends_well(program)] == ["charging for tea\nshipped tea\n", "shipped tea\n"]


def test_help_begins_with_the_summary_and_a_program_that_counts_its_runs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert quark.__doc__.startswith(importlib.metadata.metadata("quark-cluster")["Summary"])
    program = textwrap.dedent("".join(re.findall(r"(?m)^    .*\n", quark.__doc__)))
    assert [ends_well(program), ends_well(program)] == ["visit 1\n", "visit 2\n"]
