"""What the files of the table of behaviour share. Each scenario runs against the same actor in every language.

README.md describes that actor.
"""

import asyncio
import collections
import json
import subprocess
import traceback

import pytest

import quark
from quark._values.shapes import data_of
from support import LIMIT, until
from time_limits import OutOfTime, is_out_of_time

#: The `pytestmark` of each file of the table. Its first test may wait for the C++ compiler.
MARKS = [pytest.mark.one_python, pytest.mark.timeout(300)]

#: A timeout that ordinary turns do not reach, even on a loaded machine, in milliseconds.
SHORT = 3000

Seen = collections.namedtuple("Seen", "count token object")


class Declined(quark.ActorError):
    count: int


class Refused(Exception):
    """A silo does not start with these settings."""


class Host:
    """A process that starts and stops silos."""

    def __init__(self, name, command, folder):
        self.name, self.command, self.log = name, command, folder / f"{name}.log"
        with self.log.open("w") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True
            )

    async def tell(self, *words):
        print(*words, file=self.process.stdin, flush=True)
        answer = await asyncio.wait_for(asyncio.to_thread(self.process.stdout.readline), LIMIT)
        if answer.startswith("refused "):
            raise Refused(answer)
        assert answer == "done\n", self.log.read_text()[-2000:]


class Gate:
    """A word at which a script waits."""

    def __init__(self, path):
        self.path = path

    def __str__(self):
        return str(self.path)

    async def reached(self):
        await until("a script reaches its gate", self.path.with_suffix(".reached").exists)

    def open(self):
        self.path.touch()


class Runs:
    """A word at which a script writes down its attempt."""

    def __init__(self, path):
        self.path = path
        path.touch()

    def __str__(self):
        return f"+{self.path}"

    def take(self):
        attempts = self.path.read_text()
        self.path.write_text("")
        return attempts


class Outcomes:
    """A word at which a script writes down the outcomes of its steps."""

    def __init__(self, path):
        self.path = path
        path.touch()

    def __str__(self):
        return f">{self.path}"

    async def are(self, wanted):
        try:
            await until(f"a job has the outcomes {wanted}", lambda: self.path.read_text().strip() == wanted)
        except OutOfTime:
            so_far = self.path.read_text().split()
            assert so_far == wanted.split()[: len(so_far)]
            raise


class Stage:
    """The cluster of one scenario in one language."""

    def __init__(self, host, url, cluster, folder):
        self.host, self.url, self.cluster, self.silos = host, url, cluster, []
        self.client = quark.Client(membership=url, cluster=cluster)
        self.store = quark._quark.Store(url, cluster)
        self.gate = Gate(folder / host.name)
        self.runs = Runs(folder / f"{host.name}.runs")
        self.outcomes = Outcomes(folder / f"{host.name}.outcomes")

    async def start(
        self,
        name,
        on_failure="resume",
        timeout=60_000,
        save_every=0,
        schema=1,
        overlap_saves=0,
        threads=32,
        attempts=-1,
        pauses=(10, 20),
        max_tasks=0,
    ):
        await self.host.tell(
            "start",
            name,
            self.cluster,
            on_failure,
            timeout,
            save_every,
            schema,
            overlap_saves,
            threads,
            attempts,
            *pauses,
            max_tasks,
        )
        self.silos.append(name)

    async def stop(self, name):
        self.silos.remove(name)
        await self.host.tell("stop", name)

    async def call(self, method, script, who, key=None):
        return Seen(*await getattr(self.client.actor("Probe", who, timeout=LIMIT, idempotency_key=key), method)(script))

    async def run(self, script="", who="ann", key=None):
        return await self.call("run", script, who, key)

    async def beside(self, script="", who="ann"):
        return await self.call("beside", script, who)

    async def read(self, script="", who="ann", key=None):
        return await self.client.actor("Probe", who, timeout=LIMIT, idempotency_key=key).read(script)

    async def peek(self, script=""):
        return await self.client.actor("Probe", "ann", timeout=LIMIT).peek(script)

    def follow(self, **where):
        return self.client.actor("Probe", "ann", timeout=LIMIT).notes.follow(**where)

    async def fails(self, script, who="ann"):
        with pytest.raises(quark.HandlerFailedError, match="broken"):
            await self.run(script, who)

    async def held(self, call):
        """Begins a call, and returns it when it waits at the gate."""
        task = asyncio.ensure_future(call)
        await self.gate.reached()
        return task

    def stored(self, who="ann"):
        record = self.store.load("Probe", who)
        return record and json.loads(data_of(record[-1]))

    async def until_stored(self, least, who="ann"):
        await until(f"the count of {who} is {least}", lambda: (self.stored(who) or {"count": 0})["count"] >= least)

    async def reaches(self, count, who="ann"):
        await self.until_stored(count, who)
        assert self.stored(who)["count"] == count

    def reminders(self):
        """Returns the due time and the cron text for each name."""
        return {row[2]: (row[3], row[-2]) for row in self.store.reminders("Probe", None)}

    async def reminder_is_set_aside(self, who):
        await until(
            f"the reminder of {who} is set aside",
            lambda: any(row[1] == who and row[-1] for row in self.store.reminders("Probe", None)),
        )


async def play_in_every_language(play, settings, hosts, url, cluster, folder):
    problems = []

    async def play_in(host):
        stage = Stage(host, url, f"{cluster}-{host.name}", folder)
        try:
            await stage.start("a", **settings)
            async with stage.client:
                await asyncio.wait_for(play(stage), 2 * LIMIT)
        except (Exception, pytest.fail.Exception) as error:
            problems.append((is_out_of_time(error), f"---- {host.name}\n{traceback.format_exc()}"))
        finally:
            stage.gate.open()
            for name in list(stage.silos):
                await stage.stop(name)

    # A stop that fails must not hide the wrong result before it.
    stops = await asyncio.gather(*map(play_in, hosts), return_exceptions=True)
    problems += [(is_out_of_time(error), f"---- a stop\n{error!r}\n") for error in stops if error]
    report = "".join(text for _, text in problems)
    if not all(is_late for is_late, _ in problems):
        pytest.fail(report, pytrace=False)
    if problems:
        raise OutOfTime(report)


def scenario(**settings):
    """Makes a test of a function that takes a `Stage`, whose silo "a" has started with these settings.

    A function with several of these decorators is played once for each.
    """
    variant = pytest.param(settings, id="-".join(f"{name}={value}" for name, value in settings.items()) or "default")

    def decorate(function):
        play, variants = getattr(function, "scenario", (function, []))
        variants = [variant, *variants]

        @pytest.mark.parametrize("settings", variants)
        async def test(settings, hosts, server_url, cluster_name, tmp_path):
            await play_in_every_language(play, settings, hosts, server_url, cluster_name, tmp_path)

        test.scenario = (play, variants)
        test.__test__ = True  # So pytest collects it under any name.
        return test

    return decorate
