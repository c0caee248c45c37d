"""Tasks as applications write them: under decorators, with loose annotations, and in scripts."""

import functools
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Optional

import pytest
from sqlalchemy.orm import Session

import quark
from support import LIMIT

if TYPE_CHECKING:
    from decimal import Context


@dataclass
class Order:
    number: int


def by_keyword(function):
    return functools.wraps(function)(lambda *values, **names: function(*values, session="session", **names))


def at_front(function):
    return functools.wraps(function)(lambda *values, **names: function("session", *values, **names))


def last(order: Order, note: str = "", *, session) -> str:
    return f"{order.number}{note} in {session}"


def last_with_type(order: Order, note: str, session: Session) -> str:
    return f"{order.number}{note} in {session}"


def first(session, order: Order, note: str = "") -> str:
    return f"{order.number}{note} in {session}"


def first_with_type(session: Session, order: Order, note: str = "") -> str:
    return f"{order.number}{note} in {session}"


def first_for_checkers(session: "Context", order: "Order", note: str) -> str:
    return f"{order.number}{note} in {session}"


@pytest.mark.parametrize("function", [last, last_with_type, first, first_with_type, first_for_checkers])
def test_a_decorator_supplies_an_argument(quark_cluster, function, caplog):
    bill = quark.task((at_front if function.__name__.startswith("first") else by_keyword)(function))

    @quark.task
    def parent() -> str:
        return quark.step("bill", bill, Order(7), "!").blocking()

    with quark_cluster.worker(tasks=[bill, parent]):
        jobs = [bill.start(Order(7), "!"), bill.start(note="!", order=Order(7)), parent.start()]
        assert [job.result(LIMIT) for job in jobs] == [bill(Order(7), "!")] * 3 == ["7! in session"] * 3
        with pytest.raises(quark.InvalidArgumentError, match="order is missing; if a decorator supplies it"):
            bill.start(note="!")
    assert not caplog.text


def test_without_a_decorator_each_argument_is_required(quark_cluster):
    with pytest.raises(quark.InvalidArgumentError, match="session is missing$"):
        quark.task(last).start(Order(7))


def test_an_iterable_is_a_list(quark_cluster):
    @quark.task
    def total(numbers: Iterable[int], orders: Optional[Iterable[Order]], anything: Iterable) -> Iterable[int]:
        return [sum(numbers), *(order.number for order in orders), len(anything)]

    with quark_cluster.worker(tasks=[total]):
        assert total.start([1, 2], [Order(7)], ["a"]).result(LIMIT) == [3, 7, 1]
        with pytest.raises(quark.InvalidArgumentError, match="numbers="):
            total.start(["one"], [], [])


def test_an_annotation_for_type_checkers_counts_as_none(quark_cluster, caplog):
    @quark.task
    def rounded(order: "Order", context: "Optional[Context]") -> "list[Context]":
        return [order.number, context]

    with quark_cluster.worker(tasks=[rounded]):
        assert rounded.start(Order(7), {"prec": 2}).result(LIMIT) == [7, {"prec": 2}]
        assert rounded.start(Order(7), Order(8)).result(LIMIT) == [7, Order(8)]
    assert caplog.messages == []


def test_a_file_may_be_imported_by_two_spellings_of_its_path(tmp_path):
    tasks = []
    for module, path in (("__main__", f"{tmp_path}/./app.py"), ("app", f"{tmp_path}/app.py")):
        tasks.append({"__name__": module, "quark": quark})
        exec(compile("@quark.task\ndef spelt_twice(): return __name__", path, "exec"), tasks[-1])
    assert [names["spelt_twice"]() for names in tasks] == ["__main__", "app"]
