"""A test finds the step that changes its argument, which no replay would do."""

import dataclasses

import pydantic
import pytest

import quark
from support import LIMIT


@dataclasses.dataclass
class Order:
    lines: list[int]


class Model(pydantic.BaseModel):
    lines: list[int]


def add_line(order) -> None:
    order.lines.append(30)


@quark.task
async def adds_by_position(is_model: bool) -> None:
    await quark.step("coupon", add_line, (Model if is_model else Order)(lines=[100]))


@quark.task
def adds_by_name(is_model: bool) -> None:
    quark.step("coupon", add_line, order=(Model if is_model else Order)(lines=[100])).blocking()


@quark.task
async def adds_to_a_copy() -> list[int]:
    return await quark.step("coupon", lambda order: [*order.lines, 30], Order([100]))


@pytest.mark.parametrize("is_model", [False, True])
@pytest.mark.parametrize(("task", "argument"), [(adds_by_position, "1"), (adds_by_name, "'order'")])
def test_a_step_that_changes_its_argument_fails(task, argument, is_model, quark_worker):
    with pytest.raises(quark.JobFailed, match=f"the step 'coupon' has changed its argument {argument}"):
        task.start(is_model).result(LIMIT)


def test_one_that_returns_the_new_value_does_not(quark_worker):
    assert adds_to_a_copy.start().result(LIMIT) == [100, 30]
