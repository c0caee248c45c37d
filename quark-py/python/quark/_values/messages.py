"""Values and conversion errors as they appear in messages."""

from typing import Any

from .._quark import holds_secret

_MAX_TEXT = 120


class Unfit(ValueError):
    """A value or its encoded form does not fit the annotation."""

    def __init__(self, text: str, place: str = "") -> None:
        super().__init__(text + (f" - at ${place}" if place else ""))  # The form of msgspec's errors.
        self.text, self.place = text, place


class UnfitResult(TypeError):
    """Code has run to its end, and its result cannot be stored as it is.

    `stored` is the most that can be kept of it. `is_annotated` is true if the result contradicts an annotation.
    """

    def __init__(self, text: str, stored: bytes = b"", is_annotated: bool = True) -> None:
        super().__init__(text)
        self.stored, self.is_annotated = stored, is_annotated


def within(step: str, error: Exception) -> Unfit:
    """Returns the error with one more step at the start of its place."""
    unfit = as_unfit(error)
    return Unfit(unfit.text, step + unfit.place)


def as_unfit(error: Exception) -> Unfit:
    if isinstance(error, Unfit):
        return error
    if isinstance(error, RecursionError):
        return Unfit("it contains itself, or is nested too deeply")
    text, _, place = (str(error) or type(error).__name__).replace("`", "").partition(" - at $")
    # msgspec begins its sentences with a capital letter. Other errors may begin with the name of a class.
    is_sentence = text.partition(" ")[0] in _FIRST_WORDS
    return Unfit(_cut_at(text[0].lower() + text[1:] if is_sentence else text, 2 * _MAX_TEXT), place)


_FIRST_WORDS = {"Expected", "Invalid", "Object", "Number", "Input", "Only", "Type", "Encoding", "Can't", "Integer"}


def problem(error: Exception) -> str:
    """Returns the text of a conversion error in the style of our messages."""
    unfit = as_unfit(error)
    what, separator, way_out = unfit.text.partition("; ")
    return what + (f", at {cut(unfit.place)}" if unfit.place else "") + separator + way_out


def shortened(value: object) -> str:
    """Returns the repr of a value, cut to a length that fits into a message.

    Returns only ``…`` if it may contain a password or a private key.
    """
    try:
        text = repr(value)
    except Exception as error:
        return f"<{type(value).__name__} whose __repr__ raised {type(error).__name__}>"
    return "…" if holds_secret(text) else cut(text)


def cut(text: str) -> str:
    return _cut_at(text, _MAX_TEXT)


def _cut_at(text: str, length: int) -> str:
    return text if len(text) <= length else text[:length] + "…"


def name_of(kind: Any) -> str:
    """Returns a class or annotation as it is written in programs."""
    is_class = isinstance(kind, type) and not hasattr(kind, "__origin__")
    return kind.__name__ if is_class else str(kind).replace("typing.", "")
