"""Sphinx settings for the reference of the Python package, which `cargo xtask reference python` builds."""

import re
import sys
from pathlib import Path
from typing import Any, Dict, List, Optional, Tuple

from sphinx.application import Sphinx
from sphinx.ext.napoleon import GoogleDocstring
from sphinx.pycode import ModuleAnalyzer
from sphinx.util import logging

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "released"))

from python import load

project = "Quark"
extensions = ["sphinx.ext.autodoc"]
html_theme_options = {"description": "for Python", "page_width": "75rem", "sidebar_width": "18rem"}
html_sidebars = {"**": ["about.html", "searchfield.html", "localtoc.html"]}
html_copy_source = html_show_sphinx = add_module_names = False
maximum_signature_line_length = 100
autodoc_mock_imports = ["asgiref", "django", "grpc", "pydantic", "pydantic_ai", "pydantic_core", "sqlalchemy"]
autodoc_mock_imports.append("quark.pydantic_ai._internals")  # The subclass of a mock takes no type parameter.
autoclass_content = "both"
autodoc_member_order = "bysource"
# Unresolved links are errors, except those to the standard library and to private types.
nitpicky = True
nitpick_ignore = [("py:obj", "typing.~_Parameters")]
nitpick_ignore_regex = [("py:.*", r"(?!quark\.)[\w.]+(\[.*)?|quark\.(admin\.)?_.*")]
suppress_warnings = ["ref.python"]  # `Silo` is in two modules.

# The package is imported from its source, with the stubs in place of the native module.
quark = load(HERE.parents[1])
log = logging.getLogger(__name__)
#: Types that appear in signatures but are not exported, each with the lines of its doc comment.
types: Dict[str, List[str]] = dict.fromkeys(("Payload", "Call", "Strings", "Handler", "Placement", "Choose", "Credentials"), [])
INDEX = (HERE / "index.rst").read_text(encoding="utf-8")

for name in quark.__all__:
    getattr(quark, name)  # Some modules are imported on first use.
    if not re.search(rf"^\.\. (auto\w+|data):: {name}$", INDEX, re.MULTILINE) and name not in ("__version__", "blocking", "testing"):
        log.warning("index.rst lacks %s", name)

for name, module in sorted(sys.modules.items()):
    if not name.startswith("quark._") or not getattr(module, "__file__", None):
        continue
    found = ModuleAnalyzer.for_module(name)
    found.analyze()
    for owner, (kind, *_) in found.tags.items():
        defined = getattr(module, owner, None)
        if kind == "class" and defined is not None:
            # Sphinx reads comments from the module named by `__module__`, which the package sets to the public path.
            defined.__module__ = name
            for attribute, text in vars(defined).get("__annotations__", {}).items():
                if isinstance(text, str):
                    defined.__annotations__[attribute] = re.sub(r"""(["'])([\w.]+\[.*?\])\1""", r"\2", text)
    for (owner, attribute), comment in found.attr_docs.items():
        if attribute in types:
            types[attribute] = comment
            setattr(quark, attribute, getattr(module, attribute))


def complete(app: Sphinx, what: str, name: str, thing: Any, options: Any, lines: List[str]) -> None:
    """Marks examples as code, and reports undocumented items."""
    text = "\n".join(types[name.partition(".")[2]] if what == "data" else lines)
    lines[:] = re.sub(r"(?<=\n\n)(?=    )(?<!::\n\n)", ".. code-block:: python\n\n", text).splitlines()
    if what not in ("attribute", "data", "property"):
        lines[:] = GoogleDocstring(lines, what=what).lines()
    if not any(lines):
        log.warning("%s has no description", name)


def without_parameters(app: Sphinx, what: str, *_: Any) -> Optional[Tuple[str, None]]:
    """Hides the parameters of errors, which programs do not create."""
    return ("", None) if what == "exception" else None


def setup(app: Sphinx) -> None:
    app.connect("autodoc-process-signature", without_parameters)
    app.connect("autodoc-process-docstring", complete)
