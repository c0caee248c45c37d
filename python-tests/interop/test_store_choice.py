"""Every entry point against every way to name a store: a start and its worker meet, or the call raises."""

import contextlib
import json
import subprocess
import sys
from urllib.parse import urlsplit

import psycopg
import pytest

import quark
from command_for_tests import COMMAND, PLAIN, child
from support import BUILT, LIMIT, ROOT, OwnRedis, compiled

pytestmark = pytest.mark.one_python

SETTINGS = """
SECRET_KEY, INSTALLED_APPS, DATABASES, QUARK = "x", ["quark.django", "shop"], {{"default": {database!r}}}, {quark!r}
"""
TASK = """
@quark.task
def {name}() -> str:
    return "met"
"""
ACTOR = """
class Counter(quark.Actor[int]):
    def add(self) -> int:
        self.state += 1
        return self.state
"""
#: Runs the entry points that its arguments name, each with every task, and prints what came of them.
ENTRIES = """
import asyncio, json, os, sys
import app, quark
from quark.admin import Admin

def plain(task):
    return task.start().id

def awaited(task):
    return asyncio.run(task.astart()).id

def many(task):
    return quark.start_many([task.prepare()])[0].id

def sql(task, url=os.environ["OF_STORE"]):
    import psycopg, quark.sql
    with psycopg.connect(url) as connection:
        return quark.sql.start(connection, task)

def sql_elsewhere(task):
    return sql(task, os.environ["OF_APP"])

def session(task, url=os.environ["OF_STORE"]):
    import quark.sqlalchemy, sqlalchemy.orm
    engine = sqlalchemy.create_engine(url.replace("postgresql:", "postgresql+psycopg:"), poolclass=sqlalchemy.NullPool)
    with sqlalchemy.orm.Session(engine) as opened, opened.begin():
        return quark.sqlalchemy.start(opened, task)

def session_elsewhere(task):
    return session(task, os.environ["OF_APP"])

def django(task):
    import django.db.transaction
    django.setup()
    with django.db.transaction.atomic():
        return task.start().id

def client(task):
    with quark.blocking.Client() as started:
        assert started.actor("Counter", "ann").add()
    return plain(task)

def admin(task):
    assert Admin().types() is not None
    return plain(task)

def silo(task):
    with quark.blocking.Silo(actors=[app.Counter]):
        return plain(task)

def outcome(entry, name):
    def stub() -> str: ...
    task = TASKS[name] = TASKS.get(name) or quark.external_task(name=name)(stub)
    try:
        job = globals()[entry](task)
    except quark.QuarkError as error:
        return error.message
    return task.job(job).result(60)

TASKS = {name: getattr(app, name) for name in ("of_run", "of_silo")}
print(json.dumps({entry: sorted({outcome(entry, name) for name in sys.argv[1].split()}) for entry in sys.argv[2:]}))
"""
EMBEDDED = """
import app, quark, threading
with quark.blocking.Silo(tasks=[app.of_silo]):
    print("running of_silo", flush=True)
    threading.Event().wait()
"""
CODE = {
    "dotenv": "os.environ.setdefault('QUARK_STORAGE', {url!r}); os.environ.setdefault('QUARK_CLUSTER', {cluster!r})",
    "configure": "quark.configure(storage={url!r}, cluster={cluster!r})",
    "QUARK": "import django; django.setup()",
    "Django's database": "import django; django.setup()",
}
WORKERS = {
    "of_run": [*COMMAND, "run", "app:of_run", "app:Counter"],
    "of_silo": [sys.executable, "-c", EMBEDDED],
    "of_django": [sys.executable, "-m", "django", "quark"],
}


class Project:
    """A folder whose program names a store in some ways. The application's own database is another than `server`."""

    def __init__(self, folder, server, database):
        self.folder, self.database, self.own_words = folder, database, []
        self.env = {**PLAIN, "DJANGO_SETTINGS_MODULE": "settings", "OF_STORE": server, "OF_APP": database}

    def name(self, ways, url, cluster):
        parts = urlsplit(url if "Django's database" in ways else self.database)
        database = {"ENGINE": "django.db.backends.postgresql", "NAME": parts.path[1:], "USER": parts.username}
        database.update(
            HOST=parts.hostname,
            PORT=parts.port,
            OPTIONS=dict(psycopg.conninfo.conninfo_to_dict(f"postgresql://?{parts.query}")),
        )
        setting = {"storage": url} if "QUARK" in ways else {}
        setting.update({"cluster": cluster} if {"QUARK", "Django's database"} & set(ways) else {})
        code = "\n".join(["import os, quark", *(CODE.get(way, "").format(url=url, cluster=cluster) for way in ways)])
        (self.folder / "shop").mkdir()
        for file, text in {
            "settings.py": SETTINGS.format(database=database, quark=setting),
            "app.py": code + TASK.format(name="of_run") + TASK.format(name="of_silo") + ACTOR,
            "shop/__init__.py": "",
            "shop/tasks.py": code.replace(CODE["QUARK"], "") + TASK.format(name="of_django"),
        }.items():
            (self.folder / file).write_text(text)
        if "variable" in ways:
            self.env.update(QUARK_STORAGE=url, QUARK_CLUSTER=cluster or "")
        if "configure" in ways:
            self.own_words = [url, cluster]

    def run(self, *words):
        return subprocess.run(words, capture_output=True, text=True, timeout=LIMIT, env=self.env, cwd=self.folder)

    def entries(self, tasks, entries):
        ended = self.run(sys.executable, "-c", ENTRIES, " ".join(tasks), *entries)
        assert ended.returncode == 0, ended.stderr
        return json.loads(ended.stdout)

    @contextlib.contextmanager
    def workers(self, lines):
        options = {"stderr": subprocess.STDOUT, "env": self.env, "cwd": self.folder}
        with contextlib.ExitStack() as stack:
            for one in [stack.enter_context(child(command=list(line), **options)) for line in lines]:
                one.wait_for("^running ")
            yield


@pytest.fixture(scope="module")
def database(postgres_url):
    """The application's own. It has Quark's schema, as after a move of the store, but no worker reads it."""
    name = f"app_{quark._quark.new_silo_id()[-6:]}".lower().replace("-", "_")
    url = f"{postgres_url.rpartition('/')[0]}/{name}"
    with psycopg.connect(postgres_url, autocommit=True) as connection:
        connection.execute(f"CREATE DATABASE {name}")
    with psycopg.connect(url, autocommit=True) as connection:
        connection.execute(quark._quark.postgres_schema())
        connection.execute("CREATE SCHEMA staging")
    return url


@pytest.fixture
def project(tmp_path, postgres_url, database):
    return Project(tmp_path, postgres_url, database)


@pytest.fixture
def in_c():
    return compiled(ROOT / "python-tests" / "interop" / "store_choice.c")


@pytest.mark.parametrize(
    ("ways", "store"),
    [
        ((), "file"),
        (("variable",), "postgres"),
        (("variable",), "redis"),
        (("dotenv",), "file"),
        (("configure",), "postgres"),
        (("configure", "variable"), "file"),
        (("QUARK",), "postgres"),
        (("Django's database",), "postgres"),
    ],
    ids=lambda value: value if isinstance(value, str) else " and ".join(value) or "nothing",
)
def test_each_start_meets_each_worker(ways, store, project, in_c, request, cluster_name):
    url = "sqlite:jobs.db" if store == "file" else request.getfixturevalue(f"{store}_url")
    project.name(ways, url, cluster_name)
    workers = {name: line for name, line in WORKERS.items() if ways or name != "of_django"}
    if {"variable", "configure"} & set(ways) and store != "file":
        workers["of_c"] = [in_c, "work", *project.own_words]
    expected = dict.fromkeys(["plain", "awaited", "many", "client", "admin"], "met")
    if ways and "Django's database" not in ways:
        refusal = "is not the store of this process"
        expected.update(sql="met" if store == "postgres" else refusal, sql_elsewhere=refusal, session_elsewhere="met")
    if ways:
        expected.update(session="met", django="met")
    first = workers.pop("of_run")
    with project.workers([first]), project.workers(workers.values()):
        outcomes = project.entries(["of_run", *workers], expected)
        for entry, [outcome] in outcomes.items():
            assert expected[entry] in outcome, entry
        called = project.run(*COMMAND, "call", "of_silo", "--app", "app")
        assert "met" in called.stdout, called.stderr
        if "of_c" in workers:
            job = project.run(in_c, "start", *project.own_words).stdout.strip()
            waited = project.run(sys.executable, "-c", f"import app, quark; print(quark.find_job({job!r}).result(60))")
            assert waited.stdout == "met\n", waited.stderr


def test_a_worker_in_rust_takes_the_variables(project, postgres_url, cluster_name):
    project.name(["variable"], postgres_url, cluster_name)
    with project.workers([[BUILT / "examples" / "interop_cart", "lone"]]):
        assert project.run(*COMMAND, "call", "walk", str(project.folder)).returncode == 0


def assert_all_are_refused(project, entries, lines, *parts):
    said = [outcome for outcomes in project.entries(["of_run"], entries).values() for outcome in outcomes]
    for line in lines:
        ended = project.run(*line)
        assert ended.returncode != 0, line
        said.append(ended.stderr)
    for text in said:
        assert all(part in text for part in parts) and "sesame" not in text, text


@pytest.mark.parametrize(
    ("way", "variable", "value", "source"),
    [
        ("configure", "QUARK_STORAGE", "redis://:sesame@127.0.0.1:1", "quark.configure"),
        ("configure", "QUARK_CLUSTER", "staging", "quark.configure"),
        ("QUARK", "QUARK_STORAGE", "sqlite:other.db", "Django's QUARK"),
    ],
)
def test_sources_that_disagree_stop_every_entry_point(way, variable, value, source, project, in_c, postgres_url):
    project.name([way], postgres_url, "production")
    project.env[variable] = value
    entries = ["plain", "awaited", "many", "sql", "session", "client", "admin", "silo", "django"]
    lines = [*WORKERS.values(), [*COMMAND, "jobs", "list", "--app", "app"]]
    assert_all_are_refused(project, entries, lines, f"{source} names the", f"but {variable} names")
    assert f"but {variable} names" in project.run(in_c, "work", postgres_url, "production").stderr


def test_only_a_worker_creates_a_file_at_a_relative_path(project, in_c):
    project.name(["variable"], "sqlite:jobs.db", "shop")
    lines = [[*COMMAND, *words] for words in (["call", "of_run", "--task"], ["state", "import"])]
    lines.append([in_c, "start"])
    entries = ["plain", "awaited", "many", "session", "django"]
    assert_all_are_refused(project, entries, lines, f"there is no file {project.folder}/jobs.db")
    assert not list(project.folder.glob("jobs.db*"))


@pytest.mark.parametrize("option", ["options=-csearch_path%3Dstaging", "schema=staging"])
def test_a_schema_of_its_own_needs_a_named_cluster(option, project, in_c, database):
    staging = f"{database}?{option}"
    project.name(["variable"], staging, None)
    project.env["OF_STORE"] = f"{database}?options=-csearch_path%3Dstaging"
    lines = [WORKERS["of_run"], WORKERS["of_silo"], [in_c, "work"], [*COMMAND, "jobs", "list"]]
    assert_all_are_refused(
        project, ["plain", "sql", "session", "client", "admin"], lines, '"staging"', "QUARK_CLUSTER="
    )
    project.env["QUARK_CLUSTER"] = "quark"
    with project.workers([WORKERS["of_run"]]):
        assert project.entries(["of_run"], ["plain", "sql", "client"]) == {
            "plain": ["met"],
            "sql": ["met"],
            "client": ["met"],
        }


def test_a_role_with_the_name_of_quarks_schema_needs_no_named_cluster(project, database):
    project.name(["variable"], f"{database}?options=-csearch_path%3Dquark,public", None)
    assert project.run(*COMMAND, "jobs", "list").returncode == 0


LONE = """
import app, quark, sys
for _ in range(2):
    with {create}(membership=sys.argv[1], actors=[app.Counter]) as silo:
        print(silo.actor(app.Counter, "ann").add())
"""


@pytest.mark.parametrize("membership", ["memory://lone", "static://"])
def test_a_silo_that_sees_no_other_process_takes_the_store_only_if_it_asks(membership, project):
    project.name(["variable"], "sqlite:jobs.db", "shop")
    for create, counts in (("quark.blocking.Silo", "1\n1\n"), ("quark.blocking.Silo.from_env", "1\n2\n")):
        assert not (project.folder / "jobs.db").exists()
        ended = project.run(sys.executable, "-c", LONE.format(create=create), membership)
        assert ended.stdout == counts, ended.stderr


START = "import app; print(app.of_run.start().id)"


@pytest.mark.parametrize("option", [("--cluster", "staging"), ("--storage", "sqlite:jobs.db")])
def test_a_start_between_two_runs_of_the_folders_worker_meets_the_second(option, project):
    project.name([], None, None)
    for line in (WORKERS["of_run"], worker := [*WORKERS["of_run"], *option]):
        with project.workers([line]):
            pass
    job = project.run(sys.executable, "-c", START).stdout.strip()
    assert "1 job of of_run waits" in project.run(*COMMAND, "status").stdout
    with project.workers([worker]):
        waited = project.run(sys.executable, "-c", f"import app; print(app.of_run.job({job!r}).result(60))")
    assert waited.stdout == "met\n", waited.stderr


def test_a_start_is_refused_after_the_folders_worker_has_had_a_server(project, postgres_url, cluster_name):
    project.name([], None, None)
    for options in ([], ["--storage", postgres_url, "--cluster", cluster_name]):
        with project.workers([[*WORKERS["of_run"], *options]]):
            pass
    assert_all_are_refused(project, ["plain", "many"], [], "the worker in this folder is a server")


@pytest.mark.parametrize("option", [("--cluster", "staging"), ("--storage", "sqlite:other.db")])
def test_a_start_is_refused_if_only_a_worker_with_other_settings_runs(option, project):
    project.name(["variable"], f"sqlite:{project.folder}/jobs.db", None)
    with project.workers([[*WORKERS["of_run"], *option]]):
        parts = "jobs.db (QUARK_STORAGE, cluster quark)", option[1].removeprefix("sqlite:")
        assert_all_are_refused(project, ["plain", "awaited", "many"], [], *parts)
        (folder := project.folder / "elsewhere").mkdir()
        elsewhere = Project(folder, project.env["OF_STORE"], project.database)
        elsewhere.name(["variable"], project.env["QUARK_STORAGE"], None)
        with elsewhere.workers([WORKERS["of_run"]]):
            assert project.entries(["of_run"], ["plain"]) == {"plain": ["met"]}


COMMITS = """
import app, quark
from django.db import transaction

for start in (app.of_run.start, lambda: quark.start_many([app.of_run.prepare()])):
    try:
        with transaction.atomic():
            transaction.on_commit(lambda: print("committed"))
            start()
    except quark.StorageUnavailableError as error:
        print("unfit" if "appendonly no" in error.message else "away")
"""


def test_django_refuses_an_unfit_redis_before_the_commit_but_not_one_that_is_away(project):
    with OwnRedis("--appendonly", "no") as server:
        project.name(["QUARK"], server.url, "shop")
        assert project.run(sys.executable, "-c", COMMITS).stdout.split() == ["unfit", "unfit"]
        server.kill()
        assert project.run(sys.executable, "-c", COMMITS).stdout.split() == ["committed", "away"] * 2


DJANGO_TESTS = """
from django.test import TestCase, TransactionTestCase
from .tasks import of_django

class Starts:
    def test_start(self):
        self.assertEqual(of_django.start().result(), "met")

class RolledBack(Starts, TestCase): ...
class Committed(Starts, TransactionTestCase): ...
"""


@pytest.mark.parametrize(("variable", "value"), [("QUARK_STORAGE", "sqlite:other.db"), ("QUARK_CLUSTER", "staging")])
def test_sources_that_disagree_stop_djangos_worker_but_not_its_tests(variable, value, project):
    project.name(["QUARK"], "sqlite:jobs.db", "production")
    project.env[variable] = value
    (project.folder / "shop/tests.py").write_text(DJANGO_TESTS)
    tested = project.run(sys.executable, "-m", "django", "test", "--noinput")
    assert tested.returncode == 0 and "Ran 2 tests" in tested.stderr, tested.stderr
    assert not list(project.folder.glob("*.db"))
    assert project.run(*WORKERS["of_django"]).stderr.startswith("quark: Django's QUARK names the")
