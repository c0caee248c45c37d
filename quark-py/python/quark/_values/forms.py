"""The base of all forms, and the forms of values without parts."""

import datetime
import math
from typing import TYPE_CHECKING, Any, Callable, Dict, Iterable, List, Optional, Set, Tuple

from .._runtime.properties import cached_property
from . import classes
from .codecs import Decode
from .comparison import plain_in_place_of, stands_for, zone_name
from .facts import LENIENT, TIMES, Facts, Tagged
from .messages import Unfit, name_of

if TYPE_CHECKING:
    from .catalog import Catalog

#: The member of an object that has its note.
NOTE = "$quark"
NOTE_BYTES = NOTE.encode()
#: The way to a part of an encoded value: names of members, positions in arrays, and "*" for all of them.
Place = Tuple[str, ...]
#: The number of places at which sets are sought, and their depth. A form that contains itself has places without end.
_MAX_PLACES, _MAX_DEPTH = 2000, 32


class Writing:
    """The circumstances of one encoding."""

    def __init__(self, is_careful: bool = False, hides_secrets: bool = False, is_lenient: bool = False) -> None:
        #: True if classes that run code when they are decoded try that out, and note what it changes.
        self.is_careful = is_careful
        #: Set when such a class is met.
        self.needs_care = False
        #: True while only values are met whose forms vouch for them, so that nothing needs to be compared.
        self.is_sure = True
        #: True if secrets are refused where no annotation would tell tools to mask them.
        self.hides_secrets = hides_secrets
        #: True if the value need not come back the same, and its members ``$quark`` are notes.
        self.is_lenient = is_lenient
        #: False within `Any`, where notes would be taken for data.
        self.is_typed = True
        #: True within a model, where pydantic must be able to read the data.
        self.is_in_model = False
        #: True if a value that its annotation cannot decode raises an error at once.
        self.seeks_misfit = False
        #: Collects the zones of times, by the time as it is decoded, for the note of the nearest object; None if there is none.
        self.zones: Optional[Dict[str, str]] = None
        #: The forms of the classes with fields that were taken apart.
        self.records: "Set[Form]" = set()
        self.has_tags = False

    def tagged(self, dumped: Any, facts: Dict[str, Any]) -> Any:
        """Returns a dumped value with facts for the shape."""
        self.has_tags |= bool(facts)
        return Tagged(dumped, facts) if facts else dumped


class Code:
    """Generates the function that tests whether a value has exactly the types of a form."""

    def __init__(self) -> None:
        self._names: Dict[str, Any] = {}
        self._functions: "Dict[Form, str]" = {}
        self._lines: List[str] = []

    def name(self, value: Any = None) -> str:
        """Returns a new name: for a constant, or for a local variable."""
        name = f"v{len(self._names)}"
        self._names[name] = value
        return name

    def function(self, form: "Form") -> str:
        """Returns the name of the function for a form."""
        if form not in self._functions:
            name = self._functions[form] = self.name()
            body = indented([*form.own_checks("value", self), "return True"])
            self._lines += [f"def {name}(value):", *body]
        return self._functions[form]

    def compiled(self, form: "Form") -> Callable[[Any], bool]:
        name = self.function(form)
        exec("\n".join(self._lines), self._names)
        function: Callable[[Any], bool] = self._names[name]
        return function


def indented(lines: List[str]) -> List[str]:
    return [f" {line}" for line in lines]


def require(condition: str) -> List[str]:
    return [f"if not ({condition}): return False"]


class Form:
    """How the values of one annotation are taken apart and put together."""

    #: False if msgspec would decode this form wrongly or not at all, regardless of its parts.
    is_native = True
    #: True if decoding tests or converts values, so that the right types alone prove nothing.
    runs_code = False
    #: True if the class decides itself what is encoded and decoded, including its parts.
    is_opaque = False
    is_secret = False
    #: False if ``==`` may overlook some of the parts.
    has_full_equality = True
    #: Why no value of this form can be stored, if so.
    problem: Optional[str] = None
    #: True if the form takes apart no value of a subclass.
    is_exact = False

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any) -> None:
        self.catalog, self.codec, self.annotation, self.cls = catalog, catalog.codec, annotation, cls

    def parts(self) -> "Iterable[Form]":
        return ()

    def placed_parts(self) -> "Iterable[Tuple[Place, Form]]":
        """Returns the parts with their places in the encoded value."""
        return [((), part) for part in self.parts()]

    @property
    def is_unordered(self) -> bool:
        """True if the value is encoded as an array whose order means nothing."""
        return isinstance(self.cls, type) and issubclass(self.cls, (set, frozenset))

    @cached_property
    def has_secrets(self) -> bool:
        return any(form.is_secret for form in self.reachable())

    @cached_property
    def has_sets(self) -> bool:
        return any(isinstance(form.cls, type) and issubclass(form.cls, (set, frozenset)) for form in self.reachable())

    def set_places(self) -> List[Place]:
        """Returns the places of the unordered arrays, the outermost first. Returns none if they cannot all be named; the silo then
        ignores the order of every array, so that it refuses no repetition.
        """
        found: "List[Tuple[Place, Form]]" = [((), self)]
        for place, form in found:
            if len(found) > _MAX_PLACES:
                return []
            if len(place) < _MAX_DEPTH:
                found += [(place + steps, part) for steps, part in form.placed_parts() if part.has_sets]
        places = [place for place, form in found if form.is_unordered]
        # The members of a union share their places, and a named step hides a "*" beside it.
        ways = {place[:length] for place in places for length in range(1, len(place) + 1)}
        return [] if any(way[-1] != "*" and (*way[:-1], "*") in ways for way in ways) else places

    def reachable(self, enters_opaque: bool = True) -> "List[Form]":
        """Returns this form and those of all values within it."""
        found = {self: None}
        waiting = [self]
        while waiting:
            form = waiting.pop()
            new = [part for part in form.parts() if part not in found] if enters_opaque or not form.is_opaque else []
            found.update(dict.fromkeys(new))
            waiting += new
        return list(found)

    @cached_property
    def native(self) -> Optional[Decode]:
        """msgspec's decoder, if it is right for data without notes."""
        is_native = all(form.is_native for form in self.reachable(enters_opaque=False))
        return self.codec.decoder_if_any(self.annotation) if is_native else None

    @cached_property
    def needs_care(self) -> bool:
        return any(form.runs_code for form in self.reachable())

    @cached_property
    def fits(self) -> Callable[[Any], bool]:
        """Tests whether a value has exactly the annotated types, so that msgspec can encode it as it is."""
        return Code().compiled(self)

    def own_checks(self, value: str, code: Code) -> List[str]:
        """Returns statements that return False unless the variable `value` fits."""
        return ["return False"]

    def checks(self, value: str, code: Code) -> List[str]:
        """Like `own_checks`, for use within another form. Forms that may contain themselves call their function."""
        return self.own_checks(value, code)

    def create(self) -> Any:
        """Returns the default value."""
        return self.cls()

    def dump(self, value: Any, writing: Writing) -> Any:
        """Returns what msgspec encodes for a value, which need not have the annotated type."""
        if not (writing.is_careful and self.needs_care) and self.fits(value):
            writing.needs_care |= self.needs_care
            return value
        writing.is_sure &= self.vouches_for(value)
        is_own = type(value) is self.cls or (not self.is_exact and isinstance(value, self.cls))
        return self.take_apart(value, writing) if is_own else self.as_it_is(value, writing)

    def vouches_for(self, value: Any) -> bool:
        """True if the value comes back the same when its parts do, unless `take_apart` finds otherwise."""
        return False

    def take_apart(self, value: Any, writing: Writing) -> Any:
        return value

    def admits(self, cls: type) -> bool:
        """True if a value of this class, which is not that of the form, fits the annotation and keeps its class."""
        return False

    def form_of(self, cls: type) -> "Form":
        """Returns the form for the values of another class."""
        return self.catalog.form(cls)

    def as_it_is(self, value: Any, writing: Writing) -> Any:
        """Dumps a value according to its own class, which becomes a fact."""
        if (plain := plain_in_place_of(value)) is not None:
            writing.is_sure = False
            return self.dump(plain, writing)
        kind, is_any = type(value), self is self.catalog.anything
        form, was_typed = self.form_of(kind), writing.is_typed
        writing.is_typed &= form is not self.catalog.form(kind)
        writing.is_sure &= is_any and form.vouches_for(value)
        try:
            dumped = form.take_apart(value, writing)
        finally:
            writing.is_typed = was_typed
        if kind in self.codec.plain_types and (is_any or not self.admits(kind)):
            return dumped
        is_optional = isinstance(value, (str, int)) or stands_for(value, dumped)
        return writing.tagged(dumped, {**form.own_facts(kind), "optional": True} if is_optional else form.own_facts(kind))

    def own_facts(self, cls: type) -> Dict[str, Any]:
        """The facts of a value whose class no annotation tells."""
        return {"type": classes.stored_name(cls)}

    def load(self, data: bytes, facts: Facts = None) -> Any:
        """Decodes a value."""
        if not facts:
            native = self.native
            if native is not None and data.find(NOTE_BYTES) < 0:
                return native(data)
        elif "type" in facts and (cls := classes.called(facts["type"])) not in (None, self.cls) and self.admits(cls):
            return self.form_of(cls).put_together(data, facts)
        return self.put_together(data, facts)

    def put_together(self, data: bytes, facts: Facts) -> Any:
        return (self.native or self.codec.plain)(data)


class Anything(Form):
    """``Any``, and what has no annotation. The classes of all but plain values become facts."""

    def own_checks(self, value: str, code: Code) -> List[str]:
        again, is_json = code.function(self), self.codec.is_json
        simple = code.name(frozenset([str, int, bool, type(None), *([] if is_json else [float, bytes])]))
        is_key = "type(key) is str" if is_json else f"type(key) in {simple}"
        fits = f"type(item) in {simple} or {again}(item)"
        return [
            f"kind = type({value})",
            "if kind is dict:",
            *indented(require(f"{NOTE!r} not in {value}")),
            f" for key, item in {value}.items():",
            *indented(indented(require(f"{is_key} and ({fits})"))),
            "elif kind is list:",
            f" for item in {value}:",
            *indented(indented(require(fits))),
            f"elif not (kind in {simple} or kind is float and {value} - {value} == 0): return False",
        ]

    def checks(self, value: str, code: Code) -> List[str]:
        return require(f"{code.function(self)}({value})")

    def create(self) -> Any:
        return None

    def take_apart(self, value: Any, writing: Writing) -> Any:
        if type(value) is object:
            raise Unfit(unsupported(object))
        return self.as_it_is(value, writing)

    def vouches_for(self, value: Any) -> bool:
        return True

    def admits(self, cls: type) -> bool:
        return True

    def load(self, data: bytes, facts: Facts = None) -> Any:
        # The class of an optional annotation is also told for None.
        return None if facts and data == self.codec.encode(None) else super().load(data, facts)

    def put_together(self, data: bytes, facts: Facts) -> Any:
        facts = facts or {}
        if "type" in facts and not (facts.get("optional") or facts.get(LENIENT)):
            raise classes.unknown(facts["type"])
        if not facts.keys() & {"parts", "keys", "pairs"}:
            return self.codec.plain(data)
        is_list = data[0] in self.codec.list_starts and "pairs" not in facts
        return self.catalog.form(list if is_list else dict).put_together(data, facts)


def unsupported(kind: Any) -> str:
    return f"{name_of(kind)} is not supported; use a dataclass, or convert it to plain values"


class Unsupported(Form):
    """A type that cannot be stored."""

    is_native = False

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any) -> None:
        super().__init__(catalog, annotation, cls if type(cls) is type else object)
        self.problem = unsupported(annotation)

    def take_apart(self, value: Any, writing: Writing) -> Any:
        if type(value) is not self.annotation:
            return self.as_it_is(value, writing)
        raise Unfit(unsupported(self.annotation))

    def put_together(self, data: bytes, facts: Facts) -> Any:
        raise Unfit(unsupported(self.annotation))


class Scalar(Form):
    """A class that msgspec supports, and whose values have no parts."""

    def own_checks(self, value: str, code: Code) -> List[str]:
        return require(f"type({value}) is {code.name(self.cls)}")

    def vouches_for(self, value: Any) -> bool:
        return True

    def dump(self, value: Any, writing: Writing) -> Any:
        if type(value) is self.cls:
            return self.take_apart(value, writing)
        # In JSON, bytes are Base64, so each would be taken for the other.
        if self.cls is str and isinstance(value, (bytes, bytearray, memoryview)) and self.codec.is_json:
            raise Unfit(f"expected str, got {type(value).__name__}; decode it")
        if self.cls in (bytes, bytearray, memoryview) and isinstance(value, str):
            raise Unfit(f"expected {self.cls.__name__}, got str; encode it")
        dumped = self.as_it_is(value, writing)
        if writing.seeks_misfit:
            try:
                self.load(*self.codec.with_facts(dumped))
            except Exception:
                given = "None" if value is None else type(value).__name__
                raise Unfit(f"expected {self.cls.__name__}, got {given}; convert it, or change the annotation") from None
        return dumped


class Float(Scalar):
    def own_checks(self, value: str, code: Code) -> List[str]:
        is_finite = f" and {value} - {value} == 0.0" if self.codec.is_json else ""
        return require(f"type({value}) is float{is_finite} or type({value}) is int and abs({value}) <= {2**53}")

    def admits(self, cls: type) -> bool:
        return issubclass(cls, float)

    def take_apart(self, value: Any, writing: Writing) -> Any:
        if self.codec.is_json and not math.isfinite(value):
            raise Unfit(f"JSON has no float {value}; use None instead, or in an actor encoding='msgpack'")
        return value


class Time(Scalar):
    """``time`` and ``datetime``. The encodings keep at most the offset, so the zone goes into a note, or is a fact."""

    def own_checks(self, value: str, code: Code) -> List[str]:
        zone, utc = f"{value}.tzinfo", code.name(datetime.timezone.utc)
        is_plain = f"{zone} is {utc} or {zone} is None and not {value}.fold"
        return require(f"type({value}) is {code.name(self.cls)} and ({is_plain})")

    def admits(self, cls: type) -> bool:
        return issubclass(cls, self.cls)

    def take_apart(self, value: Any, writing: Writing) -> Any:
        offset, zone = value.utcoffset(), zone_name(value.tzinfo)
        writing.is_sure &= value.tzinfo is datetime.timezone.utc or value.tzinfo is None
        if offset is None:
            facts = {"zone": zone, "fold": value.fold}
            return writing.tagged(value.replace(tzinfo=None), {name: fact for name, fact in facts.items() if fact})
        if self.cls is datetime.time:
            return value
        if not self.codec.is_json or offset.seconds % 60:  # JSON has offsets in whole minutes, MessagePack has none.
            zone = zone or (str(offset // datetime.timedelta(seconds=1)) if offset else None)
            value = value.astimezone(datetime.timezone.utc)
        if zone and writing.is_typed and writing.zones is not None:
            writing.zones[value.isoformat()] = zone
            return value
        return writing.tagged(value, {"zone": zone} if zone else {})

    def put_together(self, data: bytes, facts: Facts) -> Any:
        facts = facts or {}
        value = super().put_together(data, facts).replace(fold=facts.get("fold", 0))
        zone = facts.get("zone") or facts.get(TIMES, {}).get(value.isoformat())
        if zone is None:
            return value
        if zone.lstrip("-").isdigit():
            return value.astimezone(datetime.timezone(datetime.timedelta(seconds=int(zone))))
        from zoneinfo import ZoneInfo

        # By the clock on the wall if that gives the same offset: a time in a gap then stays as it was written.
        local = value.replace(tzinfo=ZoneInfo(zone))
        return local if value.tzinfo is None or local.utcoffset() == value.utcoffset() else value.astimezone(local.tzinfo)


class Choice(Form):
    """``Literal``."""

    def __init__(self, catalog: "Catalog", annotation: Any, values: Iterable[Any]) -> None:
        super().__init__(catalog, annotation, object)
        self._values = list(values)

    def own_checks(self, value: str, code: Code) -> List[str]:
        kinds, values = code.name({type(one) for one in self._values}), code.name(self._values)
        return require(f"type({value}) in {kinds} and {value} in {values}")

    def take_apart(self, value: Any, writing: Writing) -> Any:
        return self.as_it_is(value, writing)

    def put_together(self, data: bytes, facts: Facts) -> Any:
        given = self.codec.encode(self.codec.plain(data))
        for value in self._values:
            if self.codec.encode(value) == given:
                return value
        raise Unfit(f"expected {name_of(self.annotation)}")


class Converted(Form):
    """A class whose values are stored as those of another form, such as a path as text."""

    is_native = False

    def __init__(self, catalog: "Catalog", cls: Any, stored: Form, to_stored: Decode, back: Optional[Decode] = None) -> None:
        super().__init__(catalog, cls, cls)
        self.stored, self._to_stored, self._back = stored, to_stored, back or cls

    def parts(self) -> Iterable[Form]:
        return [self.stored]

    def take_apart(self, value: Any, writing: Writing) -> Any:
        return self.stored.dump(self._to_stored(value), writing)

    def put_together(self, data: bytes, facts: Facts) -> Any:
        return self._back(self.stored.load(data, facts and {name: fact for name, fact in facts.items() if name != "type"}))


class Wrapper(Form):
    """Another name for a form. It is looked up on first use, because an alias may contain itself."""

    def __init__(self, catalog: "Catalog", annotation: Any, find: Callable[[], Form]) -> None:
        super().__init__(catalog, annotation, object)
        self._find = find

    @cached_property
    def inner(self) -> Form:
        return self._find()

    def parts(self) -> Iterable[Form]:
        return [self.inner]

    def own_checks(self, value: str, code: Code) -> List[str]:
        return self.inner.checks(value, code)

    def checks(self, value: str, code: Code) -> List[str]:
        return require(f"{code.function(self)}({value})")

    def create(self) -> Any:
        return self.inner.create()

    def dump(self, value: Any, writing: Writing) -> Any:
        writing.needs_care |= self.runs_code
        return self.inner.dump(value, writing)

    def put_together(self, data: bytes, facts: Facts) -> Any:
        return self.inner.load(data, facts)


class Constrained(Wrapper):
    """``Annotated`` with ``msgspec.Meta``."""

    runs_code = True

    def put_together(self, data: bytes, facts: Facts) -> Any:
        if self.native is not None:
            self.native(data)  # Checks the constraints.
        return super().put_together(data, facts)


def unwrapped(form: Form) -> Form:
    return unwrapped(form.inner) if isinstance(form, Wrapper) else form
