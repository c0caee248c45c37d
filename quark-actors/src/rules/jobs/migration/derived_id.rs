//! The id that a transaction on another database gave to the job of a key, up to Quark 0.6.0.

use std::fmt::Write as _;

use quark_core::host::CallKey;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};
use unicode_properties::{GeneralCategoryGroup as Group, UnicodeGeneralCategory as _};

use crate::storage::ActorKey;
use crate::storage::jobs::JobId;
use crate::storage::queues::MessageId;
use crate::values::letter::Body;
use crate::values::start_options::id_made_of;

/// Returns the id that the key of a start would have got.
pub(crate) fn derived_id(receiver: &ActorKey, body: &Body, key: Option<&CallKey>) -> Option<JobId> {
    let key = key.filter(|key| !key.is_made() && body.is_tracked)?;
    let (number, mut actor) = (derived_number(&body.method, key.text()), receiver.clone());
    if body.is_task() && !body.has_chosen_id(receiver) {
        actor.actor_id = id_made_of(number);
    }
    Some(JobId::new(actor, number))
}

/// Returns the UUID of version 5 of what Python prints for the method and the key.
pub(super) fn derived_number(method: &str, key: &str) -> MessageId {
    const NAMESPACE_OID: u128 = 0x6ba7_b812_9dad_11d1_80b4_00c0_4fd4_30c8;
    let mut digest = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    digest.update(&NAMESPACE_OID.to_be_bytes());
    digest.update(format!("({}, {})", python_repr(method), python_repr(key)).as_bytes());
    let mut bytes: [u8; 16] = *digest.finish().as_ref().first_chunk().expect("SHA-1 has 20 bytes");
    (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x50, bytes[8] & 0x3f | 0x80);
    MessageId(u128::from_be_bytes(bytes))
}

/// Takes a string without control characters.
fn python_repr(text: &str) -> String {
    let quote = if text.contains('\'') && !text.contains('"') { '"' } else { '\'' };
    let is_printable = |sign: char| {
        sign.is_ascii() || !matches!(sign.general_category_group(), Group::Other | Group::Separator)
    };
    let mut written = String::from(quote);
    for sign in text.chars() {
        let _ = match u32::from(sign) {
            _ if sign == quote || sign == '\\' => write!(written, "\\{sign}"),
            _ if is_printable(sign) => write!(written, "{sign}"),
            number @ ..0x100 => write!(written, "\\x{number:02x}"),
            number @ 0x100..0x1_0000 => write!(written, "\\u{number:04x}"),
            number => write!(written, "\\U{number:08x}"),
        };
    }
    written.push(quote);
    written
}
