"""Text output for terminals, pipes and files."""

import atexit
import base64
import contextlib
import itertools
import json
import logging
import os
import shutil
import sys
import unicodedata
from datetime import datetime
from typing import Callable, Iterable, List, Optional, Sequence, TextIO

#: Bars from one eighth to eight eighths of a character.
_BLOCKS = "▏▎▍▌▋▊▉█"
#: The width below which no column of names is shortened.
_SHORTEST_NAME = 12
#: The number of rows whose columns are aligned with each other. Only so many are held in memory.
_BLOCK = 1000
#: The characters of a value that are shown by default.
_LONGEST_VALUE = 10_000


def prepare() -> None:
    """Replaces closed streams, and escapes characters that stdout's encoding does not have."""
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:
            nowhere = open(os.devnull, "w", encoding="utf-8")
            atexit.register(nowhere.close)
            setattr(sys, name, nowhere)
    reconfigure = getattr(sys.stdout, "reconfigure", None)
    if reconfigure is not None:
        reconfigure(errors="backslashreplace")


def direct_log(verbose: int) -> None:
    """Sends the log to stderr if ``--verbose`` is given, else discards it."""
    log = logging.getLogger("quark")
    log.propagate = False
    if verbose:
        handler: logging.Handler = logging.StreamHandler(sys.stderr)
        handler.setFormatter(LogLines("%(asctime)s %(levelname)s %(name)s %(message)s"))
        log.setLevel(logging.INFO if verbose == 1 else logging.DEBUG)
    else:
        handler = logging.NullHandler()
        log.setLevel(logging.CRITICAL + 1)
    log.handlers[:] = [handler]


def finish() -> None:
    """Flushes the streams. Discards what cannot be written, so that the interpreter does not report it at exit."""
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except OSError:
            nowhere = os.open(os.devnull, os.O_WRONLY)
            os.dup2(nowhere, stream.fileno())
            os.close(nowhere)


def printable(text: str, escape: Callable[[str], str] = lambda c: c.encode("unicode_escape").decode("ascii")) -> str:
    """Returns the text as one line without control characters, and in stdout's encoding. All text of users passes it on its way to
    a terminal.
    """
    if text.isascii() and text.isprintable():
        return text
    encoding = sys.stdout.encoding or "ascii"
    return "".join(c if c.isprintable() and (c.isascii() or c.encode(encoding, "ignore")) else escape(c) for c in text)


def printable_lines(text: str, separator: str = "\n") -> str:
    """Same as `printable`, for a text that may have several lines."""
    return separator.join(map(printable, text.split("\n")))


def value_text(encoding: str, data: bytes, longest: Optional[int] = _LONGEST_VALUE) -> str:
    """Returns the beginning of a value as JSON, or else in Base64. JSON stays a text, because parsing could round its numbers."""
    import msgspec  # Most commands start without it.

    text = None
    with contextlib.suppress(ValueError, TypeError, RecursionError, msgspec.DecodeError):
        if encoding in ("json", ""):
            text = data.decode()
        elif encoding == "msgpack":
            text = msgspec.json.encode(msgspec.msgpack.decode(data)).decode()
    if text is None:
        text = f"Base64: {base64.b64encode(data[:longest]).decode()}" if data else ""
    return text if longest is None or len(text) <= longest else f"{text[:longest]}… ({len(data):,} bytes in all)"


def write(data: bytes) -> None:
    """Prints data. Pipes and files get it as it is; a terminal gets it with the escapes of JSON, which change no value."""
    if sys.stdout.isatty():
        lines = data.decode(errors="backslashreplace").removesuffix("\n").split("\n")
        print("\n".join(printable(line, lambda c: c if c == "\t" else json.dumps(c)[1:-1]) for line in lines), flush=True)
    else:
        sys.stdout.buffer.write(data)


class LogLines(logging.Formatter):
    """Indents all lines of a record but the first, and escapes control characters: no text can pass for a record."""

    def format(self, record: logging.LogRecord) -> str:
        return printable_lines(super().format(record), "\n    ")


def warn(text: str) -> None:
    """Prints a warning to stderr."""
    print(f"quark: warning: {printable(text)}", file=sys.stderr)


def columns() -> int:
    """Returns the width of the terminal, at least 40; 80 if there is no terminal."""
    return max(shutil.get_terminal_size((80, 24)).columns, 40)


def width(text: str) -> int:
    """Returns the width of a text in columns."""
    wide = sum(unicodedata.east_asian_width(c) in "WF" for c in text)
    return len(text) + wide - sum(map(bool, map(unicodedata.combining, text)))


def padded(text: str, columns: int) -> str:
    """Pads a text to a width, or truncates it with an ellipsis."""
    while width(text) > columns:
        text = text[:-2] + printable("…", lambda _: "~") if len(text) > 1 else ""
    return text + " " * (columns - width(text))


def fitting(text: str) -> str:
    """Truncates a line to the width of the terminal. Pipes and files get the whole line."""
    return padded(text, columns()).rstrip() if sys.stdout.isatty() else text.rstrip()


def table(rows: Sequence[Sequence[str]], names: Sequence[int] = ()) -> List[str]:
    """Returns the lines of a table. If it is too wide for the terminal, the columns `names` give way to the others."""
    widths = [max(map(width, column)) for column in zip(*rows)]
    excess = sum(widths) + 2 * (len(widths) - 1) - columns() if names and sys.stdout.isatty() else 0
    for _ in range(excess):
        widest = max(names, key=widths.__getitem__)
        widths[widest] -= widths[widest] > _SHORTEST_NAME
    rows = [[_shortened(cell, size) for cell, size in zip(row, widths)] for row in rows]
    return [fitting("  ".join(map(padded, row, widths))) for row in rows]


def print_table(headings: Sequence[str], rows: Iterable[Sequence[str]], names: Sequence[int]) -> int:
    """Prints any number of rows with users' text. Returns that number."""
    lines, count = itertools.chain([headings], (tuple(map(printable, row)) for row in rows)), -1
    while block := list(itertools.islice(lines, _BLOCK)):
        print("\n".join(table(block, names=names)))
        count += len(block)
    return count


def print_json(rows: Iterable[object]) -> int:
    """Prints each as a line of JSON. Returns their number."""
    count = 0
    for row in rows:
        print(json.dumps(row, default=lambda value: value.isoformat() if isinstance(value, datetime) else repr(value)))
        count += 1
    return count


def time_text(time: Optional[datetime]) -> str:
    """Takes a time in UTC."""
    return "-" if time is None else f"{time:%Y-%m-%d %H:%M:%S}Z"


def some(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def confirmed() -> bool:
    """Asks whether to continue. Without a terminal, the answer is no."""
    is_asked = sys.stdin is not None and sys.stdin.isatty()
    if is_asked:
        print("go on? [y/N] ", end="", file=sys.stderr, flush=True)
        if sys.stdin.readline().strip().lower() in ("y", "yes"):
            return True
    print("nothing is changed" + ("" if is_asked else "; --yes confirms"), file=sys.stderr)
    return False


def _shortened(name: str, columns: int) -> str:
    """Leaves out the middle of a name that is too wide, because names often differ only at their ends."""
    if width(name) <= columns:
        return name
    end = name[-(columns // 4) :]
    return padded(name, columns - width(end)).rstrip() + end


def has_blocks(stream: TextIO) -> bool:
    """Returns whether the stream's encoding has block characters."""
    try:
        _BLOCKS.encode(stream.encoding or "ascii")
    except UnicodeEncodeError:
        return False
    return True


def bar(part: float, columns: int, blocks: bool) -> str:
    """Returns a bar that fills a fraction of a width."""
    if not blocks:
        return ("#" * round(part * columns)).ljust(columns)
    eighths = round(part * columns * 8)
    return (_BLOCKS[7] * (eighths // 8) + (_BLOCKS[eighths % 8 - 1] if eighths % 8 else "")).ljust(columns)
