//! What a typed binding needs to read and write values that have shapes.

use std::ffi::c_char;

use quark_actors::host::{arrange_arguments, keep_unknown_members};
use quark_core::{Error, ErrorKind};

use crate::base::boundary;
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::pointer::{self, Out};
use crate::base::status::{quark_error_t, quark_status_t};

/// Gives the arguments of a call in JSON, with or without a shape, to their parameters. `parameters` is a JSON array of the names,
/// of which any may be empty. `arranged` gets an array with `[argument]` or `[]` for each. `QUARK_INVALID_ARGUMENT` if they do not fit.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_arrange_arguments(
    given: quark_bytes_view_t,
    parameters: *const c_char,
    arranged: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires a valid view, NULL or a string, and NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (given, arranged) = (given.slice("given")?, Out::new(arranged, "arranged")?);
            let parameters = pointer::text(parameters, "parameters")?;
            let names: Vec<String> = serde_json::from_str(parameters)
                .map_err(|_| Error::invalid("parameters", parameters, "must be a JSON array of strings"))?;
            let all = arrange_arguments(&names.iter().map(String::as_str).collect::<Vec<_>>(), given)
                .map_err(|problem| Error::new(ErrorKind::InvalidArgument, problem))?;
            let all: Vec<_> = all.iter().map(Option::as_slice).collect();
            arranged.give(quark_bytes_t(serde_json::to_vec(&all).unwrap_or_default().into()));
            Ok(())
        })
    }
}

/// Adds to the JSON of a `state` the members of the `stored` one that the program does not know. `known` is the JSON that the program
/// writes for `stored`. `whole` gets the state to store, with its shape. `QUARK_HANDLER_FAILED` if a field of `stored` was renamed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_keep_unknown_members(
    stored: quark_bytes_view_t,
    known: quark_bytes_view_t,
    state: quark_bytes_view_t,
    whole: *mut *mut quark_bytes_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires valid views, and NULL or valid pointers.
    unsafe {
        boundary::status_and_error(error, || {
            let (stored, known, state) =
                (stored.slice("stored")?, known.slice("known")?, state.slice("state")?);
            Out::new(whole, "whole")?.give(quark_bytes_t(keep_unknown_members(stored, known, state)?));
            Ok(())
        })
    }
}
