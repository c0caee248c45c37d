"""The parameters of a task that a decorator may supply, such as a session.

A wrapper with ``*args`` and ``**kwargs`` does not show what it adds, so the annotations decide:

1. A start may leave out a parameter that has no annotation, or a type that cannot be stored.
2. The decorator may insert such parameters at the front, so that the first argument of a start is for a later one. That
   is assumed if the type cannot be stored, and otherwise if the arguments fit only so.
"""

import contextlib
import inspect
import itertools
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Callable

from .parameters import EMPTY, FURTHER, Arguments, Decode, Encode, Parameters
from .refusals import ArgumentsError

#: Takes a signature, and the names of the parameters that may be left out.
Create = Callable[[inspect.Signature, frozenset[str]], Parameters]


class Supplied:
    """The ways to read a call of a decorated task."""

    def __init__(self, signature: inspect.Signature, can_be_stored: Callable[[Any], bool], create: Create) -> None:
        declared = list(signature.parameters.values())
        required = [one for one in declared if one.default is EMPTY and one.kind not in FURTHER]
        unstorable = {one.name for one in required if not can_be_stored(one.annotation)}
        optional = frozenset(one.name for one in required if one.name in unstorable or one.annotation in (EMPTY, Any))
        most, likely = (_count_leading(signature, names) for names in (optional, unstorable))
        ways = [create(signature.replace(parameters=declared[first:]), optional) for first in range(most + 1)]
        self._all, self._ways = ways[0], ways[likely:] + ways[:likely]

    def all(self) -> Parameters:
        """Returns the parameters of a start that leaves out none at the front."""
        return self._all

    def of_call(self, values: Sequence[Any], names: Mapping[str, Any]) -> Parameters:
        return next((way for way in self._ways if way.takes(values, names)), self.all())

    def encoder(self, has_names: bool = True) -> Encode:
        encoders = {way: (way.encoder(has_names=False), way.encoder(has_names)) for way in self._ways}
        decoders = {way: way.decoder() for way in self._ways}

        def encoded(way: Parameters, values: Sequence[Any], names: Mapping[str, Any]) -> bytes:
            # Names that are only guessed could send an argument to another parameter than its position does.
            return encoders[way][way.is_complete(values, names)](values, names)

        def payload(values: Sequence[Any], names: Mapping[str, Any]) -> bytes:
            ways = [way for way in self._ways if way.takes(values, names)] or [self._all]
            for way in ways if len(ways) > 1 else ():
                with contextlib.suppress(TypeError, ArgumentsError):
                    decoders[way](data := encoded(way, values, names))
                    return data
            return encoded(ways[0], values, names)

        return payload

    def decoder(self) -> Decode:
        decoders = {way: way.decoder() for way in self._ways}

        def arguments(payload: bytes) -> Arguments:
            errors = []
            for way in sorted(self._ways, key=lambda way: not way.has_names_of(payload)):
                try:
                    return decoders[way](payload)
                except ArgumentsError as error:
                    errors.append(error)
            raise errors[0]

        return arguments


def _count_leading(signature: inspect.Signature, names: Collection[str]) -> int:
    return sum(1 for _ in itertools.takewhile(names.__contains__, signature.parameters))
