//! A certificate authority for development and tests: creates the certificates that Quark's TLS requires.
//! [`command::run`] implements both the Python package's `quark certs` and the program `quark-certs`.
//!
//! In production, use a real authority. Its certificates need the same contents as those created by
//! [`Authority::issue`].

mod authority;
pub mod command;
mod folder;

pub use authority::{Authority, Issued};
pub use folder::Folder;
