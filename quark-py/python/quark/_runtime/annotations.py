"""Reads annotations that may name what only type checkers import. From Python 3.14 on, those need no quotes."""

import sys
from typing import Any


def written_annotations(owner: object) -> dict[str, Any]:
    """Returns those of a function or a class. A name that is not defined stays a string or a ``ForwardRef``."""
    if sys.version_info >= (3, 14):
        import annotationlib

        return annotationlib.get_annotations(owner, format=annotationlib.Format.FORWARDREF)
    else:
        return getattr(owner, "__annotations__", {})
