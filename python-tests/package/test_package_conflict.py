"""Another installed package that also has a module ``quark``, and whose ``__init__.py`` has replaced ours."""

import pathlib
import shutil
from typing import Optional

import pytest

import quark
from support import run_child


@pytest.mark.parametrize("module", ["blocking", "testing"])
@pytest.mark.parametrize("other", ["made-up", None])
def test_the_import_error_names_the_conflicting_package(
    module: str, other: "Optional[str]", tmp_path: pathlib.Path
):
    shutil.copytree(pathlib.Path(quark.__file__).parent, tmp_path / "quark")
    (tmp_path / "quark" / "__init__.py").write_text("")
    if other is not None:
        facts = tmp_path / f"{other}-1.0.dist-info"
        facts.mkdir()
        (facts / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {other}\nVersion: 1.0\n")
        (facts / "RECORD").write_text("quark/__init__.py,,\n")
    code = f"import sys; sys.path.insert(0, {str(tmp_path)!r}); from quark import {module}"
    ended = run_child(code)
    assert ended.returncode == 1 and "ImportError: " in ended.stderr
    assert ("pip uninstall made-up" if other else "--force-reinstall quark-cluster") in ended.stderr
