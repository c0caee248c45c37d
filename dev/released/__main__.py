"""Compares today's interfaces with the lists of the release, or writes those: `check|write DOCUMENTATION`.

The exported symbols need no list, because a test of quark-ffi compares them with `quark.h`. The views and functions in
PostgreSQL need a server, so `test_released.py` compares `views.txt`.
"""

import subprocess
import sys
from pathlib import Path

import breaks
import command
import headers
import python
import rustdoc

HERE = Path(__file__).resolve().parent
TREE = HERE.parents[1]


def main(action: str, documentation: str) -> None:
    python.load(TREE)
    interfaces = {
        "command.txt": command.facts(TREE),
        "python.txt": python.facts(TREE),
        "c.txt": headers.facts(TREE / "include/quark.h"),
        "cpp.txt": headers.facts(TREE / "include/quark.hpp"),
        "cpp-actors.txt": headers.facts(TREE / "include/quark_actors.hpp"),
        "cpp-json.txt": headers.facts(TREE / "include/quark_json.hpp"),
        # The reference lacks this header, and the manual shows one of its functions.
        "cpp-otel.txt": (fact for fact in headers.facts(TREE / "include/quark_otel.hpp") if "::instrument: " in fact),
        "rust.txt": rustdoc.facts(TREE, Path(documentation)),
    }
    if action == "write":
        for file, facts in interfaces.items():
            # Overloads and branches of the preprocessor repeat facts.
            (HERE / file).write_text("".join(f"{fact}\n" for fact in dict.fromkeys(facts)))
        (HERE / "commit.txt").write_bytes(subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=TREE))
        return
    changelog, problems = (TREE / "CHANGELOG.md").read_text(), []
    for file, facts in interfaces.items():
        problems += breaks.unannounced((HERE / file).read_text().splitlines(), list(facts), changelog)
    sys.exit("\n".join(problems) or None)


main(*sys.argv[1:])
