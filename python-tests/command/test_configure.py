"""`quark.configure` names the store for the web process, the worker and the commands alike."""

import json
import threading

import pytest

import quark
from command_for_tests import PLAIN, run
from test_command_settings import CONFIGURE, folder, web_app, workers, write_app  # noqa: F401

IGNORED = {**PLAIN, "QUARK_STORAGE": "sqlite:ignored.db"}


@quark.task
def configured_pid() -> int:
    return 7


@pytest.fixture(autouse=True)
def restored():
    yield
    quark.configure(storage=None, cluster=None, eager=None, context=None)


def test_all_processes_take_it(folder):
    write_app(folder, "sqlite:chosen.db", "shop", f"{CONFIGURE}; print('imported')")
    env = {**PLAIN, "QUARK_CLUSTER": ""}
    with workers([folder], "app") as [worker]:
        assert web_app(folder).stdout.split() == ["imported", str(worker.process.pid)]
        assert json.loads(run("status", "--json", "--app", "app:app", env=env).stdout)["cluster"] == "shop"
    assert "done" in run("jobs", "list", "pid", "--status", "done", "--app", "app", env=env).stdout
    assert web_app(folder, code="app.pid.start()").returncode == 0
    assert "1 job of pid waits" in run("status", "--app", "app", env=env).stdout


def test_an_option_overrides_it_even_if_the_variable_has_the_same_value(folder):
    write_app(folder, "sqlite:chosen.db", naming=CONFIGURE)
    with workers([folder], "app", "--reload", "--storage", "sqlite:ignored.db", env=IGNORED) as [worker]:
        assert "ignored.db (--storage)" in worker.text
    assert (
        f"no file {folder}/other.db"
        in run("jobs", "list", "--app", "app", "--storage", "sqlite:other.db", env=PLAIN).stderr
    )


def test_a_lifespan_must_agree_with_it_unless_an_option_overrides_both(folder):
    write_app(folder, "sqlite:chosen.db", naming="quark.configure(storage='sqlite:other.db')")
    assert "a lifespan names the store" in run("run", "app:lifespan").stderr
    with workers([folder], "app:lifespan", "--storage", "sqlite:third.db") as [worker]:
        assert "are in third.db" in worker.text


def test_a_running_worker_refuses_another_store(folder):
    late = "@quark.task(retry=quark.Retry(attempts=1))\ndef late() -> None: quark.configure(storage='sqlite:late.db')"
    with workers([write_app(folder, naming=late)], "app"):
        assert "but this worker names" in web_app(folder, code="app.late.start().result()").stderr


def test_a_worker_refuses_another_store_than_its_import_has_started_a_task_in(folder):
    write_app(folder, "sqlite:chosen.db")
    with (folder / "app.py").open("a") as app:
        app.write("pid.start()\n")
    assert "a start while the program was loaded names the store" in run("run", "app:lifespan").stderr


def test_a_silo_takes_it_unless_an_argument_says_otherwise(folder):
    class Cart(quark.Actor[int]):
        def add(self) -> int:
            self.state += 1
            return self.state

    def added(**options):
        with quark.blocking.Silo(actors=[Cart], **{"membership": "gossip://127.0.0.1:0", **options}) as silo:
            return silo.actor(Cart, "ann").add()

    quark.configure(storage="sqlite:chosen.db", cluster="shop")
    assert [added(), added(), added(storage=None), added(cluster="other"), added(cluster="shop")] == [1, 2, 1, 1, 3]


def test_a_start_is_refused_beside_a_worker_with_another_store(folder):
    quark.configure(storage="sqlite:chosen.db")
    with quark.blocking.Silo("own", storage="sqlite:own.db", tasks=[configured_pid]):
        with pytest.raises(quark.InvalidArgumentError, match=r"the silo 'own' .*own.db, but quark.configure .*chosen"):
            configured_pid.start()


def test_a_silo_and_a_client_without_any_setting_share_the_default_store(folder):
    with pytest.raises(quark.InvalidArgumentError, match="membership is missing"):
        quark.blocking.Client()
    with quark.blocking.Silo(tasks=[configured_pid]) as silo, quark.blocking.Client() as client:
        assert configured_pid.start().result() == 7
        assert [one.silo_id for one in client.silos()] == [silo.silo_id]
    assert (folder / ".quark/states.db").exists()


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
