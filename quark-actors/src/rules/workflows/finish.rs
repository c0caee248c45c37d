//! The stored place of a step in the [order](super::order) of its level.

/// When a step has finished, in Unix microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finish {
    Outcome(i64),
    Sleep(i64),
}

impl Finish {
    /// That of an outcome that went to the store before its race began.
    pub(super) const EARLIEST: Self = Self::Outcome(0);

    pub(crate) fn time(self) -> i64 {
        let (Self::Outcome(time) | Self::Sleep(time)) = self;
        time
    }
}
