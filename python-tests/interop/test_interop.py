"""Silos in Python, C, C++ and Rust on one Redis. Each serves its own actor type and calls all the others."""

import asyncio
import itertools
import os
import shutil
import subprocess
import sys

import pytest
import quark
from machines import by_socket, elsewhere
from support import BUILT, LIMIT, ROOT, compiled, own_postgres
from time_limits import OutOfTime

pytestmark = pytest.mark.one_python

FOLDER = ROOT / "python-tests" / "interop"
LANGUAGES = ("Python", "C", "Cpp", "Rust")
PAIRS = tuple(itertools.product(LANGUAGES, LANGUAGES))


@pytest.fixture(scope="module")
def programs():
    """The command that starts the silo of each language. Compiles those in C and C++."""
    return {
        "Python": [sys.executable, "-W", "error", str(FOLDER / "silo.py")],
        "C": [str(compiled(FOLDER / "silo.c"))],
        "Cpp": [str(compiled(FOLDER / "silo.cpp"))],
        "Rust": [str(BUILT / "examples" / "interop_silo")],
    }


class Cluster:
    """One silo of each language, and a client that makes them call each other."""

    def __init__(self, client):
        self.client = client

    async def ask(self, actor_type, method, payload="", timeout=LIMIT):
        return (await self.client.call(actor_type, "1", method, payload.encode(), timeout=timeout)).decode()

    async def call(self, caller, callee, method, payload="", timeout_ms=20_000):
        """Makes the silo of one language call that of another, and returns the outcome that it reports."""
        return await self.ask(caller, "call", f"{callee} {method} {timeout_ms} {payload}")

    async def given_up(self, actor_type):
        return int((await self.ask(actor_type, "counts")).split()[1])

    async def until_given_up(self, actor_type, count):
        for _ in range(int(LIMIT / 0.002)):
            if await self.given_up(actor_type) >= count:
                return
            await asyncio.sleep(0.002)
        raise OutOfTime(f"{actor_type} did not notice in time that its caller gave up")


def certificates(folder, cluster_name):
    """Creates certificates with `quark certs`. Returns the files of each silo, and the TLS settings of the client."""

    def certs(*words):
        words = [*words, "--dir", str(folder), "--cluster", cluster_name]
        subprocess.run([sys.executable, "-m", "quark", "certs", *words], check=True, timeout=LIMIT, capture_output=True)

    certs("ca")
    certs("silo", *(f"silo-{language}" for language in LANGUAGES))
    certs("client", "tester")

    def files(name):
        return [str(folder / file) for file in ("ca.pem", f"{name}.pem", f"{name}.key")]

    return {language: files(f"silo-{language}") for language in LANGUAGES}, quark.Tls(*files("tester"))


@pytest.fixture
def pooled_url():
    if not shutil.which("pgbouncer", path=f"{os.defpath}:/usr/sbin"):
        pytest.skip("needs PgBouncer")
    with own_postgres("--pgbouncer") as url:
        yield url


@pytest.fixture
async def cluster(request, redis_url, cluster_name, programs, tmp_path):
    """Starts the silos. With the parameter "database" or "pgbouncer", each is on a machine of its own, and the membership is
    PostgreSQL. Any other than "plain" is the transport to use, with TLS.
    """
    children, url, way = [], redis_url, getattr(request, "param", "plain")
    shown, own = dict.fromkeys(LANGUAGES, []), None
    transport = "http2"
    if way == "database":
        url = by_socket(request.getfixturevalue("postgres_url"))
    elif way == "pgbouncer":
        url = request.getfixturevalue("pooled_url")
    elif way != "plain":
        transport = way
        shown, own = certificates(tmp_path, cluster_name)
        shown = {language: [*files, transport] for language, files in shown.items()}
    for language in LANGUAGES:
        command = [*programs[language], f"silo-{language}", url, cluster_name, language, *shown[language]]
        if url != redis_url:
            command = [*elsewhere(url), *command]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        children.append(await asyncio.create_subprocess_exec(*command, **pipes))
    try:
        for child in children:
            assert await asyncio.wait_for(child.stdout.readline(), 30) == b"ready\n"
        async with quark.Client(membership=url, cluster=cluster_name, tls=own, transport=transport) as client:
            cluster = Cluster(client)
            for caller, callee in PAIRS:  # Waits until every silo sees every other.
                for _ in range(int(LIMIT / 0.01)):
                    if not (await cluster.call(caller, callee, "echo")).startswith("NO_SILO"):
                        break
                    await asyncio.sleep(0.01)
            yield cluster
        for child in children:
            child.stdin.close()
            assert await asyncio.wait_for(child.wait(), 20) == 0
    finally:
        for child in children:
            if child.returncode is None:
                child.kill()
                await child.wait()


@pytest.mark.parametrize("cluster", ["plain", "http2", "http3", "database", "pgbouncer"], indirect=True)
async def test_every_language_calls_every_other(cluster):
    for caller, callee in PAIRS:
        assert await cluster.call(caller, callee, "echo", "grüße") == "OK grüße", (caller, callee)
        large = await cluster.call(caller, callee, "echo", "#100000")
        assert len(large) == 100_003 and large.startswith("OK "), (caller, callee)


async def test_errors_pass_between_all_languages(cluster):
    for caller, callee in PAIRS:
        failed = await cluster.call(caller, callee, "fail", "as asked")
        assert failed.startswith("HANDLER_FAILED yes ") and failed.endswith("as asked"), (caller, callee, failed)
        large = await cluster.call(caller, callee, "echo", "#5000000")
        assert large.startswith("PAYLOAD_TOO_LARGE no ") and "5000000" in large, (caller, callee, large)
    for caller in LANGUAGES:
        assert (await cluster.call(caller, "Cobol", "echo")).startswith("NO_SILO no "), caller


async def test_codes_and_metadata_pass_between_all_languages_and_no_further(cluster):
    for caller, callee in PAIRS:
        assert await cluster.ask(caller, "denied", callee) == "5 grüße", (caller, callee)
        with pytest.raises(quark.HandlerFailedError) as uncaught:
            await cluster.client.call(caller, "1", "denied", callee.encode(), metadata={"why": "secret"})
        assert (uncaught.value.handler_code, uncaught.value.message) == (None, "nothing"), (caller, callee)


async def test_deadlines_pass_between_all_languages(cluster):
    for caller, callee in PAIRS:
        before = await cluster.given_up(callee)
        late = await cluster.call(caller, callee, "wait", timeout_ms=150)
        assert late.startswith("TIMEOUT unknown "), (caller, callee, late)
        await cluster.until_given_up(callee, before + 1)
        # A call made by a handler has no more time than its request.
        left = await cluster.ask(caller, "call", f"{callee} left 60000 ", timeout=10.0)
        assert left.startswith("OK ") and 0 < int(left[3:]) <= 10_000, (caller, callee, left)


@pytest.mark.parametrize("cluster", ["plain", "database"], indirect=True)
async def test_cancellation_passes_between_all_languages(cluster):
    for caller, callee in PAIRS:
        before = await cluster.given_up(callee)
        ended = await cluster.ask(caller, "cancel", callee)
        assert ended.startswith("CANCELLED unknown "), (caller, callee, ended)
        await cluster.until_given_up(callee, before + 1)


@pytest.mark.parametrize("cluster", ["plain", "http3"], indirect=True)
async def test_parts_pass_between_all_languages(cluster):
    numbers = " ".join(map(str, range(1000)))
    for caller, callee in PAIRS:
        before = await cluster.given_up(callee)
        assert await cluster.ask(caller, "read", f"{callee} 1000 2000") == numbers, (caller, callee)
        assert await cluster.ask(caller, "read", f"{callee} 0 10") == "", (caller, callee)
        assert await cluster.ask(caller, "read", f"{callee} 100000000 3") == "0 1 2", (caller, callee)
        await cluster.until_given_up(callee, before + 1)


async def test_requests_pass_through_all_languages_and_back(cluster):
    for route in itertools.permutations(LANGUAGES):
        first, *rest = route
        assert await cluster.ask(first, "relay", " ".join(rest)) == ">".join(route)
        # On the way back, each silo calls one that is waiting for its reply.
        there_and_back = [*route, *reversed(route)]
        assert await cluster.ask(first, "relay", " ".join(there_and_back[1:])) == ">".join(there_and_back)
    with pytest.raises(quark.HandlerFailedError, match="Cobol"):
        await cluster.ask("C", "relay", "Python Rust Cpp Cobol")
