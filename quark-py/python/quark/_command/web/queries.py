"""The parameters of the page's requests, and the log of its changes."""

import contextlib
import time
from typing import Any, Optional

import msgspec

from ...admin import _is_job
from .. import output
from ..job_filters import trimmed
from ..options import UsageError

Answer = dict[str, Any]

LAST_TIME = (1 << 63) - 1


class Query:
    """The parameters of a request. One that is missing is empty."""

    def __init__(self, parameters: dict[str, str]) -> None:
        self._parameters = parameters

    def __getitem__(self, name: str) -> str:
        text = self._parameters.get(name, "")
        is_job = name in ("id", "subject") and _is_job(text.strip())
        return trimmed(text) if is_job or name in ("type", "method", "queue", "status") else text

    def wrong(self, name: str, problem: str) -> UsageError:
        return UsageError(f"{name}={self[name][:200]!r}: {problem}", "quark web")

    def number(self, name: str) -> Optional[int]:
        text = self[name]
        if text and not (text.isascii() and text.isdigit() and len(text) < 19):
            raise self.wrong(name, "must be a number from 0 on")
        return int(text) if text else None

    def key(self, name: str, kind: Any) -> Any:
        """Returns the place at which a page begins, as the page before has named it."""
        try:
            key = msgspec.json.decode(self[name], type=kind) if self[name] else None
            if key is None or abs(key[0]) <= LAST_TIME:
                return key
        except msgspec.DecodeError:
            pass
        raise self.wrong(name, "names no page")

    def with_number(self, name: str, number: int) -> "Query":
        return Query({**self._parameters, name: str(number)})

    def required(self, name: str) -> str:
        if not self[name]:
            raise self.wrong(name, "must not be empty")
        return self[name]

    def actor(self) -> tuple[str, str]:
        return self.required("type"), self.required("id")

    def actors(self) -> tuple[str, str, bool]:
        return self["type"], self["id"], bool(self["whole"])


def log(change: str) -> None:
    with contextlib.suppress(OSError):  # The change is made, also if nobody reads the output.
        print(output.printable(f"{time.strftime('%Y-%m-%d %H:%M:%S')} {change}"), flush=True)
