"""A field such as ``name: str = None`` keeps its default, which its annotation does not allow."""

import dataclasses
from typing import Optional

import attrs
import msgspec
import pydantic
import pytest

import quark
from support import LIMIT


@dataclasses.dataclass
class Data:
    name: str = None
    note: Optional[str] = None


@attrs.define
class Attrs:
    name: str = None
    note: Optional[str] = None


class Struct(msgspec.Struct):
    name: str = None
    note: Optional[str] = None


class Model(pydantic.BaseModel):
    name: str = None
    note: Optional[str] = None


class Outer(pydantic.BaseModel):
    models: list[Model]


KINDS = [Data, Attrs, Struct, Model]


@pytest.mark.parametrize("is_annotated", [True, False])
@pytest.mark.parametrize("value", [*(kind() for kind in KINDS), Outer(models=[Model(), Model(name="ann")])], ids=repr)
async def test_it_passes_through_an_argument_a_step_and_a_result(value, is_annotated, quark_cluster):
    def same(given):
        return given

    async def relay(given):
        return await quark.step("same", same, given)

    if is_annotated:
        same.__annotations__ = relay.__annotations__ = {"given": type(value), "return": type(value)}
    task = quark.task(relay)
    async with quark_cluster.silo("a", tasks=[task]):
        assert await (await task.astart(value)).result(LIMIT) == value


@pytest.mark.parametrize("kind", KINDS)
async def test_a_state_has_it_and_only_that_none_is_left_out(kind, quark_cluster):
    class Profile(quark.Actor[kind]):
        async def rename(self, name: Optional[str]) -> Optional[str]:
            before, self.state.name = self.state.name, name
            return before

        async def get(self) -> kind:
            return self.state

    for name, before in [("ann", None), (None, "ann"), ("bob", None)]:
        async with quark_cluster.silo("a", actors=[Profile]) as silo:
            assert await silo.actor(Profile, "1").rename(name) == before
    async with quark_cluster.silo("a", actors=[Profile]) as silo:
        assert await silo.actor("Profile", "2").get() == {"note": None}


def test_a_none_that_is_no_default_is_still_refused():
    @dataclasses.dataclass
    class Named:
        name: str = "ann"

    def greet_named(named: Named) -> None: ...

    with pytest.raises(quark.InvalidArgumentError, match="expected str, got null"):
        quark.task(greet_named).prepare(Named(None))
