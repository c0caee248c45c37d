"""Passes exceptions from actor methods to callers. Refusals (``ActorError``) keep their class and fields."""

import weakref
from typing import Any, Dict, List, MutableMapping, Optional, Tuple, Type, get_type_hints

from . import _handlers
from ._errors import HandlerFailedError, InvalidArgumentError, QuarkError


class ArgumentsError(InvalidArgumentError):
    """The arguments of a call do not fit the method, which therefore did not run."""


class ActorError(Exception):
    """A refusal: an actor method raises it to decline a request, which is not a failure.

    The changes of the turn are undone as after any exception, but no traceback is logged and ``on_failure`` does not
    apply. The actor restarts only if the turn had changed its state.

    The caller gets an exception of the same class with the same fields, which is also a
    :class:`quark.HandlerFailedError`, even through other actors that do not catch it.

        class OutOfStock(quark.ActorError):
            item: str
            left: int = 0

        raise OutOfStock("apple", left=2)

    Fields are annotated as in a dataclass. In a class with its own ``__init__``, they are the attributes without a
    leading ``_``. If the caller's program has no class of this name, it gets an :class:`ActorError` with the class's
    name in ``name`` and the fields in ``data``.
    """

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        if not issubclass(cls, HandlerFailedError):
            _classes[cls.__name__] = cls

    def __init__(self, *values: object, **fields: object) -> None:
        kind, names = type(self), _field_names(type(self))
        if not names:
            super().__init__(*values)
            vars(self).update(fields)
            return
        super().__init__()
        if len(values) > len(names):
            raise TypeError(f"{kind.__name__} has {len(names)} fields ({', '.join(names)}), not {len(values)}")
        given = dict(zip(names, values))
        for name, value in fields.items():
            if name not in names or name in given:
                raise TypeError(f"{kind.__name__}: {name} {'is given twice' if name in given else 'is not a field'}")
            given[name] = value
        for name in names:
            if name not in given and not hasattr(kind, name):
                raise TypeError(f"{kind.__name__}: {name} is missing")
            vars(self)[name] = given[name] if name in given else getattr(kind, name)

    def __str__(self) -> str:
        names = _field_names(type(self))
        if not names and self.args:
            return Exception.__str__(self)
        names = names or [name for name in vars(self) if not name.startswith("_")]
        return ", ".join(f"{name}={getattr(self, name, None)!r}" for name in names)

    def __reduce__(self) -> Tuple[Any, ...]:
        raised = vars(type(self)).get("_quark_raised")
        return _restore, (raised or type(self), raised is not None, self.args, vars(self))


#: This program's refusal classes, by name. The latest definition wins.
_classes: "MutableMapping[str, Type[ActorError]]" = weakref.WeakValueDictionary()


def _field_names(kind: Type[ActorError]) -> List[str]:
    """Returns the annotated fields of a class, those of its bases first."""
    bases = (base for base in reversed(kind.__mro__) if issubclass(base, ActorError) and base is not ActorError)
    found: Dict[str, Any] = {}
    for base in bases:
        found.update(getattr(base, "__annotations__", {}))
    return [name for name, kind in found.items() if not name.startswith("_") and "ClassVar" not in str(kind)]


def _restore(
    raised: Type[ActorError], is_received: bool, arguments: Tuple[Any, ...], fields: Dict[str, Any]
) -> ActorError:
    """Creates a refusal without calling its ``__init__``, whose arguments are unknown."""
    kind = _received_class(raised) if is_received else raised
    error = kind.__new__(kind, *arguments)
    vars(error).update(fields)
    return error


def _received_class(raised: Type[ActorError]) -> Type[ActorError]:
    """Returns the class that callers get for a refusal. It is derived from the refusal's own class."""
    found: Optional[Type[ActorError]] = vars(raised).get("_quark_received")
    if found is None:
        names = {"__module__": raised.__module__, "__qualname__": raised.__qualname__, "__doc__": raised.__doc__}
        found = type(raised.__name__, (raised, HandlerFailedError), {**names, "_quark_raised": raised})
        setattr(raised, "_quark_received", found)
    return found


def own(error: QuarkError) -> QuarkError:
    """Marks an error from saving the actor's state. Unlike errors from nested calls, it reaches the caller unchanged."""
    vars(error)["_quark_is_own"] = True
    return error


def is_own(error: QuarkError) -> bool:
    """Returns whether an exception is marked by :func:`own`."""
    return "_quark_is_own" in vars(error)


def failure(error: BaseException) -> Tuple[str, Optional[bytes], bool]:
    """Returns the message and data of an exception for callers, and whether it is a refusal."""
    if not isinstance(error, ActorError):
        return _handlers._describe(error), None, False
    sent: Optional[Tuple[str, bytes]] = vars(error).get("_quark_sent")
    if sent is not None:  # Passed on unchanged, even if this program does not have its class.
        return sent[0], sent[1], True
    import msgspec

    message = _handlers._describe(error)
    content = {"type": type(error).__name__, "text": message.partition(": ")[2]}
    fields = {name: value for name, value in vars(error).items() if not name.startswith("_")}
    try:
        data = msgspec.json.encode({**content, "fields": fields}, enc_hook=str)
    except Exception:  # Such as text with surrogates. The refusal matters more than its fields.
        data = msgspec.json.encode({**content, "fields": {}})
    return message, data, True


def received(message: str, data: bytes, *, delivered: str = "yes", retryable: bool = False) -> HandlerFailedError:
    """Returns the exception for a call that failed: the refusal if `data` contains one."""
    import msgspec

    try:
        sent = msgspec.json.decode(data)
        name, text, fields = str(sent["type"]), str(sent["text"]), dict(sent["fields"])
    except Exception:
        return HandlerFailedError(message, delivered=delivered, retryable=retryable)
    raised = _classes.get(name, ActorError)
    attributes = {"message": message, "delivered": delivered, "retryable": retryable, "view_version": None}
    attributes.update(name=name, data=fields, _quark_sent=(message, data))
    if raised is not ActorError:
        attributes.update(_typed(raised, fields))
    error: Any = _restore(raised, True, (text,), attributes)
    return error  # type: ignore[no-any-return]


def _typed(kind: Type[ActorError], fields: Dict[str, Any]) -> Dict[str, Any]:
    """Converts fields to their annotated types where possible. Another program version may send other types."""
    import msgspec

    try:
        hints = get_type_hints(kind)
    except Exception:
        hints = {}
    typed = {}
    for name, value in fields.items():
        try:
            typed[name] = msgspec.convert(value, hints[name], str_keys=True) if name in hints else value
        except Exception:
            typed[name] = value
    return {name: value for name, value in typed.items() if not name.startswith("_")}
