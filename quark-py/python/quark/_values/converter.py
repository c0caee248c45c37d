"""Encodes the values of one state, parameter or result, and refuses those that would not come back the same."""

import enum
import functools
from typing import Any, Callable, FrozenSet, Iterator, List, NamedTuple, Optional, Sequence, Tuple

from .._runtime import logging
from . import secrets, shapes, unset_fields
from .carried import Carried
from .catalog import Catalog
from .codecs import Codec, RawCodec
from .comparison import check_same, differs
from .facts import LENIENT, UNSET, Facts
from .forms import NOTE_BYTES, Form, Place, Unsupported, Writing, unwrapped
from .meanings import check_orders, facts_without_annotation, meaning_of, orders_of
from .members import Objects, Stored, check_known, defaults_of
from .messages import Unfit, UnfitResult, as_unfit, problem, shortened
from .nested_sets import ordered_within
from .records import Record, TypedDict
from .shapes import BLANK, OPENING, Shape
from .unions import Union

_catalog = functools.lru_cache(maxsize=None)(Catalog)


class Role(enum.Enum):
    """What values are. The reader of an argument or a step refuses an unknown member, and the others only one that was renamed."""

    STATE = "state"
    ARGUMENT = "argument"
    #: The result of a step, or the value of a signal.
    STEP = "step"
    RESULT = "result"


def warn(owner: Any, text: str) -> None:
    """Logs a warning about an actor class."""
    if _is_task(owner):  # Its first start and each worker look at it.
        logging.warn_once(text, "%s", text)
    else:
        logging.logger("quark.handler").warning("%s", text)


def _is_task(owner: Any) -> bool:
    return hasattr(owner, "_quark_task")


class Encoded(NamedTuple):
    """A value, and what its shape has to tell."""

    data: bytes
    types: Facts = None
    #: The forms that contain its classes with fields.
    classes: FrozenSet[Form] = frozenset()
    #: The members that a dict has beyond the class that it was given for.
    carried: Sequence[str] = ()


def shape_of(types: Facts, values: Sequence[Encoded]) -> Shape:
    """Returns the shape of one value, or of the arguments of a call."""
    known = defaults_of(frozenset().union(*(value.classes for value in values)))
    defaults = {one.key: one.plain for value in values for one in known if value.data.find(one.encoded) >= 0}
    carried = [name for value in values for name in value.carried]
    return {name: fact for name, fact in (("types", types), ("defaults", defaults), ("carried", carried)) if fact}


class Converter:
    """Converts the values of one annotation. Warnings about the annotation begin with `subject`, and belong to the class `owner`."""

    def __init__(self, annotation: Any, codec: Codec, role: Role, owner: Any = None, subject: str = "") -> None:
        self._codec, self._role, self._owner, self._subject = codec, role, owner, subject
        self._is_raw = is_raw = isinstance(codec, RawCodec)
        self._form = form = _catalog(codec, role is Role.ARGUMENT).form(bytes if is_raw else annotation)
        within = form.reachable()
        #: True if encoded values must not appear in messages.
        self.has_secrets = form.has_secrets
        self.has_records = any(isinstance(part, Record) for part in within)
        self.is_annotated = unwrapped(form) is not form.catalog.anything
        self._has_models = any(part.is_opaque for part in within)
        models = [part for part in within if isinstance(part, Record) and part.is_opaque and role is not Role.STATE]
        self._may_have_unset = any(field.default for model in models for field in model.fields)
        self._trusts_equality = all(part.has_full_equality for part in within)
        self._objects = Objects(form.catalog, any(isinstance(part, TypedDict) for part in within))
        #: msgspec's decoder, if it is right for data without notes and facts.
        self.native = codec.decoder(annotation) if is_raw else form.native
        self._fits: Callable[[Any], bool] = (lambda value: True) if is_raw else form.fits
        self._needs_care = form.needs_care
        #: The annotated class if each of its values is plain, which spares the most common calls a test.
        self.simple = form.cls if form.cls in (int, str, bool) else None if self.is_annotated else type(None)
        #: Tests whether msgspec alone encodes a value rightly. May raise.
        self.is_plain: Callable[[Any], bool] = (lambda value: False) if self._needs_care else self._fits
        #: What the shapes of arguments and steps tell about the annotation.
        self.meaning, self.orders = not is_raw and meaning_of(form), orders_of([form])
        #: See `Encoded`.
        self.classes = frozenset([form] if self.has_records else [])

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

    def create(self) -> Any:
        """Returns the default value of the type."""
        return self._form.create()

    def read(self, stored: bytes) -> Any:
        """Decodes what `write` has returned, or an encoding without a shape."""
        if not stored.startswith(OPENING) or self._is_raw:
            return self._in_order(self._load(stored, None), stored, None)
        shape, data = shapes.split(stored)
        assert shape is not None
        if "unfit" in shape:
            raise Unfit(shape["unfit"])
        types = shape.get("types")
        if self._role is Role.STEP and "forced" not in shape:
            check_orders(shape.get("orders", {}), self.orders)
            types = types if self.is_annotated else facts_without_annotation(shape.get("meaning", False), types)
        return self._in_order(self.decode(data, types, shape), data, types)

    def _in_order(self, value: Any, data: bytes, types: Facts) -> Any:
        """Orders the sets of a step. Only the annotation, a note or a fact can make a set of a stored list."""
        if self._role is not Role.STEP:
            return value
        may_have_sets = self._form.has_sets or data.find(NOTE_BYTES) >= 0 or (types or {}).keys() - {UNSET}
        return ordered_within(value) if may_have_sets else value

    def read_leniently(self, stored: bytes) -> Any:
        """Like `read`, but a value whose class is unknown stays plain."""
        shape, data = (None, stored) if self._is_raw else shapes.split(stored)
        return self._load(data, {**shape["types"], LENIENT: True} if shape and "types" in shape else None)

    def decode(self, data: bytes, types: Facts, shape: Optional[Shape]) -> Any:
        """Decodes a value with these facts. If it has a `shape`, no member may be dropped that its writer knew."""
        value = self._load(data, types)
        if shape is not None and (self.has_records or types) and "forced" not in shape and "foreign" not in shape:
            allows_new = self._role in (Role.STATE, Role.RESULT)
            check_known(self._objects_unless_known(value, data, types), shape, allows_new)
        return value

    def _load(self, data: bytes, types: Facts) -> Any:
        if types and UNSET in types:
            value = self._load(data, {name: fact for name, fact in types.items() if name != UNSET} or None)
            unset_fields.restore(value, types[UNSET])
            return value
        # `in` would take several times as long: it first tries the note as a number, and raises an error within.
        if self.native and not types and (self._is_raw or data.find(NOTE_BYTES) < 0):
            return self.native(data)
        return self._form.load(data, types)

    def _objects_unless_known(self, value: Any, data: bytes, types: Facts) -> Iterator[Stored]:
        """Returns the objects of a value; none if it has all stored members, which is usual and quickly shown."""
        try:
            if self._codec.encode(value) == data:
                return iter(())
        except Exception:
            pass  # It has parts that only their forms can encode.
        return self._objects.within(value, self._codec.exact(data), types)

    def carried(self, value: Any, stored: bytes) -> Optional[Carried]:
        """Returns the stored members that the classes of a value do not know, if there are any."""
        shape, data = (None, stored) if self._is_raw else shapes.split(stored)
        types = shape and shape.get("types") or None
        return Carried(self._objects_unless_known(value, data, types)) or None if self.has_records or types else None

    def with_carried(self, value: Any, written: bytes, carried: Carried) -> bytes:
        """Adds the members that the classes of a value do not know to what `write` has returned for it."""
        shape, data = shapes.split(written)
        plain, types = self._codec.exact(data), (shape or {}).get("types")
        types, names = carried.add_to(self._objects.within(value, plain, types), types)
        return shapes.head(shape_of(types, [Encoded(b"", carried=names)])) + self._codec.encode(plain) if names else written

    def write(self, value: Any, before: Optional[bytes] = None, is_lenient: bool = False) -> bytes:
        """Encodes a value, with its shape. `before` is an earlier result. With `is_lenient`, it need not come back the same."""
        data = self._exact(value, before)
        is_bare = not self.has_records or self._role is Role.RESULT and not self._may_have_unset
        if data is not None and self._role is not Role.STEP and is_bare:
            return data
        if data is not None and self._role is Role.STATE:
            return BLANK + data
        return self._joined(self._encoded(value, data, is_lenient), self._role is not Role.RESULT)

    def write_plain(self, value: Any) -> bytes:
        """Encodes a value for those who get only its plain form."""
        return self.encode(value, is_lenient=True).data

    def result(self, value: Any) -> bytes:
        """Encodes the result of a job or a step, or raises ``UnfitResult``."""
        try:
            return self._joined(self.encode(value), True)
        except Exception as error:
            text = f"the result{'' if self.has_secrets else f' {shortened(value)}'} cannot be stored: {problem(error)}"
        stored = shapes.in_place_of_result(text)
        if self.is_annotated and not self.has_secrets:
            try:
                stored = Converter(Any, self._codec, self._role).result(value)
            except UnfitResult:
                pass
        raise UnfitResult(text, stored, self.is_annotated)

    def _joined(self, encoded: Encoded, is_stored: bool) -> bytes:
        has_meaning = self._role is Role.STEP and self.meaning
        if not encoded.types and not (encoded.classes and is_stored) and not has_meaning:
            return encoded.data
        shape = shape_of(encoded.types, [encoded._replace(classes=frozenset()) if self._role is Role.STATE else encoded])
        if not encoded.classes and not self.is_annotated:
            shape["foreign"] = True
        if has_meaning:
            shape.update({"meaning": self.meaning, **({"orders": self.orders} if self.orders else {})})
        return shapes.head(shape) + encoded.data

    def encode(self, value: Any, is_lenient: bool = False) -> Encoded:
        """Encodes a value whose shape is written by the caller."""
        return self._encoded(value, self._exact(value, None), is_lenient)

    def _encoded(self, value: Any, data: Optional[bytes], is_lenient: bool) -> Encoded:
        """`data` is from `_exact`."""
        encoded = self._taken_apart(value, is_lenient) if data is None else Encoded(data, None, self.classes)
        may_have_models = data is None and any(form.needs_care for form in (self._form, *encoded.classes))
        may_have_unset = self._may_have_unset or may_have_models and self._role is not Role.STATE
        if may_have_unset and (unset := unset_fields.of(value)):
            return encoded._replace(types={**(encoded.types or {}), UNSET: unset})
        return encoded

    def _exact(self, value: Any, before: Optional[bytes]) -> Optional[bytes]:
        """Encodes a value that has exactly the annotated types, and that the code of its classes leaves as it is."""
        try:
            if self._fits(value):
                data = self._codec.encode(value)
                if not self._needs_care or self._comes_back(value, data, before):
                    return data
        except Exception:
            if self._is_raw:
                raise  # Other errors are raised again later, with their place.
        return None

    def _comes_back(self, value: Any, data: bytes, before: Optional[bytes]) -> bool:
        if self._has_models:  # Their encoding may leave fields out.
            got = self._load(data, None)
            return bool(got == value) and self._fits(got) if self._trusts_equality else not differs(value, got)
        return (before is not None and data == shapes.data_of(before)) or self._codec.encode(self._load(data, None)) == data

    def _taken_apart(self, value: Any, is_lenient: bool) -> Encoded:
        """Encodes a value by its forms, and once more with care if that may help."""
        unreadable: Optional[Encoded] = None
        changed: Optional[Tuple[Encoded, Unfit]] = None
        for is_careful in (False, True):
            writing, encoded = Writing(is_careful, self._role is Role.RESULT, is_lenient), None
            try:
                encoded = self._dumped(value, writing)
                if writing.is_sure and not writing.needs_care:
                    return encoded
                got = self._load(encoded.data, encoded.types)
            except Exception as error:
                failure, unreadable = error, encoded or unreadable
            else:
                try:
                    check_same(value, got)
                    return encoded._replace(carried=self._further_members(got, encoded))
                except Unfit as difference:
                    changed = encoded, difference
            if not writing.needs_care:
                break
        if changed is not None:
            if is_lenient:
                return changed[0]
            raise changed[1]
        if unreadable is None:
            raise failure
        if self.is_annotated and (self._role is Role.ARGUMENT or (is_lenient and self._role is Role.RESULT)):
            return unreadable  # The receiver, whose annotation may differ, accepts or refuses it.
        raise self._explained(value, failure) from failure

    def _dumped(self, value: Any, writing: Writing) -> Encoded:
        dumped = self._form.dump(value, writing)
        data, types = self._codec.with_facts(dumped) if writing.has_tags else (self._codec.encode(dumped), None)
        return Encoded(data, types, self.classes | writing.records)

    def _further_members(self, got: Any, encoded: Encoded) -> List[str]:
        """Returns the members that a class ignores in a dict which was given for it."""
        found = self._objects_unless_known(got, encoded.data, encoded.types) if self.has_records else ()
        return sorted({name for one in found for name in one.unknown()})

    def _explained(self, value: Any, failure: Exception) -> Unfit:
        """Returns why the data of a value cannot be decoded. The decoder's error knows only the data, not the types."""
        writing = Writing()
        writing.seeks_misfit = True
        try:
            self._form.dump(value, writing)
        except Exception as error:
            failure = error
        return as_unfit(failure)
