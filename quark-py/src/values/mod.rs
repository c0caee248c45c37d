//! Converts values between Python and Rust.

pub(crate) mod attempt_policy;
pub(crate) mod call_envelopes;
pub(crate) mod columns;
pub(crate) mod envelope;
pub(crate) mod metrics;
pub(crate) mod operations;
pub(crate) mod ranges;
pub(crate) mod retry_policy;
pub(crate) mod ring;
pub(crate) mod start_options;
pub(crate) mod times;
pub(crate) mod views;
