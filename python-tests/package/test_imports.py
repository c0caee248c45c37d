"""What `import quark` loads, and the modules that public names seem to come from."""

import quark
from support import ends_well


def test_blocking_programs_do_not_import_asyncio():
    ends_well(
        """
import sys
from quark import blocking
import quark

with blocking.Silo("a", membership="memory://without", handler=lambda request: request.payload) as silo:
    assert silo.call("T", "1", "m", b"x") == b"x"
    with quark.testing.Cluster(), blocking.Client(membership="memory://without") as client:
        assert client.call("T", "1", "m", b"y") == b"y"
assert "asyncio" not in sys.modules
with quark.testing.Cluster() as cluster:
    assert type(cluster.client()).__module__ == "quark"
assert "Silo" in dir(quark) and quark.Silo.__module__ == "quark" and "asyncio" in sys.modules
try:
    quark.Silos
except AttributeError as error:
    assert "module 'quark' has no attribute 'Silos'" in str(error), error
else:
    raise AssertionError
"""
    )


def test_public_classes_name_the_module_that_exports_them():
    for name in quark.__all__:
        value = getattr(quark, name)
        if isinstance(value, type):
            assert value.__module__ == "quark", name
            assert getattr(quark, value.__name__) is value
