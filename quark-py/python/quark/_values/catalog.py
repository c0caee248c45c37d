"""Finds the form for an annotation."""

import collections
import collections.abc as abc
import dataclasses
import datetime
import decimal
import enum
import inspect
import os
import re
import typing
import uuid
from typing import Any, Callable, Dict, List, Optional, Tuple

import msgspec

from . import containers, forms, models, records
from .annotations import field_hints, is_protocol, resolved, special_form, substituted, type_arguments
from .classes import WITH_TEXT, family_of
from .codecs import Codec
from .comparison import field_names
from .facts import Facts
from .forms import Converted, Form
from .messages import Unfit
from .unions import Union

_SCALARS: Dict[Any, Any] = {
    **dict.fromkeys([type(None), bool, int, str, bytes, bytearray, memoryview], forms.Scalar),
    **dict.fromkeys([datetime.date, datetime.timedelta, decimal.Decimal, uuid.UUID], forms.Scalar),
    **dict.fromkeys([msgspec.Raw, msgspec.UnsetType, msgspec.msgpack.Ext], forms.Scalar),
    **dict.fromkeys([datetime.datetime, datetime.time], forms.Time),
    float: forms.Float,
}
#: The classes that stand in for abstract ones.
_CONCRETE: Dict[Any, Any] = {
    **dict.fromkeys([abc.Iterable, abc.Collection, abc.Sequence, abc.MutableSequence], list),
    **dict.fromkeys([abc.Set, abc.MutableSet], set),
    **dict.fromkeys([abc.Mapping, abc.MutableMapping], dict),
}
_MAPPINGS = (collections.Counter, collections.defaultdict, collections.OrderedDict, dict)
#: Only an alias such as ``type A[T] = list[A[list[T]]]`` nests its arguments deeper.
_MAX_DEPTH = 16
#: A range takes no memory, but the list of its numbers could take all.
_MAX_NUMBERS = 10_000_000


class Catalog:
    """The forms of one encoding."""

    def __init__(self, codec: Codec, is_for_arguments: bool) -> None:
        self.codec, self.is_for_arguments = codec, is_for_arguments
        self.anything = forms.Anything(self, Any, object)
        #: The forms of classes and aliases. These may contain themselves, so each must have only one.
        self._named: Dict[Any, Form] = {Any: self.anything, object: self.anything}
        #: The same for annotations that have metadata without a hash.
        self._unhashable: List[Form] = []

    @staticmethod
    def is_scalar(cls: type) -> bool:
        return cls is not type(None) and (cls in _SCALARS or issubclass(cls, enum.Enum))

    def form(self, annotation: Any, default: Optional[Callable[[], Any]] = None) -> Form:
        """Returns the form of an annotation. The `default` of its field tells the kind of a dict, and the limit of a deque."""
        annotation = type(None) if annotation is None else annotation
        origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
        if origin is typing.Annotated:
            inner = self.form(arguments[0], default)
            has_constraints = any(isinstance(extra, msgspec.Meta) for extra in arguments[1:])
            return forms.Constrained(self, annotation, lambda: inner) if has_constraints else inner
        if origin is typing.Union or (getattr(origin, "__name__", "") == "UnionType" and arguments):
            return Union(self, annotation, [self.form(member, default) for member in arguments])
        mark = special_form(origin)
        if mark == "Literal":
            return forms.Choice(self, annotation, arguments)
        if mark in ("Final", "Required", "NotRequired", "ReadOnly"):
            return self.form(arguments[0], default) if arguments else self.anything
        if mark == "LiteralString" or hasattr(annotation, "__supertype__"):  # NewType
            return self.form(getattr(annotation, "__supertype__", str), default)
        if isinstance(annotation, typing.TypeVar):
            return self.form(substituted(annotation, {}))
        if isinstance(annotation, (str, typing.ForwardRef)):  # What remains of a plain alias that names itself in quotes.
            return self.anything
        origin = _CONCRETE.get(origin, origin)
        if origin in _MAPPINGS and (arguments or default):
            return self._mapping(annotation, origin, arguments, default)
        if origin is collections.deque and default:
            item = self.form(arguments[0] if arguments else Any)
            return containers.Deque(self, annotation, origin, item, getattr(_example(default), "maxlen", None))
        try:
            known = self._named.get(annotation)
        except TypeError:
            known = next((form for form in self._unhashable if form.annotation == annotation), None)
            if known is None:
                known = self._new(annotation, origin, arguments)
                self._unhashable.append(known)
            return known
        return known or self._named.setdefault(annotation, self._new(annotation, origin, arguments))

    def _new(self, annotation: Any, cls: Any, arguments: Tuple[Any, ...]) -> Form:
        if type(cls).__name__ == "TypeAliasType":
            if _depth(annotation) > _MAX_DEPTH:
                raise Unfit(f"the arguments of {cls.__name__} grow without end; let it name itself with the same ones")
            given = dict(zip(cls.__type_params__, arguments))
            return forms.Wrapper(self, annotation, lambda: self.form(substituted(resolved(cls.__value__, cls.__module__), given)))
        if not isinstance(cls, type):
            return forms.Unsupported(self, annotation, cls)
        if cls in _SCALARS:
            scalar: Form = _SCALARS[cls](self, cls, cls)
            return scalar
        if issubclass(cls, enum.Enum):
            return self._enum(cls)
        found = self._record(annotation, cls) or self._collection(annotation, cls, arguments)
        found = found or self._converted(annotation, cls)
        if found is None and not is_protocol(cls) and cls.__module__ not in ("builtins", "collections.abc"):
            if inspect.isabstract(cls) or any(field_names(one) is not None for one in family_of(cls)):
                return records.Base(self, annotation, cls)
        return found or forms.Unsupported(self, annotation, cls)

    def _enum(self, cls: Any) -> Form:
        if self.codec.decoder_if_any(cls) is not None:
            return forms.Scalar(self, cls, cls)

        def member(plain: Any) -> Any:
            for one in cls:
                if self.codec.plain(self.codec.encode(one.value)) == plain:
                    return one
            raise Unfit(f"expected a value of {cls.__name__}")

        return Converted(self, cls, self.anything, lambda one: one.value, member)

    def _record(self, annotation: Any, cls: Any) -> Optional[Form]:
        if hasattr(cls, "model_dump") and hasattr(cls, "model_fields"):
            return models.Model(self, annotation, cls)
        if dataclasses.is_dataclass(cls):
            return records.Dataclass(self, annotation, cls)
        if hasattr(cls, "__attrs_attrs__"):
            return records.Attrs(self, annotation, cls)
        if issubclass(cls, msgspec.Struct):
            return records.Struct(self, annotation, cls)
        if hasattr(cls, "__required_keys__"):
            return records.TypedDict(self, annotation, cls)
        return models.SelfConverting(self, annotation, cls) if hasattr(cls, "model_dump") else None

    def _collection(self, annotation: Any, cls: Any, arguments: Tuple[Any, ...]) -> Optional[Form]:
        if issubclass(cls, tuple) and hasattr(cls, "_fields"):
            return containers.Positions(self, annotation, cls, lambda: self._positions(annotation, getattr(cls, "_fields")))
        if cls is tuple and ... not in arguments and annotation not in (tuple, Tuple):
            return containers.Positions(self, annotation, cls, lambda: [self.form(one) for one in arguments if one != ()])
        base = next((base for base in (*_MAPPINGS, list, tuple, set, frozenset, collections.deque) if issubclass(cls, base)), None)
        if base is None:
            return None
        if cls is not base:
            arguments = tuple(type_arguments(annotation).get(base, {}).values())
        if base in _MAPPINGS:
            return self._mapping(annotation, cls, arguments, None)
        kind = containers.Deque if base is collections.deque else containers.Items
        return kind(self, annotation, cls, self.form(arguments[0] if arguments else Any))

    def _positions(self, annotation: Any, names: Tuple[str, ...]) -> List[Form]:
        try:
            hints = field_hints(annotation)
        except NameError:
            hints = {}
        return [self.form(hints.get(name, Any)) for name in names]

    def _mapping(self, annotation: Any, cls: Any, arguments: Tuple[Any, ...], default: Any) -> Form:
        example = _example(default)
        if cls is dict and type(example) in _MAPPINGS:
            cls = type(example)
        key, item = (*arguments, Any, Any)[:2]
        inner = self.form(item, getattr(example, "default_factory", None))
        return containers.Entries(self, annotation, cls, self.form(key), inner, example)

    def _converted(self, annotation: Any, cls: Any) -> Optional[Form]:
        module, text = cls.__module__.partition(".")[0], self.form(str)
        if hasattr(cls, "get_secret_value"):
            return models.Secret(self, annotation, cls)
        if module == "numpy":
            return self._of_numpy(cls)
        if hasattr(cls, "__get_pydantic_core_schema__") or module == "pydantic_core":
            return models.Adapted(self, annotation, cls)
        if module in WITH_TEXT or (issubclass(cls, os.PathLike) and hasattr(cls, "joinpath")):
            return Converted(self, cls, text, str)
        if cls is complex:
            return Converted(self, cls, text, lambda number: repr(number).strip("()"))
        if cls is range:
            return _Range(self, cls, self.form(List[int]), lambda it: [it.start, it.stop, it.step], lambda it: range(*it))
        if cls is re.Pattern:
            return Converted(self, cls, text, _pattern_text, re.compile)
        if issubclass(cls, datetime.datetime):
            return Converted(self, cls, self.form(datetime.datetime), _plain_time, lambda it: cls.combine(it.date(), it.timetz()))
        if issubclass(cls, datetime.date):
            return Converted(self, cls, text, datetime.date.isoformat, getattr(cls, "fromisoformat"))
        for base, plain in ((str, str.__str__), (int, int.__int__), (float, float.__float__), (bytes, bytes)):
            if issubclass(cls, base):
                return Converted(self, cls, self.form(base), plain)
        if issubclass(cls, (uuid.UUID, decimal.Decimal)):
            return Converted(self, cls, text, str)
        return None

    def _of_numpy(self, cls: Any) -> Optional[Form]:
        import numpy

        if issubclass(cls, numpy.ndarray):
            return _Array(self, cls, self.anything, _array_members, _array)
        if issubclass(cls, numpy.datetime64):
            return Converted(self, cls, self.form(str), str)
        is_plain = issubclass(cls, (numpy.integer, numpy.bool_, numpy.str_, numpy.float16, numpy.float32, numpy.float64))
        is_plain &= not issubclass(cls, numpy.timedelta64)
        return Converted(self, cls, self.anything, lambda scalar: scalar.item()) if is_plain else None


def _depth(annotation: Any) -> int:
    return 1 + max(map(_depth, typing.get_args(annotation)), default=0)


def _example(default: Optional[Callable[[], Any]]) -> Any:
    try:
        return default() if default else None
    except Exception:  # Such as a factory of pydantic that takes the other fields.
        return None


class _Range(Converted):
    """Its start, stop and step. Without an annotation these are a fact, and other readers get its numbers."""

    def take_apart(self, value: Any, writing: forms.Writing) -> Any:
        if writing.is_typed:
            return super().take_apart(value, writing)
        if value[_MAX_NUMBERS:]:
            raise Unfit(f"the range has more than {_MAX_NUMBERS:,} numbers; annotate it as range")
        return writing.tagged(list(value), {"range": [value.start, value.stop, value.step]})

    def put_together(self, data: bytes, facts: Facts) -> Any:
        return range(*facts["range"]) if facts and "range" in facts else super().put_together(data, facts)


class _Array(Converted):
    """A NumPy array: its type, shape and items. Without an annotation it is a nested list, and the others are facts."""

    def take_apart(self, value: Any, writing: forms.Writing) -> Any:
        if writing.is_typed:
            return super().take_apart(value, writing)
        return writing.tagged(self.stored.dump(value.tolist(), writing), {"array": {**_array_members(value), "items": None}})

    def put_together(self, data: bytes, facts: Facts) -> Any:
        if facts and "array" in facts:
            return _array({**facts["array"], "items": self.stored.load(data, {"parts": facts.get("parts", {})})})
        return super().put_together(data, facts)


def _array_members(array: Any) -> Dict[str, Any]:
    if array.dtype.names:
        raise Unfit("a structured ndarray is not supported; use one array for each of its fields")
    return {"dtype": str(array.dtype), "shape": list(array.shape), "items": array.ravel().tolist()}


def _array(members: Dict[str, Any]) -> Any:
    import numpy

    return numpy.array(members["items"], members["dtype"]).reshape(members["shape"])


def _pattern_text(pattern: "re.Pattern[str]") -> str:
    if re.compile(pattern.pattern) != pattern:
        raise Unfit("the flags of the Pattern would be lost; write them into it, as in (?i)")
    return pattern.pattern


def _plain_time(time: datetime.datetime) -> datetime.datetime:
    if getattr(time, "nanosecond", 0):
        raise Unfit(f"the nanoseconds of the {type(time).__name__} would be lost; round it to microseconds")
    return datetime.datetime.combine(time.date(), time.timetz())
