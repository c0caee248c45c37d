//! The C ABI of Quark. `include/quark.h` is generated from the doc comments here and from
//! `header_preamble.h`, in the order of `header_sections.txt`.
//!
//! This crate only translates. A typical exported function checks its pointers (`base::pointer`), calls into
//! `quark_core` and returns a status or an error object (`base::status`); `base::boundary` stops panics. Callbacks run on
//! threads managed by `callbacks::callbacks_and_finalizers`.

// Types carry their C names, because the header is generated from them.
#![allow(non_camel_case_types)]
// The preamble of the header states the safety contract for all functions.
#![allow(clippy::missing_safety_doc)]

pub mod actors;
pub mod base;
pub mod callbacks;
pub mod calls;
pub mod cluster;
pub mod settings;
pub mod values;
