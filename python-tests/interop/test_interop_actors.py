"""One actor type in four languages: silos that share a store, call each other's actors, and hand them over."""

import asyncio
import json
import os
import random
import subprocess
import sys
from base64 import b64decode, b64encode

import pytest
import quark
from quark._values.shapes import data_of
from support import BUILT, LIMIT, ROOT, compiled
from time_limits import OutOfTime

pytestmark = pytest.mark.one_python

FOLDER = ROOT / "python-tests" / "interop"
LANGUAGES = ("python", "c", "cpp", "rust")
CARTS = [f"cart-{number}" for number in range(40)]


@pytest.fixture(scope="module")
def programs():
    return {
        "python": [sys.executable, "-W", "error", str(FOLDER / "cart.py")],
        "c": [str(compiled(FOLDER / "cart.c"))],
        "cpp": [str(compiled(FOLDER / "cart.cpp"))],
        "rust": [str(BUILT / "examples" / "interop_cart")],
    }


class Silos:
    """The silos that run, by language."""

    def __init__(self, programs, *arguments):
        self.programs, self.arguments, self.running = programs, arguments, {}

    async def start(self, language):
        command = [*self.programs[language], language, *self.arguments]
        child = await asyncio.create_subprocess_exec(*command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.running[language] = child
        assert await asyncio.wait_for(child.stdout.readline(), 30) == b"ready\n"

    async def stop(self, language):
        child = self.running.pop(language)
        child.stdin.close()
        assert await asyncio.wait_for(child.wait(), 30) == 0, language

    async def end(self):
        for child in self.running.values():
            child.kill()
            await child.wait()


@pytest.fixture
async def silos(programs, redis_url, cluster_name, tmp_path):
    silos = Silos(programs, redis_url, cluster_name, f"sqlite:{tmp_path / 'carts.db'}")
    try:
        yield silos
    finally:
        await silos.end()


async def test_carts_in_four_languages_call_each_other_and_move_with_their_states(silos, redis_url, cluster_name):
    for language in LANGUAGES:
        await silos.start(language)
    async with quark.Client(membership=redis_url, cluster=cluster_name) as client:

        def cart(name):
            return client.actor("Cart", name, timeout=LIMIT)

        async def everywhere(languages):
            found = {}
            for name in CARTS:
                found.setdefault(await cart(name).where(), name)
            return found if set(found) == set(languages) else None

        async def until_everywhere(languages):
            for _ in range(int(LIMIT / 0.05)):
                found = await everywhere(languages)
                if found:
                    return found
                await asyncio.sleep(0.05)
            raise OutOfTime(f"the carts are not on {languages}")

        await until_everywhere(LANGUAGES)
        await asyncio.gather(*(cart(name).add("apple", 1) for name in CARTS for _ in range(20)))
        homes = await until_everywhere(LANGUAGES)
        for giver in homes.values():
            for taker in homes.values():
                if giver != taker:
                    assert await cart(giver).give(taker, "apple") > 0
            with pytest.raises(quark.HandlerFailedError, match="no pear left"):
                await cart(giver).take("pear")
            with pytest.raises(quark.InvalidArgumentError):
                await cart(giver).add("apple", "many")

        # Each silo stops while calls go on, and starts again. Its carts live in the other languages meanwhile.
        added = 0

        async def keep_adding():
            nonlocal added
            while True:
                await cart(CARTS[added % len(CARTS)]).add("plum", 1)
                added += 1

        adding = asyncio.ensure_future(keep_adding())
        for language in LANGUAGES:
            await silos.stop(language)
            await until_everywhere(set(LANGUAGES) - {language})
            await silos.start(language)
            await until_everywhere(LANGUAGES)
        assert not adding.done(), adding.result()
        adding.cancel()
        await asyncio.wait([adding])

        apples = [await cart(name).add("apple", 0) for name in CARTS]
        assert sum(apples) == 20 * len(CARTS)
        # The last call may have been cancelled after it had run.
        plums = sum([await cart(name).add("plum", 0) for name in CARTS])
        assert added <= plums <= added + 1 and added > 0
    for language in LANGUAGES:
        await silos.stop(language)


def sample(rng, depth=2):
    def text():
        return "".join(rng.choices('a,:{}]"\\\0\nö😀', k=rng.randrange(5)))

    return {
        "floats": [rng.random() * 10.0 ** rng.randrange(-320, 308) for _ in range(30)] + [-0.0, 1 / 7],
        "numbers": {str(rng.randrange(-(2**63), 2**63)): rng.getrandbits(64) for _ in range(20)},
        "texts": {text(): rng.choice([None, text()]) for _ in range(5)},
        "parts": [sample(rng, depth - 1) for _ in range(depth)],
        "data": b64encode(rng.randbytes(rng.randrange(30))).decode(),
    }


async def test_generated_values_and_unknown_fields_pass_through_every_language(silos, redis_url, cluster_name):
    rng = random.Random(50)
    held = {str(number): sample(rng) for number in range(10)}
    unknown = {"wei": 10**30 + 1, 'a"}': [{"b": ",:"}], "$quark": {"zones": {}}}
    store = quark._quark.Store(silos.arguments[-1], cluster_name)
    for name, value in held.items():
        store.save("Locker", name, None, "json", 1, "test", json.dumps({**unknown, **value}).encode())
    for language in ("cpp", "rust", "python", "cpp", "python", "rust", "cpp"):  # Each follows each other one.
        await silos.start(language)
        async with quark.Client(membership=redis_url, cluster=cluster_name) as client:
            for name, before in held.items():
                locker, held[name] = client.actor("Locker", name, timeout=LIMIT), sample(rng)
                assert await locker.touch() is None
                got = await (locker.swap(held[name]) if int(name) % 2 else locker.swap(sample=held[name]))
                data = b64encode(b64decode(before["data"]) + b"\xff").decode()
                assert got == {**before, "floats": [*before["floats"], 0.1], "data": data}, language
        await silos.stop(language)
        stored = json.loads(data_of(store.load("Locker", "0")[-1]))
        assert (stored["wei"], stored['a"}']) == (unknown["wei"], unknown['a"}']), language
        assert stored["data"] == held["0"]["data"], language


async def test_the_unknown_fields_of_nested_values_pass_through_every_language(silos, redis_url, cluster_name):
    empty = {"floats": [], "numbers": {}, "texts": {}, "parts": [], "data": ""}
    parts = [{**empty, "parts": [{**empty, "is_blocked": True}]}, {**empty, "data": "AA==", "note": "b"}]
    store = quark._quark.Store(silos.arguments[-1], cluster_name)
    store.save("Locker", "ann", None, "json", 1, "test", json.dumps({**empty, "parts": parts}).encode())
    for turns, language in enumerate(("cpp", "rust", "python", "cpp"), 1):
        await silos.start(language)
        async with quark.Client(membership=redis_url, cluster=cluster_name) as client:
            await client.actor("Locker", "ann", timeout=LIMIT).touch()
        await silos.stop(language)
        stored = json.loads(data_of(store.load("Locker", "ann")[-1]))
        assert (len(stored["floats"]), stored["parts"]) == (turns, parts), language
