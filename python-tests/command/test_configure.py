"""`quark.configure` names the store for the web process, the worker and the commands alike."""

import json
import threading

import pytest

import quark
from command_for_tests import PLAIN, run
from test_command_settings import CONFIGURE, folder, web_app, workers, write_app  # noqa: F401

IGNORED = {**PLAIN, "QUARK_STORAGE": "sqlite:ignored.db", "QUARK_CLUSTER": "ignored"}


@quark.task
def configured_pid() -> int:
    return 7


@pytest.fixture(autouse=True)
def restored():
    yield
    quark.configure(storage=None, cluster=None, eager=None, context=None)


def test_all_processes_prefer_it_to_the_variables(folder):
    write_app(folder, "sqlite:chosen.db", "shop", f"{CONFIGURE}; print('imported')")
    with workers([folder], "app", env=IGNORED) as [worker]:
        assert web_app(folder, IGNORED).stdout.split() == ["imported", str(worker.process.pid)]
        assert json.loads(run("status", "--json", "--app", "app:app", env=IGNORED).stdout)["cluster"] == "shop"
    assert "done" in run("jobs", "list", "pid", "--status", "done", "--app", "app", env=IGNORED).stdout
    assert web_app(folder, IGNORED, "app.pid.start()").returncode == 0
    assert "1 job of pid waits" in run("status", "--app", "app", env=IGNORED).stdout
    assert not (folder / "ignored.db").exists()


def test_an_option_overrides_it_even_if_the_variable_has_the_same_value(folder):
    write_app(folder, "sqlite:chosen.db", naming=CONFIGURE)
    with workers([folder], "app", "--reload", "--storage", "sqlite:ignored.db", env=IGNORED) as [worker]:
        assert "ignored.db (--storage)" in worker.text
    assert "no file other.db" in run("jobs", "list", "--app", "app", "--storage", "sqlite:other.db", env=PLAIN).stderr


def test_a_worker_warns_if_its_settings_have_only_copied_the_default_store(folder):
    with workers([write_app(folder)], "app"):
        assert web_app(folder, code="app.pid.using(delay=3600).start()").returncode == 0
    write_app(folder, cluster="quark", naming="URL = dict(os.environ.items()).get('QUARK_STORAGE', 'sqlite:chosen.db')")
    with workers([folder], "app:lifespan") as [worker]:
        assert "If your settings have another store" in worker.text
    with workers([write_app(folder, "sqlite:chosen.db", naming=CONFIGURE)], "app") as [worker]:
        assert "chosen.db (quark.configure)" in worker.text and "does not see" in worker.text


def test_a_worker_says_that_eager_is_set(folder):
    with workers([write_app(folder, naming="quark.configure(eager=True)")], "app") as [worker]:
        assert "`eager` is set" in worker.text


def test_the_store_of_a_test_comes_first_on_all_threads(folder, quark_cluster):
    quark.configure(storage="sqlite:production.db")
    with quark_cluster.worker(tasks=[configured_pid]):
        jobs = [configured_pid.start()]
        thread = threading.Thread(target=lambda: jobs.append(configured_pid.start()))
        thread.start()
        thread.join()
        assert not (folder / "production.db").exists()
        assert [job.result() for job in jobs] == [7, 7]


@pytest.mark.parametrize(
    ("given", "text"),
    [
        ({"storage": "mysql://ann:secret@127.0.0.1/shop"}, "storage"),
        ({"storage": b"redis://:secret@127.0.0.1"}, "storage: must be str, not bytes"),
        ({"storage": "sqlite+aiosqlite:///app.db"}, "a SQLite file of its own"),
        ({"cluster": "my shop"}, "cluster='my shop'"),
        ({"eager": "false"}, "eager='false': must be bool"),
    ],
)
def test_a_bad_argument_is_named_and_changes_nothing(given, text):
    with pytest.raises((TypeError, quark.InvalidArgumentError), match=text) as raised:
        quark.configure(**{"storage": "sqlite:valid.db", **given})
    assert "secret" not in str(raised.value)
    with pytest.raises(quark.InvalidArgumentError, match="has no store"):
        configured_pid.start()


def test_three_slashes_are_explained_unless_they_plainly_begin_an_absolute_path(folder, caplog):
    quark.configure(storage=f"sqlite://{folder}/jobs.db")
    assert not caplog.text
    quark.configure(storage="sqlite:///./jobs.db")
    assert "is the file /jobs.db, unlike in SQLAlchemy; write sqlite:./jobs.db" in caplog.text


def test_a_wrong_module_is_explained(folder):
    (folder / "acme").mkdir()
    (folder / "acme" / "tasks.py").write_text("raise KeyError('DATABASE_URL')")
    assert "try: quark run acme.tasks" in run("run", "acme", env=PLAIN).stderr
    assert "--app: there is no module akme" in run("status", "--app", "akme", env=PLAIN).stderr
    failed = run("status", "--app", "acme.tasks", env=PLAIN)
    assert failed.returncode == 1 and "KeyError: 'DATABASE_URL'" in failed.stderr
