//! Objects that C reads or fills, and which need neither a silo nor a callback.

pub mod envelope;
pub mod handler_codes;
pub mod inherited_context;
pub mod map_keys;
pub mod ranges;
pub mod request;
pub mod shapes;
pub mod silo_info;
