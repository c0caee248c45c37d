"""The option ``--app``, with which a command gets the settings of an application."""

import contextlib
import os
import sys

from .._silo import environment, stores
from .options import Options, UsageError
from .run import discovery
from .run.service import print_program_error


def load(options: Options) -> None:
    """Imports the module. It may be given as for a web server, as in ``main:app``."""
    sys.path.insert(0, os.getcwd())
    try:
        with contextlib.redirect_stdout(sys.stderr):  # The command's own output may be JSON.
            discovery.import_module(str(options.app).partition(":")[0])
    except UsageError as error:
        raise options.refused(f"--app: {error}") from None
    except discovery.ProgramError as error:
        print_program_error(error)
        raise SystemExit(1) from None
    if stores.framework is not None:
        environment.provide(stores.framework.variables())
