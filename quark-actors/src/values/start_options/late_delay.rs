//! The warning for a start that can never run, because it expires before its delay ends.
//!
//! If both options are durations, or both are times, the start is refused. One of each is only warned of, because whether they fit depends
//! on the moment, and one far time would abort a whole transaction. `start_task_with` in the schema of PostgreSQL has the same rule.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use super::{Terms, time_text};
use crate::storage::from_millis;

/// For this long, further starts of a task with the same mistake get no warning.
const QUIET: Duration = Duration::from_secs(10);

/// When each task was last warned of, with a time as its delay or with a duration.
static WARNED: Mutex<BTreeMap<(String, bool), Instant>> = Mutex::new(BTreeMap::new());

impl Terms {
    /// Returns the warning for a start of this task, unless this process has just given it.
    pub(crate) fn take_warning(&self, task: &str) -> Option<String> {
        let problem =
            self.expiry().filter(|_| self.has_delay()).and_then(|_| self.late_delay(SystemTime::now()))?;
        let mut warned = WARNED.lock().unwrap_or_else(PoisonError::into_inner);
        warned.retain(|_, time| time.elapsed() < QUIET);
        let mistake = (task.to_owned(), self.delay_until.is_some());
        (!warned.contains_key(&mistake)).then(|| {
            warned.insert(mistake, Instant::now());
            format!("a job of {task} can never run: {problem}; to count from the end of the delay, write expires=time + …")
        })
    }

    /// Returns how the two options contradict each other in a start at this time.
    fn late_delay(&self, now: SystemTime) -> Option<String> {
        let seconds = |millis: u64| Duration::from_millis(millis).as_secs_f64();
        match (self.delay_until, self.expires_ms, self.expires_at) {
            (Some(until), Some(after), _) if self.expires_before_its_time(now) => Some(format!(
                "expires={} counts from the start, and ends before delay={}",
                seconds(after),
                time_text(from_millis(until))
            )),
            (None, _, Some(at)) if from_millis(at) <= now + self.delay_from(now) => Some(format!(
                "expires={} comes before the end of delay={}",
                time_text(from_millis(at)),
                seconds(self.delay_ms)
            )),
            _ => None,
        }
    }
}
