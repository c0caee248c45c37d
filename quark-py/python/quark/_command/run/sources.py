"""Notices changes of a program's files, for ``--reload``."""

import contextlib
import os
import time
from typing import Dict, Optional, Sequence, Tuple

#: Seconds between two scans.
_INTERVAL = 0.3
_SKIPPED = ("__pycache__", "node_modules", "site-packages")


class Sources:
    """The Python files below the current folder, and below those of the targets that are paths."""

    def __init__(self, targets: Sequence[str]) -> None:
        self._folders = {os.path.relpath(os.path.dirname(target.partition(":")[0]) or ".") for target in (".", *targets)}
        self._files, self._scanned_at = self._scan(), time.monotonic()

    def changed(self) -> Optional[str]:
        """Returns a file that was changed, added or removed since the last such result."""
        if time.monotonic() - self._scanned_at < _INTERVAL:
            return None
        before, self._files, self._scanned_at = self._files, self._scan(), time.monotonic()
        return min((path for path, _ in before.items() ^ self._files.items()), default=None)

    def _scan(self) -> Dict[str, Tuple[int, int]]:
        files = {}
        for folder, inner, names in (found for top in self._folders for found in os.walk(top)):
            is_environment = "pyvenv.cfg" in names or "CACHEDIR.TAG" in names
            inner[:] = [name for name in inner if not is_environment and not name.startswith(".") and name not in _SKIPPED]
            for path in (os.path.join(folder, name) for name in names if name.endswith(".py") and not name.startswith(".")):
                with contextlib.suppress(OSError):
                    status = os.stat(path)
                    files[os.path.normpath(path)] = status.st_mtime_ns, status.st_size
        return files
