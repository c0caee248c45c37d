"""Programs that were compiled with the headers of the last release run with this library."""

import os
import subprocess

import pytest

from support import BUILT, ROOT

pytestmark = [pytest.mark.one_python, pytest.mark.timeout(600)]

#: The tests of that release. Those in C++ take long to compile.
PROGRAMS = ["c/steps.c", "c/job_threads.c", *["cpp/branches.cpp"] * bool(os.environ.get("QUARK_TEST_DEEP"))]


@pytest.fixture(scope="module")
def release(tmp_path_factory):
    folder, commit = tmp_path_factory.mktemp("release"), (ROOT / "dev/released/commit.txt").read_text().strip()
    command = ["git", "archive", commit, "include", "quark-ffi/tests"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip("the clone lacks the commit of the release")
    subprocess.run(["tar", "-x"], input=archive.stdout, cwd=folder, check=True)
    return folder


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_program_of_the_release_runs_with_this_library(release, name):
    # These are not ``compiled(…)`` as other programs are, which would take today's headers.
    compiler = ["cc", "-std=c11"] if name.endswith(".c") else ["c++", "-std=c++17"]
    library = [f"-L{BUILT}", "-lquark", "-pthread", f"-Wl,-rpath,{BUILT}"]
    subprocess.run([*compiler, "-Iinclude", f"quark-ffi/tests/{name}", *library, "-o", "old"], cwd=release, check=True)
    subprocess.run([release / "old"], check=True)
