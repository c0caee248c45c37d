"""What threads and workers need of the interpreter. Python 3.9 has less of it in public, and changes no more."""

import atexit
import sys
import threading
from typing import Any

from . import fallback


def thread_hooks() -> tuple[Any, Any]:
    """Returns the trace and profile functions for new threads, so that debuggers and coverage tools see handlers."""
    if sys.version_info >= (3, 10):
        return threading.gettrace(), threading.getprofile()
    else:
        return vars(threading)["_trace_hook"], vars(threading)["_profile_hook"]


def arguments() -> list[str]:
    """Returns the interpreter's command line without its name, for a worker that replaces itself."""
    if sys.version_info >= (3, 10):
        return sys.orig_argv[1:]
    else:
        import subprocess

        module = getattr(getattr(sys.modules["__main__"], "__spec__", None), "name", None)
        program = sys.argv[:1] if module is None else ["-m", module.removesuffix(".__main__")]
        return [*vars(subprocess)["_args_from_interpreter_flags"](), *program, *sys.argv[1:]]


def run_exit_functions() -> None:
    """Runs the functions of ``atexit`` in a worker whose ordinary exit would wait for a thread that hangs."""
    if hasattr(atexit, "_run_exitfuncs"):
        atexit._run_exitfuncs()
    else:
        fallback.warn("the module atexit", "its functions do not run when a worker ends beside running tasks")
