"""Passes exceptions from actor methods to callers. Refusals (``ActorError``) keep their class and fields."""

import contextlib
import weakref
from typing import TYPE_CHECKING, Any, Dict, List, MutableMapping, Optional, Tuple, Type, get_type_hints

from .._runtime import logging, requests
from .._runtime.annotations import written_annotations
from .._runtime.errors import HandlerFailedError, InvalidArgumentError, QuarkError, error_from_code

if TYPE_CHECKING:
    from .._values.converter import Converter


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
            _classes[cls.__name__] = _classes[_full_name(cls)] = cls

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


class _Verdict(HandlerFailedError):
    """An error that is stored, so that no repetition would change it."""

    def __str__(self) -> str:
        return self.message.removeprefix(f"{type(self).__name__}: ")

    def __reduce__(self) -> Tuple[Any, ...]:
        return (*super().__reduce__()[:2], vars(self))


class _Failure(_Verdict):
    step = ""

    @property
    def exception_type(self) -> Optional[str]:
        """The class name of the last exception."""
        return vars(self).get("_quark_type")

    @property
    def exception_text(self) -> str:
        """The text of that exception."""
        return str(vars(self).get("_quark_text", self.message))


class StepFailed(_Failure):
    """A step has failed until its policy gave it up. This is stored and never repeated: it ends the outer step, or the job, that
    does not catch it. A call that has failed may have taken effect.

    Attributes:
        step: The name of the step, behind those of its outer steps: ``agent/ask``.
        exception_type: The class name of its last exception.
        exception_text: The text of that.
    """


class JobFailed(_Failure):
    """A job was given up.

    Attributes:
        step: The name of the step whose failure has ended it; empty if there is none.
        exception_type: The class name of the last exception.
        exception_text: The text of that.
    """


class JobCancelled(_Verdict):
    """A job was cancelled, or has not ended within its timeout."""


_VERDICTS = {f"quark.{kind.__name__}": kind for kind in (StepFailed, JobFailed, JobCancelled)}
#: This program's refusal classes, by name, and by module and name. The latest definition wins.
_classes: "MutableMapping[str, Type[ActorError]]" = weakref.WeakValueDictionary()


def _full_name(kind: type) -> str:
    return f"{kind.__module__}.{kind.__qualname__}"


def _field_names(kind: Type[ActorError]) -> List[str]:
    """Returns the annotated fields of a class, those of its bases first."""
    bases = (base for base in reversed(kind.__mro__) if issubclass(base, ActorError) and base is not ActorError)
    found: Dict[str, Any] = {}
    for base in bases:
        if "_quark_raised" not in vars(base):  # In Python 3.9, it would inherit the annotations of `HandlerFailedError`.
            found.update(written_annotations(base))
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


def first_verdict(error: BaseException) -> BaseException:
    """Returns the first member of a group that has only refusals and ``StepFailed``. Any other exception stands for itself."""
    members = [first_verdict(member) for member in members_of(error)]
    are_verdicts = all(isinstance(member, ActorError) or "_quark_is_refusal" in vars(member) for member in members)
    return members[0] if members and are_verdicts else error


def failed_steps_in(error: BaseException) -> List[str]:
    """Returns the steps whose failures an error has as its causes or members. One that was merely being handled is no cause."""
    errors = [error]
    for one in errors:
        causes = members_of(one) + ([] if one.__cause__ is None else [one.__cause__])
        errors += [cause for cause in causes if all(cause is not seen for seen in errors)]
    return [one.step for one in errors if isinstance(one, StepFailed)]


def members_of(error: BaseException) -> List[BaseException]:
    """Returns the exceptions of a group, and none for any other."""
    # By name, because before Python 3.11 the class comes from a library.
    is_group = any(base.__name__ == "BaseExceptionGroup" for base in type(error).__mro__)
    return list(getattr(error, "exceptions", [])) if is_group else []


def failure(error: BaseException) -> Tuple[str, Optional[bytes], bool]:
    """Returns the message and data of an exception for callers, and whether it is a refusal."""
    if not isinstance(error, ActorError) and "_quark_sent" not in vars(error):
        if isinstance(error, HandlerFailedError) and "_quark_is_refusal" in vars(error):  # One without fields, from C or C++.
            return error.message, None, True
        return requests.describe(error) + requests.encodable(vars(error).get("_quark_details", "")), _cause_data(error), False
    sent: Optional[Tuple[str, bytes]] = vars(error).get("_quark_sent")
    if sent is not None:  # Passed on unchanged, even if this program does not have its class.
        return sent[0], sent[1], True
    import msgspec

    message = requests.describe(error)
    kind = vars(type(error)).get("_quark_raised", type(error))
    content = {"type": kind.__name__, "class": _full_name(kind), "text": message.partition(": ")[2]}
    encoded = {name: _encoded(kind, name, value) for name, value in vars(error).items() if not name.startswith("_")}
    fields = {name: field for name, (field, _) in encoded.items()}
    types = {name: facts for name, (_, facts) in encoded.items() if facts}
    return message, msgspec.json.encode({**content, "fields": fields, **({"types": types} if types else {})}), True


def _cause_data(error: BaseException) -> Optional[bytes]:
    """Returns the data that tells callers about the error of a nested call, in the form of all languages."""
    inner = error.inner if isinstance(error, HandlerFailedError) else error
    if not isinstance(inner, QuarkError):
        return None
    import json

    cause = {"code": inner.code, "message": inner.message, "delivered": inner.delivered}
    reason = vars(inner).get("_quark_reason")
    return json.dumps({"cause": cause if reason is None else {**cause, "reason": reason}}).encode()


def _converter(kind: Type[ActorError], name: str) -> "Converter":
    """Returns the converter for a field of a refusal."""
    if "_quark_converters" not in vars(kind):
        setattr(kind, "_quark_converters", {})
    converters: "Dict[str, Converter]" = vars(kind)["_quark_converters"]
    if name not in converters:
        from .._values.codecs import CODECS
        from .._values.converter import Converter, Role

        try:
            hint = {**get_type_hints(kind.__init__), **get_type_hints(kind)}.get(name, Any)
        except Exception:
            hint = Any
        converters[name] = Converter(hint, CODECS["json"], Role.RESULT)
    return converters[name]


def _encoded(kind: Type[ActorError], name: str, value: Any) -> Tuple[Any, Any]:
    """Returns a field and its facts. One that cannot be encoded becomes text, because the refusal matters more than its fields."""
    import msgspec

    from .._values.messages import problem

    try:
        encoded = _converter(kind, name).encode(value, is_lenient=True)
        return msgspec.Raw(encoded.data), encoded.types
    except Exception as error:
        if f"_quark_warned_{name}" not in vars(kind):
            setattr(kind, f"_quark_warned_{name}", True)
            logging.logger("quark.handler").warning("%s.%s arrives as text: %s", kind.__name__, name, problem(error))
    try:
        return requests.encodable(str(value)), None
    except Exception:
        return type(value).__name__, None


def error_from_core(
    code: int, message: str, delivered: str, retryable: bool, view_version: Optional[int] = None, data: Optional[bytes] = None
) -> QuarkError:
    """Creates the exception for an error that the native module reports, which may be a refusal."""
    if data is not None and code == HandlerFailedError.code:
        return received(message, data, delivered=delivered, retryable=retryable)
    return error_from_code(code, message, delivered, retryable, view_version, data)


def received(message: str, data: bytes, *, delivered: str = "yes", retryable: bool = False) -> HandlerFailedError:
    """Returns the exception for a call that failed: the refusal if `data` contains one."""
    import msgspec

    try:
        sent = msgspec.json.decode(data)
        name, text, fields = str(sent["type"]), str(sent["text"]), dict(sent["fields"])
    except Exception:
        failed = HandlerFailedError(message, delivered=delivered, retryable=retryable)
        with contextlib.suppress(Exception):
            cause = msgspec.json.decode(data)["cause"]
            failed.inner = failed.__cause__ = error_from_code(cause["code"], cause["message"], cause["delivered"], False)
            vars(failed.inner)["_quark_reason"] = cause["reason"]
        return failed
    if str(sent.get("class")) in _VERDICTS:
        failed = _VERDICTS[sent["class"]](message, delivered=delivered)
        vars(failed).update(step=fields.get("step"), _quark_type=fields.get("exception_type"), _quark_text=fields.get("exception_text"))
        vars(failed).update(_quark_sent=(message, data), _quark_is_refusal=True)
        return failed
    raised = _classes.get(str(sent.get("class"))) or _classes.get(name, ActorError)
    attributes = {"message": message, "delivered": delivered, "retryable": retryable, "view_version": None}
    attributes.update(name=name, data=fields, _quark_sent=(message, data))
    if raised is not ActorError:
        attributes.update(_typed(raised, fields, sent.get("types", {})))
    error: Any = _restore(raised, True, (text,), attributes)
    return error  # type: ignore[no-any-return]


def _typed(kind: Type[ActorError], fields: Dict[str, Any], types: Dict[str, Any]) -> Dict[str, Any]:
    """Converts fields to their annotated types where possible. Another program version may send other types."""
    import msgspec

    typed = {name: value for name, value in fields.items() if not name.startswith("_")}
    for name, value in typed.items():
        try:
            typed[name] = _converter(kind, name).decode(msgspec.json.encode(value), types.get(name), None)
        except Exception:
            pass
    return typed
