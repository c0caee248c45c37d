//! The state of the simulated actors, which tells the changes that made it, and what a store has of an actor.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

/// Identifies one change by one run of a method.
pub(crate) type ChangeId = usize;

/// The start of the names of reminders that leave no entry in the state.
pub(crate) const QUIET: &str = "quiet-";

thread_local! {
    /// The last token of a default state; `None` if the default is constant.
    static LAST_TOKEN: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Decides whether each default state on this thread gets a token of its own.
pub(crate) fn draw_tokens(draws: bool) {
    LAST_TOKEN.set(draws.then_some(0));
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct State {
    /// 0 in a constant default.
    pub(crate) token: u64,
    pub(crate) entries: Vec<ChangeId>,
    /// A counter, which is one lower in schema 2. So raising it after an upgrade gives the bytes of before.
    pub(crate) level: i64,
}

impl Default for State {
    fn default() -> Self {
        LAST_TOKEN.set(LAST_TOKEN.get().map(|token| token + 1));
        Self { token: LAST_TOKEN.get().unwrap_or(0), entries: Vec::new(), level: 0 }
    }
}

impl State {
    /// Converts between schemas. The history has all states in schema 1.
    pub(crate) fn converted(&self, from: u32, to: u32) -> Self {
        Self { level: self.level + i64::from(from) - i64::from(to), ..self.clone() }
    }

    /// Returns true if this is `earlier`, or follows from it by further changes.
    pub(crate) fn extends(&self, earlier: &Self) -> bool {
        self.token == earlier.token
            && self.entries.starts_with(&earlier.entries)
            && self.level >= earlier.level
    }

    /// Returns true if both certainly stem from one default state.
    pub(crate) fn shares_generation_with(&self, other: &Self) -> bool {
        (self.token != 0 && self.token == other.token)
            || (!self.entries.is_empty() && self.entries.first() == other.entries.first())
    }
}

/// What the store has of an actor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) state: Option<State>,
    pub(crate) schema: u32,
    pub(crate) reminders: BTreeMap<String, StoredReminder>,
}

impl Contents {
    pub(crate) fn entries(&self) -> &[ChangeId] {
        self.state.as_ref().map_or(&[], |state| &state.entries)
    }

    /// Returns the changes that show in the state, or as a reminder.
    pub(crate) fn changes(&self) -> impl Iterator<Item = ChangeId> {
        self.entries().iter().copied().chain(self.reminders.values().map(|reminder| reminder.set_by))
    }

    /// Returns the reminders that have yet to be called for the only time.
    pub(crate) fn one_shots(&self) -> impl Iterator<Item = &StoredReminder> {
        self.reminders.values().filter(|reminder| !reminder.repeats && !reminder.is_set_aside)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredReminder {
    pub(crate) set_by: ChangeId,
    pub(crate) due: SystemTime,
    pub(crate) repeats: bool,
    pub(crate) is_set_aside: bool,
}
