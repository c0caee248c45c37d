"""However a store is named, two workers and a web app share one queue, or are told that they do not."""

import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from urllib.parse import urlsplit

import pytest

from command_for_tests import CLUSTER, ENVIRONMENT, PLAIN, child, printed, run
from support import LIMIT

APP = """\
import contextlib, os, quark
URL, CLUSTER = {url!r}, {cluster!r}
{naming}

@quark.task
def pid() -> int:
    return os.getpid()

class Cart(quark.Actor[int]):
    async def add(self) -> int:
        self.state += 1
        return self.state

@contextlib.contextmanager
def lifespan():
    yield {{"tasks": [pid], "storage": URL, "cluster": CLUSTER}}
"""
#: As `load_dotenv` does it.
DOTENV = """
for name, value in dict(QUARK_STORAGE=URL, QUARK_CLUSTER=CLUSTER).items():
    if name not in os.environ:
        os.environ[name] = value
"""
OVERWRITE = "os.environ.update(QUARK_STORAGE=URL, QUARK_CLUSTER=CLUSTER)"
CONFIGURE = "quark.configure(storage=URL, cluster=CLUSTER)"
DJANGO = """
import django, django.conf
DATABASES = {{"default": {database!r}}}
django.conf.settings.configure(INSTALLED_APPS=["quark.django"], DATABASES=DATABASES, QUARK={{"cluster": CLUSTER}})
django.setup()
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return tmp_path


def write_app(folder, url="", cluster=CLUSTER, naming=""):
    folder.mkdir(exist_ok=True)
    (folder / "app.py").write_text(APP.format(url=url, cluster=cluster, naming=naming))
    return folder


@contextlib.contextmanager
def workers(folders, *words, env=PLAIN):
    with contextlib.ExitStack() as stack:
        started = [
            stack.enter_context(child("run", *words, stderr=subprocess.STDOUT, env=env, cwd=one)) for one in folders
        ]
        for one in started:
            one.wait_for("^running ")
        yield started


def web_app(folder, env=PLAIN, code="print(app.pid.start().result())"):
    command = [sys.executable, "-c", f"import app; {code}"]
    return subprocess.run(command, capture_output=True, text=True, timeout=LIMIT, env=env, cwd=folder)


@pytest.mark.parametrize(
    ("way", "reason"),
    [
        ("option", "--storage"),
        ("variable", "QUARK_STORAGE"),
        (".env", "QUARK_STORAGE"),
        ("module", "QUARK_STORAGE"),
        ("lifespan", "a lifespan"),
        ("configure", "quark.configure"),
        ("Django", "Django's database"),
    ],
)
def test_workers_in_two_folders_and_a_web_app_share_a_server(way, reason, folder, postgres_url, cluster_name):
    url = urlsplit(postgres_url)
    database = {
        "ENGINE": "django.db.backends.postgresql",
        "NAME": url.path[1:],
        "USER": url.username,
        "HOST": url.hostname,
        "PORT": url.port,
    }
    naming = {".env": DOTENV, "module": OVERWRITE, "Django": DJANGO.format(database=database), "configure": CONFIGURE}
    naming = naming.get(way, "")
    words = {"option": ["app", "--storage", postgres_url, "--cluster", cluster_name], "lifespan": ["app:lifespan"]}.get(
        way, ["app"]
    )
    variables = {**PLAIN, "QUARK_STORAGE": postgres_url, "QUARK_CLUSTER": cluster_name}
    env = variables if way == "variable" else PLAIN
    *folders, web = (write_app(folder / name, postgres_url, cluster_name, naming) for name in ("one", "other", "web"))
    with workers(folders, *words, env=env) as started:
        silos = json.loads(run("status", "--json", env=variables).stdout)["silos"]
        assert len(silos) == 2 and not any(silo["id"].startswith("local") for silo in silos)
        for one in started:
            assert re.search(
                rf"store: postgresql://\S+:{url.port}\S* \({reason}\); membership: the store .*cluster: {cluster_name}",
                one.text,
            )
        if way in ("option", "lifespan"):
            assert "has no store to be started in" in web_app(web).stderr
            env = variables
        assert int(web_app(web, env).stdout) in [one.process.pid for one in started]


def test_workers_in_one_folder_share_a_server(folder, postgres_url, cluster_name):
    env = {**PLAIN, "QUARK_STORAGE": postgres_url, "QUARK_CLUSTER": cluster_name}
    with workers([write_app(folder)], "app", env=env), workers([folder], "app", env=env):
        assert len(json.loads(run("status", "--json", env=env).stdout)["silos"]) == 2


@pytest.mark.parametrize("way", ["option", ".env", "lifespan"])
def test_workers_in_two_folders_that_share_a_file_know_of_each_other(way, folder):
    url = f"sqlite:{folder}/shop.db"
    words = {"option": ["app", "--storage", url, "--cluster", CLUSTER], "lifespan": ["app:lifespan"]}.get(way, ["app"])
    folders = [write_app(folder / name, url, naming=DOTENV * (way == ".env")) for name in ("one", "other")]
    with workers(folders, *words, env={**PLAIN, "QUARK_MIN_SILOS": "2"}) as started:
        ended = web_app(folders[0])
        assert int(ended.stdout) in [one.process.pid for one in started] and not ended.stderr
        assert "pid" in printed("jobs", "list", cwd=folders[1], env={"QUARK_CLUSTER": ""})


def test_a_web_app_and_a_command_are_told_that_the_worker_in_its_folder_has_another_store(folder):
    (folder / "shop.db").touch()
    with workers([write_app(folder, "sqlite:shop.db", naming=DOTENV)], "app", "--storage", "sqlite:other.db"):
        told = web_app(folder, code="app.pid.start()").stderr
        status = run("actors", env={**PLAIN, "QUARK_STORAGE": "sqlite:shop.db"})
    assert "no worker has this store" in status.stderr
    assert re.search(
        r"would be started in sqlite:\S+/shop.db .* but the worker in this folder has sqlite:\S+/other.db", told
    )


def test_several_workers_keep_their_numbers_in_the_store_that_the_program_names(folder, postgres_url, cluster_name):
    with workers([write_app(folder, postgres_url, cluster_name, OVERWRITE)], "app", "--workers", "2"):
        report = run("status", "--json", env={"QUARK_STORAGE": postgres_url, "QUARK_CLUSTER": cluster_name}).stdout
    one, other = sorted(silo["id"] for silo in json.loads(report)["silos"])
    assert one.endswith("-1") and other == f"{one[:-1]}2" and not one.startswith("local")


@pytest.mark.parametrize("held", [("Cart", "ann", "add"), ("pid", "--delay", "3600", "--enqueue")])
def test_a_default_store_that_holds_work_gives_way_to_the_program_with_a_warning(held, folder):
    def log_with(naming, *calls):
        with workers(
            [write_app(folder, "sqlite:shop.db", naming=naming)],
            "app",
            env={**ENVIRONMENT, "PYTHONDONTWRITEBYTECODE": "1"},
        ) as [one]:
            for words in calls:
                printed("call", *words)
            one.end(signal.SIGTERM)
        return one.text

    log_with("", held)
    assert "WARNING" not in log_with("")
    left = log_with(DOTENV)
    assert (
        "are in shop.db" in left and ".quark/states.db holds states or open jobs, which this silo does not see" in left
    )


def test_a_default_store_whose_jobs_have_ended_gives_way(folder):
    with workers([write_app(folder)], "app", env=ENVIRONMENT):
        printed("call", "pid")
    with workers([write_app(folder, "sqlite:shop.db", naming=DOTENV)], "app", env=ENVIRONMENT) as [one]:
        assert "are in shop.db" in one.text and "WARNING quark.run" not in one.text


def test_a_program_finds_the_defaults_while_it_is_loaded(folder):
    write_app(folder, naming="client = quark.Client.from_env()")
    with (folder / "app.py").open("a") as app:
        app.write("print('started', pid.start().id, flush=True)\n")
    with workers([folder], "app", env=ENVIRONMENT) as [one]:
        job = one.wait_for(r"^started (\S+)").group(1)
        assert job in printed("jobs", "list")


def test_the_log_has_no_password_of_the_store(folder, postgres_url, cluster_name):
    url = postgres_url.replace("@", ":sesame@") if urlsplit(postgres_url).password is None else postgres_url
    with workers([write_app(folder, url, cluster_name, OVERWRITE)], "app") as [one]:
        assert "store: postgresql://" in one.text and urlsplit(url).password not in one.text


def test_a_start_during_the_first_import_waits_for_the_store_that_the_program_names(folder):
    slowly = "print('importing', flush=True); open('gate').read()\nos.chdir('..')\n"
    write_app(folder / "app", f"sqlite:{folder}/shop.db", naming=slowly + DOTENV)
    os.mkfifo(folder / "app/gate")
    with child("run", "app", stderr=subprocess.STDOUT, env=PLAIN, cwd=folder / "app") as one:
        one.wait_for("^importing")
        code = "import quark\n@quark.task\ndef pid(): ...\nprint('starting', flush=True); print(pid.start().result())"
        with child(
            "-c", code, command=[sys.executable], stderr=subprocess.STDOUT, env=PLAIN, cwd=folder / "app"
        ) as web:
            web.wait_for("^starting")
            (folder / "app/gate").write_text("")
            web.wait_for(f"^{one.process.pid}$")
        elsewhere = {**PLAIN, "QUARK_STORAGE": f"sqlite:{folder}/shop.db"}
        assert (
            len(json.loads(run("status", "--json", env={**elsewhere, "QUARK_CLUSTER": CLUSTER}).stdout)["silos"]) == 1
        )
    assert not (folder / "app/.quark/states.db").exists()


def test_commands_do_not_take_an_old_default_store_for_that_of_the_worker(folder, postgres_url, cluster_name):
    with workers([write_app(folder)], "app", env=ENVIRONMENT):
        pass
    with workers([write_app(folder, postgres_url, cluster_name, OVERWRITE)], "app"):
        assert "--storage URL is missing" in run("jobs", "list").stderr
        assert (
            "the `quark run` in this folder has its settings from its program; name the store with --storage URL"
            in run("status").stderr
        )


def test_a_running_web_app_uses_the_new_store_after_the_folder_was_reset(folder):
    os.mkfifo(folder / "gate")
    code = "import app\nwhile True: print(app.pid.start().result(), flush=True); open('gate').read()"
    with contextlib.ExitStack() as stack:
        with workers([write_app(folder)], "app", env=ENVIRONMENT) as [old]:
            web = stack.enter_context(child("-c", code, command=[sys.executable], env=ENVIRONMENT, cwd=folder))
            web.wait_for(f"^{old.process.pid}$")
        shutil.rmtree(folder / ".quark")
        with workers([folder], "app", env=ENVIRONMENT) as [new]:
            (folder / "gate").write_text("")
            web.wait_for(f"^{new.process.pid}$")


def test_a_script_is_told_that_its_own_silo_takes_a_task_that_it_does_not_run(folder):
    silo = "quark.blocking.Silo(membership='memory://own', storage='sqlite:own.db', {})"
    code = f"import quark\nwith {silo}: app.pid.start()"
    other = "tasks=[quark.task(name='other')(lambda: None)]"
    with workers([write_app(folder)], "app", env=ENVIRONMENT):
        assert not web_app(folder, code=code.format("tasks=[app.pid]")).stderr
        told = web_app(folder, code=code.format(other)).stderr
    assert re.search(r"own.db .*of this process.* but the worker in this folder has \S+/states.db", told)


def test_a_second_worker_in_a_folder_says_that_it_shares_the_work(folder):
    with workers([write_app(folder)], "app", "--workers", "2", env=ENVIRONMENT) as [first]:
        with workers([folder], "app", env=ENVIRONMENT) as [second]:
            assert "another `quark run`" in second.text and "another `quark run`" not in first.text


def test_a_call_without_a_worker_says_how_to_store_a_task():
    env = {**PLAIN, "QUARK_STORAGE": "sqlite:shop.db"}
    assert "With --task" in run("call", "pid", "--enqueue", env=env).stderr
