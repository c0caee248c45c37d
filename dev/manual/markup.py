"""Turns descriptions from the code into Markdown."""

import re
from collections.abc import Iterable, Sequence


def table(heading: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Returns a table. One without rows means that the code has changed its form, so that is an error."""
    lines = ["| " + " | ".join(cell.replace("|", r"\|") for cell in row) + " |" for row in (heading, *rows)]
    if len(lines) == 1:
        raise ValueError(f"the code has no rows for the table {list(heading)}")
    return "\n".join([lines[0], "|" + "---|" * len(heading), *lines[1:]])


def prose(text: str) -> str:
    """Returns a comment of Rust, or a part of a docstring, as one line."""
    text = re.sub(r":\w+:`([^`<]+) <[^`]+>`", r"\1", text)
    text = re.sub(r":\w+:`", "`", text).replace("``", "`")
    return " ".join(re.sub(r"\[(`[^`]+`)\](\([^)]*\))?", r"\1", text).split())


def duration(seconds: float) -> str:
    """Returns a duration in the largest unit that makes it a whole number above 1."""
    for size, unit in ((3600, "h"), (60, "min")):
        if seconds > size and seconds % size == 0:
            return f"{seconds / size:g} {unit}"
    return f"{seconds:g} s" if seconds >= 1 else f"{seconds * 1000:g} ms"


def size(count: int) -> str:
    """Returns a number of bytes in MiB or KiB."""
    return f"{count >> 20} MiB" if count % (1 << 20) == 0 else f"{count / 1024:g} KiB"
