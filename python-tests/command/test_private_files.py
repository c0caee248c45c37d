"""The files and folders that a worker creates are for their owner, and those that exist keep their mode."""

import stat
import subprocess

import pytest

from command_for_tests import child

PROGRAM = "import quark\n@quark.task\ndef reset_password(email: str) -> None: ...\n"


def modes_beside_a_worker(folder, *words):
    (folder / "shop.py").write_text(PROGRAM)
    with child("run", "shop.py", *words, cwd=folder, umask=0o002, stderr=subprocess.STDOUT) as worker:
        worker.wait_for("running ")
        found = [path for pattern in (".quark*", ".quark/states.db*", "*.db*") for path in folder.glob(pattern)]
        return {str(path.relative_to(folder)): stat.S_IMODE(path.stat().st_mode) for path in found}


@pytest.mark.parametrize(
    ("words", "file"),
    [
        ((), ".quark/states.db"),
        (("--storage", "sqlite:jobs.db"), "jobs.db"),
        (("--storage", "sqlite:link.db", "--membership", "memory://shop"), "jobs.db"),
    ],
)
def test_no_other_account_can_read_a_new_store(tmp_path, words, file):
    if "sqlite:link.db" in words:
        (tmp_path / "link.db").symlink_to(file)
    modes = modes_beside_a_worker(tmp_path, *words)
    assert {file, f"{file}-wal", f"{file}-shm"} <= modes.keys()
    assert {name: oct(mode) for name, mode in modes.items() if mode & 0o077} == {}


def test_a_store_that_an_operator_has_shared_stays_shared(tmp_path):
    (folder := tmp_path / ".quark").mkdir()
    folder.chmod(0o770)
    (folder / "states.db").touch()
    (folder / "states.db").chmod(0o660)
    modes = modes_beside_a_worker(tmp_path)
    assert [modes[f".quark{name}"] for name in ("", "/states.db", "/states.db-wal")] == [0o770, 0o660, 0o660]
