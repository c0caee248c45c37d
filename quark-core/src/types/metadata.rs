//! The metadata of a request: a few pairs of strings beside its payload.

use crate::types::envelope::Text;
use crate::types::error::{Error, ErrorKind, Result};

/// The limit of all keys and values, with two bytes for each pair. It is also the default of gRPC.
const MAX_BYTES: usize = 8 * 1024;

/// Pairs of a key and a value, in order, as in gRPC. A key may be repeated. The calls of a handler do not inherit them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata(
    /// A line `key:value` for each pair, as on the wire.
    pub(crate) Text,
);

impl Metadata {
    /// Adds a pair.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` unless the key consists of `a-z 0-9 . _ -`, and the value has no control characters.
    /// `PAYLOAD_TOO_LARGE` above 8 KiB in all.
    pub fn with(mut self, key: &str, value: &str) -> Result<Self> {
        if key.is_empty() || !key.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'))
        {
            return Err(Error::invalid(
                "metadata",
                key,
                "a key must consist of the characters a-z 0-9 . _ -",
            ));
        }
        // Values are often tokens, so the error names only the key.
        if value.contains(char::is_control) {
            return Err(Error::invalid("metadata", key, "the value of this key has a control character"));
        }
        self.0.extend([key, ":", value, "\n"]);
        self.check_size().map(|()| self)
    }

    /// Returns the first value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.pairs().find_map(|(other, value)| (other == key).then_some(value))
    }

    /// Returns all keys with their values.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.lines().filter_map(|line| line.split_once(':'))
    }

    /// Returns true if there is no pair.
    #[must_use]
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// # Errors
    /// `PAYLOAD_TOO_LARGE` with both sizes.
    #[inline]
    pub(crate) fn check_size(&self) -> Result<()> {
        if self.0.len() > MAX_BYTES { Err(too_large(self.0.len())) } else { Ok(()) }
    }
}

#[cold]
fn too_large(bytes: usize) -> Error {
    Error::new(
        ErrorKind::PayloadTooLarge,
        format!("the metadata has {bytes} bytes, the limit is {MAX_BYTES}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pairs_keep_their_order_and_may_repeat_a_key() -> Result<()> {
        let metadata = Metadata::default().with("b", " x: ü")?.with("a", "")?.with("b", "2")?;
        assert_eq!(metadata.pairs().collect::<Vec<_>>(), [("b", " x: ü"), ("a", ""), ("b", "2")]);
        assert_eq!([metadata.get("b"), metadata.get("c")], [Some(" x: ü"), None]);
        Ok(())
    }

    #[test]
    fn an_invalid_pair_is_refused_without_its_value() {
        for (key, value) in [("", "hush"), ("User", "hush"), ("a:b", "hush"), ("a", "hush\nadmin:1")] {
            let error = Metadata::default().with(key, value).unwrap_err();
            assert!(error.message().starts_with(&format!("metadata={key:?}")), "{error}");
            assert!(!error.message().contains("hush"), "{error}");
        }
    }

    #[test]
    fn all_pairs_together_have_a_limit() {
        let full = Metadata::default().with("a", &"x".repeat(MAX_BYTES - 3)).unwrap();
        assert_eq!(full.with("b", "").unwrap_err().kind(), ErrorKind::PayloadTooLarge);
    }
}
