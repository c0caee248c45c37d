"""Encodes the values of one state, parameter or result, and reports those that would not come back the same."""

import enum
import functools
from typing import Any, Callable, List, Optional, Set, Tuple

from .._runtime import logging
from . import secrets
from .catalog import Catalog
from .codecs import Codec, Decode, RawCodec
from .comparison import Difference, differences
from .forms import NOTE_BYTES, Place, Unsupported, Writing, unwrapped
from .messages import Unfit, as_unfit, problem
from .records import Record
from .unions import Union

_catalog = functools.lru_cache(maxsize=None)(Catalog)


class Role(enum.Enum):
    STATE = "state"
    ARGUMENT = "argument"
    RESULT = "result"
    REFUSAL = "refusal"


def warn(owner: Any, text: str) -> None:
    """Logs a warning about an actor class, or raises ``TypeError`` if the class has ``exact_values``."""
    if getattr(owner, "exact_values", False) is True:
        raise TypeError(text)
    if _is_task(owner):  # Its first start and each worker look at it.
        logging.warn_once(text, "%s", text)
    else:
        logging.logger("quark.handler").warning("%s", text)


def _is_task(owner: Any) -> bool:
    return hasattr(owner, "_quark_task")


class Converter:
    """Converts the values of one annotation.

    A value that would lose content raises an error. One that comes back in another form causes one warning for each
    field and kind of change, which begins with `subject`, or an error if the class `owner` has ``exact_values``. Without an owner, the
    receiver's annotation is unknown, so the form does not matter.
    """

    def __init__(self, annotation: Any, codec: Codec, role: Role, owner: Any = None, subject: str = "") -> None:
        self._codec, self._role, self._owner, self._subject = codec, role, owner, subject
        self._warned: Set[Any] = set()
        is_raw = isinstance(codec, RawCodec)
        self._form = form = _catalog(codec, role is Role.ARGUMENT).form(bytes if is_raw else annotation)
        within = form.reachable()
        #: True if encoded values must not appear in messages.
        self.has_secrets = any(part.is_secret for part in within)
        self._has_models = any(part.is_opaque for part in within)
        self._trusts_equality = all(part.has_full_equality for part in within)
        #: msgspec's decoder, if it is right for data without notes.
        self.native = codec.decoder(annotation) if is_raw else form.native
        self.read: Decode = self.native if self.native and is_raw else self._reader()
        self._fits: Callable[[Any], bool] = (lambda value: True) if is_raw else form.fits
        self._needs_care = form.needs_care
        #: The annotated class if each of its values is plain, which spares the most common calls a test.
        self.simple = form.cls if form.cls in (int, str, bool) else type(None) if form is form.catalog.anything else None
        #: Tests whether msgspec alone encodes a value rightly. May raise.
        self.is_plain: Callable[[Any], bool] = (lambda value: False) if self._needs_care else self._fits

    def secret_places(self, *whole: str) -> List[str]:
        """See `secrets.places`."""
        return list(secrets.places(self._form, *whole)) if self.has_secrets else []

    def set_places(self) -> Optional[List[Place]]:
        """Returns the places of the encoded lists whose order means nothing; None if the annotation has no sets."""
        return self._form.set_places() if self._form.has_sets else None

    def check_types(self) -> None:
        """Reports the types within the annotation that cannot be stored. If msgspec accepts such a type, programs may
        have it where no value of it is ever sent, so it causes only a warning.

        In a task, a member of a union causes none. ``int | Project`` may be there for direct calls, and a start refuses a project.
        """
        forms = self._form.reachable(enters_opaque=False)
        unions = [form for form in forms if isinstance(form, Union)] if _is_task(self._owner) else []
        members = [unwrapped(member) for union in unions for member in union.members]
        for form in forms:
            if form.problem is not None:
                if self._codec.decoder_if_any(form.annotation) is None:
                    raise TypeError(f"{self._subject}: {form.problem}")
                if not (isinstance(form, Unsupported) and any(form is member for member in members)):
                    warn(self._owner, f"{self._subject}: {form.problem}")

    @property
    def can_be_stored(self) -> bool:
        """False if no value of the annotation can."""
        form = unwrapped(self._form)
        return not all(isinstance(unwrapped(one), Unsupported) for one in (form.members if isinstance(form, Union) else [form]))

    @property
    def has_fields(self) -> bool:
        """True if values are objects with declared fields, or None."""
        form = unwrapped(self._form)
        return all(isinstance(unwrapped(one), Record) for one in (form.members if isinstance(form, Union) else [form]))

    def create(self) -> Any:
        """Returns the default value of the type."""
        return self._form.create()

    def _reader(self) -> Decode:
        native, load = self.native, self._form.load
        if native is None:
            return load
        # `in` would take several times as long: it first tries the note as a number, and raises an error within.
        return lambda data: native(data) if data.find(NOTE_BYTES) < 0 else load(data)

    def write(self, value: Any, before: Optional[bytes] = None, reports: bool = True) -> bytes:
        """Encodes a value. `before` is an earlier result. Without `reports`, differences are accepted in silence."""
        try:
            if self._fits(value):
                data = self._codec.encode(value)
                if not self._needs_care or self._comes_back(value, data, before):
                    return data
        except Exception:
            if isinstance(self._codec, RawCodec):
                raise  # Other errors are raised again below, with their place.
        data, found = self._best_attempt(value)
        for difference in sorted(found, key=lambda one: not one.is_loss) if reports else ():
            self._report(difference)
        return data

    def _comes_back(self, value: Any, data: bytes, before: Optional[bytes]) -> bool:
        """Tests what the code of its classes does to a value that has the right types."""
        if self._has_models:  # Their encoding may leave fields out.
            got = self.read(data)
            return bool(got == value) and self._fits(got) if self._trusts_equality else not differences(value, got)
        return data == before or self._codec.encode(self.read(data)) == data

    def _best_attempt(self, value: Any) -> Tuple[bytes, List[Difference]]:
        """Encodes a value, and once more with care if that may help. Returns the data and how it comes back."""
        best: Optional[Tuple[bytes, List[Difference]]] = None
        unreadable: Optional[bytes] = None
        failure: Optional[Exception] = None
        for is_careful in (False, True):
            writing, data = Writing(is_careful, self._role in (Role.RESULT, Role.REFUSAL), self._owner is not None), None
            try:
                data = self._codec.encode(self._form.dump(value, writing))
                if writing.is_sure and not writing.needs_care:
                    return data, []
                got = self.read(data)
            except Exception as error:
                failure, unreadable = error, data or unreadable
            else:
                found = differences(value, got)
                if best is None or not _has_loss(found) or _has_loss(best[1]):
                    best, failure = (data, found), None
                if not found:
                    break
            if not writing.needs_care:
                break
        if best is not None and (failure is None or not _has_loss(best[1])):
            return best
        assert failure is not None
        if best is not None or unreadable is None:
            raise failure
        if self._role in (Role.ARGUMENT, Role.RESULT):
            return unreadable, []  # The receiver, whose annotation may differ, accepts or refuses it.
        unfit = self._explained(value, failure)
        if self._role is Role.STATE:
            raise unfit from failure
        return unreadable, [Difference(f"it arrives as plain values: {unfit.text}", False, unfit.place)]

    def _explained(self, value: Any, failure: Exception) -> Unfit:
        """Returns why the data of a value cannot be decoded. The decoder's error knows only the data, not the types."""
        writing = Writing(is_careful=False, hides_secrets=False)
        writing.seeks_misfit = True
        try:
            self._form.dump(value, writing)
        except Exception as error:
            failure = error
        return as_unfit(failure)

    def _report(self, difference: Difference) -> None:
        error = Unfit(difference.text, difference.place)
        if self._owner is None and difference.needs_annotation:
            logging.warn_once(difference.text, "unless its receiver annotates it, %s", problem(error))
        elif difference.is_loss or getattr(self._owner, "exact_values", False) is True:
            raise error
        elif self._owner is not None and (difference.field, difference.text) not in self._warned:
            self._warned.add((difference.field, difference.text))
            has_setting = hasattr(self._owner, "exact_values") and not _is_task(self._owner)
            setting = " (exact_values = True makes this an error)" if has_setting else ""
            logging.logger("quark.handler").warning("%s: %s%s", self._subject, problem(error), setting)


def _has_loss(found: List[Difference]) -> bool:
    return any(difference.is_loss for difference in found)
