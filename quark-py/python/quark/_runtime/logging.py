"""Passes the core's log messages, and exceptions raised by user code, to ``logging``."""

import logging
import math
import threading
import time
import traceback
from types import TracebackType
from typing import Any, Dict, List, Optional, Tuple, Type

from .. import _quark
from .._fence import log_levels

_LEVELS = {1: logging.ERROR, 2: logging.WARNING, 3: logging.INFO, 4: logging.DEBUG, 5: logging.DEBUG}
_TARGETS = ("quark.silo", "quark.membership", "quark.link", "quark.handler", "quark.storage", "quark.task")
#: Attributes of every log record. Fields with these names appear only in the message.
_RESERVED = {"message", "asctime", *vars(logging.makeLogRecord({}))}
#: The most characters of a traceback. An exception may quote a whole response.
_LONGEST_TRACEBACK = 32 << 10

_ExceptionInfo = Tuple[Type[BaseException], BaseException, Optional[TracebackType]]


def logger(name: str) -> logging.Logger:
    """Returns the program's logger of that name. If it has none, returns an unregistered one that passes messages
    to its closest existing parent, because ``dictConfig`` would disable registered ones.
    """
    known = logging.root.manager.loggerDict
    found = known.get(name)
    if isinstance(found, logging.Logger):
        return found
    unknown = logging.Logger(name)
    unknown.parent = logging.root
    while "." in name:
        name = name.rpartition(".")[0]
        above = known.get(name)
        if isinstance(above, logging.Logger):
            unknown.parent = above
            break
    return unknown


def _emit(level: int, target: str, message: str, fields: Dict[str, Any]) -> None:
    extra = {name: value for name, value in fields.items() if name not in _RESERVED}
    _write(logger(target.replace("::", ".")), _LEVELS[level], message, (), extra=extra, shown=fields.get("traceback"))


def _write(
    log: logging.Logger,
    level: int,
    text: str,
    arguments: Tuple[object, ...],
    *,
    extra: Optional[Dict[str, Any]] = None,
    exc_info: Optional[_ExceptionInfo] = None,
    shown: Optional[str] = None,
) -> None:
    """Logs a record. `shown` is the traceback that formatters print below its message."""
    if log.isEnabledFor(level):
        file, line, function, _ = log.findCaller()
        record = log.makeRecord(log.name, level, file, line, text, arguments, exc_info, function, extra)
        record.exc_text = shown and shown.rstrip()
        log.handle(record)


def _set_level() -> None:
    """Sets the core's log level to the most detailed one that a logger has enabled."""
    loggers = [logger(name) for name in _TARGETS]
    admitted = (core for core in (4, 3, 2, 1) if any(log.isEnabledFor(_LEVELS[core]) for log in loggers))
    _quark.set_log_level(next(admitted, 0))


_installed = False


def install() -> None:
    """Connects the core's log to ``logging`` and updates its level. Called at each start."""
    global _installed
    if not _installed:
        _quark.set_log(_emit)
        _installed = True
        log_levels.watch(_set_level)
    _set_level()


def close() -> None:
    """Called when the interpreter exits."""
    log_suppressed()
    _quark.set_log(None)


#: The maximum number of tracebacks of one kind logged per second.
_MAX_PER_SECOND = 10

#: Logger name, subject of the failure, exception type, and level.
_FailureKind = Tuple[str, str, Type[BaseException], int]

_lock = threading.RLock()
_failures: Dict[_FailureKind, int] = {}
_period_start = 0.0
#: The time at which suppressed failures are to be reported; infinity if there are none.
_report_at = math.inf
_OUTAGE_INTERVAL = 10
_next_outage_line = 0.0


def log_failure(
    name: str, what: str, error: BaseException, text: str, *arguments: object, level: int = logging.ERROR
) -> None:
    """Logs an exception raised by user code, with its traceback.

    After ten of the same kind within a second, the others are only counted. Their number is logged with the first
    answer or failure after that second, or when a silo stops.
    """
    global _period_start, _report_at
    if not logger(name).isEnabledFor(level):
        return
    kind, now = (name, what, type(error), level), time.monotonic()
    if now - _period_start > 1:
        log_suppressed()
    with _lock:
        if not _failures:
            _period_start = now
        count = _failures[kind] = _failures.get(kind, 0) + 1
    if count <= _MAX_PER_SECOND:
        _log(name, text, *arguments, level=level, exc_info=(type(error), error, from_program(error.__traceback__)))
    else:
        _report_at = _period_start + 1


def from_program(trace: Optional[TracebackType]) -> Optional[TracebackType]:
    """Leaves out the frames that lead to the program's code, unless the error is Quark's alone."""
    own = trace
    while own is not None and str(own.tb_frame.f_globals.get("__name__")).partition(".")[0] in ("quark", "asyncio"):
        own = own.tb_next
    return own or trace


def log_outage(what: object, error: BaseException) -> None:
    """Logs that an outage of the store has failed a method: no fault of the program, so at intervals and without a traceback."""
    global _next_outage_line
    with _lock:
        now, due = time.monotonic(), _next_outage_line
        if now >= due:
            _next_outage_line = now + _OUTAGE_INTERVAL
    if now >= due:
        _log("quark.handler", "%s failed, as others may for the next %d s: %s", what, _OUTAGE_INTERVAL, error, level=logging.WARNING)


def handler_succeeded() -> None:
    """Called after a successful answer. Reports suppressed failures that are due."""
    if _report_at < math.inf and _report_at < time.monotonic():
        log_suppressed()


def log_suppressed() -> None:
    """Logs the number of suppressed failures."""
    global _report_at
    with _lock:
        _report_at = math.inf
        suppressed: "List[Tuple[_FailureKind, int]]" = [(kind, n - _MAX_PER_SECOND) for kind, n in _failures.items() if n > _MAX_PER_SECOND]
        _failures.clear()
    for (name, what, error, level), count in suppressed:
        _log(name, "%s: %d more failures by %s within a second are not logged", what, count, error.__name__, level=level)


def _log(name: str, text: str, *arguments: object, level: int, exc_info: Optional[_ExceptionInfo] = None) -> None:
    try:
        _write(logger(name), level, text, arguments, exc_info=exc_info, shown=exc_info and _shortened(exc_info))
    except Exception:
        traceback.print_exc()  # The program's logging itself failed.


def _shortened(exc_info: _ExceptionInfo) -> Optional[str]:
    """Returns a traceback without its middle if it is too long. Any other is left to the program's formatter."""
    whole, half = "".join(traceback.format_exception(*exc_info)), _LONGEST_TRACEBACK // 2
    excess = len(whole) - _LONGEST_TRACEBACK
    return f"{whole[:half]} … ({excess} characters left out) … {whole[-half:]}" if excess > 0 else None


_warned: "set[str]" = set()


def warn_once(subject: str, text: str, *values: object) -> None:
    if subject not in _warned and len(_warned) < 1000:
        _warned.add(subject)
        logger("quark.handler").warning(text, *values)
