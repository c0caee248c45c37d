//! Strings returned to C: NUL-terminated UTF-8.

use std::ffi::{CString, c_char};
use std::sync::OnceLock;

use crate::base::boundary;

/// Converts a string for C. Replaces NUL characters, which only messages from peers can contain, by U+FFFD.
pub(crate) fn c_string(text: &str) -> CString {
    CString::new(text).unwrap_or_else(|_| CString::new(text.replace('\0', "\u{FFFD}")).unwrap_or_default())
}

/// A C string that is created on first use.
#[derive(Default)]
pub(crate) struct LazyCString(OnceLock<CString>);

impl LazyCString {
    pub(crate) fn get_or_init(&self, text: &str) -> *const c_char {
        self.0.get_or_init(|| c_string(text)).as_ptr()
    }
}

/// Frees a string returned through a `char **` argument. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn quark_string_free(string: *mut c_char) {
    boundary::value_or((), || {
        if !string.is_null() {
            // SAFETY: created by `CString::into_raw` and not used again, as quark.h requires.
            drop(unsafe { CString::from_raw(string) });
        }
    });
}
