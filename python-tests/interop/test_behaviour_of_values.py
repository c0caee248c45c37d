"""The table of behaviour, in every language that has types: values that another version of the program has written."""

import json

import pytest

import quark
from behaviour import MARKS, scenario
from quark._values.shapes import head

pytestmark = MARKS


def shaped(value, **shape):
    return head(shape) + json.dumps(value).encode()


@scenario()
async def arguments_follow_their_parameters_or_do_not_fit(stage):
    async def tag(arguments, *names):
        await stage.client.call("Probe", "ann", "tag", shaped(arguments, names=names))

    await tag([0.5, [[1, 2]]], "fee", "pairs")
    await tag([[[1, 2]], 0.5], "pairs", "price")
    if stage.host.name != "c":
        with pytest.raises(quark.InvalidArgumentError, match="price"):
            await tag([0.5, [[1, 2]]], "price", "pairs")
        assert (await stage.run()).count == 2


@scenario()
async def a_state_with_a_renamed_field_is_not_activated_unless_its_writer_only_carried_that(stage):
    if stage.host.name == "c":
        return
    state = {"total": 3, "token": 7}
    stage.store.save("Probe", "ann", None, "json", 1, "test", shaped(state))
    stage.store.save("Probe", "bob", None, "json", 1, "test", shaped(state, carried=["total"]))
    with pytest.raises(quark.ActivationFailedError, match="total"):
        await stage.run("add")
    await stage.run("add", "bob")
    assert stage.stored("bob") == {**state, "count": 1}
