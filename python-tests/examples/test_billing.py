"""examples/billing under gunicorn, while web workers, silos and the database are killed."""

import collections
import concurrent.futures
import contextlib
import http.server
import json
import os
import random
import re
import signal
import socket
import subprocess
import sys
import threading
import time

import httpx
import psycopg
import pytest

from command_for_tests import PLAIN, child
from support import ROOT, own_postgres
from time_limits import OutOfTime

pytestmark = pytest.mark.one_python

FOLDER = ROOT / "examples" / "billing"
SELLERS = 3
#: Seconds without progress after which a wait fails.
PATIENCE = 120
DEEP = [pytest.mark.skipif(not os.environ.get("QUARK_TEST_DEEP"), reason="only with --deep"), pytest.mark.timeout(3600)]


def wait(what, look, pause=0.05):
    """Returns the first true value of a function, which may fail while a process is away."""
    end, problem = time.monotonic() + PATIENCE, None
    while time.monotonic() < end:
        try:
            if found := look():
                return found
        except (psycopg.OperationalError, httpx.TransportError) as error:
            problem = error
        time.sleep(pause)
    raise OutOfTime(f"not within {PATIENCE} s: {what} ({problem})")


class Receiver(http.server.ThreadingHTTPServer):
    """Takes webhooks, and fails the first attempt of every fourth."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Hook)
        self.lock, self.keys, self.taken = threading.Lock(), collections.defaultdict(list), set()
        self.running, self.most = collections.Counter(), 0

    def handle_error(self, request, address):
        if not isinstance(sys.exc_info()[1], ConnectionError):  # A killed silo.
            super().handle_error(request, address)


class Hook(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        server, event = self.server, json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        seller, number = invoice = int(event["seller"]), event["number"]
        with server.lock:
            server.running[seller] += 1
            server.most = max(server.most, server.running[seller])
        time.sleep(0.05)  # Lets the requests overlap.
        with server.lock:
            server.running[seller] -= 1
            server.keys[invoice].append(self.headers["Idempotency-Key"])
            fails = number % 4 == 0 and len(server.keys[invoice]) == 1
            server.taken.update([] if fails else [invoice])
        self.send_response(503 if fails else 204)
        self.end_headers()

    def log_message(self, *_):
        pass


def variables(url, webhooks, home):
    given = psycopg.conninfo.conninfo_to_dict(url)
    found = {"PGHOST": given["host"], "PGPORT": given["port"], "PGUSER": given["user"], "PGDATABASE": given["dbname"]}
    return {**PLAIN, **found, "WEBHOOK_URL": webhooks, "no_proxy": "*", "HOME": str(home), "XDG_RUNTIME_DIR": str(home)}


class Shop:
    """The running application."""

    def __init__(self, stack, url, home):
        self._stack, self._url = stack, url
        self.receiver = stack.enter_context(Receiver())
        threading.Thread(target=self.receiver.serve_forever, daemon=True).start()
        stack.callback(self.receiver.shutdown)
        self._options = {"cwd": FOLDER, "env": variables(url, f"http://127.0.0.1:{self.receiver.server_port}", home)}
        subprocess.run([sys.executable, "manage.py", "migrate", "-v0"], check=True, **self._options)
        self._silos = [self._silo(), self._silo()]
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        words = ["-m", "gunicorn", "--preload", "--workers", "2", "--bind", f"fd://{listener.fileno()}", "wsgi"]
        self._web = self._start(*words, pass_fds=[listener.fileno()])
        stack.callback(self._web.end, signal.SIGINT)
        self._killed_workers = set()
        self.http = stack.enter_context(httpx.Client(base_url=f"http://127.0.0.1:{listener.getsockname()[1]}", timeout=40, trust_env=False))
        self._wait_for_silos()

    def _wait_for_silos(self):
        wait("the silos start", lambda: all("running Ledger" in silo.text or silo.process.poll() for silo in self._silos))
        for silo in self._silos:
            assert silo.process.poll() is None, silo.text

    def _start(self, *words, **options):
        return self._stack.enter_context(child(*words, command=[sys.executable], stderr=subprocess.STDOUT, **self._options, **options))

    def _silo(self):
        return self._start("manage.py", "quark")

    def rows(self, query):
        def ask():
            with psycopg.connect(self._url, autocommit=True) as connection:
                return [connection.execute(query).fetchall()]

        return wait(query, ask)[0]

    def counts(self):
        """Returns the numbers of orders and invoices."""
        return self.rows("SELECT (SELECT count(*) FROM shop_order), (SELECT count(*) FROM shop_invoice)")[0]

    def order(self, number, seller):
        """Repeats an order until it is answered. Returns whether it was committed; every fifth is over the limit."""
        fields = {"seller": seller, "customer": number, "cents": 100 if number % 5 else 999_999}
        status = wait(f"order {number}", lambda: (code := self.http.post(f"/orders/{number}", data=fields).status_code) < 500 and code, 0.2)
        assert status == (201 if number % 5 else 402)
        return status == 201

    def kill_a_web_worker(self, chance):
        def two_workers():
            booted = re.findall(r"Booting worker with pid: (\d+)", self._web.text)
            living = [pid for pid in booted if pid not in self._killed_workers]
            return len(living) == 2 and living

        victim = chance.choice(wait("two workers", two_workers))
        self._killed_workers.add(victim)
        os.kill(int(victim), signal.SIGKILL)

    def kill_a_silo(self, chance):
        self._silos.pop(chance.randrange(2)).close()
        self._silos.append(self._silo())
        self._wait_for_silos()

    def kill_the_database(self, chance):
        """After the kill of this process, PostgreSQL ends all others at once, and recovers from its log as after any crash."""
        query = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'"
        [(writer,)] = wait("the writer", lambda: self.rows(query))
        os.kill(writer, signal.SIGKILL)
        wait("the recovery", lambda: self.rows(query) not in ([], [(writer,)]))

    def catch_up(self):
        """Waits for the invoices and their webhooks, for as long as they get more."""

        def progress():
            return *self.counts(), len(self.receiver.taken)

        while (seen := progress())[0] > min(seen):
            wait(f"more than these orders, invoices and webhooks: {seen}", lambda: progress() != seen, 0.2)


@pytest.mark.parametrize(
    ("kills", "server"),
    [
        pytest.param(3, [], id="short", marks=pytest.mark.timeout(300)),
        pytest.param(100, [], id="direct", marks=DEEP),
        pytest.param(100, ["--pgbouncer"], id="pgbouncer", marks=DEEP),
    ],
)
def test_each_committed_order_has_one_invoice_and_numbers_have_no_gap(kills, server, tmp_path, capsys):
    chance, killed, amid_work = random.Random(), collections.Counter(), 0
    with own_postgres(*server) as url, contextlib.ExitStack() as stack:
        shop = Shop(stack, url, tmp_path)
        senders = stack.enter_context(concurrent.futures.ThreadPoolExecutor(4))
        sent = {number: senders.submit(shop.order, number, 0) for number in range(-10, 0)}
        concurrent.futures.wait(sent.values())
        shop.catch_up()
        assert shop.receiver.most <= 2, "the limit"  # Later, a request may outlive its killed silo.

        for round in range(kills):
            kill = (shop.kill_a_web_worker, shop.kill_a_silo, shop.kill_the_database)[round % 3]
            invoices = shop.counts()[1]
            new = {number: senders.submit(shop.order, number, number % SELLERS) for number in range(10 * round, 10 * round + 10)}
            sent.update(new)
            if kill == shop.kill_a_web_worker:
                new[10 * round + chance.randrange(4)].result()
                amid_work += not all(order.done() for order in new.values())
            else:
                orders, invoices = wait("an invoice", lambda: (now := shop.counts())[1] > invoices and now, 0.002)
                amid_work += orders > invoices
            kill(chance)
            killed[kill.__name__.removeprefix("kill_").replace("_", " ")] += 1
            concurrent.futures.wait(new.values())
        committed = sorted(str(number) for number, order in sent.items() if order.result())
        shop.catch_up()

        last = {seller: wait("a seller", lambda: (got := shop.http.get(f"/sellers/{seller}")).is_success and got.json())["invoices"] for seller in range(SELLERS)}
        rows = shop.rows("SELECT reference, seller, number FROM shop_order o LEFT JOIN shop_invoice ON order_id = o.id")
        numbers = [(seller, number) for seller in last for number in range(1, last[seller] + 1)]
        assert sorted(row[0] for row in rows) == committed
        assert sorted(row[1:] for row in rows) == numbers == sorted(shop.receiver.taken)
        assert {len(set(keys)) for keys in shop.receiver.keys.values()} == {1}
    with capsys.disabled():
        print(f"\n{len(sent)} orders, {len(sent) - len(committed)} rolled back, {len(committed)} committed, {len(rows)} invoices, last numbers {last}")
        print(f"{kills} kills, {amid_work} of them amid work: {dict(killed)}; {sum(map(len, shop.receiver.keys.values()))} requests of webhooks")


def test_the_tests_of_the_example_pass(postgres_url, tmp_path):
    command = [sys.executable, "-m", "pytest", "-W", "error", "-p", "no:asyncio", "-p", "no:anyio", "-p", "no:cacheprovider"]
    with Receiver() as unused:
        environment = variables(postgres_url, f"http://127.0.0.1:{unused.server_port}", tmp_path)
        ended = subprocess.run(command, cwd=FOLDER, env=environment, text=True, capture_output=True)
    assert ended.returncode == 0, ended.stdout
