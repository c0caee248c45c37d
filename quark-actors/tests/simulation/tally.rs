//! Counts how often each feature, fault and situation has occurred.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::plan::{Fault, Feature, Situation};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counted {
    Feature(Feature),
    Fault(Fault),
    Situation(Situation),
}

impl Counted {
    fn all() -> impl Iterator<Item = Self> {
        let features = Feature::ALL.iter().copied().map(Self::Feature);
        let faults = Fault::ALL.iter().copied().map(Self::Fault);
        features.chain(faults).chain(Situation::ALL.iter().copied().map(Self::Situation))
    }
}

impl From<Feature> for Counted {
    fn from(feature: Feature) -> Self {
        Self::Feature(feature)
    }
}

impl From<Fault> for Counted {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<Situation> for Counted {
    fn from(situation: Situation) -> Self {
        Self::Situation(situation)
    }
}

/// The counts, in the order of [`Counted::all`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Tally(Vec<u64>);

impl Default for Tally {
    fn default() -> Self {
        Self(Counted::all().map(|_| 0).collect())
    }
}

impl Tally {
    pub(crate) fn count(&mut self, what: Counted) {
        self.0[Counted::all().position(|one| one == what).expect("all are listed")] += 1;
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, times)| *sum += times);
    }

    pub(crate) fn missing(&self) -> Vec<Counted> {
        Counted::all().zip(&self.0).filter(|(_, times)| **times == 0).map(|(what, _)| what).collect()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Counted::all().zip(&self.0).try_for_each(|(what, times)| writeln!(f, "{times:>9} {what:?}"))
    }
}
