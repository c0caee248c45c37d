"""The type of placement functions, and the logging of their failures. ``placement.rs`` calls them."""

from typing import Callable, Optional, Tuple, Union

from .._runtime import logging
from .._runtime.types import SiloInfo

#: Takes the actor type, the actor id, the silos that serve the type, and the id of the calling silo or client.
#: Returns the id of one of the silos, or None.
Choose = Callable[[str, str, Tuple[SiloInfo, ...], str], Optional[str]]
#: The name of a policy, or a function.
Placement = Union[str, Choose]


def log_failure(actor_type: str, error: BaseException) -> None:
    """Logs the traceback of a placement function. The call fails with the message of the exception."""
    logging.log_failure("quark.placement", actor_type, error, "the placement of %r failed", actor_type)
