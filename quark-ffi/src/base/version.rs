//! Version numbers of the library.

use std::ffi::c_char;

/// The ABI version described by this header. Also the number in the library's SONAME.
pub const QUARK_ABI_VERSION: i32 = 0;

/// Returns the ABI version of the loaded library. Compare it with `QUARK_ABI_VERSION`.
#[unsafe(no_mangle)]
pub extern "C" fn quark_abi_version() -> i32 {
    QUARK_ABI_VERSION
}

/// Returns the library's version, for example `"0.1.0"`. The string is static.
#[unsafe(no_mangle)]
pub extern "C" fn quark_version() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}
