//! What every exported function needs: checked pointers, errors, bytes and strings, and the guards for panics, forks and exits.

pub(crate) mod boundary;
pub mod byte_buffers;
pub(crate) mod fork;
pub(crate) mod pointer;
pub(crate) mod process_exit;
pub mod status;
pub mod strings;
pub mod version;
