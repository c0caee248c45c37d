//! Failures that no caller learns of, such as those of one-way requests and timers: logged and counted instead.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use super::logging::{HANDLER, LogThrottle};
use crate::metrics::Ending;
use crate::types::envelope::Text;
use crate::types::error::{self, Error};
use crate::types::names::INTERNAL_PREFIX;

/// The maximum number of kinds of failure with names of their own. Names come from callers, who could invent any number.
const MAX_NAMED: usize = 100;
/// The maximum length of a name or a reason, in characters.
const MAX_TEXT: usize = 300;

/// A kind of failure: the actor type with the method, and the error code. No names beyond [`MAX_NAMED`].
pub(crate) type FailureKind = (Option<(Text, Text)>, &'static str);

/// Each kind has its own limit on the rate, so that a frequent failure does not hide a rare one.
#[derive(Default)]
pub(crate) struct UnawaitedFailures(Mutex<BTreeMap<FailureKind, (u64, LogThrottle)>>);

impl UnawaitedFailures {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<FailureKind, (u64, LogThrottle)>> {
        self.0.lock().expect("no panic while locked")
    }

    /// Counts a failure, and logs it unless its kind was logged a moment ago.
    pub(crate) fn report(&self, actor_type: &str, actor_id: &str, method: &str, error: &Error) {
        self.report_attempt(false, (actor_type, actor_id, method), error, None, None);
    }

    /// Same as [`report`](Self::report), with the number of the attempt and the time until the next one, where they are known.
    #[cold]
    pub(crate) fn report_attempt(
        &self,
        is_job: bool,
        (actor_type, actor_id, method): (&str, &str, &str),
        error: &Error,
        attempt: Option<u32>,
        pause: Option<Duration>,
    ) {
        // Quark's own one-way requests are hints, whose loss does no harm.
        if actor_type.starts_with(INTERNAL_PREFIX) || method.starts_with(INTERNAL_PREFIX) {
            return;
        }
        let kind = self.count(actor_type, method, error);
        let allowed = self.lock().entry(kind).or_default().1.allow();
        if let Some(others) = allowed {
            let (actor_type, method) = (one_line(actor_type), one_line(method));
            let (actor_id, error) = (one_line(actor_id), one_line(&error.to_string()));
            let next_attempt_in = pause.map(tracing::field::debug);
            let what = if is_job { "an attempt of a job" } else { "a call that nobody waits for" };
            tracing::warn!(target: HANDLER, %actor_type, %actor_id, %method, %error, attempt, next_attempt_in, others, "{what} failed");
        }
    }

    /// Counts a failure without a line in the log. Returns its kind.
    pub(crate) fn count(&self, actor_type: &str, method: &str, error: &Error) -> FailureKind {
        let code = Ending::of(Some(error)).code().unwrap_or_default();
        let named = (Some((one_line(actor_type), one_line(method))), code);
        let mut kinds = self.lock();
        let kind = if kinds.len() < MAX_NAMED || kinds.contains_key(&named) { named } else { (None, code) };
        kinds.entry(kind.clone()).or_default().0 += 1;
        kind
    }

    /// Returns the number of failures of each kind.
    pub(crate) fn counts(&self) -> Vec<(FailureKind, u64)> {
        self.lock().iter().map(|(kind, (count, _))| (kind.clone(), *count)).collect()
    }
}

/// Shortens a text and escapes its control characters: the names of a refused request may be unchecked.
fn one_line(text: &str) -> Text {
    error::one_line(&error::cut(text, MAX_TEXT)).into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::error::not_running;

    #[test]
    fn invented_names_share_one_count() {
        let failures = UnawaitedFailures::default();
        (0..250).for_each(|number| failures.report("T", "1", &format!("m\n{number}"), &not_running()));
        failures.report("T", "2", "m\n0", &not_running());
        let counts = failures.counts();
        assert_eq!((counts.len(), &counts[0]), (MAX_NAMED + 1, &((None, "NOT_RUNNING"), 150)));
        assert_eq!(counts[1], ((Some(("T".into(), "m\\n0".into())), "NOT_RUNNING"), 2));
    }
}
