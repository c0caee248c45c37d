//! Why a run is to leave at its next step. No I/O, clocks or locks.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Departure {
    /// Its actor moves, or its silo stops.
    HandOver,
    PausedJob,
    PausedType,
}

/// The reasons that hold. An operator can lift a pause before the run has left.
#[derive(Default)]
pub(super) struct Departures(Vec<Departure>);

impl Departures {
    pub(super) fn add(&mut self, reason: Departure) {
        self.remove(reason);
        self.0.push(reason);
    }

    pub(super) fn remove(&mut self, reason: Departure) {
        self.0.retain(|other| *other != reason);
    }

    pub(super) fn has_any(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn has_pause(&self) -> bool {
        self.0.iter().any(|reason| *reason != Departure::HandOver)
    }
}
