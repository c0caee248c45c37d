//! The progress that a job reports.

use std::ptr;

use quark_core::{Error, ErrorKind, host};

use crate::actors::turn::{quark_turn_t, read};
use crate::base::byte_buffers::{quark_bytes_t, quark_bytes_view_t};
use crate::base::status::{quark_error_t, quark_status_t};
use crate::base::{boundary, pointer};

/// Keeps a value in JSON, which is copied, as the progress of the job. Anybody can read it, and the page draws `{"done": 3, "total": 9}` as
/// a bar. The newest value is stored about once a second, and with the end of the run. `turn` is that of a job, or of one of its steps.
/// Never blocks.
///
/// Errors: `QUARK_PAYLOAD_TOO_LARGE` above 16 KiB; `QUARK_INVALID_ARGUMENT` for what is not JSON, and outside of a job.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_report(
    turn: *const quark_turn_t,
    json: quark_bytes_view_t,
    error: *mut *mut quark_error_t,
) -> quark_status_t {
    // SAFETY: quark.h requires NULL or a live turn, a valid view, and NULL or a writable pointer.
    unsafe {
        boundary::status_and_error(error, || {
            let turn = pointer::borrow(turn, "turn")?;
            host::check_fork()?;
            let no_job = || Error::new(ErrorKind::InvalidArgument, "turn: only a job reports progress");
            turn.job.current_job().ok_or_else(no_job)?.report(json.copy("json")?)
        })
    }
}

/// Returns the JSON that this run of the job, or an earlier one, has reported last. NULL if there is none, outside of a job, and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_turn_progress(turn: *const quark_turn_t) -> *mut quark_bytes_t {
    // SAFETY: quark.h requires NULL or a live turn.
    unsafe {
        read(turn, ptr::null_mut(), |turn| {
            host::check_fork().ok()?;
            Some(Box::into_raw(Box::new(quark_bytes_t(turn.job.current_job()?.progress()?))))
        })
    }
}
