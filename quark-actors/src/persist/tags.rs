//! Tags by which a writer recognises its own commits.
//!
//! The upper bits of a tag name the silo's process. The lower ones count from a random number for each activation. A tag has 63
//! bits, so that databases with signed integers show the same number.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::storage::Tag;

const COUNTER_BITS: u32 = 42;

/// Tells the tags of this process from those of others, also of earlier ones with the same silo id.
pub(crate) struct Signature(AtomicU64);

impl Signature {
    pub(crate) fn random() -> Self {
        Self(AtomicU64::new(fastrand::u64(1..1 << (63 - COUNTER_BITS))))
    }

    /// Makes the tags so far foreign ones, because another silo may have read them, and may yet write.
    pub(crate) fn renew(&self) {
        self.0.store(Self::random().bits(), Ordering::Relaxed);
    }

    fn bits(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    pub(super) fn is_on(&self, tag: Tag) -> bool {
        tag.0 >> COUNTER_BITS == self.bits()
    }
}

/// The tags of one activation: the one that it has read, and those of its commits.
#[derive(Default)]
pub(super) struct OwnTags {
    loaded: Option<Tag>,
    written: Range<u64>,
}

impl OwnTags {
    pub(super) fn new(signature: &Signature, loaded: Option<Tag>) -> Self {
        // The upper half of the counter is left for counting.
        let first = signature.bits() << COUNTER_BITS | fastrand::u64(..1 << (COUNTER_BITS - 1));
        Self { loaded, written: first..first }
    }

    /// Returns false for the default, which belongs to no activation.
    pub(super) fn is_used(&self) -> bool {
        self.written.start != 0
    }

    pub(super) fn next(&mut self) -> Tag {
        self.written.end += 1;
        Tag(self.written.end - 1)
    }

    /// Returns the place of a tag among the activation's, with 0 for the one that it has read; `None` for another's tag.
    pub(super) fn position(&self, tag: Tag) -> Option<u64> {
        match self.written.contains(&tag.0) {
            true => Some(tag.0 - self.written.start + 1),
            false => (self.loaded == Some(tag)).then_some(0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_from_before_a_move_is_a_foreign_one() {
        let signature = Signature::random();
        let tag = OwnTags::new(&signature, None).next();
        assert!(signature.is_on(tag));
        signature.renew();
        assert!(!signature.is_on(tag));
    }
}
