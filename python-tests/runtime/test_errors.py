"""The classes of errors, and their pickles."""

import pickle

import pytest
import quark
from quark import _quark
from quark._runtime import errors
from quark._silo.metrics import Durations, Metric
from support import ends_well


def test_every_error_code_has_its_own_class():
    kinds = _quark.error_kinds()
    assert len(kinds) == len(errors._IN_ORDER) == 24
    for code, (name, _, delivered, retryable) in kinds.items():
        error = errors.error_from_code(code, "why", delivered, retryable)
        assert isinstance(error, quark.QuarkError) and error.code == code and error.name == name
        assert str(error) == f"{name}: why" and type(error).__name__ in repr(error)
        again = pickle.loads(pickle.dumps(error))
        assert type(again) is type(error) and (again.delivered, again.retryable) == (delivered, retryable)
        expected = name.replace("_", "").lower().replace("timeout", "quarktimeout").replace("cancelled", "callcancelled")
        assert type(error).__name__.lower() == expected + "error"


@pytest.mark.parametrize(
    "value",
    [quark.ConflictError("why"), quark.ActorError(left=2), Metric("m", "histogram", "s", "", [({}, Durations((1,), 0.5))])],
)
def test_another_process_loads_a_pickle(value: object):
    ends_well(f"import pickle; assert repr(pickle.loads({pickle.dumps(value)!r})) == {repr(value)!r}")


@pytest.mark.parametrize(
    "message, kind, text",
    [
        ("InsufficientFunds: balance: 3", "InsufficientFunds", "balance: 3"),
        ("KeyError: 'x'\nand more", "KeyError", "'x'\nand more"),
        ("Empty", "Empty", ""),
        ("the handler panicked: oops", None, "the handler panicked: oops"),
        ("", None, ""),
        ("std::runtime_error: no", None, "std::runtime_error: no"),
    ],
)
def test_type_and_text_of_a_handlers_exception_are_available(message, kind, text):
    error = pickle.loads(pickle.dumps(quark.HandlerFailedError(message)))
    assert (error.exception_type, error.exception_text) == (kind, text)
