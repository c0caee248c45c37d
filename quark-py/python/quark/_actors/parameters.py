"""Encodes the arguments of a call, and gives them to the function as its caller wrote them.

The payload is ``["apple", 3]``, or ``{"": ["apple"], "quantity": 3}`` with keywords, or empty without arguments.
Keywords stay keywords and omitted parameters stay omitted, because a decorator may look at them or add to them.
Its shape has the names of the positional arguments, by which `binding` finds their parameters.
"""

import contextlib
import functools
import inspect
from collections.abc import Mapping, Sequence
from typing import Any, Callable, NamedTuple, Optional, cast

import msgspec

from .._runtime.errors import InvalidArgumentError
from .._values import secrets, shapes
from .._values.codecs import Codec, RawCodec
from .._values.converter import Converter, Encoded, Role, shape_of
from .._values.facts import Facts, part
from .._values.forms import NOTE_BYTES, Form, Place
from .._values.meanings import check_orders, facts_without_annotation
from .._values.members import defaults_of
from .._values.messages import Unfit, cut, problem, shortened
from .._values.shapes import CLOSING, Shape
from .binding import Names, Slot
from .refusals import ArgumentsError

#: Positional and keyword arguments.
Arguments = tuple[Sequence[Any], Mapping[str, Any]]
Encode = Callable[[Sequence[Any], Mapping[str, Any]], bytes]
Decode = Callable[[bytes], Arguments]

EMPTY: Any = inspect.Parameter.empty
FURTHER = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
_NO_NAMES: dict[str, Any] = {}
_NO_ARGUMENTS: Arguments = ((), _NO_NAMES)
_OMITTED: Any = object()
#: The number of shapes that an encoder or a decoder remembers, and their size.
_MAX_SHAPES, _MAX_SHAPE_BYTES = 64, 1024


class _Parameter(NamedTuple):
    name: str
    annotation: Any
    default: Any
    converter: Converter


class _Bound(NamedTuple):
    """A stored argument with its parameter, if it has one."""

    stored_at: Slot
    #: None for an argument that is passed by position.
    keyword: Optional[str]
    parameter: Optional[_Parameter]
    types: Facts


def _new_untyped(codec: Codec) -> Converter:
    return Converter(Any, codec, Role.ARGUMENT)


#: Returns the converter for values whose receiver is unknown.
untyped: Callable[[Codec], Converter] = functools.cache(_new_untyped)


class Parameters:
    """The parameters of one function. Errors begin with `full_name`, and some end with `description`."""

    def __init__(
        self,
        full_name: str,
        description: str,
        signature: inspect.Signature,
        codec: Codec,
        converter: Callable[[Any, str], Converter],
        optional: Optional[frozenset[str]] = None,
        facts: Optional[Shape] = None,
    ) -> None:
        """`optional` is given for a decorated task, and names the parameters that its decorator may supply.

        `facts` are added to the shape of each payload.
        """
        self._facts = facts or {}
        self._optional = optional or frozenset()
        self._missing = "is missing" + ("" if optional is None else "; if a decorator supplies it, give it a default")
        self._full_name, self._description, self._signature, self._codec = full_name, description, signature, codec
        #: All but ``*args`` and ``**kwargs``.
        self._declared: list[_Parameter] = []
        self._by_position: list[_Parameter] = []
        self._by_name: dict[str, _Parameter] = {}
        further: dict[Any, _Parameter] = {}
        for name, given in signature.parameters.items():
            annotation = Any if given.annotation is EMPTY else given.annotation
            parameter = _Parameter(name, annotation, given.default, converter(annotation, name))
            if given.default is None and _refuses_none(parameter.converter, codec):
                # `when: datetime = None` is optional, as it was in Python before 3.11.
                with contextlib.suppress(TypeError):  # It is no type, which its converter reports.
                    parameter = _Parameter(name, Optional[annotation], None, converter(Optional[annotation], name))
            if given.kind in FURTHER:
                further[given.kind] = parameter
                continue
            self._declared.append(parameter)
            if given.kind is not given.KEYWORD_ONLY:
                self._by_position.append(parameter)
            if given.kind is not given.POSITIONAL_ONLY:
                self._by_name[name] = parameter
        self._more_values, self._more_names = map(further.get, FURTHER)
        declared = frozenset(one.name for one in self._declared)
        self._names = Names(
            [one.name for one in self._by_position],
            declared,
            self._more_values is not None,
            self._more_names is not None,
        )
        self._meanings = {one.name: one.converter.meaning for one in self._declared if one.converter.meaning}
        self._orders = {cls: names for one in self._declared for cls, names in one.converter.orders.items()}
        self._bound_before = functools.lru_cache(_MAX_SHAPES)(self._bind)
        self._has_secrets = any(one.converter.has_secrets for one in (*self._declared, *further.values()))

    @classmethod
    def unknown(cls, full_name: str, codec: Codec) -> "Parameters":
        """Returns those of a method whose class is not at hand."""
        return cls(full_name, "", inspect.Signature(), codec, lambda annotation, name: untyped(codec))

    def check_types(self) -> None:
        """Reports the parameters whose types are not supported."""
        for parameter in self._declared:
            if parameter.name not in self._optional or parameter.converter.can_be_stored:
                parameter.converter.check_types()

    def spellings(self) -> list[tuple[str, Optional[str], Optional[list[Place]]]]:
        """Returns the name of each parameter, its default as JSON, and the places of its sets. With these, the silo
        recognises the arguments of a key in another spelling.
        """
        return [(one.name, self._default_as_json(one), one.converter.set_places()) for one in self._declared]

    def secret_places(self, method: str) -> list[str]:
        """Returns the places of the secrets in the arguments."""
        found: list[str] = []
        for position, one in enumerate(self._declared):
            found += one.converter.secret_places(secrets.argument(method, position), secrets.field(one.name))
        return found

    def _default_as_json(self, parameter: _Parameter) -> Optional[str]:
        if parameter.default is EMPTY or isinstance(self._codec, RawCodec):
            return None
        try:
            data = parameter.converter.write_plain(parameter.default)
            return (data if self._codec.is_json else msgspec.json.encode(self._codec.plain(data))).decode()
        except Exception:  # No caller can send it either.
            return None

    def _at(self, position: int) -> Optional[_Parameter]:
        return self._by_position[position] if position < len(self._by_position) else self._more_values

    def _called(self, name: str) -> Optional[_Parameter]:
        return self._by_name.get(name, self._more_names)

    def encoder(self, has_names: bool = True) -> Encode:
        """Returns the function that makes a payload. The receiver refuses arguments without a parameter.

        Without `has_names`, positional arguments keep their positions, whatever the receiver calls its parameters.
        """
        if isinstance(self._codec, RawCodec):
            return self._write_raw
        encode, head_of = self._codec.encode, functools.partial(self._head, has_names)
        simple = [one.converter.simple for one in self._by_position]
        tests = [one.converter.is_plain for one in self._by_position]
        further = (self._more_values.converter if self._more_values else untyped(self._codec)).is_plain
        named_tests = {name: one.converter.is_plain for name, one in self._by_name.items()}
        further_named = (self._more_names.converter if self._more_names else untyped(self._codec)).is_plain
        parameters = filter(None, (*self._declared, self._more_values, self._more_names))
        classes = frozenset[Form]().union(*(one.converter.classes for one in parameters))
        defaults = [one.encoded for one in defaults_of(classes)]

        @functools.lru_cache(_MAX_SHAPES)
        def plain_head(values: int, *met_defaults: bytes) -> bytes:
            return head_of(values, {0: Encoded(b"".join(met_defaults), None, classes)})

        nothing, whole = plain_head(0) if self._facts else b"", plain_head(len(simple))

        def are_plain(values: Sequence[Any], names: Mapping[str, Any]) -> bool:
            for is_plain, value in zip(tests if len(values) <= len(tests) else tests + [further] * len(values), values):
                if not is_plain(value):
                    return False
            for name, value in names.items():
                if not named_tests.get(name, further_named)(value):
                    return False
            return True

        def payload(values: Sequence[Any], names: Mapping[str, Any]) -> bytes:
            if not values and not names:
                return nothing
            if "" in names:
                raise TypeError(f"{self._full_name}: the keyword '' cannot be encoded; give it a name")
            try:
                if not names and [*map(type, values)] == simple:
                    return whole + encode(values)
                if are_plain(values, names):
                    data = encode({"": values, **names} if names and values else dict(names) or values)
                    return plain_head(len(values), *[one for one in defaults if data.find(one) >= 0]) + data
            except Exception:
                pass  # Raised again below, where the argument is known.
            given: list[tuple[Slot, Any]] = [*enumerate(values), *names.items()]
            written = {slot: self._write(slot, value) for slot, value in given}
            positions = [msgspec.Raw(written[position].data) for position in range(len(values))]
            content = {name: msgspec.Raw(written[name].data) for name in names}
            data = encode({"": positions, **content} if names and values else content or positions)
            return head_of(len(values), written) + data

        return payload

    def _head(self, has_names: bool, values: int, written: Mapping[Slot, Encoded]) -> bytes:
        """Returns what precedes the encoding of a call with this many positional arguments."""
        parts = {
            f".{slot}" if isinstance(slot, str) else str(slot): one.types for slot, one in written.items() if one.types
        }
        shape = shape_of({"parts": parts} if parts else None, list(written.values()))
        if self._description:
            of_annotations = {
                name: told for name, told in (("meanings", self._meanings), ("orders", self._orders)) if told
            }
            return shapes.head(
                {**({**self._names.shape(values), **of_annotations} if has_names else {}), **shape, **self._facts}
            )
        # Without the receiver's class, only the fields of classes are known to matter.
        has_records = any(one.classes for one in written.values())
        return shapes.head(shape if has_records else {**shape, "foreign": True}) if shape or has_records else b""

    def _write_raw(self, values: Sequence[Any], names: Mapping[str, Any]) -> bytes:
        if names or len(values) > 1:
            raise TypeError(f"{self._full_name}: takes one bytes-like argument, without a name")
        return self._write(0, values[0]).data if values else b""

    def _write(self, slot: Slot, value: Any) -> Encoded:
        parameter = self._called(slot) if isinstance(slot, str) else self._at(slot)
        try:
            return (parameter.converter if parameter else untyped(self._codec)).encode(value)
        except Exception as error:
            what = slot if isinstance(slot, str) else parameter.name if parameter else f"argument {slot + 1}"
            shown = "…" if parameter and parameter.converter.has_secrets else shortened(value)
            raise TypeError(f"{self._full_name}: {what}={shown} cannot be encoded: {problem(error)}") from error

    def has_names_of(self, payload: bytes) -> bool:
        """Returns whether the positional arguments of a payload were meant for the parameters at their positions."""
        names = (shapes.split(payload)[0] or {}).get("names", [])
        return bool(names == self._names.by_position[: len(names)])

    def decoder(self) -> Decode:
        """Returns the function that reads a payload, and raises ``ArgumentsError`` if the arguments do not fit."""
        if isinstance(self._codec, RawCodec):
            if len(self._declared) > 1 or len(self._by_position) < len(self._declared):
                raise TypeError(f"{self._full_name}: with encoding='raw' it can take one argument only, by position")
            return self._read_raw
        needs_name = any(one.default is EMPTY for one in self._declared[len(self._by_position) :])
        if (
            needs_name
            or self._optional
            or self._more_values
            or not all(one.converter.native for one in self._by_position)
        ):
            return self._read_each
        # msgspec decodes all positional arguments at once.
        fields = [
            (f"_{position}", one.annotation) if one.default is EMPTY else (f"_{position}", one.annotation, _OMITTED)
            for position, one in enumerate(self._by_position)
        ]
        struct = msgspec.defstruct("Arguments", fields, array_like=True, forbid_unknown_fields=True, gc=False)
        decode, as_tuple, starts = self._codec.decoder(struct), msgspec.structs.astuple, self._codec.list_starts
        allows_none = all(one.default is not EMPTY for one in self._declared)
        has_records, encode = any(one.converter.has_records for one in self._by_position), self._codec.encode
        #: The shapes of earlier payloads that had no types, and the names and annotations of these parameters.
        usual: set[bytes] = set()

        def arguments(payload: bytes) -> Arguments:
            data, end = payload, payload.find(CLOSING, 1) + 1 if payload[:1] == CLOSING else 0
            if end:
                head, data = payload[:end], payload[end:]
                if head not in usual:
                    told = shapes.split(head)[0] or {}
                    is_alike = (told.get("meanings", {}), told.get("orders", {})) == (self._meanings, self._orders)
                    if "types" in told or not is_alike or not self.has_names_of(head):
                        return self._read_each(payload)
                    if len(usual) < _MAX_SHAPES:
                        usual.add(head)
            if not data and allows_none:
                return _NO_ARGUMENTS
            if data and data[0] in starts and data.find(NOTE_BYTES) < 0:
                try:
                    values = as_tuple(decode(data))
                    while values and values[-1] is _OMITTED:
                        values = values[:-1]
                    # Values that encode as they were stored have dropped no member.
                    if not (end and has_records) or encode(values) == data:
                        return values, _NO_NAMES
                except Exception:
                    pass  # Raised again below, where the argument's name is known.
            return self._read_each(payload)

        return arguments

    def for_wrappers(self, decode: Decode, wrappers: Sequence[inspect.Signature]) -> Decode:
        """Returns a decoder that passes all parameters by position if the wrapper of a decorator could not take the
        call otherwise, as one without ``**kwargs``.
        """
        narrow = [wrapper for wrapper in wrappers if tuple(one.kind for one in wrapper.parameters.values()) != FURTHER]
        if not narrow:
            return decode

        def arguments(payload: bytes) -> Arguments:
            written = decode(payload)
            if _fit(written, narrow):
                return written
            if not _fit(written, [self._signature]):  # A decorator supplies the rest.
                return written
            bound = self._signature.bind(*written[0], **written[1])
            bound.apply_defaults()
            by_position = bound.args, {name: value for name, value in bound.kwargs.items() if name in written[1]}
            # If that fits no better, an outer wrapper adds what an inner one needs.
            return by_position if _fit(by_position, narrow) else written

        return arguments

    def takes(self, values: Sequence[Any], names: Mapping[str, Any]) -> bool:
        """Returns whether each argument has a parameter, and each required parameter an argument."""
        try:
            given = self._signature.bind_partial(*values, **names).arguments
        except TypeError:
            return False
        return all(one.name in given for one in self._declared if self._is_required(one))

    def is_complete(self, values: Sequence[Any], names: Mapping[str, Any]) -> bool:
        """Returns whether a call leaves no parameter for a decorator to supply."""
        return all(one.default is not EMPTY or one.name in names for one in self._declared[len(values) :])

    def _is_required(self, parameter: _Parameter) -> bool:
        return parameter.default is EMPTY and parameter.name not in self._optional

    def check(self, values: Sequence[Any], names: Mapping[str, Any], unknown: object) -> None:
        """Raises an error if arguments do not fit. Those that are `unknown` need only have a parameter."""
        try:
            if not self.takes(values, names):
                self._signature.bind(*values, **names)
        except TypeError as error:
            raise InvalidArgumentError(f"{self._full_name}: {error}; {self._description}") from None
        given = [(self._at(position), value) for position, value in enumerate(values)]
        for parameter, value in given + [(self._called(name), value) for name, value in names.items()]:
            name, _, _, converter = cast(_Parameter, parameter)
            try:
                if value is not unknown:
                    converter.read(converter.write(value))
            except Exception as error:
                shown = "…" if converter.has_secrets else shortened(value)
                raise InvalidArgumentError(f"{self._full_name}: {name}={shown}: {problem(error)}") from error

    def _read_raw(self, payload: bytes) -> Arguments:
        if self._declared:
            return (payload,), _NO_NAMES
        if payload:
            raise ArgumentsError(f"{self._full_name}: takes no argument, not {shortened(payload)}")
        return _NO_ARGUMENTS

    def _read_each(self, payload: bytes) -> Arguments:
        data = shapes.data_of(payload)
        head, (positions, names) = payload[: len(payload) - len(data)], self._split(data)
        bind = self._bound_before if len(head) <= _MAX_SHAPE_BYTES else self._bind
        shape, arguments = bind(head, len(positions), tuple(names))
        values, named = [], {}
        for stored_at, keyword, parameter, types in arguments:
            content = names[stored_at] if isinstance(stored_at, str) else positions[stored_at]
            if parameter is None:
                value = self._shown(content)
                given = (
                    f"{value} is one argument too many"
                    if keyword is None
                    else f"{cut(keyword)}={value} has no parameter"
                )
                raise ArgumentsError(f"{self._full_name}: {given}; {self._description}")
            try:
                value = parameter.converter.decode(bytes(content), types, shape)
            except Exception as error:
                name = cut(keyword or parameter.name)
                raise ArgumentsError(f"{self._full_name}: {name}={self._shown(content)}: {problem(error)}") from error
            if keyword is None:
                values.append(value)
            else:
                named[keyword] = value
        return values, named

    def _bind(self, head: bytes, values: int, keywords: tuple[str, ...]) -> tuple[Optional[Shape], list[_Bound]]:
        """Returns the shape of a payload, and where its arguments go."""
        shape = shapes.split(head)[0]
        told = shape or {}
        given: dict[Slot, Slot] = {}

        def taker(keyword: str) -> Optional[_Parameter]:
            return None if self._names.is_renamed(told, keyword) else self._called(keyword)

        try:
            check_orders({} if "forced" in told else told.get("orders", {}), self._orders)
        except Unfit as error:
            raise ArgumentsError(f"{self._full_name}: {error}") from None
        for index, slot in enumerate(self._names.slots(told, values, keywords)):
            if slot is not None:
                given[slot] = index
            elif "forced" not in told:
                return shape, [_Bound(index, [*told.get("names", []), *[None] * values][index], None, None)]
        count = next(position for position in range(values + 1) if position not in given)
        # After a gap, the arguments are passed by keyword.
        for position in [slot for slot in given if isinstance(slot, int) and slot > count]:
            if position >= len(self._by_position) or self._by_position[position].name not in self._by_name:
                raise ArgumentsError(
                    f"{self._full_name}: an earlier positional argument is missing; {self._description}"
                )
            given[self._by_position[position].name] = given.pop(position)
        for name in keywords:
            if name in given or (name in self._by_name and name in self._names.by_position[:count]):
                raise ArgumentsError(f"{self._full_name}: {name} is given twice")
            if "forced" not in told or taker(name):
                given[name] = name
        for parameter in self._declared[min(count, len(self._by_position)) :]:
            if self._is_required(parameter) and not (parameter.name in given and parameter.name in self._by_name):
                raise ArgumentsError(f"{self._full_name}: {parameter.name} {self._missing}")

        def bound(slot: Slot) -> _Bound:
            stored_at = given[slot]
            types = part(told.get("types"), *((stored_at, -1) if isinstance(stored_at, str) else (None, stored_at)))
            parameter = taker(slot) if isinstance(slot, str) else self._at(slot)
            name = stored_at if isinstance(stored_at, str) else [*told.get("names", []), *[None] * values][stored_at]
            if parameter and not parameter.converter.is_annotated and "forced" not in told:
                try:
                    types = facts_without_annotation(told.get("meanings", {}).get(name, False), types)
                except Unfit as error:
                    raise ArgumentsError(f"{self._full_name}: {name}: {error}") from None
            return _Bound(stored_at, slot if isinstance(slot, str) else None, parameter, types)

        return shape, [bound(slot) for slot in (*(slot for slot in given if isinstance(slot, str)), *range(count))]

    def _shown(self, content: Any) -> str:
        """Formats an encoded argument for an error message, as bytes if it cannot be decoded."""
        if self._has_secrets:
            return "…"
        try:
            value = self._codec.plain(content)
        except Exception:
            value = bytes(content)
        return shortened(value)

    def _split(self, payload: bytes) -> tuple[list[Any], dict[str, Any]]:
        """Returns the positional and the named arguments, still encoded."""
        payload = payload.lstrip()
        if not payload:
            return [], {}
        try:
            if payload[0] in self._codec.list_starts:
                return self._codec.raw_list(payload), {}
            names = self._codec.raw_dict(payload)
            return self._codec.raw_list(names.pop("")) if "" in names else [], names
        except Exception as error:
            shown = "…" if self._has_secrets else shortened(payload)
            raise ArgumentsError(
                f"{self._full_name}: the arguments {shown} cannot be decoded: {problem(error)}"
            ) from error


def _fit(arguments: Arguments, signatures: Sequence[inspect.Signature]) -> bool:
    try:
        for signature in signatures:
            signature.bind(*arguments[0], **arguments[1])
    except TypeError:
        return False
    return True


def _refuses_none(converter: Converter, codec: Codec) -> bool:
    if isinstance(codec, RawCodec):
        return False
    try:
        converter.read(codec.encode(None))
    except Exception:
        return True
    return False
