"""The forms of lists, sets, deques, tuples and dicts."""

import datetime
from collections import Counter, abc, defaultdict, deque
from typing import TYPE_CHECKING, Any, Callable, Dict, Iterable, List, Optional, Sequence, Tuple, get_origin

import msgspec

from .._runtime.properties import cached_property
from .forms import Code, Converted, Form, Place, Time, Writing, Zones, indented, require, unwrapped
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


class Items(Form):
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

    def dump(self, value: Any, writing: Writing) -> Any:
        if not isinstance(value, self.cls) and isinstance(value, (list, tuple, set, frozenset, deque)):
            writing.is_sure = False
            return Items.take_apart(self, value, writing)
        return super().dump(value, writing)

    def vouches_for(self, value: Any) -> bool:
        return type(value) is self.cls and self.cls in (list, tuple)

    def take_apart(self, value: Any, writing: Writing) -> Any:
        return _each(lambda form, item: form.dump(item, writing), [self._item] * len(value), value)

    def put_together(self, data: bytes, zones: Zones) -> Any:
        return self.cls(self._items(data, zones))

    def _items(self, data: bytes, zones: Zones) -> List[Any]:
        items = self.codec.raw_list(data)
        return _each(lambda form, item: form.load(bytes(item), zones), [self._item] * len(items), items)


class Deque(Items):
    """An array, or ``{"maxlen": …, "items": […]}`` if the deque has another limit than the default of its field."""

    def __init__(self, catalog: "Catalog", annotation: Any, cls: Any, item: Form, maxlen: Optional[int] = None) -> None:
        super().__init__(catalog, annotation, cls, item)
        self._maxlen = maxlen

    def _is_exact(self, value: str, code: Code) -> str:
        return f"type({value}) is {code.name(deque)} and {value}.maxlen == {self._maxlen}" if self.cls is deque else "False"

    def take_apart(self, value: Any, writing: Writing) -> Any:
        items = super().take_apart(value, writing)
        is_array = value.maxlen == self._maxlen or not writing.is_typed or writing.is_in_model
        return items if is_array else {"maxlen": value.maxlen, "items": items}

    def put_together(self, data: bytes, zones: Zones) -> Any:
        fields = self.codec.fields(data)
        if fields is not None and fields.keys() == {"maxlen", "items"}:
            return self.cls(self._items(bytes(fields["items"]), zones), self.codec.plain(fields["maxlen"]))
        return self.cls(self._items(data, zones), self._maxlen)


class Positions(Form):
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

    def put_together(self, data: bytes, zones: Zones) -> Any:
        items, most = self.codec.raw_list(data), len(self._forms)
        if not most - len(getattr(self.cls, "_field_defaults", ())) <= len(items) <= most:
            raise Unfit(f"expected array of length {most}, got {len(items)}")
        values = _each(lambda form, item: form.load(bytes(item), zones), self._forms, items)
        return tuple(values) if self.cls is tuple else self.cls(*values)


class Entries(Form):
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

    def dump(self, value: Any, writing: Writing) -> Any:
        if not isinstance(value, self.cls) and isinstance(value, dict):
            writing.is_sure = False
            return self.take_apart(value, writing)
        return super().dump(value, writing)

    def vouches_for(self, value: Any) -> bool:
        return type(value) is self.cls is dict and self._key.cls in (str, int)

    def take_apart(self, value: Any, writing: Writing) -> Any:
        pairs = []
        for key, item in value.items():
            try:
                pairs.append((self._key.dump(key, writing), self._item.dump(item, writing)))
            except Exception as error:
                raise within(f"[{shortened(key)}]", error) from error
        odd = [key for key, (dumped, _) in zip(value, pairs) if type(dumped) is not str and not self._is_key(dumped)]
        if not odd:
            entries = dict(pairs)
            if len(entries) < len(pairs):
                raise Unfit("two keys would become one; give all keys one type")
            return entries
        if writing.is_typed and self._key is not self.catalog.anything:
            return pairs
        if not self.codec.is_json:
            return {key: item for key, (_, item) in zip(value, pairs)}
        kind = type(odd[0]).__name__
        raise Unfit(f"a key of the type {kind} needs an annotation, as in dict[{kind}, …]")

    def _is_key(self, dumped: Any) -> bool:
        if self.codec.is_json:
            return type(dumped) is not bool and (isinstance(dumped, _KEYS) or self.catalog.is_scalar(type(dumped)))
        return type(dumped).__hash__ is not None

    def put_together(self, data: bytes, zones: Zones) -> Any:
        if data[0] in self.codec.list_starts and not (self._has_simple_keys and self.codec.is_json):
            pairs = [self.codec.raw_list(pair) for pair in self.codec.raw_list(data)]
            entries = [(self._key.load(bytes(key), zones), item) for key, item in pairs]
        else:
            entries = [(self._as_key(key, zones), item) for key, item in self._object(data).items()]
        found = self.create()
        for key, item in entries:
            try:
                found[key] = self._item.load(bytes(item), zones)
            except Exception as error:
                raise within(f"[{shortened(key)}]", error) from error
        return found

    @cached_property
    def _object(self) -> Callable[[bytes], Dict[Any, Any]]:
        key = unwrapped(self._key)
        stored: Any = (key.stored if isinstance(key, Converted) else self._key).annotation
        kinds: Any = Dict
        return self.codec.decoder_if_any(kinds[stored, msgspec.Raw]) or self.codec.decoder(Dict[Any, msgspec.Raw])

    def _as_key(self, key: Any, zones: Zones) -> Any:
        is_decoded = self._key.native is not None and not (zones and isinstance(unwrapped(self._key), Time))
        return key if is_decoded else self._key.load(self.codec.encode(key), zones)


_KEYS = (int, float, datetime.date, datetime.time)
