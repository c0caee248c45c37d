"""A Django project of its own for each test."""

import contextlib
import json
import signal
import subprocess
import sys
import textwrap

import psycopg
import pytest

import command_for_tests
from support import LIMIT

FILES = {
    "manage.py": "from django.core.management import execute_from_command_line\nexecute_from_command_line()\n",
    "plain/__init__.py": "",
    "plain/actors.py": "CAST = ['no class of Quark']\n",
    "shop/__init__.py": "",
    "shop/tracing.py": """
import contextlib

runs = []

def around(run):
    runs.append(run.name)
    return contextlib.nullcontext()
""",
    "shop/actors.py": """
import asyncio, contextlib, os, time, quark
from concurrent.futures import ThreadPoolExecutor
from asgiref.sync import sync_to_async
from django.db import DatabaseError, connection, transaction
from . import tracing

def backend() -> int:
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid()")
        return cursor.fetchone()[0]

own_thread = ThreadPoolExecutor(1)

class Cart(quark.Actor[int]):
    threads = 1

    def add(self) -> int:
        self.state += 1
        return self.state

    def add_tomorrow(self) -> None:
        self.remind("add", after=86400)

    def wait_for(self, gate: str) -> None:
        open(f"{gate}.reached", "w").close()
        while not os.path.exists(gate):
            time.sleep(0.01)

    def runs(self) -> list:
        return tracing.runs

    def backend(self) -> int:
        return backend()

    def backend_of_async_code(self) -> int:
        return asyncio.run(sync_to_async(backend)())

    def backend_of_own_thread(self) -> int:
        return own_thread.submit(backend).result()

    def lose_connection_in_transaction(self) -> None:
        def work():
            with transaction.atomic():
                with contextlib.suppress(DatabaseError):
                    connection.cursor().execute("SELECT pg_terminate_backend(pg_backend_pid())")
                backend()

        own_thread.submit(work).result()

    @quark.job
    def steps(self) -> int:
        return len({backend(), quark.step("first", backend).blocking(), backend()})

class Awaited(quark.Actor):
    async def backend(self) -> int:
        return await sync_to_async(backend)()
""",
}


class Project:
    def __init__(self, folder, url, cluster):
        self.folder, self.url, self.cluster = folder, url, cluster
        given = psycopg.conninfo.conninfo_to_dict(url)
        self.database = {"ENGINE": "django.db.backends.postgresql", "NAME": given["dbname"], "TEST": {"NAME": cluster}}
        self.database.update(USER=given["user"], HOST=given["host"], PORT=given["port"])
        self.write(FILES)
        self.configure()

    def write(self, files):
        for name, text in files.items():
            (self.folder / name).parent.mkdir(exist_ok=True, parents=True)
            (self.folder / name).write_text(text)

    def configure(self, apps=("plain", "shop"), database=(), more="", **options):
        settings = {
            "USE_TZ": True,
            "DEFAULT_AUTO_FIELD": "django.db.models.AutoField",
            "INSTALLED_APPS": ["quark.django", *apps],
            "DATABASES": {"default": {**self.database, **dict(database)}},
            "QUARK": {"cluster": self.cluster, "around": "shop.tracing.around", **options},
        }
        (self.folder / "settings.py").write_text(
            "".join(f"{name} = {value!r}\n" for name, value in settings.items()) + more
        )

    def python(self, *words, patience=3 * LIMIT):
        return subprocess.run(
            [sys.executable, *words], cwd=self.folder, text=True, capture_output=True, timeout=patience
        )

    def migrate(self):
        ended = self.python("manage.py", "migrate", "--run-syncdb")
        assert (ended.returncode, ended.stderr) == (0, ""), ended

    def view(self, code, **patience):
        """Runs code that must succeed, and returns what it has printed and logged."""
        ended = self.python("-c", f"import django; django.setup()\n{textwrap.dedent(code)}", **patience)
        assert ended.returncode == 0, ended.stdout + ended.stderr
        return (ended.stdout + ended.stderr).strip()

    def call(self, *words):
        ended = self.python("manage.py", "quark", "call", *words)
        assert ended.returncode == 0, ended
        return json.loads(ended.stdout)

    @contextlib.contextmanager
    def plain_worker(self, module):
        """Runs `quark run` with a module that sets Django up itself."""
        file = self.folder / f"{module.replace('.', '/')}.py"
        file.write_text(f"import django\ndjango.setup()\n{file.read_text()}")
        options = {"stderr": subprocess.STDOUT, "env": None, "cwd": self.folder}
        with command_for_tests.child("run", module, command=[sys.executable, "-m", "quark"], **options) as running:
            running.wait_for("^running ")
            yield running
            assert running.end(signal.SIGTERM) == 0

    @contextlib.contextmanager
    def silo(self, *words):
        """Runs `manage.py quark` from another folder."""
        command = [sys.executable, str(self.folder / "manage.py"), "quark"]
        with command_for_tests.child(
            *words, command=command, stderr=subprocess.STDOUT, env=None, cwd=self.folder / "plain"
        ) as running:
            running.wait_for("^running Cart, Awaited.*; states are in ")
            yield running
            assert running.end(signal.SIGTERM) == 0


@pytest.fixture
def project(tmp_path, postgres_url, cluster_name, monkeypatch):
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
    return Project(tmp_path, postgres_url, cluster_name)


MODELS = {
    "shop/models.py": "from django.db import models\nclass Row(models.Model):\n    text = models.TextField()\n",
}


@pytest.fixture
def shop(project, postgres_url):
    """The same with a database of its own, which has no schema yet, and the model `Row`."""
    with psycopg.connect(postgres_url, autocommit=True) as connection:
        connection.execute(f'CREATE DATABASE "{project.cluster}-own"')
        project.database["NAME"] = f"{project.cluster}-own"
        project.write(MODELS)
        project.configure()
        yield project
        connection.execute(f'DROP DATABASE "{project.cluster}-own" WITH (FORCE)')
