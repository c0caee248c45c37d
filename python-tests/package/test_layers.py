"""The imports of the package point down. Those under `if TYPE_CHECKING` do not count, because they never run."""

import ast
import graphlib
import importlib.util
from pathlib import Path
from typing import Dict, Iterator, Set

import pytest

import quark

pytestmark = pytest.mark.one_python

#: From the top down, as in ARCHITECTURE.md. A module imports from its own layer, and from those below.
LAYERS = [
    {"_pytest", "django"},
    {"__main__", "_command"},
    {"__init__", "_configure", "_sqlalchemy_commits", "admin", "grpc", "otel", "prometheus", "pydantic_ai", "sql", "sqlalchemy", "testing"},
    {"_tasks"},
    {"_silo", "blocking"},
    {"_host", "_sql", "storage"},
    {"_workflows"},
    {"_actors"},
    {"_values"},
    {"_runtime"},
    {"_fence", "_package_conflict", "_quark"},
]
PACKAGE = Path(quark.__file__).parent
FILES = {
    ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__"): path
    for path in [*PACKAGE.rglob("*.py"), PACKAGE / "_quark.pyi"]
}


def imported_names(node: ast.AST, package: str) -> Iterator[str]:
    """Yields the modules that code imports, also within its functions."""
    if isinstance(node, ast.Import):
        yield from (alias.name for alias in node.names)
    elif isinstance(node, ast.ImportFrom):
        source = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
        for alias in node.names:
            yield f"{source}.{alias.name}" if f"{source}.{alias.name}" in FILES else source
    is_for_checkers = isinstance(node, ast.If) and ast.unparse(node.test) == "TYPE_CHECKING"
    for child in node.orelse if is_for_checkers else ast.iter_child_nodes(node):
        yield from imported_names(child, package)


@pytest.fixture(scope="module")
def imports() -> Dict[str, Set[str]]:
    """For each module of the package, those that it imports."""
    found = {}
    for module, path in FILES.items():
        if path.suffix == ".py":
            package = ".".join(path.parent.relative_to(PACKAGE.parent).parts)
            found[module] = FILES.keys() & imported_names(ast.parse(path.read_bytes()), package)
    return found


def room(module: str) -> str:
    return "__init__" if module == "quark" else module.split(".")[1]


def test_every_module_has_a_layer():
    assert {room(module) for module in FILES} == set().union(*LAYERS)


def test_no_module_imports_from_a_layer_above(imports: Dict[str, Set[str]]):
    depth = {name: depth for depth, layer in enumerate(LAYERS) for name in layer}
    upward = [(module, other) for module in imports for other in imports[module] if depth[room(other)] < depth[room(module)]]
    assert upward == []


def test_no_imports_form_a_circle_not_even_within_functions(imports: Dict[str, Set[str]]):
    order = list(graphlib.TopologicalSorter(imports).static_order())  # Its error names the circle.
    assert order.index("quark._runtime.errors") < order.index("quark")
