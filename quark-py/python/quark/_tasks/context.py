"""The context of jobs in log records."""

import logging

from .current import running_context


class ContextFilter(logging.Filter):
    """Gives each log record the attribute ``quark_context``: the context of the running job, or else an empty dict.

        handler.addFilter(quark.ContextFilter())
        handler.setFormatter(logging.Formatter("%(levelname)s %(quark_context)s %(message)s"))

    Add it to a handler that runs in the thread which logs, so to a ``QueueHandler`` rather than to its listener.
    """

    def filter(self, record: logging.LogRecord) -> bool:
        """Sets the attribute, and lets every record pass."""
        vars(record).setdefault("quark_context", running_context())
        return True


ContextFilter.__module__ = "quark"
