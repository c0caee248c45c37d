//! All in which the job of a task differs from the job of an actor.

use std::time::Duration;

/// Who runs a job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Placement {
    /// The silo that owns its actor. The job moves with that.
    Owner,
    /// Any worker with a free slot. The job never moves, and its owner only does what needs no slot.
    AnyWorker,
}

/// How long a job is kept that needs an operator.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retention {
    /// As any other.
    KeepJobs,
    UntilDismissed,
}

pub(crate) struct JobPolicy {
    pub(crate) placement: Placement,
    pub(crate) retention: Retention,
    /// A job that has timed out needs an operator.
    pub(crate) alarms_at_timeout: bool,
    /// Whoever has a handle is taken to ask for the outcome. Every task has one, and few of those are used.
    pub(crate) trusts_handles: bool,
    /// A run that has only waited for this long is suspended.
    pub(crate) rest: Duration,
    /// The longest time until a running job looks for news of which no wake-up has told it.
    pub(crate) news_interval: Duration,
    /// A run whose code has not begun by then is left to other workers.
    pub(crate) longest_beginning: Option<Duration>,
    /// The default grace of a job's own code is `turn_timeout`, or this time if that is shorter.
    pub(crate) longest_ending: Duration,
}

impl JobPolicy {
    const OF_ACTORS: Self = Self {
        placement: Placement::Owner,
        retention: Retention::KeepJobs,
        alarms_at_timeout: false,
        trusts_handles: true,
        rest: Duration::from_secs(10),
        news_interval: Duration::from_secs(15),
        longest_beginning: None,
        longest_ending: Duration::MAX,
    };

    const OF_TASKS: Self = Self {
        placement: Placement::AnyWorker,
        retention: Retention::UntilDismissed,
        alarms_at_timeout: true,
        trusts_handles: false,
        // It resumes on any free worker after a suspension, but only on its own before that.
        rest: Duration::from_secs(1),
        // Its handles may have only the store.
        news_interval: Duration::from_secs(1),
        longest_beginning: Some(Duration::from_secs(3)),
        // The turn of an atomic task has no limit, and its slot must not be lost for that long.
        longest_ending: Duration::from_secs(300),
    };

    pub(crate) fn of(is_task: bool) -> &'static Self {
        if is_task { &Self::OF_TASKS } else { &Self::OF_ACTORS }
    }

    pub(crate) fn runs_anywhere(&self) -> bool {
        self.placement == Placement::AnyWorker
    }
}
