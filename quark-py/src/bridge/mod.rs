//! Brings results and requests from the runtime to Python: to an event loop, a blocked caller or a worker thread.

pub(crate) mod async_or_blocking;
pub(crate) mod asyncio_bridge;
pub(crate) mod epoll;
pub(crate) mod handlers;
pub(crate) mod request;
