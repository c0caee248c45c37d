"""A *plain* peer, which knows only gRPC and the ten message fields of Quark's .NET predecessor.

It sends no metadata. Tests use it to check that silos work with such peers. It is based on grpcio and protobuf alone,
and imports nothing from Quark.
"""

from .client import StockClient
from .messages import METHOD_PATH, EnvelopeMessage, decode, encode, new_message
from .server import Handler, StockServer

__all__ = [
    "METHOD_PATH",
    "EnvelopeMessage",
    "Handler",
    "StockClient",
    "StockServer",
    "decode",
    "encode",
    "new_message",
]
