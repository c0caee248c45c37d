"""`quark web` beside a running silo: what it reads from the store, what it changes, and who may ask it to."""

import asyncio
import contextlib
import http.client
import json
import os
import pathlib
import os
import shutil
import signal
import sqlite3
import subprocess
import threading
import time
from collections import Counter
from typing import Any, Callable, Dict, Iterator, List, Tuple
from urllib.parse import quote, urlencode

import pytest

import quark
from browser import Browser, Tab
from command_for_tests import CLUSTER, Child, child, gossip, wrong
from support import LIMIT
from time_limits import keep_waiting

pytestmark = pytest.mark.one_python

#: The ids of the actors whose work fails.
broken = set()
#: Counts the runs of steps, by order and step.
runs = Counter()
released = threading.Event()
#: Reverses the rest of a line.
REVERSE = "\u202e"


class Closed(quark.ActorError):
    pass


class Stock(quark.Actor[int]):
    lines = quark.Log[str]()
    prices = quark.Map[str, int]()

    def add(self, count: int) -> None:
        self.state += count

    def note(self, texts: List[str]) -> None:
        for price, text in enumerate(texts):
            self.lines.append(text)
            self.prices[text] = price

    def order(self, to: str, counts: List[int]) -> None:
        for count in counts:
            self.enqueue(self.silo.actor(Stock, to).book, count)

    def book(self, count: int) -> None:
        if self.id in broken:
            raise Closed if count < 0 else quark.RetryLater(3600)
        self.state += count

    def count(self) -> int:
        return self.state


class Parcel(quark.Actor):
    @quark.job
    def pack(self) -> str:
        return "box"


class Order(quark.Actor[bool]):
    retry_policy = quark.Retry(attempts=2, pauses=(0.01, 0.01))

    @quark.job
    def fulfil(self, item: str) -> str:
        quark.step("reserve", self._run, "reserve", item).blocking()
        quark.step("pack", self.silo.actor(Parcel, self.id).pack).blocking()
        return quark.step("charge", self._run, "charge", item).blocking()

    @quark.job
    def wait(self) -> None:
        stock = self.silo.actor(Stock, self.id)
        quark.step("reserve", stock.add, -1).undo(stock.add, 1).blocking()
        quark.sleep("cooling off", 3600).blocking()

    @quark.job
    def doze(self) -> None:
        quark.sleep("night", 3600).blocking()

    @quark.job
    def hang(self) -> None:
        def wait() -> None:
            released.wait()

        quark.step("for ever", wait).blocking()

    @quark.job
    def nothing(self) -> None:
        pass

    @quark.interleaved
    def _run(self, step: str, item: str) -> str:
        runs[self.id, step] += 1
        if step == "charge" and self.id in broken:
            raise ValueError(f"no price for {item}")
        return f"{step}d {item}"


class Shipment(quark.Actor):
    keep_keys = 0.001

    @quark.job
    def ship(self) -> None:
        self.silo.actor(Stock, "parcels", idempotency_key=self.id).count()
        if self.id in broken:
            raise Closed


def until(found: Callable[[], Any]) -> Any:
    end = time.monotonic() + LIMIT
    while not (result := found()):
        keep_waiting(end, "the condition holds")
        time.sleep(0.02)
    return result


def ask(address: str, path: str, method: str = "GET", **headers: str) -> Tuple[int, str, Any]:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=LIMIT)) as server:
        server.request(method, path, headers={name.replace("_", "-"): value for name, value in headers.items()})
        answer = server.getresponse()
        return answer.status, answer.read().decode(), answer.headers


class Shop:
    """A silo, and `quark web` on its store."""

    def __init__(self, silo: quark.blocking.Silo, web: Child) -> None:
        self.silo, self.web = silo, web
        self.link, self.address, self.token = web.wait_for(r"(http://(\S+)/#token=(\S+))\n").groups()

    def get(self, view: str, **parameters: Any) -> Dict[str, Any]:
        status, text, _ = ask(self.address, f"/store/{view}?{urlencode(parameters)}", X_Quark_Token=self.token)
        assert status == 200, text
        return json.loads(text)

    def post(self, change: str, **parameters: Any) -> Tuple[int, str]:
        return ask(self.address, f"/store/{change}?{urlencode(parameters)}", "POST", Authorization=f"Bearer {self.token}")[:2]

    def pages(self, view: str, place: str, **parameters: Any) -> List[Dict[str, Any]]:
        found = [self.get(view, **parameters)]
        while found[-1]["next"]:
            found.append(self.get(view, **parameters, **{place: found[-1]["next"]}))
        return found

    def messages(self, stock: str, **parameters: Any) -> List[Dict[str, Any]]:
        queues = self.get("messages", **{"type": "Stock", "id": stock, "whole": 1, **parameters})["queues"]
        return [message for queue in queues for message in queue["messages"]]

    def failed_order(self, name: str, item: str = "tea") -> Any:
        broken.add(name)
        job = quark.start(self.silo.actor(Order, name).fulfil, item)
        with pytest.raises(quark.JobFailed):
            job.result(LIMIT)
        return job


@contextlib.contextmanager
def shop_on(storage: str) -> Iterator[Shop]:
    options: Dict[str, Any] = {"cluster": CLUSTER, "storage": storage, "actors": [Stock, Parcel, Order, Shipment], "http": "127.0.0.1:0"}
    with quark.blocking.Silo("a", membership="gossip://127.0.0.1:0", **options) as silo:
        with child("web", "--listen", "127.0.0.1:0", "--membership", gossip(silo), "--storage", storage) as web:
            yield Shop(silo, web)
            assert web.end(signal.SIGINT) == 130
            assert "Traceback" not in web.complaints()


@pytest.fixture(scope="module")
def shop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Shop]:
    with shop_on(f"sqlite:{tmp_path_factory.mktemp('web')}/shop.db") as started:
        yield started


# Jobs


@pytest.mark.parametrize("kind", ["sqlite", "redis", "postgres"])
def test_jobs_are_listed_by_type_status_time_and_id_in_pages_and_dismissed(request: pytest.FixtureRequest, kind: str) -> None:
    with contextlib.ExitStack() as stack:
        shop = request.getfixturevalue("shop") if kind == "sqlite" else stack.enter_context(shop_on(request.getfixturevalue(f"{kind}_url")))
        done = [quark.start(shop.silo.actor(Order, f"list-{number}").nothing) for number in range(55)]
        for job in done:
            job.result(LIMIT)
        failed = shop.failed_order("list-failed")
        alone, first, behind = (quark.start(shop.silo.actor(Order, f"list-{name}").doze) for name in ("alone", "two", "two"))
        expected = {"done": 55, "failed": 1, "problem": 1, "waiting": 2, "queued": 1}
        until(lambda: +Counter(shop.get("jobs", type="Order", id="list-")["counts"]) == expected)

        def ids(**parameters: Any) -> List[str]:
            return [job["id"] for page in shop.pages("jobs", "before", **{"type": "Order", "id": "list-", **parameters}) for job in page["jobs"]]

        pages = shop.pages("jobs", "before", type="Order", id="list-", status="done")
        assert [len(page["jobs"]) for page in pages] == [50, 5]
        assert sorted(ids(status="done")) == sorted(job.id for job in done)
        assert ids(status="failed") == ids(status="problem") == [failed.id]
        assert ({*ids(status="waiting")}, ids(status="queued")) == ({alone.id, first.id}, [behind.id])
        assert {*ids()[:4]} == {failed.id, alone.id, first.id, behind.id}, "the newest come first"
        assert (len(ids(id="list-5")), ids(id="list-5", whole=1)) == (6, [done[5].id])
        # The types come from the counts, which are kept for a moment.
        until(lambda: [job.split(":")[0] for job in ids(type="", id="list-failed")] == ["Order", "Parcel"])
        between = round(1000 * failed.info().sent.timestamp()) + 1
        assert (len(ids(to=between)), len(ids(**{"from": between}))) == (55, 4)

        assert [shop.post("dismiss-job", id=job.id)[0] for job in (failed, failed, done[0], alone)] == [200, 400, 400, 400]
        until(lambda: (ids(status="failed"), ids(status="problem")) == ([failed.id], []))
        broken.remove("list-failed")
        assert shop.post("retry-job", id=failed.id)[0] == 200
        until(lambda: failed.status() == "done")


def test_a_search_for_a_whole_id_does_not_wait_for_the_next_pass(shop: Shop) -> None:
    quark.start(shop.silo.actor(Order, "fresh").nothing).result(LIMIT)
    until(lambda: "Order" in shop.get("totals")["types"])
    for name in ("fresh-1", "fresh-2"):
        job = quark.start(shop.silo.actor(Order, name).nothing)
        job.result(LIMIT)
        assert [found["id"] for found in shop.get("jobs", id=name, whole=1)["jobs"]] == [job.id]


def test_a_failed_job_tells_its_story_and_goes_on_after_a_retry(shop: Shop) -> None:
    job = shop.failed_order("story")
    story = shop.get("job", id=job.id)
    assert (story["status"], story["arguments"], story["obstacle"]) == ("failed", '["tea"]', None)
    reserve, pack, charge = story["steps"]
    assert (reserve["result"], pack["result"]) == ('"reserved tea"', '"box"')
    assert (charge["status"], charge["attempts"]) == ("failed", 1) and "no price for tea" in charge["error"]
    assert reserve["ended"] <= charge["first_failure"] <= charge["ended"]
    assert shop.get("job", id=pack["child"])["parent"] == job.id

    broken.remove("story")
    assert shop.post("retry-job", id=job.id)[0] == 200
    until(lambda: job.status() == "done")
    story = shop.get("job", id=job.id)
    assert (story["result"], story["arguments"], runs["story", "reserve"]) == ('"charged tea"', '["tea"]', 1)
    shop.web.wait_for(f"retried the job {job.id}$")
    for change, reason in (("retry-job", "only a job that has failed"), ("cancel-job", "has ended already, as done")):
        status, text = shop.post(change, id=job.id)
        assert status == 400 and reason in text


def test_spaces_around_a_job_or_a_type_are_dropped_and_the_log_names_a_filter(shop: Shop) -> None:
    job = shop.failed_order("spaced", "private")
    assert shop.get("job", id=f" {job.id} ")["id"] == job.id
    assert shop.get("found", type=" Order ", method="fulfil ", id="spaced")["count"] == 1
    assert shop.post("act", action="dismiss", type="Order", id="spaced", argument="private")[0] == 200
    shop.web.wait_for(r"dismiss: 1 of 1 jobs with type='Order', id='spaced', an argument$")


def test_a_cancelled_job_shows_its_wait_and_its_undo(shop: Shop) -> None:
    job = quark.start(shop.silo.actor(Order, "undo").wait)
    until(lambda: len(job.steps()) == 2)
    reserve, wait = shop.get("job", id=job.id)["steps"]
    assert (reserve["undo"], reserve["is_wait"], wait["status"], wait["is_wait"]) == (["Stock", "undo", "add"], False, "waiting", True)
    assert shop.post("cancel-job", id=job.id)[0] == 200
    until(lambda: job.status() == "cancelled")
    assert [step["status"] for step in shop.get("job", id=job.id)["steps"]] == ["undo_sent", "cancelled"]


# Messages and actors


def test_messages_come_in_pages_with_arguments_and_are_counted_over_time(shop: Shop) -> None:
    broken.add("long")
    shop.silo.actor(Stock, "sender").order("long", [2**70 + number for number in range(60)])
    front = until(lambda: [found for found in [shop.messages("long")] if found and found[0]["attempts"]])[0]
    assert len(front) == 10 and (front[0]["method"], front[0]["sender"]) == ("book", "Stock/sender")
    assert "RetryLater" in front[0]["error"] and front[0]["due"] > time.time()
    pages = shop.pages("queue", "after", type="Stock", id="long", queue="Stock/sender")
    assert [len(page["messages"]) for page in pages] == [50, 10]
    assert [message["arguments"] for page in pages for message in page["messages"]] == [f"[{2**70 + number}]" for number in range(60)]
    until(lambda: any(counts.get("messages", 0) >= 60 for _, counts in shop.get("totals", type="Stock")["course"]))
    assert not any(counts.get("messages") for _, counts in shop.get("totals", type="Parcel")["course"])


def test_the_queues_of_many_actors_come_in_pages(shop: Shop) -> None:
    names = [f"many-{number}" for number in range(53)]
    broken.update(names)
    for name in names:
        quark.enqueue(shop.silo.actor(Stock, name).book, -1)

    def pages(status: str) -> List[List[str]]:
        return [[queue["id"] for queue in page["queues"]] for page in shop.pages("messages", "after", id="many-", status=status)]

    until(lambda: [len(page) for page in pages("aside")] == [50, 3])
    assert sorted(sum(pages("aside"), [])) == sorted(names) and pages("waiting") == [[]]


def test_a_message_is_retried_or_dropped(shop: Shop) -> None:
    broken.add("aside")
    shop.silo.actor(Stock, "sender").order("aside", [-1, -10])
    until(lambda: len(shop.messages("aside", status="aside")) == 2)
    first, second = ({"type": "Stock", "id": "aside", "message": message["message"]} for message in shop.messages("aside"))
    broken.remove("aside")
    assert (shop.post("drop-message", **first)[0], shop.post("retry-message", **second)[0]) == (200, 200)
    until(lambda: not shop.messages("aside"))
    assert shop.silo.actor(Stock, "aside").count() == -10
    status, text = shop.post("drop-message", **first)
    assert status == 400 and "no such message" in text


def test_a_job_that_is_older_than_its_keys_needs_force(shop: Shop) -> None:
    broken.add("old")
    quark.enqueue(shop.silo.actor(Shipment, "old").ship)
    [message] = until(lambda: shop.messages("old", type="Shipment"))
    broken.remove("old")
    named = {"type": "Shipment", "id": "old", "message": message["message"]}
    assert (shop.post("retry-message", **named)[0], shop.post("retry-message", **named, force=1)[0]) == (409, 200)


def test_an_actor_shows_its_last_write_and_its_logs_and_maps_in_pages(shop: Shop) -> None:
    texts, before = [f"line {number:02}" for number in range(70)], time.time()
    shop.silo.actor(Stock, "notes").note(texts)
    actor = shop.get("actor", type="Stock", id="notes")
    assert actor["record"]["silo"] == "a" and actor["record"]["written"] >= before - 1
    assert {one["name"]: one["positions"] for one in actor["collections"]} == {"lines": [0, 70], "prices": None}
    log, prices = ([page["items"] for page in shop.pages("collection", "after", type="Stock", id="notes", name=name)] for name in ("lines", "prices"))
    assert [len(page) for page in log + prices] == [50, 20, 50, 20]
    assert sum(log, []) == [[str(position), f'"{text}"'] for position, text in enumerate(texts)][::-1]
    assert sum(prices, []) == [[f'"{text}"', str(price)] for price, text in enumerate(texts)]
    assert shop.get("actor", type="Stock", id="nobody") == {"record": None, "collections": []}


@pytest.mark.parametrize(
    "path, named",
    [
        ("jobs?status=lost", "status="),
        ("jobs?from=-1", "from='-1'"),
        ("jobs?before=[1]", "before='[1]'"),
        (f"jobs?before=[{10**30},%22%22]", "before="),
        ("job?id=7", "is no id of a job"),
        (f"job?id=Order:7:{'0' * 32}", "no such job"),
        ("messages?status=done", "status='done'"),
        ("queue?type=Stock", "id=''"),
        ("collection?type=Stock&id=nobody&name=lines", "name='lines'"),
    ],
)
def test_a_wrong_parameter_is_named(shop: Shop, path: str, named: str) -> None:
    status, text, _ = ask(shop.address, f"/store/{path}", X_Quark_Token=shop.token)
    assert status == 400 and named in text, text


# Access


def test_nothing_changes_without_the_token_or_from_another_site(shop: Shop) -> None:
    job, token = shop.failed_order("guarded"), f"Bearer {shop.token}"
    path, own = f"/store/retry-job?id={quote(job.id)}", f"http://{shop.address}"
    for expected, method, headers in [
        (401, "POST", {}),
        (401, "POST", {"Authorization": "Bearer "}),
        (401, "POST", {"Authorization": token[:-1] + "é"}),
        (401, "POST", {"Cookie": f"token={shop.token}", "Origin": own}),
        (403, "POST", {"Authorization": token, "Origin": "http://127.0.0.1:1"}),
        (403, "POST", {"Authorization": token, "Origin": "null"}),
        (403, "POST", {"Authorization": token, "Sec_Fetch_Site": "same-site"}),
        (404, "GET", {"Authorization": token}),
        (501, "OPTIONS", {"Origin": "http://127.0.0.1:1", "Access_Control_Request_Headers": "authorization"}),
    ]:
        status, _, answered = ask(shop.address, path, method, **headers)
        assert status == expected and "Access-Control-Allow-Origin" not in answered, headers
    _, page, headers = ask(shop.address, "/")
    assert shop.token not in page and "frame-ancestors 'none'" in headers["Content-Security-Policy"]
    assert job.status() == "failed" and job.id not in shop.web.text
    assert ask(shop.address, path, "POST", Authorization=token, Origin=own)[0] == 200


def test_nobody_reads_values_without_the_token(shop: Shop) -> None:
    shop.silo.actor(Stock, "secret").add(4711)
    store, live, token = "/store/actor?type=Stock&id=secret", "/status?actor=Stock/secret", f"Bearer {shop.token}"

    def sees(path: str, **headers: str) -> bool:
        return '"4711"' in ask(shop.address, path, **headers)[1]

    for path in (store, live):
        assert ask(shop.address, path)[0] == 401 and not sees(path) and not sees(path, Host="localhost:1")
        assert sees(path, Host="proxy.test", X_Forwarded_For="192.0.2.1", Authorization=token)
    assert ask(shop.address, "/", Host="proxy.test")[0] == 200
    assert not sees(store, Sec_Fetch_Site="cross-site", Authorization=token)


def test_the_inner_server_of_the_page_needs_the_token_too(shop: Shop) -> None:
    process = pathlib.Path("/proc", str(shop.web.process.pid))
    files = {os.path.realpath(file).rpartition("/")[2] for file in (process / "fd").iterdir()}
    rows = [line.split() for line in (process / "net/tcp").read_text().splitlines()]
    listening = {f"127.0.0.1:{int(row[1][-4:], 16)}" for row in rows if row[3] == "0A" and f"socket:[{row[9]}]" in files}
    [inner] = listening - {shop.address}
    for token, status in [("", 401), (shop.token[:-1], 401), (shop.token[::-1], 401), (shop.token, 200)]:
        assert ask(inner, "/status", X_Quark_Token=token)[0] == status


def test_the_server_of_a_silo_changes_nothing(shop: Shop) -> None:
    job, address = shop.failed_order("read-only"), shop.silo.http_endpoint
    assert ask(address, f"/store/retry-job?id={quote(job.id)}", "POST", Authorization=f"Bearer {shop.token}")[0] == 405
    assert ask(address, "/store/jobs")[0] == 404
    assert "retry-job" not in ask(address, "/")[1] and "retry-job" in ask(shop.address, "/")[1]


def test_without_a_store_the_cluster_is_shown_and_the_reason_is_named(shop: Shop) -> None:
    with child("web", "--listen", "127.0.0.1:0", "--membership", gossip(shop.silo)) as web:
        address, token = web.wait_for(r"http://(\S+)/#token=(\S+)\njobs and messages are not shown: --storage URL is missing").groups()
        assert [ask(address, path)[0] for path in ("/", "/livez", "/metrics", "/store/jobs")] == [200, 200, 200, 401]
        assert ask(address, "/store/jobs", X_Quark_Token=token)[0] == 404


def test_wrong_options_are_named(shop: Shop, tmp_path) -> None:
    cluster = ("--membership", gossip(shop.silo))
    assert "--listen '9465': must be HOST:PORT" in wrong("web", "--listen", "9465", *cluster, code=2)
    assert "already in use" in wrong("web", "--listen", shop.address, *cluster)
    assert "there is no file" in wrong("web", "--listen", "127.0.0.1:0", "--storage", f"sqlite:{tmp_path}/none.db", *cluster, code=2)


# In a browser


def in_browser(test: Any) -> Any:
    test = pytest.mark.skipif(not os.environ.get("QUARK_TEST_DEEP"), reason="only with --deep")(pytest.mark.timeout(600)(test))
    return pytest.mark.skipif(not shutil.which("chromium"), reason="chromium is not installed")(test)


async def click(tab: Tab, selector: str, text: str = "") -> None:
    """Clicks on the first such element that is shown and has the text, once the chosen view is drawn."""
    found = f"[...document.querySelectorAll({selector!r})].find(one => one.checkVisibility() && one.textContent.includes({json.dumps(text)}))"
    await tab.until(f"drawnAddress === location.hash && [{found}].some(one => one && (one.focus(), one.click(), true))")


async def sees(tab: Tab, text: str) -> None:
    await tab.until(f"document.body.innerText.includes({json.dumps(text)})")


@in_browser
async def test_in_a_browser_a_failed_order_is_found_understood_and_continued(shop: Shop, tmp_path) -> None:
    job = await asyncio.to_thread(shop.failed_order, "4711")
    async with Browser(tmp_path) as browser:
        tab = await browser.open(shop.link)
        assert shop.token not in await tab.value("location.href")
        await tab.enter("4711")
        await click(tab, "main a", "Order/4711")
        await tab.until("document.querySelector('#timeline')?.innerText.includes('no price for tea')")
        shared = await tab.value("location.href")
        await click(tab, "main button", "Retry")
        await click(tab, "dialog button", "Back")
        assert job.id not in shop.web.text
        broken.remove("4711")

        await tab.value("localStorage.clear()")
        tab = await browser.open(shared)
        for token in ("wrong", shop.token):
            await click(tab, "dialog input")
            await tab.command("Input.insertText", text=token)
            await click(tab, "#confirm")
            await sees(tab, "is not the token" if token == "wrong" else "no price for tea")
        await click(tab, "main button", "Retry")
        await click(tab, "#confirm")
        await sees(tab, '"charged tea"')
        await tab.until("document.querySelector('main .status').textContent == 'done'")
        assert runs["4711", "reserve"] == 1


@in_browser
async def test_in_a_browser_a_search_drops_spaces_and_the_token_of_a_proxy_is_enough(shop: Shop, tmp_path) -> None:
    await asyncio.to_thread(shop.failed_order, "proxied")
    async with Browser(tmp_path) as browser:
        tab = await browser.open(f"http://{shop.address}/#/jobs?id=nobody")
        await tab.command("Network.enable")
        await tab.command("Network.setExtraHTTPHeaders", headers={"X-Quark-Token": shop.token})
        await tab.reload()
        await sees(tab, "no such jobs")
        await tab.value("(field => { field.value = ' proxied '; field.form.requestSubmit(); })(document.querySelector('main [name=id]'))")
        await click(tab, "main a", "Order/proxied")
        await click(tab, "main button", "Dismiss")
        await click(tab, "#confirm")
        await sees(tab, "The job is dismissed")


@in_browser
async def test_in_a_browser_text_stays_text_in_every_view(shop: Shop, tmp_path) -> None:
    name, value = f"a {REVERSE}<i>&#?/:b", f"<i>\x9b{REVERSE}"

    def fill() -> str:
        job = shop.failed_order(name, value)
        shop.silo.actor(Stock, name).note([value])
        shop.silo.actor(Stock, name).order(name, [1])
        return job.id

    job, own = await asyncio.to_thread(fill), urlencode({"type": "Stock", "id": name})
    views = ["/overview", f"/jobs?id={quote(name)}", f"/job?id={quote(job)}", f"/messages?{own}", f"/actor?{own}", f"/collection?{own}&name=prices"]
    async with Browser(tmp_path) as browser:
        await (await browser.open(shop.link)).until("report")
        for address, view in [*((shop.address, view) for view in views), (shop.silo.http_endpoint, quote(f"Stock/{name}", safe=""))]:
            tab = await browser.open(f"http://{address}/#{view}")
            await sees(tab, r"a \u202e<i>&#?/:b")
            html = await tab.value("document.querySelector('main').outerHTML.replace(/<input.*?aria-label/s, '')")  # A search keeps its text.
            assert REVERSE not in html and "\x9b" not in html and not await tab.value("!!document.querySelector('main i')"), view
        tab = await browser.open(shop.link)
        await tab.until("report")
        text = json.dumps(f"Order: the job {job} hangs, as does Other:1:{'f' * 32}; see `quark jobs list Order --status failed`")
        found = await tab.value(f"[...problemItem({{text: {text}}}).querySelectorAll('a')].map(a => Object.fromEntries(new URLSearchParams(a.hash.split('?')[1])))")
        assert found == [{"id": job}, {"id": f"Other:1:{'f' * 32}"}, {"type": "Order", "status": "failed"}]


@in_browser
async def test_in_a_browser_a_job_is_cancelled_and_a_message_dropped(shop: Shop, tmp_path) -> None:
    broken.add("doomed")
    job = await asyncio.to_thread(quark.start, shop.silo.actor(Order, "doomed").wait)
    await asyncio.to_thread(quark.enqueue, shop.silo.actor(Stock, "doomed").book, -77)
    async with Browser(tmp_path) as browser:
        tab = await browser.open(shop.link)
        await tab.enter(job.id)
        await sees(tab, "cooling off")
        await click(tab, "main button", "Cancel")
        await click(tab, "#confirm")
        await sees(tab, "undo_sent")
        await click(tab, "#timeline a", "Stock/doomed")
        await sees(tab, "[-77]")
        await tab.until("document.querySelectorAll('td button').length == 2")
        await click(tab, "td button", "Drop")
        await click(tab, "#confirm")
        await tab.until("!document.querySelector('main').innerText.includes('[-77]')")
    shop.web.wait_for(r"dropped the message \w+ for Stock/doomed$")


@in_browser
async def test_in_a_browser_a_hanging_job_shows_its_line_and_a_failed_one_is_dismissed(shop: Shop, tmp_path) -> None:
    hanging = await asyncio.to_thread(quark.start, shop.silo.actor(Order, "hanging").hang)
    failed = await asyncio.to_thread(shop.failed_order, "dealt with")
    async with Browser(tmp_path) as browser:
        tab = await browser.open(shop.link)
        await tab.enter(hanging.id)
        await sees(tab, "released.wait()")
        released.set()
        tab = await browser.open(f"http://{shop.address}/#/job?id={quote(failed.id)}")
        await click(tab, "main button", "Dismiss")
        await click(tab, "#confirm")
        await sees(tab, "Somebody has dealt with it")


def copy_order(source: Any, path: Any, name: str, names: List[str]) -> None:
    """Gives other orders the job of one that has ended.

    It writes a new file, because the two copies of SQLite in this process do not see each other's locks.
    """
    with contextlib.closing(sqlite3.connect(source)) as first, contextlib.closing(sqlite3.connect(path, isolation_level=None)) as file:
        first.backup(file)
        file.executescript("PRAGMA cache_size = -500000; PRAGMA synchronous = OFF; BEGIN; CREATE TEMP TABLE copy (n INTEGER PRIMARY KEY, part, id, job)")
        copies = sorted((quark.hash(f"Order:{other}") >> 22, other, os.urandom(16).hex()) for other in names)
        file.executemany("INSERT INTO copy VALUES (NULL, ?, ?, ?)", copies)
        [(first, last)] = file.execute("SELECT journal, (SELECT max(journal) FROM job) FROM job WHERE type = 'Order' AND id = ?", [name])
        own = {"journal": ":last + n", "part": "copy.part", "id": "copy.id", "job": "copy.job"}
        own.update({time: f"{time} - n * 7919 % 3600000" for time in ("sent_ms", "began_ms", "ended_ms", "since_ms")})
        # A list reads no entries.
        for table in ("job", "job_value"):
            columns = ", ".join(own.get(column, f"old.{column}") for _, column, *_ in file.execute(f"PRAGMA table_info({table})"))
            file.execute(f"INSERT INTO {table} SELECT {columns} FROM {table} old, copy WHERE journal = :first", {"first": first, "last": last})
        file.execute("COMMIT")


def test_a_failed_job_in_a_large_store_stays_named_when_its_silo_is_replaced(tmp_path, cluster_name: str) -> None:
    def silo(name: str, file: str) -> quark.blocking.Silo:
        options: Dict[str, Any] = {"storage": f"sqlite:{tmp_path}/{file}", "actors": [Parcel, Order], "http": "127.0.0.1:0"}
        return quark.blocking.Silo(name, membership=f"memory://{cluster_name}", **options)

    def is_named(by: quark.blocking.Silo) -> bool:
        problems = json.loads(ask(by.http_endpoint, "/status")[1])["problems"]
        return any(problem["text"].startswith(f"the job {job.id} has failed") for problem in problems)

    with silo("a", "first.db") as first:
        quark.start(first.actor(Order, "100000").fulfil, "tea").result(LIMIT)
    *others, last = sorted(map(str, range(100_001, 130_000)), key=lambda name: quark.hash(f"Order:{name}"))
    copy_order(tmp_path / "first.db", tmp_path / "shop.db", "100000", others)
    broken.add(last)
    with silo("a", "shop.db") as old:
        job = quark.start(old.actor(Order, last).fulfil, "tea")
        until(lambda: is_named(old))
        with silo("b", "shop.db") as new:
            old.stop()
            until(lambda: is_named(new))
            # One of the two has had the job when it stopped.
            with silo("a", "shop.db") as newest:
                new.stop()
                until(lambda: is_named(newest))


@in_browser
@pytest.mark.parametrize("count", [100_000, 1_000_000])
async def test_in_a_browser_one_failed_order_among_many_is_continued(tmp_path, count: int) -> None:
    """Prints how long that takes, and each kind of list."""
    storage, name = f"sqlite:{tmp_path}/shop.db", str(1_000_000 + count // 3)
    with shop_on(f"sqlite:{tmp_path}/first.db") as shop:
        await asyncio.to_thread(lambda: quark.start(shop.silo.actor(Order, "1000000").fulfil, "tea").result(LIMIT))
        job = await asyncio.to_thread(shop.failed_order, name)
    copy_order(tmp_path / "first.db", tmp_path / "shop.db", "1000000", [other for other in map(str, range(1_000_001, 1_000_000 + count)) if other != name])
    broken.remove(name)
    async with Browser(tmp_path / "browser") as browser:
        began = time.monotonic()
        with shop_on(storage) as shop:
            ready = time.monotonic()
            assert [found["id"] for found in shop.get("jobs", status="failed")["jobs"]] == [job.id]
            print(f"\nthe failed jobs and the counts come {time.monotonic() - ready:.2f} s after quark web listens")
            tab = await browser.open(shop.link)
            await click(tab, "main td a", f"Order/{name}")
            await tab.until("document.querySelector('#timeline')?.innerText.includes('no price for tea')")
            await click(tab, "main button", "Retry")
            await click(tab, "#confirm")
            await tab.until("document.querySelector('main .status').textContent == 'done'")
            print(f"\n{count:,} jobs: the order is done {time.monotonic() - began:.1f} s after the start of quark web")
            assert shop.get("job", id=job.id)["status"] == "done"
            await tab.command("Page.navigate", url="about:blank")
            first = shop.get("jobs", type="Order")
            assert (first["counts"]["done"], len(first["jobs"])) == (count, 50)
            for search in ({}, {"before": first["next"]}, {"status": "failed"}, {"id": "10123"}, {"type": "Order", "id": name, "whole": 1}):
                began = time.monotonic()
                found = shop.get("jobs", **search)["jobs"]
                print(f"{len(found)} jobs by {', '.join(search) or 'nothing'}: {1000 * (time.monotonic() - began):.0f} ms")
            print("memory of quark web:", subprocess.check_output(["ps", "-o", "rss=", "-p", str(shop.web.process.pid)], text=True).strip(), "kB")
