"""The probe that README.md in this folder describes, in Python."""

import asyncio
import contextlib
import contextvars
import dataclasses
import itertools
import math
import pathlib
import sys
import threading
import time
import weakref
from datetime import datetime, timezone
from typing import Any, AsyncIterator, Iterator, List, Optional, Set, Tuple

import quark
from pydantic import JsonValue
from quark import blocking

NUMBERS = itertools.count(1)
#: What libraries keep for the current task, and for the current context.
OF_TASK: "weakref.WeakKeyDictionary[Any, str]" = weakref.WeakKeyDictionary()
OF_CONTEXT: "contextvars.ContextVar[str]" = contextvars.ContextVar("user")


@dataclasses.dataclass
class Tally:
    count: int = 0
    token: int = dataclasses.field(default_factory=lambda: next(NUMBERS))


class Declined(quark.ActorError):
    count: int


class BadPrice(quark.ActorError):
    price: float


class Fatal(Exception):
    pass


class Base(quark.Actor[Tally]):
    notes = quark.Log[int]()
    marks = quark.Map[Tuple[str, int], int]()
    trees = quark.Log[JsonValue]()

    @staticmethod
    def supervisor(actor_id: str) -> Any:
        return "Probe", "boss"

    def upgrade(self, schema: int, data: Any) -> Any:
        return {**data, "count": data["count"] * 1000}

    def tag(self, pairs: Optional[Set[Tuple[int, int]]], fee: float) -> int:
        self._do("add")
        return self.state.count

    def nan(self) -> float:
        self._do("add")
        return math.nan

    def shut(self) -> None:
        raise Declined(1)

    @quark.job
    def shut_job(self) -> None:
        raise Declined(1)

    def _activate(self) -> None:
        self._number = next(NUMBERS)
        if self.id == "eager":
            self.state.count += 10
            self._do("remind")
            self._do("note")

    def _deactivate(self, reason: str) -> None:
        if (self.id, reason) == ("noting", "failed"):
            self.state.count += 100

    def _do(self, word: str) -> None:
        if word == "add":
            self.state.count += 1
        elif word == "refuse":
            raise Declined(self.state.count)
        elif word == "variant":
            self._do("refuse")
        elif word == "refuse_nan":
            raise BadPrice(math.nan)
        elif word == "fatal":
            raise Fatal("broken")
        elif word == "later":
            if quark.current_request().attempt <= 3:
                raise quark.RetryLater(after=0.01)
        elif word.startswith("+"):
            with open(word[1:], "a") as file:
                file.write(str((quark.current_step() or quark.current_request()).attempt))
        elif word == "remind_nan":
            self.remind("nan", after=0)
        elif word == "shut":
            self.enqueue(self.shut).on_error(self._undo)
            self.enqueue(self.shut_job).on_error(self._undo)
        elif word == "decline":
            raise Declined(10)
        elif word == "time_job":
            self.set_timer("work", 1)
        elif word == "remind_job":
            self.remind("work", after=0, args=["turn add"])
        elif word.startswith("at="):
            self.remind("_tick", at=datetime.fromtimestamp(int(word[3:]) / 1000, timezone.utc))
        elif word.startswith("cron="):
            _, text, zone = word.replace(",", " ").split("=")
            self.remind("_tick", cron=text, zone=zone, name="dates")
        elif word == "outside":
            with contextlib.suppress(quark.InvalidArgumentError):
                quark.enqueue(self.silo.actor("Probe", "bob").run, "add")
        elif word == "fail":
            raise RuntimeError("broken")
        elif word in ("timer", "bad_timer"):
            self.set_timer("_tick" if word == "timer" else "_fail", 0.02)
        elif word == "post":
            self._send("send:bob", iter(["add"]))
        elif word == "note":
            self.marks["ü", self.notes.append(self.state.count)] = self.state.count
        elif word == "forget":
            del self.marks["ü", self.notes.start]
            self.notes.trim(self.notes.start + 1)
        elif word == "wipe":
            self.marks.clear()
        elif word == "remind":
            self.remind("_tick", after=0)
        else:
            {"deactivate": self.deactivate, "delete": self.delete, "cancel": self.cancel_jobs}[word]()

    def _send(self, word: str, words: Iterator[str]) -> None:
        kind, other = word.split(":")
        method = getattr(self.silo.actor("Probe", other), "run" if kind == "send" else "work")
        self.enqueue(method, " ".join(words)).on_error(self._undo)

    def _add_for_cause(self) -> None:
        cause = quark.current_request().cause
        assert cause is not None
        self.state.count += 100 * (cause.count if isinstance(cause, Declined) else 10)

    def _charge(self) -> Any:
        return self.silo.actor("Probe", "card", idempotency_key=quark.operation_id()).run("add")

    def _step(self, word: str) -> Any:
        kind, name, script = word.replace(",", " ").split("=", 2)
        if kind == "@race":
            return quark.race(name, self._step(f"@step=work={script}"), quark.until("stop", signal="event"))
        if kind == "@sleep":
            return quark.sleep(name, int(script) / 1000)
        if kind == "@until":
            return quark.until(name, lambda: self.state.count > 1 and self.state.count, int(script) / 1000)
        if kind in ("@signal", "@next"):
            return quark.until(name, timeout=int(script) / 1000, signal="event" if kind == "@next" else None)
        if kind in ("@new", "@skip", "@typed"):
            is_deployed = pathlib.Path(script).exists()
            if kind == "@typed":
                return quark.step(name, int, 1).returns(List[str] if is_deployed else int)
            wait_or_step = quark.step(name, int, 1) if is_deployed else quark.sleep(f"no {name}", 0)
            return wait_or_step.if_past("skip") if kind == "@skip" else wait_or_step
        if kind == "@task":
            return quark.step(name, second_attempt_plus.using(context={"more": "2"}), int(script)).retry(quark.Retry(attempts=2, pauses=(0.01, 0.01)))
        if kind == "@context":
            return quark.step(name, lambda: int(quark.current_job().context[name]))
        if kind == "@start":
            return quark.step(name, start_task, name, int(script))
        card = self.silo.actor(type(self), "card")
        twice = quark.Retry(attempts=2, pauses=(0.01, 0.01))
        if kind == "@late":
            return quark.step(name, return_late).retry(twice).timeout(0.05).undo(card.run, script)
        if kind in ("@all", "@first"):
            return quark.step(name, side_by_side, kind, card, *script.split()).retry(twice)
        if kind == "@undo":
            return quark.step(name, card.run, "add").limit(quark.Limit("probes", at_once=1)).undo(card.run, script)
        if kind == "@child":
            return quark.step(name, card.work, script)
        function = {"@step": self._attempt, "@turn": self.run, "@call": self.silo.actor("Probe", "card").run}[kind]
        return quark.step(name, function, script).retry(twice)


class Outcomes(List[str]):
    def add(self, value: Any) -> None:
        value = value.value if isinstance(value, quark.Winner) else value
        self.append(str(value[0] if isinstance(value, list) else value).lower().removesuffix(".0"))

    @contextlib.contextmanager
    def of_errors(self) -> Iterator[None]:
        try:
            yield
        except quark.StepFailed as failed:
            self.append(f"StepFailed({failed.step},{failed.exception_text})")
        except Declined as declined:
            self.append(f"Declined({declined.count})")
        except quark.InvalidArgumentError as error:
            self.append(error.message)


@quark.task
def answer_plus(number: int) -> int:
    raise NotImplementedError("the test runs it")


@quark.task
def second_attempt_plus(number: int) -> int:
    raise NotImplementedError("the test runs it")


def return_late() -> int:
    time.sleep(0.2)
    return quark.current_step().attempt


async def side_by_side(kind: str, card: Any, milliseconds: str, word: str) -> int:
    steps = [quark.sleep("nap", int(milliseconds) / 1000), quark.step("call", card.run, word)]
    tasks = list(map(asyncio.create_task, steps))
    if kind == "@first":
        winner = (await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED))[0].pop()
        winner.result()
        return tasks.index(winner)
    _, seen = await asyncio.gather(*tasks)
    if quark.current_step().attempt == 1:
        raise RuntimeError("broken")
    return seen[0]


def start_task(id: str, number: int) -> int:
    task = answer_plus.using(id=id, delay=0.1, priority=1, if_exists="skip")
    task = task.using(queue="probes", expires=3600, fairness_key="acme", context={"request": "7"})
    task = task.using(attempt_timeout=3600)
    if quark.last_job(task) is not None:
        return 0
    _, job = task.start(number), task.start(number)
    for _ in range(2):
        task.signal("answer", 2, idempotency_key="once")
    return job.result() if task.signal("answer", 0) else 0


def is_open(gate: str) -> bool:
    pathlib.Path(f"{gate}.reached").touch()
    return pathlib.Path(gate).exists()


class Async(Base):
    async def on_activate(self) -> None:
        self._activate()

    async def on_deactivate(self, reason: str) -> None:
        self._deactivate(reason)

    async def run(self, script: str) -> List[int]:
        await self._follow(iter(script.split()))
        return [self.state.count, self.state.token, self._number]

    @quark.interleaved
    async def beside(self, script: str) -> List[int]:
        seen = [self.state.count, self.state.token, 0]
        await self._follow(iter(script.split()))
        return seen

    async def read(self, script: str) -> List[Any]:
        await self._follow(iter(script.split()))
        return [await self.notes.last(3), await self.marks.items(limit=3, reverse=True), await self.marks.get(("ü", 1))]

    @quark.interleaved
    async def peek(self, script: str) -> List[Any]:
        return await self.read(script)

    async def parts(self, script: str) -> AsyncIterator[int]:
        for word in script.split():
            if word == "part":
                yield self.state.count
            else:
                await self._follow(iter([word]))

    async def keep(self, tree: JsonValue) -> List[JsonValue]:
        self.trees.append(tree)
        return await self.trees.last(1)

    async def local(self) -> Set[str]:
        OF_CONTEXT.set(OF_CONTEXT.get(self.id))
        return {OF_CONTEXT.get(), OF_TASK.setdefault(asyncio.current_task(), self.id)}

    async def on_child_failure(self, child: str, error: str) -> None:
        self._do("add")

    @quark.job
    async def work(self, script: str) -> float:
        await self._follow(iter(script.split()))
        return 1 if "@" in script else math.nan

    async def _undo(self) -> None:
        self._add_for_cause()

    async def _tick(self) -> None:
        self._do("add")

    async def _fail(self) -> None:
        await self.run("add fail")

    @quark.interleaved
    async def _attempt(self, script: str) -> int:
        await self._follow(iter(script.split()))
        return quark.current_step().attempt

    async def _follow(self, words: Iterator[str]) -> None:
        outcomes = Outcomes()
        for word in words:
            if word.startswith("@"):
                with outcomes.of_errors():
                    outcomes.add(await self._step(word))
            elif word.startswith(">"):
                pathlib.Path(word[1:]).write_text(" ".join(outcomes))
            elif word.startswith("/"):
                while not is_open(word):
                    await asyncio.sleep(0.005)
            elif word.startswith(("send:", "job:")):
                self._send(word, words)
            elif ":" in word:
                method, other = word.split(":")
                await getattr(self.silo.actor("Probe", other), method)(" ".join(words))
            elif word == "turn":
                async with self.turn():
                    await self._follow(words)
            elif word == "nest":
                await self._follow(iter(["turn", "turn"]))
            elif word == "spawn":
                async with self.turn():
                    task = asyncio.create_task(self._follow(words))
                await task
            elif word == "soon":
                self.remind("run", after=0, args=[" ".join(words)])
            elif word == "last":
                async with self.turn(last=True):
                    await self._follow(words)
                self._do("fail")
            elif word == "first":
                if (quark.current_step() or quark.current_request()).attempt > 1:
                    return
            elif word == "charge":
                await self._charge()
            elif word == "poke":
                await self.silo.actor("Probe", "card").run("add")
            elif word == "save":
                await self.save()
            else:
                self._do(word)


class Def(Base):
    def on_activate(self) -> None:
        self._activate()

    def on_deactivate(self, reason: str) -> None:
        self._deactivate(reason)

    def run(self, script: str) -> List[int]:
        self._follow(iter(script.split()))
        return [self.state.count, self.state.token, self._number]

    @quark.interleaved
    def beside(self, script: str) -> List[int]:
        seen = [self.state.count, self.state.token, 0]
        self._follow(iter(script.split()))
        return seen

    def read(self, script: str) -> List[Any]:
        self._follow(iter(script.split()))
        return [self.notes.blocking.last(3), self.marks.blocking.items(limit=3, reverse=True), self.marks.blocking.get(("ü", 1))]

    @quark.interleaved
    def peek(self, script: str) -> List[Any]:
        return self.read(script)

    def parts(self, script: str) -> Iterator[int]:
        for word in script.split():
            if word == "part":
                yield self.state.count
            else:
                self._follow(iter([word]))

    def keep(self, tree: JsonValue) -> List[JsonValue]:
        self.trees.append(tree)
        return self.trees.blocking.last(1)

    def local(self) -> Set[str]:
        OF_CONTEXT.set(OF_CONTEXT.get(self.id))
        return {OF_CONTEXT.get()}

    def on_child_failure(self, child: str, error: str) -> None:
        self._do("add")

    @quark.job
    def work(self, script: str) -> float:
        self._follow(iter(script.split()))
        return 1 if "@" in script else math.nan

    def _undo(self) -> None:
        self._add_for_cause()

    def _tick(self) -> None:
        self._do("add")

    def _fail(self) -> None:
        self.run("add fail")

    @quark.interleaved
    def _attempt(self, script: str) -> int:
        self._follow(iter(script.split()))
        return quark.current_step().attempt

    def _follow(self, words: Iterator[str]) -> None:
        outcomes = Outcomes()
        for word in words:
            if word.startswith("@"):
                with outcomes.of_errors():
                    outcomes.add(self._step(word).blocking())
            elif word.startswith(">"):
                pathlib.Path(word[1:]).write_text(" ".join(outcomes))
            elif word.startswith("/"):
                while not is_open(word):
                    time.sleep(0.005)
            elif word.startswith("?"):
                found = "error"
                with contextlib.suppress(quark.QuarkError):
                    found = "found" if self.notes.blocking.last(1) else "empty"
                pathlib.Path(word[1:]).write_text(found)
            elif word.startswith(("send:", "job:")):
                self._send(word, words)
            elif ":" in word:
                method, other = word.split(":")
                getattr(self.silo.actor("Probe", other), method)(" ".join(words))
            elif word == "turn":
                with self.turn():
                    self._follow(words)
            elif word == "nest":
                self._follow(iter(["turn", "turn"]))
            elif word == "spawn":
                with self.turn():
                    thread = threading.Thread(target=contextvars.copy_context().run, args=(self._follow, words))
                    thread.start()
                thread.join()
            elif word == "soon":
                self.remind("run", after=0, args=[" ".join(words)])
            elif word == "last":
                with self.turn(last=True):
                    self._follow(words)
                self._do("fail")
            elif word == "first":
                if (quark.current_step() or quark.current_request()).attempt > 1:
                    return
            elif word == "charge":
                self._charge()
            elif word == "poke":
                self.silo.actor("Probe", "card").run("add")
            elif word == "save":
                self.save()
            else:
                self._do(word)


@quark.external_task
def mourn(id: str, error: str) -> None: ...


@quark.external_task
def elsewhere() -> None: ...


class Declared(Async):
    type_name = "Probe"


def deal() -> Iterator[Any]:
    card = quark.ref(Declared, "card")

    def call_send_and_start() -> None:
        quark.ref(Declared, "card", idempotency_key=quark.current_job().id).run("add")
        quark.enqueue(quark.ref(Declared, "card", idempotency_key="message").run, "add")
        quark.start(quark.ref(Declared, "card", idempotency_key="start").work, "@turn=a=add")

    yield quark.step("rest", call_send_and_start)
    yield quark.step("pay", card.run, "add").undo(card.run, "add add")
    yield quark.step("child", card.work, "@turn=a=add")
    yield quark.step("ring", quark.ref("Bell", "door").ring, 1)


def follow_errand(script: str) -> Iterator[Any]:
    """Yields the steps to take, and None while it waits at a gate."""
    for word in script.split():
        if word.startswith("+"):
            with open(word[1:], "a") as file:
                file.write(str(quark.current_request().attempt))
        elif word == "fresh":
            if quark.current_job().was_interrupted:
                return
        elif word == "deal":
            yield from deal()
        elif word == "count":
            quark.current_job().report((quark.current_job().progress or 0) + 1)
        elif word == "start":
            if asyncio.iscoroutine(started := quark.start(elsewhere)):
                yield started
        elif word.startswith("result="):
            if asyncio.iscoroutine(result := quark.find_job(word[7:]).result()):
                yield result
        elif word.startswith("edit="):
            if pathlib.Path(word[5:]).exists():
                yield quark.step("new", int)
            yield quark.step("old", pathlib.Path(word[5:]).touch)
        elif word.startswith("/"):
            while not is_open(word):
                yield None
        else:
            raise Declined(1) if word == "refuse" else RuntimeError("broken")


def note_run(runs: str) -> Any:
    def note() -> None:
        with open(runs, "a") as file:
            file.write("1")

    return quark.step("note", note).limit(quark.Limit("notes", at_once=1))


def tasks(kind: str) -> List[Any]:
    async def errand(script: str) -> int:
        for step in follow_errand(script):
            await (asyncio.sleep(0.005) if step is None else step)
        return quark.current_request().attempt

    def def_errand(script: str) -> int:
        for step in follow_errand(script):
            time.sleep(0.005) if step is None else step.blocking()
        return quark.current_request().attempt

    async def swap(runs: str, data: bytes) -> Tuple[bytes, bytes, int]:
        await note_run(runs)
        return await quark.until("other").returns(bytes), data, len(data)

    def def_swap(runs: str, data: bytes) -> Tuple[bytes, bytes, int]:
        note_run(runs).blocking()
        return quark.until("other").returns(bytes).blocking(), data, len(data)

    async def relay() -> int:
        if number := await quark.until("next", signal="number").returns(int):
            await relay_task.using(id="line").astart()
        if number == 7:
            await quark.sleep("rest", 3600)
        return number

    def def_relay() -> int:
        if number := quark.until("next", signal="number").returns(int).blocking():
            relay_task.using(id="line").start()
        if number == 7:
            quark.sleep("rest", 3600).blocking()
        return number

    relay_task = quark.task(name="relay", retry=quark.Retry(attempts=1))(relay if kind == "async" else def_relay)

    def hurried() -> None:
        quark.sleep("nap", 3600).blocking()

    options = {"retry": quark.Retry(attempts=2, pauses=(0.01, 0.01)), "on_failure": mourn}
    limits = {"retry": options["retry"], "attempt_timeout": 1, "grace": 0.1}
    return [
        quark.task(name="limited", **limits)(errand if kind == "async" else def_errand),
        quark.task(name="fragile", if_interrupted="fail", **limits)(errand if kind == "async" else def_errand),
        quark.task(name="errand", **options)(errand if kind == "async" else def_errand),
        quark.task(name="swap")(swap if kind == "async" else def_swap),
        quark.task(timeout=0.1)(hurried),
        relay_task,
    ]


async def main() -> None:
    membership, storage, kind = sys.argv[1:]
    silos = {}
    while line := await asyncio.to_thread(sys.stdin.readline):
        command, silo_id, *rest = line.split()
        if command == "start":
            cluster, on_failure, timeout, save_every, schema, overlap, threads, attempts, first, longest, max_tasks = rest
            settings = {"type_name": "Probe", "on_failure": on_failure, "schema": int(schema), "overlap_saves": overlap == "1"}
            settings.update(turn_timeout=int(timeout) / 1000, silence_timeout=int(timeout) / 1000, threads=int(threads))
            try:
                if attempts != "-1":
                    settings["retry_policy"] = quark.Retry(attempts=int(attempts), pauses=(int(first) / 1000, int(longest) / 1000), never=Fatal)
            except quark.InvalidArgumentError as error:
                print("refused", error.message, flush=True)
                continue
            probe = type("Probe", (Async if kind == "async" else Def,), {**settings, "save_every": int(save_every) / 1000 or None})
            new = quark.Silo if kind == "async" else blocking.Silo
            of_tasks = {"tasks": tasks(kind), "max_tasks": int(max_tasks)} if int(max_tasks) else {}
            silos[silo_id] = new(silo_id, membership=membership, cluster=cluster, storage=storage, actors=[probe], **of_tasks)
        step = silos[silo_id].start if command == "start" else silos.pop(silo_id).stop
        await (step() if kind == "async" else asyncio.to_thread(step))
        print("done", flush=True)


asyncio.run(main())
