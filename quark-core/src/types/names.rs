//! Silo ids, and the limits and validation of all names. Shared, so that an invalid name gives the same error
//! everywhere.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::str::Utf8Error;
use std::sync::Arc;

use crate::types::error::{Error, Result};

/// Longest silo id, in bytes of UTF-8.
pub(crate) const MAX_SILO_ID_BYTES: usize = 255;
/// Longest actor id and longest actor type, in bytes of UTF-8.
pub(crate) const MAX_ACTOR_NAME_BYTES: usize = 1024;
/// Longest method name, in bytes of UTF-8.
pub(crate) const MAX_METHOD_BYTES: usize = 1024;
/// Longest message id, in bytes of UTF-8.
pub(crate) const MAX_MESSAGE_ID_BYTES: usize = 64;

/// The prefix of the actor types and methods that belong to Quark itself. Metrics leave them out.
pub(crate) const INTERNAL_PREFIX: &str = "quark.";
/// The actor type that answers questions about a silo.
pub(crate) const INSPECTION_TYPE: &str = "quark.silo";
/// The actor type that hands out the parts of answers.
pub(crate) const PARTS_TYPE: &str = "quark.parts";
/// The actor types that each silo handles itself, without announcing them.
pub(crate) const TYPES_OF_EVERY_SILO: [&str; 2] = [INSPECTION_TYPE, PARTS_TYPE];

/// The id of a silo or client.
///
/// 1 to 255 bytes of UTF-8 without control characters; all other characters are allowed, colons and braces too. Cheap
/// to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SiloId(Arc<str>);

impl SiloId {
    /// Validates `id`.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming `silo_id` if it is empty, too long or contains a control character.
    pub fn new(id: impl AsRef<str>) -> Result<Self> {
        check_name("silo_id", id.as_ref(), MAX_SILO_ID_BYTES)?;
        Ok(Self(id.as_ref().into()))
    }

    /// Generates an id for a client: `client:<uuid>`.
    #[must_use]
    pub fn new_client() -> Self {
        Self(format!("client:{}", uuid::Uuid::new_v4()).into())
    }

    /// Generates an id for a silo from the name of the machine, the id of the process and a random part: `web-4711-9f3a`.
    #[must_use]
    pub fn generate() -> Self {
        let machine = nix::unistd::gethostname().unwrap_or_default();
        let machine = machine.to_string_lossy();
        let name: String = machine.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '-').collect();
        let name = if name.is_empty() { "silo" } else { &name };
        // Containers may share both the name and the number.
        let random = uuid::Uuid::new_v4().as_fields().1;
        Self(format!("{name}-{}-{random:04x}", std::process::id()).into())
    }

    /// The id used for peers that do not announce themselves.
    pub(crate) fn plain() -> Self {
        Self("plain".into())
    }

    /// Returns true for the id of a client. Clients own no actors and receive only responses.
    #[must_use]
    pub fn is_client(&self) -> bool {
        self.0.starts_with("client:")
    }

    /// Returns the id as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for SiloId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for SiloId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.0)
    }
}

impl Borrow<str> for SiloId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl AsRef<str> for SiloId {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl std::str::FromStr for SiloId {
    type Err = Error;
    fn from_str(s: &str) -> Result<Self> {
        Self::new(s)
    }
}

/// Same as [`str::from_utf8`], but faster for short ASCII strings, of which each message has several. With the fast
/// check of names, this raises the throughput by up to 8 %.
///
/// # Errors
/// The bytes are not UTF-8.
#[inline]
pub fn name_from_utf8(bytes: &[u8]) -> Result<&str, Utf8Error> {
    // SAFETY: ASCII is UTF-8.
    if bytes.is_ascii() { Ok(unsafe { str::from_utf8_unchecked(bytes) }) } else { str::from_utf8(bytes) }
}

/// Validates a name: not empty, at most `max` bytes, no control characters.
///
/// # Errors
/// `INVALID_ARGUMENT` with `argument` and the shortened value.
#[inline]
pub(crate) fn check_name(argument: &str, value: &str, max: usize) -> Result<()> {
    if value.is_empty() {
        return Err(Error::invalid(argument, value, "must not be empty"));
    }
    if value.len() > max {
        return Err(Error::invalid(
            argument,
            value,
            &format!("is {} bytes long, the limit is {max}", value.len()),
        ));
    }
    // Checking bytes is faster than decoding characters, and enough for ASCII.
    if !is_printable_ascii(value.as_bytes()) && value.chars().any(char::is_control) {
        return Err(Error::invalid(argument, value, "must not contain control characters"));
    }
    Ok(())
}

/// Tests four bytes at a time for speed: every request has three names to check.
fn is_printable_ascii(bytes: &[u8]) -> bool {
    let is_printable = |four: &[u8; 4]| {
        let four = u32::from_ne_bytes(*four);
        // A byte's top bit is set in the first term if it is below a space, and in the others if it is above a tilde.
        (four.wrapping_sub(0x2020_2020) | four.wrapping_add(0x0101_0101) | four) & 0x8080_8080 == 0
    };
    match bytes.last_chunk() {
        Some(last) => is_printable(last) && bytes.as_chunks().0.iter().all(is_printable),
        None => bytes.iter().all(|byte| is_printable(&[*byte; 4])),
    }
}

/// Validates a zone and labels. They are compared literally, so a trailing line break, as read from a file, would make
/// a different zone.
///
/// # Errors
/// `INVALID_ARGUMENT` naming `zone` or the label.
pub(crate) fn check_zone_and_labels(zone: Option<&str>, labels: &BTreeMap<String, String>) -> Result<()> {
    let check = |argument: &str, word: &str| {
        if word.trim() == word && !word.chars().any(char::is_control) {
            return Ok(());
        }
        let problem = "must have no control characters, and no white space at its ends; strip it";
        Err(Error::invalid(argument, word, problem))
    };
    zone.map_or(Ok(()), |zone| check("zone", zone))?;
    labels.iter().try_for_each(|(name, value)| {
        check("labels", name)?;
        check(&format!("labels[{name:?}]"), value)
    })
}

/// Validates an actor's type and id.
///
/// # Errors
/// `INVALID_ARGUMENT` naming `actor_type` or `actor_id`.
pub(crate) fn check_actor(actor_type: &str, actor_id: &str) -> Result<()> {
    check_name("actor_type", actor_type, MAX_ACTOR_NAME_BYTES)?;
    check_name("actor_id", actor_id, MAX_ACTOR_NAME_BYTES)
}

/// Validates a method name, which may be empty.
///
/// # Errors
/// `INVALID_ARGUMENT` naming `method_name`.
pub(crate) fn check_method(method: &str) -> Result<()> {
    if method.is_empty() { Ok(()) } else { check_name("method_name", method, MAX_METHOD_BYTES) }
}

/// Validates a cluster name: `[A-Za-z0-9._-]{1,64}`.
///
/// # Errors
/// `INVALID_ARGUMENT` naming `cluster`.
pub fn check_cluster(name: &str) -> Result<()> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if name.is_empty() || name.len() > 64 || !name.chars().all(allowed) {
        return Err(Error::invalid("cluster", name, "must be 1 to 64 of the characters A-Z a-z 0-9 . _ -"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_is_tested_in_every_position() {
        for (length, byte) in (1..10).flat_map(|length| (0..=u8::MAX).map(move |byte| (length, byte))) {
            for (position, filler) in (0..length).flat_map(|position| [(position, b' '), (position, b'~')]) {
                let mut bytes = vec![filler; length];
                bytes[position] = byte;
                assert_eq!(is_printable_ascii(&bytes), matches!(byte, b' '..=b'~'), "{bytes:?}");
                assert_eq!(name_from_utf8(&bytes), str::from_utf8(&bytes));
            }
        }
    }

    #[test]
    fn any_character_but_control_is_allowed() {
        for id in ["a", "10.0.0.7:11111", "silo:with:colons", "σίλο-α", "a b", "{x}*", &"x".repeat(255)]
        {
            assert_eq!(SiloId::new(id).unwrap().as_str(), id);
        }
    }

    #[test]
    fn an_invalid_id_is_quoted_in_the_error() {
        let error = SiloId::new("a\0b").unwrap_err();
        assert!(error.message().contains("silo_id"), "{error}");
        assert!(error.message().contains("a\\0b"), "{error}");
        assert!(SiloId::new("").is_err());
        assert!(SiloId::new("x".repeat(256)).is_err());
        assert!(check_actor("T", &"x".repeat(1 << 20)).unwrap_err().message().len() < 300);
    }

    #[test]
    fn a_zone_or_label_with_a_line_break_at_its_end_is_refused() {
        let labels = |name: &str, value: &str| BTreeMap::from([(name.to_owned(), value.to_owned())]);
        assert!(check_zone_and_labels(Some("eu west/1"), &labels("rack", "")).is_ok());
        for (zone, labels, named) in [
            ("eu-1\n", labels("a", "b"), "zone=\"eu-1\\n\""),
            ("eu\t1", labels("a", "b"), "zone="),
            ("", labels(" a", "b"), "labels=\" a\""),
            ("", labels("a", "b\r\n"), "labels[\"a\"]="),
        ] {
            let error = check_zone_and_labels(Some(zone), &labels).unwrap_err();
            assert!(error.message().contains(named), "{error}");
        }
    }

    #[test]
    fn cluster_names_are_limited_to_characters_safe_in_redis_keys() {
        assert!(check_cluster("quark").is_ok());
        for bad in ["", "a b", "{x}", "a:b", &"x".repeat(65)] {
            assert!(check_cluster(bad).is_err(), "{bad}");
        }
    }
}
