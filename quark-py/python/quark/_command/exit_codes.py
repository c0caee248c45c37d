"""Runs a command and converts errors to one-line messages and exit codes."""

import sys
from typing import Callable, Optional, Sequence

from .._runtime.errors import InvalidArgumentError
from . import error_messages, output
from .options import Options, UsageError, parse

OK = 0
FAILED = 1
USAGE = 2
INTERRUPTED = 130
#: The exit code that shells report for programs killed by SIGPIPE.
BROKEN_PIPE = 141


def run(argv: Optional[Sequence[str]]) -> int:
    """Runs a command and returns its exit code."""
    words = sys.argv[1:] if argv is None else argv
    return run_with(lambda: _parse_with_app(words), words)


def _parse_with_app(words: Sequence[str]) -> Options:
    options = parse(words)
    if options.app is None:
        return options
    from . import app

    app.load(options)
    return parse(words)  # The defaults of the options are now those of the application.


def run_with(parsed: Callable[[], Options], words: Sequence[str] = ()) -> int:
    """Same as `run`, with a function that provides the options. `words` are those of its command line."""
    output.prepare()
    options: Optional[Options] = None
    try:
        try:
            options = parsed()
            if getattr(options, "command", None) != "run":  # A worker keeps the logging of its program.
                output.direct_log(getattr(options, "verbose", 0))
            return options.run(options)
        finally:
            sys.stdout.flush()
    except SystemExit as ended:  # Raised by argparse after printing the help, or by the program of `quark run`.
        return _say(ended.code, FAILED) if isinstance(ended.code, str) else ended.code or OK
    except UsageError as error:
        return _say(f"{error_messages.without_secrets(str(error), words)} (hint: {error.program} --help)", USAGE)
    except KeyboardInterrupt:
        return _say("interrupted", INTERRUPTED)
    except BrokenPipeError:
        return BROKEN_PIPE
    except Exception as error:
        line = error_messages.line(error, options)
        return _say(line, USAGE if isinstance(error, InvalidArgumentError) else FAILED)
    finally:
        output.finish()


def _say(line: str, code: int) -> int:
    error_messages.show(line)
    return code
