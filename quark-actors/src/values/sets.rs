//! The places in a JSON value at which a list is a set, so that its order means nothing.

use std::collections::BTreeMap;

/// The places of the sets within a value.
#[derive(Clone, Debug, Default)]
pub struct Sets {
    is_set: bool,
    within: BTreeMap<String, Self>,
}

impl Sets {
    /// Adds the place of a set. Each step is the name of a member, a position in a list, or `*` for all of them.
    pub fn add(&mut self, steps: impl IntoIterator<Item = impl Into<String>>) {
        steps.into_iter().fold(self, |sets, step| sets.within.entry(step.into()).or_default()).is_set = true;
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set
    }

    pub(crate) fn within(&self, step: &str) -> Option<&Self> {
        self.within.get(step).or_else(|| self.within.get("*"))
    }
}
