"""Doxygen filter for the C++ headers: adds a comment to each undocumented member that only wraps another function."""

import re
import sys
from pathlib import Path
from typing import List, Optional

FUNCTION = re.compile(r"    (?! |using|explicit|return )[\w:<>, &*]+ [&*]?(\w+)\(")


def comment(name: str, body: str) -> Optional[str]:
    """Returns a comment for a function that wraps its `try_` variant or a function of quark.h."""
    if f"try_{name}(" in body:
        return f"Does the same as try_{name}(), but throws the error."
    wrapped = re.search(r"\bquark_(?!\w*_t\b)\w+", body)
    if wrapped is None:
        return None
    brief = f"@copybrief {wrapped[0]}\n    /// " if "_config_set_" in wrapped[0] else ""
    return f"{brief}See {wrapped[0]}()."


def commented(lines: List[str]) -> List[str]:
    """Adds the comments to a header."""
    found = []
    for at, line in enumerate(lines):
        function = FUNCTION.match(line)
        above = at - lines[at - 1].startswith("    template")
        if function and not lines[above - 1].lstrip().startswith("///"):
            end = at if line.endswith("}") else lines.index("    }", at)
            added = comment(function[1], "\n".join(lines[at : end + 1]))
            if added is not None:
                found.insert(len(found) - (at - above), f"    /// {added}")
        found.append(line)
    return found


if __name__ == "__main__":
    print("\n".join(commented(Path(sys.argv[1]).read_text(encoding="utf-8").splitlines())))
