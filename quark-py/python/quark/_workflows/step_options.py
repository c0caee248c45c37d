"""The options of steps that reach beyond their job: limits, and undos."""

import copy
from collections.abc import Mapping, Sequence
from typing import Any, Optional
from uuid import UUID

from .. import _quark
from .._actors.messages import Letter, check_takes_messages, letter_for, target_in
from .._runtime.errors import InvalidArgumentError
from .._runtime.requests import current
from .._runtime.types import ActorId, Seconds
from .._values.messages import shortened


class Limit:
    """Limits how many attempts of steps run at once, and how many begin within ``per`` seconds, across the cluster.

        MODELS = quark.Limit("models", at_once=5, rate=60, per=60)
        answer = await quark.step("ask", ask_model, question).limit(MODELS[customer])

    Steps wait in order. Each key in brackets has the whole numbers for itself. A step may have several limits.
    """

    def __init__(
        self, name: str, *, at_once: Optional[int] = None, rate: Optional[int] = None, per: Optional[Seconds] = None
    ) -> None:
        _check_numbers(at_once, rate)
        if (rate is None) != (per is None):
            raise InvalidArgumentError(f"rate={rate!r}, per={per!r}: give both or neither")
        self._name, self._key, self._at_once, self._rate, self._per = name, "", at_once, rate, per
        #: The `at_once` and the `rate` that its key has in place of those.
        self._own: tuple[Optional[int], Optional[int]] = (None, None)
        self._cost = 1
        _quark.check_limit(self)

    def __getitem__(self, key: ActorId) -> "Limit":
        if not isinstance(key, (str, int, UUID)):
            raise TypeError(f"key={shortened(key)}: must be str, int or UUID, not {type(key).__name__}")
        return self._with(_key=key if isinstance(key, str) else str(key), _own=(None, None))

    def using(self, *, at_once: Optional[int] = None, rate: Optional[int] = None) -> "Limit":
        """Gives a key other numbers: ``MODELS[customer].using(rate=600)``. The newest that a step has brought count."""
        _check_numbers(at_once, rate)
        if not self._key:
            raise InvalidArgumentError(
                f"{self!r}.using(…): only a key can have other numbers, as in LIMIT[key].using(…)"
            )
        if rate is not None and self._per is None:
            raise InvalidArgumentError(f"rate={rate}: {self!r} has no `per`")
        return self._with(_own=(at_once or self._own[0], rate or self._own[1]))

    def cost(self, units: int) -> "Limit":
        """Has an attempt count this often towards the rate: ``TOKENS.cost(len(prompt) // 4)``."""
        if type(units) is not int:
            raise TypeError(f"cost={shortened(units)}: must be int, not {type(units).__name__}")
        if not 0 <= units < 2**32:
            raise InvalidArgumentError(f"cost={units}: must be 0 to {2**32 - 1:,}")
        return self._with(_cost=units)

    def _with(self, **fields: object) -> "Limit":
        changed = copy.copy(self)
        vars(changed).update(fields)
        _quark.check_limit(changed)
        return changed

    def __repr__(self) -> str:
        numbers = [
            f", {name}={value!r}"
            for name, value in (("at_once", self._at_once), ("rate", self._rate), ("per", self._per))
            if value
        ]
        own = ", ".join(f"{name}={value}" for name, value in zip(("at_once", "rate"), self._own) if value)
        options = [
            self._key and f"[{self._key!r}]",
            own and f".using({own})",
            f".cost({self._cost})" * (self._cost != 1),
        ]
        return f"quark.Limit({self._name!r}{''.join(numbers)}){''.join(options)}"


def _check_numbers(at_once: Optional[int], rate: Optional[int]) -> None:
    for argument, count in (("at_once", at_once), ("rate", rate)):
        if count is not None and type(count) is not int:
            raise TypeError(f"{argument}={shortened(count)}: must be int, not {type(count).__name__}")
        if count is not None and not 0 < count < 2**32:
            raise InvalidArgumentError(f"{argument}={count}: must be 1 to {2**32 - 1:,}")


class _Result:
    def __repr__(self) -> str:
        return "quark.RESULT"


#: Stands for the result of a step, as an argument of its :meth:`Step.undo`.
RESULT: Any = _Result()


class Undo:
    """The message that undoes a step. As much as possible is checked before the step runs."""

    def __init__(
        self, steps: _quark.Steps, actor: Any, method: Any, values: Sequence[Any], names: Mapping[str, Any]
    ) -> None:
        target = self._target = target_in(actor, method, inherits=True)
        self._values, self._names = values, names
        self._letter: Optional[Letter] = None
        if not any(value is RESULT for value in [*values, *names.values()]):
            self._letter = letter_for(target, values, names)
            steps.check_undo(self._letter)
        elif target.method is not None:
            check_takes_messages(target.method)
            target.method.check(values, names, RESULT)

    def give(self, step: _quark.OpenStep, result: Any) -> None:
        values = [result if value is RESULT else value for value in self._values]
        names = {name: result if value is RESULT else value for name, value in self._names.items()}
        step.set_undo(self._letter or letter_for(self._target, values, names), current.get())
