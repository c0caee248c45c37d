"""The descriptions that PyPI and `help(quark)` show."""

import importlib.metadata
import re
import sys
import textwrap

import quark
from command_for_tests import child
from support import ROOT

DESCRIPTION = importlib.metadata.metadata("quark-cluster").get_payload()


def test_it_has_no_link_into_the_repository():
    assert "# Quark" in DESCRIPTION
    assert re.findall(r"\]\((?!https://)[^)]*\)|<img", re.sub(r"(?s)```.*?```", "", DESCRIPTION)) == []


def test_its_program_and_commands_are_those_of_the_readme():
    _, *blocks = re.findall(r"(?s)```.*?```", DESCRIPTION)
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    assert blocks and all(block in readme for block in blocks)


def test_help_begins_with_the_summary_and_a_task_that_runs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert quark.__doc__.startswith(importlib.metadata.metadata("quark-cluster")["Summary"])
    (tmp_path / "shop.py").write_text(textwrap.dedent("".join(re.findall(r"(?m)^    .*\n", quark.__doc__))))
    with child("run", "shop") as worker:
        worker.wait_for("^running ")
        with child("shop.py", command=[sys.executable]) as program:
            program.wait_for("^tea is ready$")
