//! What operators find and change: the searches and actions behind the command `quark` and its page.
//!
//! This is the top floor. It works on the store, and may use every other floor.

pub mod catalog;
