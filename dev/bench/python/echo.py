"""Echo between two Python processes. Run by `cargo xtask bench`.

`echo.py serve SUBJECT NAME` prints `ready ADDRESS` and ends when its standard input is closed. `echo.py call SUBJECT`,
followed by the fields of :class:`meter.Load`, prints one line of JSON. SUBJECT is the name of a module `on_…` without
the prefix, such as `quark`, `tcp` or `ring`. A dash and a variant defined by the module may follow: `quark-async`,
`tcp-tasks`.
"""

import asyncio
import importlib
import sys

from meter import Load


async def main(verb: str, subject: str, *words: str) -> None:
    module, _, way = subject.partition("-")
    driver = importlib.import_module(f"on_{module}")
    if verb == "serve":
        await driver.serve(way, *words)
    else:
        await driver.call(way, Load.of(list(words)))


asyncio.run(main(*sys.argv[1:]))
