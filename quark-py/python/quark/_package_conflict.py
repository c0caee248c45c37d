"""Detects other packages that install a module ``quark``, such as ``quark-engine``.

If both are installed, the package installed last overwrites ``__init__.py``, but all other files remain. Modules such as
``quark.blocking`` can then still be imported, so they import this check first.
"""

import sys

_OURS = "quark-cluster"


def _others() -> str:
    """Returns the other packages that own ``quark/__init__.py``."""
    from importlib import metadata  # Slow to import.

    owners = {
        package.metadata["Name"]
        for package in metadata.distributions()
        if any(str(file) == "quark/__init__.py" for file in package.files or ())
    }
    return " ".join(sorted(owners - {_OURS}))


if not hasattr(sys.modules["quark"], "_is_of_quark_cluster"):
    _there = _others()
    raise ImportError(
        f"{_there} is in the way: it installs a module `quark` too; pip uninstall {_there}, then "
        f"pip install --force-reinstall {_OURS}"
        if _there
        else f"quark/__init__.py is not that of {_OURS}; pip install --force-reinstall {_OURS}"
    )
