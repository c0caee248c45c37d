"""Links through PostgreSQL, between machines that cannot dial each other."""

import asyncio
import contextlib
import os
import re
import signal
import subprocess
import sys
import time

import pytest

import quark
from command_for_tests import printed, run
from machines import by_socket, elsewhere, needs_namespaces, outcome, running, sql, starting
from support import LIMIT, OwnRedis, own_postgres, postgres_program, until
from time_limits import keep_waiting

pytestmark = pytest.mark.one_python

CLIENT = """
import sys, quark.blocking

with quark.blocking.Client(membership=sys.argv[1]) as client:
    for line in sys.stdin:
        print(client.call("a", "1", "echo", line.strip().encode()).decode(), flush=True)
"""


@pytest.fixture
def url():
    with own_postgres() as url:
        yield by_socket(url)


@contextlib.contextmanager
def open_transaction(url, statement):
    psql = [postgres_program("psql"), "--no-psqlrc", "-qtA", url]
    with subprocess.Popen(psql, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as session:
        print(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {statement}; SELECT 'open';", file=session.stdin, flush=True)
        assert "open\n" in iter(session.stdout.readline, "")
        yield


async def test_a_client_and_silos_call_each_other_and_the_log_and_the_status_say_how(url):
    with running("a", url) as a, running("b", url):
        async with quark.Client(membership=url) as client:
            assert await client.call("b", "1", "ask", b"a") == b"asked"
            largest = os.urandom(4 << 20)
            assert await client.call("a", "1", "echo", largest) == largest
        a.wait_for("its links go through the database.*silo=b")
        status = printed("status", "--membership", url, "--cluster", "quark")
        assert status.count("  through the database  ") == 2 and "with `listen`" in status


async def test_a_silo_that_stops_is_gone_at_once_and_has_got_its_one_way_requests_in_order(url):
    with running("a", url) as a:
        async with quark.Client(membership=url) as client:
            for number in range(1200):  # More than may be under way at once.
                await client.notify("a", "1", f"m{number}")
        a.process.stdin.close()
        a.wait_for("stopped")
        handled = [line.split()[1] for line in a.text.splitlines() if line.startswith("handled")]
        assert handled == [f"m{number}" for number in range(1200)]
        assert sql(url, "SELECT count(*) FROM quark.silo") == "0"


async def test_silos_of_one_machine_do_not_use_the_table(url):
    async def echo(request):
        return request.payload

    silo = quark.Silo("a", membership=url, handlers={"a": echo})
    async with silo, quark.Client(membership=url) as client:
        with open_transaction(url, "LOCK quark.link"):
            assert await client.call("a", "1", "echo", b"x") == b"x"
            assert "through the database" not in printed("status", "--membership", url, "--cluster", "quark")


async def test_a_killed_silo_is_evicted_and_a_new_container_takes_over_an_id_unless_that_lives(url):
    with running("a", url) as a, running("b", url) as b:
        with starting("b", url) as rival:
            assert 'silo "b" lives at' in outcome(rival)
        b.process.kill()
        a.wait_for("silo evicted: it neither answers through the database nor writes its row.*silo=b")
        a.process.kill()
        with running("a", url, start_timeout=3):
            async with quark.Client(membership=url) as client:
                assert await client.call("a", "1", "echo", b"again") == b"again"


async def test_a_locked_table_is_named_and_evicts_nobody(url):
    with running("a", url) as a, running("b", url) as b, running("c", url) as c:
        incarnations = "SELECT array_agg(incarnation ORDER BY id) FROM quark.silo"
        first = sql(url, incarnations)
        async with quark.Client(membership=url) as client:
            with open_transaction(url, "LOCK quark.link"):
                with pytest.raises(quark.UnreachableError):
                    await client.call("a", "1", "echo", timeout=9)
                deadline, error = time.monotonic() + LIMIT, None
                while not re.search("quark.link.*lock timeout", str(error)):
                    [error] = await asyncio.gather(client.call("a", "1", "echo", timeout=1), return_exceptions=True)
                    keep_waiting(deadline, "the error of a call names the lock")
                for silo in a, b, c:
                    silo.wait_for("not healthy.*links.*quark.link.*lock timeout")
                await until("silos have voted", lambda: sql(url, "SELECT count(*) > 1 FROM quark.vote") == "t")
            assert await client.call("b", "1", "ask", b"c") == b"asked"
        assert sql(url, incarnations) == first and first.count(",") == 2
        assert "evicted" not in a.text + b.text + c.text


async def test_an_open_transaction_does_not_make_the_table_grow_and_old_pieces_go(url):
    with running("a", url):
        sql(url, "INSERT INTO quark.link VALUES ('gone', 'x', 1, 0, 1, true, '', '1', quark.clock_1() - 61000)")
        async with quark.Client(membership=url) as client:
            with open_transaction(url, "SELECT pg_current_xact_id()"):
                payload, sizes = os.urandom(2 << 20), [0]
                while sizes[-1] == max(sizes):
                    assert len(sizes) < 20, f"the table never shrinks: {sizes}"
                    for _ in range(10):
                        assert await client.call("a", "1", "echo", payload) == payload
                    sizes.append(int(sql(url, "SELECT pg_total_relation_size('quark.link')")))
        assert sql(url, "SELECT count(*) FROM quark.link WHERE receiver = 'gone'") == "0"


def test_a_reader_skips_deleted_pieces_and_misses_none_that_commit_late(url):
    sql(url, printed("schema"))
    send = "SELECT FROM quark.exchange_pieces_2('x', NULL, '{{r}}', '{{1}}', '{{{}}}', '{{2}}', '{{t}}', '{{a}}')"
    take = (
        "SELECT snapshot, number FROM quark.exchange_pieces_2('r', {}, '{{}}', '{{}}', '{{}}', '{{}}', '{{}}', '{{}}')"
    )
    piece = "'r', 'x', 1, n, 2, true, '', pg_current_xact_id(), 0"
    many = f"INSERT INTO quark.link SELECT {piece} FROM generate_series(1, 50000) n"
    psql = [postgres_program("psql"), "--no-psqlrc", "-qtA", url]
    with subprocess.Popen(psql, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as late:
        print(f"BEGIN; {send.format(7)}; SELECT 'sent';", file=late.stdin, flush=True)
        assert "sent\n" in iter(late.stdout.readline, "")
        sql(url, f"ANALYZE quark.link; {many}; DELETE FROM quark.link; {send.format(8)}")
        seen, number = sql(url, take.format("NULL")).split("|")
        assert number == "8"
        again = take.format(f"'{seen}'")
        plan = sql(url, f"{again}; EXPLAIN (ANALYZE, BUFFERS, FORMAT YAML) {again}")
        assert int(plan.partition("Shared Hit Blocks: ")[2].split()[0]) < 30, plan
        late.communicate("COMMIT;")
    assert sql(url, again).endswith("|7")
    large = "'r', 'x', 1, n, 2, true, repeat('x', 150000)::bytea, pg_current_xact_id(), 0"
    sql(url, f"INSERT INTO quark.link SELECT {large} FROM generate_series(3, 1, -1) n")
    for numbers in ["1", "2"], ["3"]:
        rows = [row.split("|") for row in sql(url, take.format(f"'{seen}'")).splitlines()]
        seen = rows[0][0]
        assert sorted(number for _, number in rows) == numbers


def test_a_client_that_was_frozen_does_not_lose_its_next_call_to_the_dead_link(url):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    command = [*elsewhere(url), sys.executable, "-c", CLIENT, url]
    with running("a", url), subprocess.Popen(command, text=True, **pipes) as client:
        try:
            print("before", file=client.stdin, flush=True)
            assert client.stdout.readline() == "before\n"
            client.send_signal(signal.SIGSTOP)
            closed = "SELECT count(*) FROM quark.link WHERE kind = 3"
            asyncio.run(
                until("the silo has closed the link", lambda: sql(url, f"SELECT FROM pg_sleep(0.3); {closed}") != "0")
            )
            print("after", file=client.stdin, flush=True)
            client.send_signal(signal.SIGCONT)
            assert client.communicate(timeout=LIMIT)[0] == "after\n"
        finally:
            client.kill()


async def test_only_a_role_that_may_write_the_table_gets_in(url):
    grant = "GRANT SELECT, INSERT, UPDATE, DELETE ON quark.link TO shop"
    as_shop = url.replace("postgres@", "shop@")
    with open(sql(url, "SHOW hba_file"), "a") as logins:
        print("\nlocal all shop trust", file=logins)
    sql(url, "SELECT pg_reload_conf()")
    with running("a", url) as a:
        sql(url, "CREATE ROLE shop LOGIN; GRANT USAGE ON SCHEMA quark TO shop")
        sql(url, "GRANT SELECT ON ALL TABLES IN SCHEMA quark TO shop")
        async with quark.Client(membership=as_shop) as client:
            with pytest.raises(quark.UnauthenticatedError, match=grant):
                await client.call("a", "1", "refund")
            refused = run("call", "a", "1", "refund", "--membership", as_shop, "--cluster", "quark")
            assert grant in refused.stderr and "tls" not in refused.stderr
            sql(url, "GRANT ALL ON ALL TABLES IN SCHEMA quark TO shop; REVOKE ALL ON quark.link FROM shop")
            with starting("b", as_shop) as b:
                assert outcome(b).endswith(grant)
            with running("alone", as_shop, cluster="other") as alone:
                assert grant in alone.text
            sql(url, grant)
            assert await client.call("a", "1", "echo", b"in") == b"in"
        assert "handled" not in a.text


@needs_namespaces
def test_with_tls_or_listen_no_link_goes_through_the_database_and_a_start_that_needs_one_fails(url, tmp_path):
    for words in ["ca"], ["silo", "a", "b"]:
        printed("certs", *words, "--dir", str(tmp_path), "--cluster", "quark")
    tls = {name: [str(tmp_path / file) for file in ("ca.pem", f"{name}.pem", f"{name}.key")] for name in "ab"}
    cases = [
        ({"tls": tls["a"]}, {"tls": tls["b"]}, "cannot reach silo a"),
        ({"listen": "127.0.0.1:0"}, {}, "cannot reach silo a"),
        ({}, {"listen": "127.0.0.1:0"}, "which silo a of another machine cannot reach"),
        ({"advertise": "10.77.0.9:1"}, {}, "has no listen, and cannot reach silo a"),
        ({"advertise": "10.77.0.9:1"}, {"listen": "127.0.0.1:7"}, "which silo a of another machine cannot reach"),
    ]
    for number, (first, second, problem) in enumerate(cases):
        cluster = f"case-{number}" if number else "quark"
        with (
            running("a", url, cluster=cluster, heartbeat=10, **first),
            starting("b", url, cluster=cluster, heartbeat=10, **second) as b,
        ):
            assert problem in outcome(b)
    assert sql(url, "SELECT cluster FROM quark.silo WHERE info LIKE '%relay%'") == "case-2"


@needs_namespaces
async def test_with_redis_a_start_beside_a_living_silo_of_another_machine_fails_and_names_the_settings(tmp_path):
    url, advice = f"{tmp_path}/redis", "loopback address of another machine.*listen and advertise"
    with OwnRedis("--unixsocket", url) as redis:
        with running("a", url) as a:
            with starting("b", url, heartbeat=10) as b:
                assert re.search(f"cannot reach silo a.*{advice}", outcome(b))
            async with quark.Client(membership=redis.url) as client:
                with pytest.raises(quark.UnreachableError, match=advice):
                    await client.call("a", "1", "echo", timeout=0.5)
            assert "evicted" not in a.text
        # The row of the killed container is still fresh.
        with running("a", url):
            pass
        with starting("c", url, cluster="race") as c, starting("d", url, cluster="race") as d:
            assert [outcome(c), outcome(d)] != ["ready", "ready"]
