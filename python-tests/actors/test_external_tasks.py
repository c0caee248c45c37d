"""``@quark.external_task``, with a worker in Python that stands in for the other program."""

import sys
import types
from datetime import date
from typing import Any, Optional

import pytest

import quark
from quark._command.run import discovery
from quark._tasks.task import all_tasks


@quark.external_task
def etch(plate: bytes, day: date, copies: int = 2) -> list[date]:
    """The worker's parameters have other names, and no defaults."""
    raise NotImplementedError


def test_arguments_are_converted_and_sent_by_position_with_their_defaults(quark_cluster):
    @quark.task(name="etch")
    def worker(first: str, second: str, third: int) -> list[str]:
        assert first == "AP8="
        return [second] * third

    with quark_cluster.worker(tasks=[worker]):
        assert etch.start(day=date(2030, 1, 2), plate=b"\x00\xff").result(30) == [date(2030, 1, 2)] * 2


def test_an_optional_parameter_that_nobody_passes_is_not_sent(quark_cluster):
    @quark.external_task
    def tint(width: int, shade: Optional[str] = None, gloss: Optional[str] = None) -> list: ...

    @quark.task(name="tint")
    def worker(*given: Any) -> list:
        return list(given)

    with quark_cluster.worker(tasks=[worker]):
        assert tint.start(4).result(30) == [4]
        assert tint.start(4, None).result(30) == [4, None]
        assert tint.start(4, gloss="matt").result(30) == [4, None, "matt"]


def test_no_worker_of_this_program_takes_it():
    module = types.ModuleType(__name__)
    module.etch = etch
    assert discovery.defined(module) == [] and "etch" not in [task.name for task in all_tasks()]
    with pytest.raises(TypeError, match="etch is an external task.*only the program that defines it"):
        quark.blocking.Silo(membership="memory://etch", storage="memory://etch", tasks=[etch]).start()


@pytest.mark.usefixtures("quark_cluster")
def test_a_wrong_use_is_named_at_once():
    with pytest.raises(TypeError, match=r"has no body here; use etch\.start"):
        etch(b"", date.today())
    with pytest.raises(TypeError, match="etch: missing a required argument: 'day'"):
        etch.start(b"")
    with pytest.raises(TypeError, match="plate='text'"):
        etch.start("text", date.today())
    with pytest.raises(TypeError, match="give @quark.cron to a task that starts it"):
        quark.cron("0 3 * * *")(etch)


def test_a_wrong_declaration_is_named_at_once():
    def with_body(one: int) -> int:
        return one + 1

    def with_keyword(*, one: int) -> int: ...

    async def awaited() -> int: ...

    for function, problem in [(with_body, "has a body"), (with_keyword, "'one' has no position"), (awaited, "`def`")]:
        with pytest.raises(TypeError, match=f"function='{function.__name__}'.*{problem}"):
            quark.external_task(function)
    with pytest.raises(quark.InvalidArgumentError, match='name="quark.x": is reserved'):
        quark.external_task(name="quark.x")(etch.__wrapped__)


if sys.version_info >= (3, 14):

    def test_a_declaration_may_name_a_type_that_only_type_checkers_import(quark_cluster):
        @quark.external_task
        def price(amount: Missing) -> str: ...  # noqa: F821

        @quark.task(name="price")
        def worker(amount: str) -> str:
            return amount

        with quark_cluster.worker(tasks=[worker]):
            assert price.start("1.5").result(30) == "1.5"
