"""Signatures and classes are edited at random between a start and its run. No job acts on values it was not given."""

import asyncio
import copy
import dataclasses
import itertools
import random
from typing import Optional

import msgspec
import pydantic
import pytest

import quark
from quark.admin import Admin
from support import LIMIT, eventually

CASES = 60
numbers = itertools.count(1)


@dataclasses.dataclass
class Member:
    """A parameter or a field. Its number stays through all edits, and is the value that a start gives it."""

    number: int
    name: str
    default: Optional[int] = None
    is_given: bool = False
    #: For a class: what makes it, and its fields.
    library: Optional[str] = None
    members: list = dataclasses.field(default_factory=list)


def new_leaf(has_default, is_given=False):
    number = next(numbers)
    return Member(number, f"m{number}", -number if has_default else None, is_given)


def new_members(chance, depth, libraries=("dataclass", "pydantic", "msgspec")):
    members = []
    for _ in range(chance.randint(2, 4)):
        if depth and chance.random() < 0.35:
            library = chance.choice(libraries)
            members.append(dataclasses.replace(new_leaf(False, True), library=library))
            # A model of pydantic can contain no Struct.
            members[-1].members = new_members(chance, depth - 1, libraries[:2] if library == "pydantic" else libraries)
        else:
            has_default = chance.random() < 0.6
            members.append(new_leaf(has_default, not has_default or chance.random() < 0.5))
    return in_order(members)


def in_order(members):
    return sorted(members, key=lambda member: member.default is not None)


def all_below(members):
    for member in members:
        yield member
        yield from all_below(member.members)


def edit(chance, members, by_position):
    """Makes one edit, and returns whether a job must run after it. `by_position` has the positional arguments."""
    member, way = chance.choice(members), chance.choice(["insert", "remove", "reorder", "rename", "default"])
    is_harmless = True
    if way == "insert":
        is_harmless = chance.random() < 0.7
        members.insert(chance.randint(0, len(members)), new_leaf(is_harmless))
    elif way == "remove" and len(members) > 1:
        members.remove(member)
        is_harmless = not member.is_given
    elif way == "rename":
        member.name += "x"
        is_harmless = not member.is_given or member.number in by_position
    elif way == "default" and member.library is None:
        member.default = -next(numbers)
    else:
        chance.shuffle(members)
    members[:] = in_order(members)
    return is_harmless


def type_of(member, types):
    """Also adds the classes to `types`, by the numbers of their members."""
    if member.library is None:
        return int
    name, fields = f"Class{member.number}", [(one.name, type_of(one, types), one.default) for one in member.members]
    if member.library == "pydantic":
        specified = {field: (kind, ... if default is None else default) for field, kind, default in fields}
        types[member.number] = pydantic.create_model(name, **specified)
    else:
        make = msgspec.defstruct if member.library == "msgspec" else dataclasses.make_dataclass
        types[member.number] = make(name, [field[:2] if field[2] is None else field for field in fields])
    return types[member.number]


def task_of(name, parameters, runs):
    """Returns a task that notes the value of each leaf by its number, and the arguments of its start."""
    types = {}
    scope = {f"T{one.number}": type_of(one, types) for one in parameters}
    written = [
        f"{one.name}: T{one.number}" + ("" if one.default is None else f" = {one.default}") for one in parameters
    ]

    def leaves(members, values):
        for one in members:
            value = values(one.name)
            yield from leaves(one.members, value.__getattribute__) if one.library else [(one.number, value)]

    def given(members):
        return {
            one.name: types[one.number](**given(one.members)) if one.library else one.number
            for one in members
            if one.is_given
        }

    scope.update(__name__=__name__, note=lambda values: runs.append(dict(leaves(parameters, values.get))))
    exec(f"def make():\n async def run({', '.join(written)}) -> None: note(locals())\n return run", scope)
    return quark.task(name=name)(scope["make"]()), lambda: given(parameters)


class Case:
    def __init__(self, chance, name):
        self.name, self.runs, self.old = name, [], new_members(chance, 2)
        leading = len(list(itertools.takewhile(lambda one: one.is_given, self.old)))
        self.by_position = [one.number for one in self.old[: chance.choice([leading, chance.randint(0, leading)])]]
        self.new = copy.deepcopy(self.old)
        # Two edits of a signature can look like one rename, as when a parameter takes the place of a removed one.
        places = [self.new] * chance.randint(0, 1)
        classes = [one.members for one in all_below(self.new) if one.library]
        places = (chance.choices(classes, k=chance.randint(0, 2)) if classes else []) + places or [self.new]
        harmless = [edit(chance, members, self.by_position) for members in places]
        self.is_harmless = all(harmless)
        self.old_task, self.arguments = task_of(name, self.old, self.runs)
        self.new_task, _ = task_of(name, self.new, self.runs)

    def __repr__(self):
        return f"{self.old} with {self.by_position} by position, then {self.new}"

    async def start(self):
        names = self.arguments()
        values = [names.pop(f"m{number}") for number in self.by_position]
        return await self.old_task.astart(*values, **names)

    def assert_ran_once_as(self, members):
        [got] = self.runs
        old = {one.number: one for one in all_below(self.old) if not one.library}
        given = {number: number for number, one in old.items() if one.is_given}
        assert given.items() <= got.items(), (got, self)
        for one in all_below(members):
            if not one.library and one.number not in given:
                assert got[one.number] in (one.default, old.get(one.number, one).default), (got, self)


@pytest.mark.parametrize("seed", range(3))
async def test_a_job_gets_its_values_or_is_held_until_the_rollback_as_the_check_has_said(quark_cluster, seed):
    chance = random.Random(seed)
    cases = [Case(chance, f"edited_{number}") for number in range(CASES)]
    async with quark_cluster.silo("starter", tasks=[task_of("other", [], [])[0]]):
        jobs = {case: (await case.start()).id for case in cases}
    report = await asyncio.to_thread(Admin().check_jobs, tasks=[case.new_task for case in cases])

    held = []
    async with quark_cluster.silo("new", tasks=[case.new_task for case in cases]) as silo:
        for case, id in jobs.items():

            async def has_come_to_rest(job=silo.job(id)):  # noqa: B008
                return await job.status() not in ("queued", "running")

            await eventually(has_come_to_rest)
            if (info := await silo.job(id).info()).status == "done":
                case.assert_ran_once_as(case.new)
            else:
                assert (info.waits_for, case.runs, case.is_harmless) == ("a rollback or a fix", [], False), (info, case)
                held.append(case)
    assert {(one.actor_type, one.outcome) for one in report.findings} == {(case.name, "held") for case in held}
    assert (report.unchanged, report.unchecked) == (CASES - len(held), []) and 0 < len(held) < CASES

    async with quark_cluster.silo("old", tasks=[case.old_task for case in cases]) as silo:
        for case in held:
            await silo.job(jobs[case]).result(LIMIT)
            case.assert_ran_once_as(case.old)
