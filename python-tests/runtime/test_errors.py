"""The classes of errors, and their pickles."""

import pickle
import pickletools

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
    "value, names",
    [
        (quark.ConflictError("why"), {"quark._errors._restore", "quark.ConflictError"}),
        (quark.ActorError(left=2), {"quark._actor_errors._restore", "quark.ActorError"}),
        (Metric("m", "histogram", "s", "", [({}, Durations((1,), 0.5))]), {"quark._metrics.Metric", "quark._metrics.Durations"}),
    ],
)
def test_pickles_use_the_names_that_every_version_knows(value: object, names: "set[str]"):
    data = pickle.dumps(value, 2)
    assert {name.replace(" ", ".") for step, name, _ in pickletools.genops(data) if step.name == "GLOBAL"} == names
    ends_well(f"import pickle; assert repr(pickle.loads({data!r})) == {repr(value)!r}")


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


@pytest.mark.parametrize("module, name", [("jobs", "JobInfo"), ("jobs", "StepInfo"), ("step_levels", "CurrentStep")])
def test_pickles_of_jobs_pass_between_versions(module: str, name: str):
    released = f"cquark._actors.{module}\n{name}\n.".encode()
    ends_well(f"import pickle; loaded = pickle.loads({released!r}); import quark; assert loaded is quark.{name}")
    ends_well(f"import pickle; from quark._workflows.{module} import {name}; assert pickle.dumps({name}, 0).startswith(b'cquark\\n')")
