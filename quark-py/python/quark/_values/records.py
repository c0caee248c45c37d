"""The forms of classes with declared fields: dataclasses, attrs, ``msgspec.Struct`` and ``TypedDict``."""

import dataclasses
import typing
from typing import TYPE_CHECKING, Any, Callable, Dict, Iterable, List, NamedTuple, Optional, Set, Tuple

import msgspec

from .._runtime.properties import cached_property
from .annotations import field_hints, special_form
from .classes import family_of, full_name
from .codecs import Codec
from .comparison import differs, other_slots
from .facts import TIMES, Facts, part
from .forms import NOTE, Choice, Code, Form, Place, Writing, indented, require, unsupported, unwrapped
from .messages import Unfit, within

if TYPE_CHECKING:
    from .catalog import Catalog

Members = Dict[str, Any]
_ABSENT: Any = msgspec.UNSET
_LIBRARIES = ("builtins", "abc", "typing", "pydantic", "msgspec")


class Field(NamedTuple):
    name: str
    #: The name in the encoded object.
    key: str
    form: Form
    #: Creates the default; None if there is none.
    default: Optional[Callable[[], Any]]


class Constant:
    """A default that is given as a value."""

    def __init__(self, value: Any) -> None:
        self.value = value

    def __call__(self) -> Any:
        return self.value


class Record(Form):
    """A class with declared fields, stored as an object. Its note, which is among its facts where the object cannot have it, may have:

    - ``class``: the value's class, if the annotation does not tell it;
    - ``zones``: for each field, the zones of its times;
    - ``kept``: the fields that get their stored values back after the class's own code has changed them.
    """

    #: True if the class refuses unknown fields. Its own decoder would then refuse a note, too.
    is_closed = False
    #: True if the class makes its own use of members that are no fields.
    takes_all = False

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any) -> None:
        super().__init__(catalog, annotation, cls)
        self._name = full_name(cls)
        self._classes: Dict[str, Record] = {self._name: self}

    def declared(self) -> Iterable[Field]:
        raise NotImplementedError

    def construct(self, values: Members) -> Any:
        """Creates a value from its fields, as msgspec does."""
        raise NotImplementedError

    def restore(self, value: Any, name: str, item: Any) -> None:
        object.__setattr__(value, name, item)

    @cached_property
    def fields(self) -> List[Field]:
        return list(self.declared())

    @cached_property
    def keys(self) -> Set[str]:
        return {field.key for field in self.fields}

    @cached_property
    def known_keys(self) -> Set[str]:
        """The members that the class reads or writes."""
        return self.keys

    def lacks_field(self, stored: Members) -> bool:
        """True if an object that this class had written would have a further member."""
        return any(field.key not in stored and getattr(field.default, "value", None) is not _ABSENT for field in self.fields)

    @cached_property
    def without_null(self) -> List[Field]:
        """The fields whose default None contradicts their annotation, as in ``name: str = None``. That None is left out."""
        with_none = [field for field in self.fields if getattr(field.default, "value", _ABSENT) is None]
        return [field for field in with_none if not _takes_null(field.form, self.codec)]

    def own_facts(self, cls: type) -> Dict[str, Any]:
        bases = [base.__name__ for base in cls.__mro__[1:] if base.__module__.partition(".")[0] not in _LIBRARIES]
        return {**super().own_facts(cls), "bases": bases} if bases else super().own_facts(cls)

    @cached_property
    def hints(self) -> Dict[str, Any]:
        try:
            return field_hints(self.annotation)
        except Exception as error:
            self.problem = f"an annotation of {self.cls.__name__} cannot be resolved: {error}"
            return {}

    def field(self, name: str, default: Optional[Callable[[], Any]], key: Optional[str] = None) -> Field:
        return Field(name, key or name, self.catalog.form(self.hints.get(name, Any), default), default)

    @cached_property
    def is_told_apart(self) -> bool:
        """True if a union must recognize this class by its fields: it has a discriminator, or takes no note."""
        return self.is_closed or any(isinstance(unwrapped(field.form), Choice) for field in self.fields)

    @cached_property
    def has_full_equality(self) -> bool:  # type: ignore[override]
        declared = [*getattr(self.cls, "__dataclass_fields__", {}).values(), *getattr(self.cls, "__attrs_attrs__", ())]
        if not all(getattr(field, "compare", True) and getattr(field, "eq", True) for field in declared):
            return False
        # Generated methods, and those of pydantic, compare all other fields. One that is written by hand may not.
        code = getattr(self.cls.__eq__, "__code__", None)
        return code is None or code.co_filename.startswith("<") or self.cls.__eq__.__module__ == "pydantic.main"

    def parts(self) -> Iterable[Form]:
        return [field.form for field in self.fields]

    def placed_parts(self) -> Iterable[Tuple[Place, Form]]:
        return [((field.key,), field.form) for field in self.fields]

    def own_checks(self, value: str, code: Code) -> List[str]:
        lines = require(f"type({value}) is {code.name(self.cls)}")
        if self.cls.__dictoffset__:  # Other attributes would be lost.
            lines += require(f"len({value}.__dict__) == {len(self._in_dict)}")
        for field in self.fields:
            item = code.name()
            lines += [f"{item} = {value}.{field.name}", *field.form.checks(item, code)]
        return lines

    def checks(self, value: str, code: Code) -> List[str]:
        # A call would take as long as the tests of a small class. Only classes without others in them are inlined.
        is_innermost = not any(isinstance(form, Record) for part in self.parts() for form in part.reachable())
        return self.own_checks(value, code) if is_innermost else require(f"{code.function(self)}({value})")

    def dump(self, value: Any, writing: Writing) -> Any:
        try:
            return super().dump(value, writing)
        except AttributeError:  # A field has no value.
            return self.take_apart(value, writing)

    def vouches_for(self, value: Any) -> bool:
        return True

    @cached_property
    def _in_dict(self) -> Set[str]:
        """The fields that are in the `__dict__` of a value."""
        return {field.name for field in self.fields if not _is_slot(self.cls, field.name)}

    def take_apart(self, value: Any, writing: Writing, is_named: bool = False) -> Any:
        form = self
        if type(value) is not self.cls and self.cls is not dict:
            found = self.catalog.form(type(value))
            if not isinstance(found, Record):
                return self.as_it_is(value, writing)
            form = self._classes[found._name] = found
            is_named = True
        writing.records.add(form)
        writing.needs_care |= form.runs_code
        has_only_fields = form.cls is not dict and getattr(value, "__dict__", {}).keys() == form._in_dict
        writing.is_sure &= has_only_fields and not other_slots(form.cls) and not self.is_closed and not form.is_closed
        members, note = form.members(value, writing)
        if is_named:
            note = {"class": form._name, **note}
        has_room = writing.is_typed and not self.is_closed and isinstance(members, dict)
        return {**members, NOTE: note} if note and has_room else writing.tagged(members, note)

    def members(self, value: Any, writing: Writing) -> Tuple[Any, Members]:
        """Returns the object for a value of exactly this class, and its note."""
        members: Members = {}
        note: Members = {}
        for field in self.fields:
            item = self.item(value, field)
            if item is _ABSENT or item is None and field in self.without_null:
                writing.is_sure = False
            elif type(item) is field.form.cls and type(item) in (str, int, bool):
                members[field.key] = item
            else:
                members[field.key] = self.dump_field(field, item, writing, note)
        if self.runs_code and writing.is_careful:
            kept = [field.name for field in self.changed_fields(value, members, note)]
            note.update({"kept": kept} if kept else {})
        return members, note

    def item(self, value: Any, field: Field) -> Any:
        return getattr(value, field.name, _ABSENT)

    def dump_field(self, field: Field, item: Any, writing: Writing, note: Members) -> Any:
        outer = writing.zones
        writing.zones = outer if self.is_closed else {}
        try:
            dumped = field.form.dump(item, writing)
            if writing.zones and not self.is_closed:
                note.setdefault("zones", {})[field.key] = writing.zones
            return dumped
        except Exception as error:
            raise within(f".{field.name}", error) from error
        finally:
            writing.zones = outer

    def changed_fields(self, value: Any, members: Members, note: Members) -> List[Field]:
        """Returns the fields that would come back different."""
        data, facts = self.codec.with_facts(members)
        got = self.build(self.codec.raw_dict(data), note, facts)
        return [field for field in self.fields if differs(self.item(value, field), self.item(got, field))]

    def put_together(self, data: bytes, facts: Facts) -> Any:
        members = self.members_in(data)
        note = note_of(self.codec, members, facts)
        members.pop(NOTE, None)
        name = note.get("class") or (note["type"] if self.is_base_in(note) else None)
        form = self if name is None else self._class_called(name)
        value = form.build(members, note, facts)
        for field in form.fields if "kept" in note else ():
            if field.name in note["kept"] and field.key in members:
                form.restore(value, field.name, form.load_field(field, members, note, facts))
        return value

    def members_in(self, data: bytes) -> Members:
        members: Members = self.codec.raw_dict(data)
        return members

    def is_base_in(self, note: Members) -> bool:
        """True if a value that was written without an annotation had this class, or a subclass of it."""
        names = [note["type"].rpartition(".")[2], *note.get("bases", ())] if "type" in note else []
        return self.cls is not dict and self.cls.__name__.partition("[")[0] in names

    def build(self, members: Members, note: Members, facts: Facts) -> Any:
        """Creates a value of exactly this class from encoded members."""
        values = {}
        for field in self.fields:
            if field.key in members:
                values[field.name] = self.load_field(field, members, note, facts)
            elif field.default is None:
                raise Unfit(f"object missing required field {field.key}")
            elif (default := field.default()) is not _ABSENT:
                values[field.name] = default
        return self.construct(values)

    def load_field(self, field: Field, members: Members, note: Members, facts: Facts) -> Any:
        try:
            inner = facts and part(facts, field.key, list(members).index(field.key))
            if not self.is_closed and (inner or "zones" in note):
                inner = {**(inner or {}), TIMES: note.get("zones", {}).get(field.key, {})}
            return field.form.load(bytes(members[field.key]), inner)
        except Exception as error:
            raise within(f".{field.key}", error) from error

    def includes(self, name: str) -> bool:
        """True if this class or a subclass has exactly this name."""
        return name in self._classes or (self.cls is not dict and name in map(full_name, family_of(self.cls)))

    def _class_called(self, name: str) -> "Record":
        """Finds this class or a subclass among those that the program has defined. Never imports anything."""
        if name not in self._classes:
            family = [] if self.cls is dict else family_of(self.cls)
            short = name.rpartition(".")[2]
            # The module may have been renamed, or be `__main__` in one of the programs.
            moved = {full_name(cls): cls for cls in family if full_name(cls).rpartition(".")[2] == short}
            cls = moved.get(name) or (moved.popitem()[1] if len(moved) == 1 else None)
            found = self if cls is self.cls else cls and self.catalog.form(cls)
            if not isinstance(found, Record):
                raise Unfit(f"{name} is not among the subclasses of {self.cls.__name__}; import its module")
            self._classes[name] = found
        return self._classes[name]


def note_of(codec: Codec, members: Optional[Members], facts: Facts) -> Members:
    """Returns the facts of an object, together with the note among its members."""
    if members and NOTE in members and not (facts and "has_no_note" in facts):
        return {**(facts or {}), **codec.plain(members[NOTE])}
    return facts or {}


def _takes_null(form: Form, codec: Codec) -> bool:
    try:
        form.load(codec.encode(None), None)
    except Exception:
        return False
    return True


def _is_slot(cls: type, name: str) -> bool:
    return type(getattr(cls, name, None)).__name__ == "member_descriptor"


def _filled(cls: Any, values: Members) -> Any:
    value = cls.__new__(cls)
    for name, item in values.items():
        object.__setattr__(value, name, item)
    return value


class Dataclass(Record):
    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any) -> None:
        super().__init__(catalog, annotation, cls)
        self.runs_code = hasattr(cls, "__post_init__")

    def declared(self) -> Iterable[Field]:
        for field in dataclasses.fields(self.cls):
            default: Any = field.default_factory if field.default is dataclasses.MISSING else Constant(field.default)
            yield self.field(field.name, None if default is dataclasses.MISSING else default)

    def own_checks(self, value: str, code: Code) -> List[str]:
        if other_slots(self.cls):
            return ["return False"]
        # A field that `__init__` does not set is read from the class, so another attribute could be counted in its place.
        unset = [field.name for field in dataclasses.fields(self.cls) if not field.init and field.name in self._in_dict]
        is_set = " and ".join(f"{name!r} in {value}.__dict__" for name in unset)
        return super().own_checks(value, code) + (require(is_set) if unset else [])

    def construct(self, values: Members) -> Any:
        value = _filled(self.cls, values)
        # The arguments of an `InitVar` are gone, and what was made of them is in the fields.
        if self.runs_code and not any(isinstance(hint, dataclasses.InitVar) for hint in self.hints.values()):
            value.__post_init__()
        return value


class Base(Record):
    """A class without fields of its own, such as an abstract one, whose subclasses have fields."""

    is_native = False

    def declared(self) -> Iterable[Field]:
        return ()

    def own_checks(self, value: str, code: Code) -> List[str]:
        return ["return False"]

    def members(self, value: Any, writing: Writing) -> Tuple[Any, Members]:
        raise Unfit(unsupported(self.cls))

    def construct(self, values: Members) -> Any:
        raise Unfit(f"expected the name of a subclass of {self.cls.__name__}")


class Attrs(Record):
    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any) -> None:
        super().__init__(catalog, annotation, cls)
        self._declared = cls.__attrs_attrs__
        self.runs_code = hasattr(cls, "__attrs_post_init__") or any(field.validator for field in self._declared)

    def declared(self) -> Iterable[Field]:
        for field in self._declared:
            if field.type is not None:
                self.hints.setdefault(field.name, field.type)
            default = getattr(field.default, "factory", Constant(field.default))
            is_required = repr(field.default) == "NOTHING" or getattr(field.default, "takes_self", False)
            yield self.field(field.name, None if is_required else default)

    def own_checks(self, value: str, code: Code) -> List[str]:
        has_private = any(field.name.startswith("_") for field in self._declared)  # msgspec leaves them out.
        return ["return False"] if has_private else super().own_checks(value, code)

    def construct(self, values: Members) -> Any:
        value = _filled(self.cls, values)
        for field in self._declared:
            if field.validator is not None:
                field.validator(value, field, values[field.name])
        if hasattr(value, "__attrs_post_init__"):
            value.__attrs_post_init__()
        return value


class Struct(Record):
    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any) -> None:
        super().__init__(catalog, annotation, cls)
        self._config = cls.__struct_config__
        self.is_closed = self._config.forbid_unknown_fields or self._config.array_like
        self.runs_code = hasattr(cls, "__post_init__")
        self._tag = {} if self._config.tag is None else {self._config.tag_field: self._config.tag}

    def declared(self) -> Iterable[Field]:
        names, defaults = self.cls.__struct_fields__, self.cls.__struct_defaults__
        of_each: List[Any] = [msgspec.NODEFAULT] * (len(names) - len(defaults)) + list(defaults)
        for name, key, given in zip(names, self.cls.__struct_encode_fields__, of_each):
            default = given.factory if type(given).__name__ == "Factory" else Constant(given)
            yield self.field(name, None if given is msgspec.NODEFAULT else default, key)

    def placed_parts(self) -> Iterable[Tuple[Place, Form]]:
        if self._config.array_like:
            return [((str(index),), field.form) for index, field in enumerate(self.fields, len(self._tag))]
        return super().placed_parts()

    def members(self, value: Any, writing: Writing) -> Tuple[Any, Members]:
        members, note = super().members(value, writing)
        members = {**self._tag, **members}
        return list(members.values()) if self._config.array_like else members, note

    @cached_property
    def without_null(self) -> List[Field]:
        return [] if self._config.array_like else super().without_null

    def members_in(self, data: bytes) -> Members:
        if not self._config.array_like:
            return super().members_in(data)
        return dict(zip([*self._tag, *(field.key for field in self.fields)], self.codec.raw_list(data)))

    @cached_property
    def known_keys(self) -> Set[str]:
        return {*self.keys, *self._tag}

    def lacks_field(self, stored: Members) -> bool:
        return not self._config.omit_defaults and super().lacks_field(stored)

    def build(self, members: Members, note: Members, facts: Facts) -> Any:
        for key, tag in self._tag.items():
            if key in members and self.codec.plain(members[key]) != tag:
                raise Unfit(f"expected the tag {tag!r}", f".{key}")
        for key in members.keys() - self.keys - self._tag.keys() if self._config.forbid_unknown_fields else ():
            raise Unfit(f"object contains unknown field {key}")
        return super().build(members, note, facts)

    def construct(self, values: Members) -> Any:
        return self.cls(**values)

    def restore(self, value: Any, name: str, item: Any) -> None:
        msgspec.structs.force_setattr(value, name, item)


class TypedDict(Record):
    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any) -> None:
        super().__init__(catalog, annotation, cls)
        self._required, self.cls = cls.__required_keys__, dict

    def declared(self) -> Iterable[Field]:
        for name, hint in self.hints.items():
            # With annotations in quotes, `__required_keys__` overlooks these marks.
            mark = special_form(typing.get_origin(hint))
            is_required = mark == "Required" or (mark != "NotRequired" and name in self._required)
            yield Field(name, name, self.catalog.form(hint), None if is_required else Constant(_ABSENT))

    def own_checks(self, value: str, code: Code) -> List[str]:
        required = code.name({field.key for field in self.fields if field.default is None})
        lines = require(f"type({value}) is dict and {required} <= {value}.keys() <= {code.name(self.keys)}")
        for field in self.fields:
            item, key = code.name(), code.name(field.key)
            lines += [f"if {key} in {value}:", *indented([f"{item} = {value}[{key}]", *field.form.checks(item, code)])]
        return lines

    def members(self, value: Any, writing: Writing) -> Tuple[Any, Members]:
        members, note = super().members(value, writing)
        others = {key: item for key, item in value.items() if key not in self.keys}
        return {**members, **{key: self.catalog.anything.dump(item, writing) for key, item in others.items()}}, note

    def item(self, value: Any, field: Field) -> Any:
        return value.get(field.name, _ABSENT)

    def construct(self, values: Members) -> Any:
        return values
