//! The keys of maps.

use std::ffi::c_char;
use std::ptr;

use quark_actors::host::{KeyPart, MapKey};
use quark_core::{Error, Result};

use crate::base::byte_buffers::quark_bytes_view_t;
use crate::base::pointer;

/// No key can have more members, because each takes at least two of its 1,024 bytes.
const MAX_PARTS: usize = 512;

/// A text or an integer: the key of a map, or a member of a tuple that is one.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quark_key_part_t {
    /// UTF-8. In keys that were read, a NUL follows it.
    pub text: *const c_char,
    /// The length of `text`. With 0, it ends at its first NUL.
    pub text_len: usize,
    /// `integer` counts, not `text`.
    pub is_integer: bool,
    /// Integers come before texts.
    pub integer: i64,
}

/// The key of a map, of up to 1,024 bytes. Keys are ordered by their parts, and a shorter one comes before all that
/// begin with it. See `QUARK_TEXT_KEY`.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct quark_key_t {
    /// The members of a tuple, or the only one.
    pub parts: *const quark_key_part_t,
    /// Their number.
    pub count: usize,
}

impl quark_key_part_t {
    /// # Safety
    /// `text` is NULL or valid.
    unsafe fn copy(&self, name: &str) -> Result<KeyPart> {
        if self.is_integer {
            return Ok(KeyPart::Integer(self.integer));
        }
        let name = &format!("{name}.text");
        if self.text_len == 0 || self.text.is_null() {
            // SAFETY: required of the caller.
            return unsafe { pointer::text(self.text, name) }.map(|text| KeyPart::Text(text.to_owned()));
        }
        // SAFETY: required of the caller.
        let bytes = unsafe { quark_bytes_view_t { data: self.text.cast(), len: self.text_len }.slice(name) }?;
        let not_text = |_| Error::invalid(name, String::from_utf8_lossy(bytes), "is not valid UTF-8");
        String::from_utf8(bytes.to_vec()).map(KeyPart::Text).map_err(not_text)
    }
}

impl quark_key_t {
    pub(crate) const NONE: Self = Self { parts: ptr::null(), count: 0 };

    /// # Safety
    /// `parts` is NULL or points to `count` valid parts.
    pub(crate) unsafe fn copy(self, name: &str) -> Result<MapKey> {
        if !(1..=MAX_PARTS).contains(&self.count) {
            let problem = format!("must be 1 to {MAX_PARTS}");
            return Err(Error::invalid(&format!("{name}.count"), self.count, &problem));
        }
        if self.parts.is_null() {
            return Err(pointer::null_error(&format!("{name}.parts")));
        }
        // SAFETY: required of the caller.
        let parts = (0..self.count).map(|at| unsafe { (*self.parts.add(at)).copy(name) });
        MapKey::new(&parts.collect::<Result<Vec<_>>>()?)
    }

    /// Returns `None` for a key without parts.
    ///
    /// # Safety
    /// As [`copy`](Self::copy).
    pub(crate) unsafe fn optional(self, name: &str) -> Result<Option<MapKey>> {
        // SAFETY: required of the caller.
        (self.count > 0).then(|| unsafe { self.copy(name) }).transpose()
    }
}

/// A key that was read, in the form for C.
pub(crate) struct OwnedKey {
    parts: Vec<quark_key_part_t>,
    /// What the parts point to.
    _texts: Vec<String>,
}

impl OwnedKey {
    pub(crate) fn new(key: &MapKey) -> Self {
        let mut texts = Vec::new();
        let convert = |part| match part {
            KeyPart::Integer(integer) => {
                quark_key_part_t { text: c"".as_ptr(), text_len: 0, is_integer: true, integer }
            }
            KeyPart::Text(text) => {
                let (text_len, at) = (text.len(), texts.len());
                texts.push(text + "\0");
                quark_key_part_t { text: texts[at].as_ptr().cast(), text_len, is_integer: false, integer: 0 }
            }
        };
        Self { parts: key.parts().into_iter().map(convert).collect(), _texts: texts }
    }

    /// Valid as long as this key, also after it has moved.
    pub(crate) fn view(&self) -> quark_key_t {
        quark_key_t { parts: self.parts.as_ptr(), count: self.parts.len() }
    }
}
