"""examples/tenants: its own tests, and its one command on both databases."""

import contextlib
import os
import shutil
import signal
import subprocess
import sys

import httpx
import pytest

from command_for_tests import PLAIN, child, run
from support import LIMIT, ROOT, until

pytestmark = pytest.mark.one_python


@pytest.fixture
def folder(tmp_path):
    return shutil.copytree(ROOT / "examples/tenants", tmp_path / "tenants", ignore=shutil.ignore_patterns("*.db*"))


def test_its_own_tests_pass(folder):
    command = [sys.executable, "-m", "pytest", "-q"]
    ended = subprocess.run(command, cwd=folder, env=PLAIN, text=True, capture_output=True, timeout=3 * LIMIT)
    assert ended.returncode == 0 and "4 passed" in ended.stdout, ended.stdout + ended.stderr


@pytest.mark.parametrize("database", ["sqlite", "postgres"])
async def test_one_command_starts_it_and_ctrl_c_ends_it(folder, database, request, cluster_name):
    env = {**PLAIN, "PATH": os.pathsep.join([os.path.dirname(sys.executable), PLAIN["PATH"]])}
    env.update(DATABASE_URL="sqlite:///tenants.db", QUARK_CLUSTER=cluster_name)
    if database == "postgres":
        env["DATABASE_URL"] = "postgresql+psycopg:" + request.getfixturevalue("postgres_url").partition(":")[2]
    options = {"cwd": folder, "env": env, "stderr": subprocess.STDOUT, "start_new_session": True}
    with child("dev.sh", "--port", "0", command=["sh"], **options) as service:
        try:
            service.wait_for("running import_contacts")
            with httpx.Client(base_url=service.wait_for(r"running on (http://\S+)")[1], trust_env=False) as client:
                headers = {"Content-Type": "text/plain"}
                started = client.post("/tenants/acme/imports", content="a@example.com b@example.com", headers=headers)
                service.wait_for(f"{started.headers['X-Request-Id']}.* imported 2 lines for acme")
                done = {"status": "done", "progress": {"done": 2, "total": 2}}
                path = f"/tenants/acme/imports/{started.json()['id']}"
                await until("the import is done", lambda: client.get(path).json() == done)
                assert client.put("/tenants/acme/digest?hour=8&zone=Europe/Berlin").status_code == 204
            assert "Europe/Berlin" in run("schedules", "list", "--app", "tasks", cwd=folder, env=env).stdout
            os.killpg(service.process.pid, signal.SIGINT)
            service.process.wait(LIMIT)
            assert "Traceback" not in service.text
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(service.process.pid, signal.SIGKILL)
