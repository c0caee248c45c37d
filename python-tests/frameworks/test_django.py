"""`quark.django` with actors: the command, clients, settings and the fixture."""

import contextlib
import re

import psycopg
import pytest
from django_project import project  # noqa: F401

import quark
from quark import blocking
from support import ends_well


def test_importing_quark_loads_no_framework():
    ends_well(
        """
        import sys, quark, quark._pytest
        [getattr(quark, name) for name in quark.__all__]
        assert not {"django", "asgiref", "sqlalchemy", "psycopg", "asyncpg"} & sys.modules.keys()
        """
    )


VIEWS = """
import asyncio, os, django, quark.django
django.setup()
from shop.actors import Cart

async def view():
    return await (await quark.django.aclient()).actor(Cart, 7).add()

assert quark.django.client().actor(Cart, 7).add() == 1
if os.fork() == 0:
    os._exit(quark.django.client().actor(Cart, 7).add())
assert os.waitstatus_to_exitcode(os.wait()[1]) == 2
assert asyncio.run(view()) == 3
"""


def test_the_command_runs_the_actors_of_the_apps_and_clients_call_them_also_after_a_fork(project, postgres_url):
    with project.silo("--workers", "2"):
        ended = project.python("-c", VIEWS)
        # From 3.12 on, CPython warns of each fork beside threads. From 3.13 on, it also shows the line.
        said = [line for line in ended.stderr.splitlines() if not re.search(r"fork\(\) (may lead to|== 0:)", line)]
        assert (ended.returncode, said) == (0, [])
        assert project.call("Cart", "7", "runs")[-2:] == ["add", "runs"]
    with psycopg.connect(postgres_url) as connection:
        assert connection.execute("SELECT id, state FROM quark.states WHERE cluster = %s", [project.cluster]).fetchall() == [("7", 3)]


@pytest.mark.parametrize("age", [0, None])
def test_connections_last_as_in_requests_and_broken_ones_are_renewed(project, postgres_url, age):
    project.configure(database={"CONN_MAX_AGE": age})
    with project.silo(), blocking.Client(membership=postgres_url, cluster=project.cluster) as client:
        assert client.actor("Cart", 1).steps() == (3 if age == 0 else 1)
        assert len({client.actor("Cart", 1).backend() for _ in range(3)}) == (3 if age == 0 else 1)
        cart, awaited = client.actor("Cart", 1), client.actor("Awaited", 1)
        for backend in (cart.backend, cart.backend_of_async_code, cart.backend_of_own_thread, awaited.backend):
            first = backend()
            with psycopg.connect(postgres_url) as connection:
                connection.execute("SELECT pg_terminate_backend(%s, 20000)", [first])
            with contextlib.suppress(quark.HandlerFailedError):  # A kept connection fails once.
                backend()
            assert backend() != first


def test_a_connection_is_replaced_only_after_the_transaction_in_which_it_broke(project, postgres_url):
    with project.silo(), blocking.Client(membership=postgres_url, cluster=project.cluster) as client:
        with pytest.raises(quark.HandlerFailedError, match="connection is (closed|lost)"):
            client.actor("Cart", 1).lose_connection_in_transaction()
        assert client.actor("Cart", 1).backend_of_own_thread()


def test_the_settings_of_a_database_become_the_login(project, postgres_url):
    role, password = project.cluster, "p@ss w/rd?&%+"
    with psycopg.connect(postgres_url, autocommit=True) as connection:
        connection.execute(f"""CREATE ROLE "{role}" LOGIN SUPERUSER PASSWORD '{password}'""")
    options = {"sslmode": "disable", "isolation_level": 2, "server_side_binding": True, "assume_role": "postgres", "application_name": role}
    project.configure(database={"USER": role, "PASSWORD": password, "OPTIONS": options})
    with project.silo() as silo, psycopg.connect(postgres_url) as connection:
        assert connection.execute("SELECT DISTINCT usename FROM pg_stat_activity WHERE application_name = %s", [role]).fetchall() == [(role,)]
    assert "w/rd" not in silo.text and "w%2Frd" not in silo.text


@pytest.mark.parametrize(
    ("settings", "problem"),
    [
        ({"connections": 1}, "QUARK['connections']=1: must be an int from 2 on"),
        ({"clutser": "a"}, "QUARK['clutser']: is unknown"),
        ({"apps": ["plain"]}, "no app of INSTALLED_APPS has an actors.py"),
    ],
)
def test_wrong_settings_are_named(project, settings, problem):
    project.configure(**settings)
    ended = project.python("manage.py", "quark")
    assert ended.returncode == 1 and problem in ended.stderr, ended


TESTS = """
import pytest, quark.django
from shop.actors import Awaited, Cart

@pytest.mark.parametrize("again", range(2))
def test_cart(quark_django, again):
    cart = quark.django.client().actor(Cart, 1)
    cart.add_tomorrow()
    quark_django.advance(days=2)
    assert cart.add() == 2
    assert cart.backend() != quark.django.client().actor(Awaited, 1).backend()
"""


def test_the_fixture_runs_the_actors_anew_for_each_test_and_leaves_no_connection(project, postgres_url):
    project.configure(database={"CONN_MAX_AGE": None})
    (project.folder / "test_cart.py").write_text(TESTS)
    ended = project.python("-m", "pytest", "-p", "no:asyncio", "-p", "no:anyio", "-W", "error")
    assert ended.returncode == 0 and "2 passed" in ended.stdout, ended.stdout
    with psycopg.connect(postgres_url) as connection:
        assert connection.execute("SELECT FROM pg_database WHERE datname = %s", [project.cluster]).fetchall() == []


LIVE = """
import re
import urllib.request, quark.django
from django.http import HttpResponse
from django.urls import path
from shop.actors import Cart

def add(request):
    quark.django.enqueue(quark.ref(Cart, 1).add)
    return HttpResponse()

urlpatterns = [path("", add)]

def test_it(quark_django, live_server):
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(live_server.url).close()
    quark_django.settle()
    assert quark.django.client().actor(Cart, 1).add() == 2
"""


def test_a_live_server_sends_to_the_cluster_of_the_fixture(project):
    project.configure(more="ROOT_URLCONF, STATIC_URL, MEDIA_URL, SECRET_KEY = 'test_live', '/s/', '/m/', 'key'")
    project.write({"test_live.py": LIVE})
    ended = project.python("-m", "pytest", "-p", "no:asyncio", "-p", "no:anyio", "--liveserver=127.0.0.1")
    assert ended.returncode == 0, ended.stdout


FORK = """
import concurrent.futures, os, time, quark.django
from shop.actors import Cart

with concurrent.futures.ThreadPoolExecutor() as pool:
    call = pool.submit(lambda: quark.django.client().actor(Cart, 1).wait_for(os.path.abspath("gate")))
    while not os.path.exists("gate.reached"):
        time.sleep(0.01)
    if os.fork() == 0:
        open("gate", "w").close()
        os._exit(0)
    call.result()
"""


def test_a_fork_lets_the_calls_of_other_threads_go_on(project):
    with project.silo():
        project.view(FORK)
