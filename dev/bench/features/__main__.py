"""Times one feature through one interface, and prints its figures as a line of JSON.

`cargo xtask bench --features` runs it for each line that it prints without arguments. With them, it is
`python dev/bench/features CASE INTERFACE URL PROGRAMS`. The store must be empty, and the folder has the programs in
Rust and C++.
"""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path


def main(name: str, interface: str, url: str, programs: str) -> None:
    os.environ.update(QUARK_STORAGE=url, QUARK_BENCH_INTERFACE=interface)
    from cases import CASES
    from trial import Trial

    case, figures = CASES[name], {}
    with Trial(case, interface, url, Path(programs)) as trial:
        trial.measure(max(1, case.size // 10))
        for label, size in (("usual", case.size), ("tenfold", case.size * 10)):
            figures.update({f"{label}_{key}": value for key, value in trial.measure(size).items()})
    print(json.dumps({**figures, "size": case.size, "most_growth": case.most_growth}))


if len(sys.argv) > 1:
    main(*sys.argv[1:])
else:
    from cases import CASES

    for case in CASES.values():
        for interface, store in case.settings():
            print(case.name, interface, store, sep="\t")
