"""The progress of a job, as it is stored: JSON."""

from typing import Any, Optional, Union

from .._actors.parameters import untyped
from .._values.codecs import CODECS
from .._values.messages import problem, shortened


def encoded(value: object) -> bytes:
    try:
        return untyped(CODECS["json"]).write_plain(value)
    except Exception as error:
        raise TypeError(f"the progress {shortened(value)} cannot be stored: {problem(error)}") from error


def decoded(stored: Union[bytes, str, None]) -> Any:
    data: Optional[bytes] = stored.encode() if isinstance(stored, str) else stored
    return None if data is None else untyped(CODECS["json"]).read(data)
