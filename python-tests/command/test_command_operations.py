"""The commands and the page after an outage: causes, actions on many jobs, pauses, erasures, and who may read what."""

import asyncio
import json
import re
import time
from collections import Counter

import pydantic
import pytest

import quark
from browser import Browser
from command_for_tests import CLUSTER, child, gossip, printed, run, wrong
from quark.admin import Admin
from support import LIMIT
from test_command_web import Shop, ask, click, copy_order, in_browser, sees, until

pytestmark = pytest.mark.one_python

TOKEN = "a-token-for-the-support-team"
#: What the provider answers, by the remainder of an order's number.
down = {}
ledger = Counter()


class Card(pydantic.BaseModel):
    holder: str
    number: pydantic.SecretStr


class Session(pydantic.BaseModel):
    ticket: pydantic.SecretStr


async def charge(order: str) -> None:
    ledger[order] += 1


async def ship(order: str) -> None:
    if error := down.get(int(order) % 3):
        raise ConnectionError(f"{error} for the order {order}")


class Bank(quark.Actor):
    async def refund(self, order: str) -> None:
        ledger[order] -= 1


class Order(quark.Actor):
    retry_policy = quark.Retry(attempts=1)

    @quark.job
    async def fulfil(self, customer: str) -> None:
        step = quark.step("charge", charge, self.id)
        await (step.undo(self.silo.actor(Bank, self.id[-1]).refund, self.id) if int(self.id) % 2 else step)
        await quark.step("ship", ship, self.id)


class Wallet(quark.Actor[list[Card]]):
    async def keep(self, card: Card) -> None:
        self.state.append(card)

    @quark.job
    async def pay(self, card: Card, pin: pydantic.SecretStr, amount: int) -> pydantic.SecretStr:
        def log_in() -> Session:
            return Session(ticket="hidden-ticket")

        await quark.step("log in", log_in)
        return pydantic.SecretStr("hidden-code")

    @quark.job
    async def hang(self) -> None:
        async def never_answers() -> None:
            await asyncio.Event().wait()

        await quark.step("ask", never_answers)


class Billing(quark.Actor):
    @quark.cron("* * * * * *")
    @quark.job
    async def settle(self) -> None:
        await quark.until("the file")


def silo_on(storage, actors=(Order, Bank, Wallet)):
    options = {"cluster": CLUSTER, "storage": storage, "actors": list(actors), "drain": 0}
    return quark.Silo("a", membership="gossip://127.0.0.1:0", **options)


@pytest.fixture
def storage(tmp_path):
    down.clear()
    ledger.clear()
    return f"sqlite:{tmp_path}/shop.db"


async def outage(silo, numbers):
    down.update({0: "status 503", 1: "status 429", 2: "no route"})
    for start in range(0, len(numbers), 500):
        starts = (quark.start(silo.actor(Order, str(n)).fulfil, f"customer-{n}") for n in numbers[start:][:500])
        jobs = await asyncio.gather(*starts)
        await asyncio.gather(*(job.result(LIMIT) for job in jobs), return_exceptions=True)
    await asyncio.to_thread(until, lambda: not any(ledger[str(number)] for number in numbers if number % 2))
    down.clear()
    return jobs


def command(storage):
    return lambda *words, by=printed, **more: asyncio.to_thread(by, *words, "--storage", storage, **more)


async def problems(silo, pattern):
    def found():
        report = json.loads(run("status", "--json", "--membership", gossip(silo)).stdout)
        return next((one for one in report["problems"] if re.search(pattern, one["text"])), None)

    return await asyncio.to_thread(until, found)


async def test_an_outage_is_mended_with_the_command(storage):
    quark_ = command(storage)
    async with silo_on(storage) as silo:
        await outage(silo, [3, 6, 9, 12, 15, 18, 1, 4, 7])
        jobs = await outage(silo, [2])
        assert "503" in (await problems(silo, "one of 10 .*commonest of several causes"))["text"]
        assert re.search(r'"Order/fulfil",error_type="HANDLER_FAILED"} 10\n', silo.metrics_text())
        first = (await quark_("jobs", "causes")).splitlines()[0]
        cause = "ConnectionError: status 503 for the order #"
        assert first == f"6 jobs, 3 of them with compensations sent: {cause}"
        assert (await quark_("jobs", "list", "--argument", "customer-2")).count("Order:") == 1

        unasked = await quark_("jobs", "retry", "Order", "--error", "503", by=run)
        assert (unasked.returncode, unasked.stdout) == (1, "the filter finds 6 jobs to retry\n")
        assert "--yes" in unasked.stderr
        done = await quark_("jobs", "retry", "Order", "--error", "503", "--since", "1h", "--rate", "100", "--yes")
        assert re.search(r"^3 retried\n3 skipped, such as Order:\d+:\w+: it has sent compensations", done, re.MULTILINE)
        assert "\n5 run again\n2 skipped" in await quark_("jobs", "run-again", "Order", "--yes")
        [other] = [
            json.loads(line)["id"] for line in (await quark_("jobs", "list", "--id", "4", "--json")).splitlines()
        ]
        assert await quark_("jobs", "retry", jobs[0].id, other) == "2 retried\n"
        assert await quark_("jobs", "retry", "Order", "--yes") == "the filter finds no job to retry\n"
        await asyncio.to_thread(until, lambda: list(ledger.values()) == [1] * 10)
        # The ledger does not show the retried ones, which were charged before. The pause must find them ended.
        await asyncio.gather(
            *[silo.job(one.id).result(LIMIT) async for one in silo.jobs(Order)], return_exceptions=True
        )

        assert await quark_("jobs", "pause", "Order") == "paused\n"
        await quark.start(silo.actor(Order, "20").fulfil, "ann")
        await problems(silo, "Order is paused, and 1 job waits")
        assert "Order" in await quark_("jobs", "paused") and "20" not in ledger
        assert await quark_("jobs", "resume", "Order") == "resumed\n"
        await asyncio.to_thread(until, lambda: ledger["20"])

        assert "this erases of Order/3: 2 jobs" in (await quark_("forget", "Order/3", by=run)).stdout
        assert await quark_("forget", "Order", "3", "--yes") == "erased of Order/3: 2 jobs, 1 key\n"
        assert "has nothing of Order/3" in (await quark_("forget", "Order/3", "--yes", by=run)).stdout
        assert "type='Oder': has no jobs" in (await quark_("jobs", "list", "Oder", by=run)).stderr
        assert "cluster='other': has no jobs" in (await quark_("jobs", "list", "--cluster", "other", by=run)).stderr
        for words, problem in [
            (["cancel"], "--all takes all jobs"),
            (["cancel", "Oder", "--yes"], "there are Order"),
            (["list", "--since", "2026-03-01T14:00"], "needs a time zone"),
            (["list", "--since", "yesterday"], "must be an age"),
            (["retry", other, "--status", "failed"], "either the ids of jobs or filters"),
            (["resume", "Order"], "is not paused"),
        ]:
            assert problem in await quark_("jobs", *words, by=wrong, code=2)


async def test_a_cron_that_skips_and_the_line_of_a_hanging_step_are_named(storage):
    async with silo_on(storage, [Billing, Wallet]) as silo:
        await quark.start(silo.actor(Wallet, "ann").hang)
        await problems(silo, r"the cron of Billing.settle is \d+ times? behind, because the job Billing:cron:")
        assert re.search(r"Billing +cron +settle .* behind", await command(storage)("schedules"))
        status = await asyncio.to_thread(printed, "status", "Wallet/ann", "--membership", gossip(silo))
        assert "in never_answers: await asyncio.Event().wait()" in status


def test_an_import_names_lines_that_are_too_deep_or_too_large(storage):
    def imported(*states, field="state"):
        lines = (
            f'{{"type":"Cart","id":"{n}","encoding":"json","schema":1,"{field}":{one}}}\n'
            for n, one in enumerate(states)
        )
        return run("state", "import", "--replace", "--storage", storage, input="".join(lines)).stderr

    assert re.search("line 2: .*nested too deeply.*1 imported", imported("1", "[" * 100_000 + "]" * 100_000))
    assert re.search("line 1 has 4,000,002 bytes.*max_state", imported(json.dumps("x" * 4_000_000)))
    assert len(imported("1", field="x" * 1_000_000)) < 500


def web(silo, storage, *words):
    return child("web", "--listen", "127.0.0.1:0", "--membership", gossip(silo), "--storage", storage, *words)


async def test_the_page_of_a_support_team_needs_its_token_changes_nothing_and_masks_secrets(storage):
    async with silo_on(storage) as silo:
        card, wallet = Card(holder="Ann", number="hidden-number"), silo.actor(Wallet, "ann")
        await wallet.keep(card)
        jobs = [await quark.start(wallet.pay, card, pydantic.SecretStr("hidden-pin"), 2**70)]
        jobs.append(await quark.start(wallet.pay, card, pin=pydantic.SecretStr("hidden-pin"), amount=2**70))
        await jobs[1].result(LIMIT)
        with web(silo, storage, "--token", TOKEN, "--read-only") as server:
            address = (await asyncio.to_thread(server.wait_for, r"http://(\S+)/#token="))[1]
            assert TOKEN not in server.text
            headers = {"X_Quark_Token": TOKEN, "Authorization": "Basic b3RoZXI="}
            paths = [*(f"/store/job?id={job.id}" for job in jobs), "/store/actor?type=Wallet&id=ann"]
            for path in [*paths, "/status?actor=Wallet/ann"]:
                assert (await asyncio.to_thread(ask, address, path))[0] == 401
                status, text, _ = await asyncio.to_thread(ask, address, path, **headers)
                assert status == 200 and "hidden-" not in text, text
                assert path not in paths or ("Ann" in text and "*****" in text)
                assert "job?" not in path or str(2**70) in text
            for value, count in [("Ann", 2), ("hidden-pin", 0), ("hidden-number", 0)]:
                assert json.loads(ask(address, f"/store/found?argument={value}", **headers)[1])["count"] == count
            assert ask(address, "/")[0] == 200
            assert ask(address, "/store/pause?subject=Wallet", "POST", **headers)[:2] == (
                403,
                "quark web runs with --read-only\n",
            )
    assert "16 to 256" in wrong("web", "--token", "short", code=2)


@in_browser
@pytest.mark.parametrize(("failed", "others"), [(60, 0), (10_000, 990_000)])
async def test_in_a_browser_failed_orders_are_understood_and_on_their_way_again(storage, tmp_path, failed, others):
    """Prints how long that takes."""
    async with silo_on(f"sqlite:{tmp_path}/first.db") as silo:
        await (await quark.start(silo.actor(Order, "1000000").fulfil, "ann")).result(LIMIT)
        await outage(silo, list(range(failed)))
    copy_order(tmp_path / "first.db", tmp_path / "shop.db", "1000000", [str(1_000_001 + n) for n in range(others)])
    async with Browser(tmp_path / "browser") as browser, silo_on(storage) as silo:
        with web(silo, storage) as server:
            shop, began = await asyncio.to_thread(Shop, silo, server), time.monotonic()
            tab = await browser.open(shop.link)
            await click(tab, "nav a", "Failures")
            for cause in ("status 503", "status 429", "no route"):
                await sees(tab, f"{cause} for the order #")
            (tmp_path / "failures.png").write_bytes(await tab.screenshot())
            print(f"\nthe causes are shown after {time.monotonic() - began:.1f} s")
            for button, found, done in [("Retry", failed, "retried"), ("Run again", failed // 2, "run again")]:
                await click(tab, "main button", f"{button} all")
                await click(tab, "#confirm", f"{button} {found:,}")
                await sees(tab, f"{failed // 2:,} of {found:,} jobs {done}\nfinished")
            await sees(tab, "no failures")
            print(f"{failed:,} of {failed + others:,} orders are on their way after {time.monotonic() - began:.1f} s")
            admin = Admin(storage, CLUSTER)
            for left in reversed(range(0, failed, 500)):  # the time limit is for progress, whatever the number
                await asyncio.to_thread(until, lambda left=left: admin.jobs(Order, status="open").count() <= left)
            print(f"all have ended after {time.monotonic() - began:.1f} s")
            assert Counter(ledger.values()) == {1: failed + 1} and admin.jobs(Order).causes() == []

            await tab.command("Page.navigate", url=f"http://{shop.address}/#token=wrong")
            await sees(tab, "The token of this link is wrong")
            await click(tab, "main td button", "Pause")
            await click(tab, "#confirm")
            await click(tab, "main button", "Resume")
            await click(tab, "#confirm", "Resume")
            await sees(tab, "It is resumed")
            await click(tab, "nav a", "Schedules")
            await sees(tab, "Limits in use")


def test_a_schedule_that_no_silo_runs_is_named_as_overdue(storage):
    actor = {"type": "Billing", "id": "cron", "encoding": "json"}
    reminder = {"reminder": "settle", "method": "settle", "arguments": [], "due_ms": 1, "every_ms": 86_400_000}
    lines = [json.dumps({**actor, **line}) for line in ({"schema": 1, "state": None}, reminder)]
    printed("state", "import", "--storage", storage, input="\n".join(lines))
    assert "is overdue" in printed("schedules", "--storage", storage)


async def test_the_server_of_the_page_pauses_and_resumes_a_schedule(storage):
    async with silo_on(storage, [Billing]) as silo:
        with web(silo, storage) as server:
            shop = await asyncio.to_thread(Shop, silo, server)
            await asyncio.to_thread(until, Admin(storage, CLUSTER).schedules)
            for change, is_paused in (("pause-schedule", True), ("resume-schedule", False)):
                answer = await asyncio.to_thread(shop.post, change, subject="Billing", id="cron", name="settle")
                assert answer[0] == 200, answer
                assert [one["is_paused"] for one in shop.get("schedules")["schedules"]] == [is_paused]


@in_browser
async def test_in_a_browser_a_schedule_is_paused_and_resumed(storage, tmp_path):
    async with Browser(tmp_path / "browser") as browser, silo_on(storage, [Billing]) as silo:
        with web(silo, storage) as server:
            tab = await browser.open((await asyncio.to_thread(Shop, silo, server)).link)
            await click(tab, "nav a", "Schedules")
            for button, is_paused in (("Pause", True), ("Resume", False)):
                await click(tab, "main td button", button)
                await click(tab, "#confirm", button)
                await sees(tab, "It is paused" if is_paused else "It is resumed")
                assert [one.is_paused for one in Admin(storage, CLUSTER).schedules()] == [is_paused]
