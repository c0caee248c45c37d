"""The forms of lists, sets, deques, tuples and dicts."""

import datetime
from collections import Counter, abc, defaultdict, deque
from typing import TYPE_CHECKING, Any, Callable, Dict, Iterable, List, Optional, Sequence, Tuple, get_origin

import msgspec

from .._runtime.properties import cached_property
from . import classes
from .facts import Facts, part, separated
from .forms import NOTE, Code, Converted, Form, Place, Time, Writing, indented, require, unwrapped
from .messages import Unfit, shortened, within
from .records import Record

if TYPE_CHECKING:
    from .catalog import Catalog


def _each(convert: Callable[[Any, Any], Any], forms: Iterable[Form], items: Iterable[Any]) -> List[Any]:
    """Converts items with their forms. Errors get the index."""
    found: List[Any] = []
    try:
        for form, item in zip(forms, items):
            found.append(convert(form, item))
    except Exception as error:
        raise within(f"[{len(found)}]", error) from error
    return found


def _loaded(forms: Iterable[Form], items: List[Any], facts: Facts) -> List[Any]:
    return _each(lambda form, item: form.load(bytes(item[1]), part(facts, None, item[0])), forms, enumerate(items))


class Container(Form):
    """A collection. A value of another class that its annotation allows, such as a tuple for a ``Sequence``, keeps that class."""

    is_exact = True

    def admits(self, cls: type) -> bool:
        return issubclass(cls, get_origin(self.annotation) or self.annotation) and not issubclass(cls, (str, bytes))


class Items(Container):
    """A collection of any length, stored as an array."""

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any, item: Form) -> None:
        super().__init__(catalog, annotation, cls)
        self._item, self._is_builtin = item, cls in (list, tuple, set, frozenset)
        # msgspec takes `Iterable` for a class of the program, and refuses every value.
        self.is_native = self._is_builtin and (get_origin(annotation) or annotation) is not abc.Iterable

    def parts(self) -> Iterable[Form]:
        return [self._item]

    def placed_parts(self) -> Iterable[Tuple[Place, Form]]:
        return [(("*",), self._item)]

    def own_checks(self, value: str, code: Code) -> List[str]:
        item = code.name()
        each = [f"for {item} in {value}:", *indented(self._item.checks(item, code))]
        return require(self._is_exact(value, code)) + each

    def _is_exact(self, value: str, code: Code) -> str:
        return f"type({value}) is {code.name(self.cls)}" if self._is_builtin else "False"

    def form_of(self, cls: type) -> Form:
        if not issubclass(cls, (list, tuple, set, frozenset, deque)) or hasattr(cls, "_fields"):
            return super().form_of(cls)
        return (Deque if issubclass(cls, deque) else Items)(self.catalog, cls, cls, self._item)

    def vouches_for(self, value: Any) -> bool:
        return type(value) is self.cls and self.cls in (list, tuple)

    def take_apart(self, value: Any, writing: Writing) -> Any:
        return _each(lambda form, item: form.dump(item, writing), [self._item] * len(value), value)

    def put_together(self, data: bytes, facts: Facts) -> Any:
        return self.cls(self._items(data, facts))

    def _items(self, data: bytes, facts: Facts) -> List[Any]:
        items = self.codec.raw_list(data)
        return _loaded([self._item] * len(items), items, facts)


class Deque(Items):
    """An array, or ``{"maxlen": …, "items": […]}`` if the deque has another limit than the default of its field."""

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any, item: Form, maxlen: Optional[int] = None) -> None:
        super().__init__(catalog, annotation, cls, item)
        self._maxlen = maxlen

    def _is_exact(self, value: str, code: Code) -> str:
        return f"type({value}) is {code.name(deque)} and {value}.maxlen == {self._maxlen}" if self.cls is deque else "False"

    def take_apart(self, value: Any, writing: Writing) -> Any:
        items = super().take_apart(value, writing)
        if value.maxlen == self._maxlen:
            return items
        is_array = not writing.is_typed or writing.is_in_model
        return writing.tagged(items, {"maxlen": value.maxlen}) if is_array else {"maxlen": value.maxlen, "items": items}

    def put_together(self, data: bytes, facts: Facts) -> Any:
        fields = self.codec.fields(data)
        if fields is not None and fields.keys() == {"maxlen", "items"}:
            items = self._items(bytes(fields["items"]), part(facts, "items", 1))
            return self.cls(items, self.codec.plain(fields["maxlen"]))
        return self.cls(self._items(data, facts), (facts or {}).get("maxlen", self._maxlen))


class Positions(Container):
    """A tuple with a form for each position, or a named tuple."""

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any, find: Callable[[], Sequence[Form]]) -> None:
        super().__init__(catalog, annotation, cls)
        self._find = find

    @cached_property
    def _forms(self) -> Sequence[Form]:
        return self._find()

    def parts(self) -> Iterable[Form]:
        return self._forms

    def placed_parts(self) -> Iterable[Tuple[Place, Form]]:
        return [((str(index),), form) for index, form in enumerate(self._forms)]

    def own_checks(self, value: str, code: Code) -> List[str]:
        lines = require(f"type({value}) is {code.name(self.cls)} and len({value}) == {len(self._forms)}")
        for index, form in enumerate(self._forms):
            item = code.name()
            lines += [f"{item} = {value}[{index}]", *form.checks(item, code)]
        return lines

    def checks(self, value: str, code: Code) -> List[str]:
        return require(f"{code.function(self)}({value})")

    def take_apart(self, value: Any, writing: Writing) -> Any:
        forms = [*self._forms, *[self.catalog.anything] * len(value)]
        return _each(lambda form, item: form.dump(item, writing), forms, value)

    def put_together(self, data: bytes, facts: Facts) -> Any:
        items, most = self.codec.raw_list(data), len(self._forms)
        if not most - len(getattr(self.cls, "_field_defaults", ())) <= len(items) <= most:
            raise Unfit(f"expected array of length {most}, got {len(items)}")
        values = _loaded(self._forms, items, facts)
        return tuple(values) if self.cls is tuple else self.cls(*values)


class Entries(Container):
    """A mapping. It is stored as an object, or as an array of pairs if the keys cannot be those of an object."""

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any, key: Form, item: Form, example: Any) -> None:
        super().__init__(catalog, annotation, cls)
        self._key, self._item, self._example = key, item, example

    @cached_property
    def _factory(self) -> Optional[Callable[[], Any]]:
        """The ``default_factory`` of a defaultdict: that of the field's default, or else the type of its values. It is found on
        first use, because that type may be an alias that contains this form.
        """
        if isinstance(self._example, defaultdict):
            return self._example.default_factory
        item = unwrapped(self._item)
        if item.cls is object:
            return None
        create: Callable[[], Any] = item.create if item.cls is defaultdict else item.cls
        return create

    @cached_property
    def is_native(self) -> bool:  # type: ignore[override]
        return self.cls is dict and (self._has_simple_keys or not self.codec.is_json)

    @cached_property
    def _has_simple_keys(self) -> bool:
        """True if every key is text or a number that JSON gives back as it was."""
        key = unwrapped(self._key)
        return not list(key.parts()) and key.is_native and key.cls not in (bool, type(None))

    def parts(self) -> Iterable[Form]:
        return [self._key, self._item]

    @property
    def is_unordered(self) -> bool:
        """True if the entries can be an array of pairs."""
        key = unwrapped(self._key)
        is_text = isinstance(key, Converted) and key.stored.cls is str
        return self.codec.is_json and not (self._has_simple_keys or is_text)

    def placed_parts(self) -> Iterable[Tuple[Place, Form]]:
        members: List[Tuple[Place, Form]] = [(("*",), self._item)]
        pairs: List[Tuple[Place, Form]] = [(("*", "0"), self._key), (("*", "1"), self._item)]
        if not self.is_unordered:
            return members
        # Keys such as those of an Optional[str] decide by their values whether there are pairs.
        return pairs if isinstance(unwrapped(self._key), (Items, Positions, Record)) else members + pairs

    def own_checks(self, value: str, code: Code) -> List[str]:
        # msgspec ignores the order of an OrderedDict.
        if self.cls not in (dict, Counter, defaultdict):
            return ["return False"]
        key, item = code.name(), code.name()
        lines = require(f"type({value}) is {code.name(self.cls)}")
        if self.cls is defaultdict:
            lines += require(f"{value}.default_factory is {code.name(self._factory)}")
        is_open = not self._has_simple_keys or unwrapped(self._key).cls is object
        each = require(f"type({key}) is str") if is_open and self.codec.is_json else []
        each += self._key.checks(key, code) + self._item.checks(item, code)
        return [*lines, f"for {key}, {item} in {value}.items():", *indented(each)]

    def create(self) -> Any:
        return self.cls(self._factory) if self.cls is defaultdict else self.cls()

    def form_of(self, cls: type) -> Form:
        return Entries(self.catalog, cls, cls, self._key, self._item, None) if issubclass(cls, dict) else super().form_of(cls)

    def vouches_for(self, value: Any) -> bool:
        return type(value) is self.cls is dict and (self._key.cls in (str, int) or all(type(key) is str for key in value))

    def take_apart(self, value: Any, writing: Writing) -> Any:
        pairs = []
        for key, item in value.items():
            try:
                pairs.append((self._key.dump(key, writing), self._item.dump(item, writing)))
            except Exception as error:
                raise within(f"[{shortened(key)}]", error) from error
        facts: Dict[str, Any] = {}
        factory = getattr(value, "default_factory", None)
        if isinstance(value, defaultdict) and factory is not self._factory and isinstance(factory, (type, type(None))):
            facts["factory"] = factory and classes.stored_name(factory)
        keys, key_facts = self._keys([key for key, _ in pairs], writing)
        if keys is None:
            is_told = writing.is_typed and not self._has_simple_keys
            return writing.tagged(pairs, facts if is_told else {**facts, "pairs": True})
        if key_facts:
            facts["keys"] = key_facts
        if NOTE in value and not writing.is_lenient:
            facts["has_no_note"] = True
        return writing.tagged({key: item for key, (_, item) in zip(keys, pairs)}, facts)

    def _keys(self, dumped: List[Any], writing: Writing) -> Tuple[Optional[List[Any]], Facts]:
        """Returns the keys of an object, and their facts; None if these cannot be the keys of one."""
        keys, facts = separated(dumped)
        if all(type(key) is str for key in keys):
            return keys if len(set(keys)) == len(keys) else None, facts
        if not all(type(key) is str or self._is_key(key) for key in keys):
            return None, None
        texts = [self.codec.encode(key) for key in keys]
        if len({text.strip(b'"') if self.codec.is_json else text for text in texts}) < len(keys):
            return None, None
        if self.codec.is_json and (facts or not self._has_simple_keys or unwrapped(self._key).cls is object):
            numbers = [writing.tagged(key, {} if text[:1] == b'"' else {"number": True}) for key, text in zip(dumped, texts)]
            facts = separated(numbers)[1]
        return keys, facts

    def _is_key(self, dumped: Any) -> bool:
        if self.codec.is_json:
            return type(dumped) is not bool and (isinstance(dumped, _KEYS) or self.catalog.is_scalar(type(dumped)))
        return type(dumped).__hash__ is not None

    def put_together(self, data: bytes, facts: Facts) -> Any:
        found, told = self.create(), facts or {}
        if "factory" in told and isinstance(found, defaultdict):
            factory = told["factory"] and classes.called(told["factory"])
            if told["factory"] and factory is None:
                raise classes.unknown(told["factory"])
            found = self.cls(factory)
        is_pairs = data[0] in self.codec.list_starts and ("pairs" in told or not (self._has_simple_keys and self.codec.is_json))
        for key, item, inner in self._pairs(data, facts) if is_pairs else self._members(data, facts):
            try:
                found[key] = self._item.load(bytes(item), inner)
            except Exception as error:
                raise within(f"[{shortened(key)}]", error) from error
        return found

    def _pairs(self, data: bytes, facts: Facts) -> Iterable[Tuple[Any, Any, Facts]]:
        for index, pair in enumerate(self.codec.raw_list(data)):
            (key, item), inner = self.codec.raw_list(pair), part(facts, None, index)
            yield self._key.load(bytes(key), part(inner, None, 0)), item, part(inner, None, 1)

    def _members(self, data: bytes, facts: Facts) -> Iterable[Tuple[Any, Any, Facts]]:
        if not facts:
            return [(self._as_key(key, None), item, None) for key, item in self._object(data).items()]
        stored, of_keys = self.codec.raw_map(data), {**facts, "parts": facts.get("keys", {}).get("parts", {})}
        if "keys" in facts:
            keys = [self._told_key(name, part(of_keys, None, index)) for index, name in enumerate(stored)]
        else:
            keys = [self._as_key(key, part(of_keys, None, 0)) for key in self._object(data)]
        return [(key, stored[name], part(facts, name, index)) for index, (key, name) in enumerate(zip(keys, stored))]

    def _told_key(self, name: Any, facts: Facts) -> Any:
        is_number = facts is not None and "number" in facts and self._key.cls is not str
        return self._key.load(name.encode() if is_number else self.codec.encode(name), facts)

    @cached_property
    def _object(self) -> Callable[[bytes], Dict[Any, Any]]:
        key = unwrapped(self._key)
        form = key.stored if isinstance(key, Converted) else self._key
        stored: Any = form.annotation if form.native else Any
        kinds: Any = Dict
        return self.codec.decoder_if_any(kinds[stored, msgspec.Raw]) or self.codec.raw_map

    def _as_key(self, key: Any, facts: Facts) -> Any:
        is_decoded = self._key.native is not None and not (facts and isinstance(unwrapped(self._key), Time))
        return key if is_decoded else self._key.load(self.codec.encode(key), facts)


_KEYS = (int, float, datetime.date, datetime.time)
