//! What a seed chooses before its run: the settings, and which features and faults occur.
//!
//! Each run has only some of the faults, because one fault excuses losses that the others must not cause.

use std::collections::BTreeSet;
use std::time::Duration;

use quark_actors::OnFailure;
use quark_actors::messages::Retry;

macro_rules! listed {
    ($(#[$doc:meta])* $name:ident { $($(#[$about:meta])* $case:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum $name { $($(#[$about])* $case,)* }

        impl $name {
            pub(crate) const ALL: &[Self] = &[$(Self::$case,)*];
        }
    };
}

listed! {
    /// Something that a program does.
    Feature {
        Read,
        Interleaved,
        Parts,
        Save,
        CaughtSave,
        CancelledSave,
        SaveEvery,
        OverlapSaves,
        Timer,
        Reminder,
        RepeatingReminder,
        CancelledReminder,
        /// A reminder that is set, and later called, without a change of the state.
        QuietReminder,
        Deletion,
        Deactivation,
        IdleEnd,
        ActivationHook,
        DeactivationHook,
        Refusal,
        Panic,
        TurnTimeout,
        /// A message, a reminder or a call with a key takes long enough to be under way at a move.
        SlowTurn,
        NestedCall,
        Upgrade,
        /// A change that undoes an upgrade's effect on the bytes.
        SameBytes,
        /// A default state that is not constant.
        Token,
        Message,
        OnError,
        MessageFromOutside,
        Job,
        CancelledJobs,
        GivenKey,
        MadeKey,
        Log,
        Trim,
        Map,
        Follower,
        /// A policy with few attempts and short pauses.
        RetryPolicy,
        RetryLater,
        /// More messages that fail slowly than one read of the store returns.
        Flood,
        /// A job that ignores its cancellation.
        Thread,
        /// A job with steps.
        Flow,
        NestedSteps,
        ParallelSteps,
        TurnStep,
        CallStep,
        /// The function of a step takes a turn.
        TurnInStep,
        StepPolicy,
        StepTimeout,
        Sleep,
        Until,
        /// Waits and pauses for which a job is suspended, and more faults at that time.
        LongWait,
        /// Some silos have more steps, in another order.
        Deploy,
        /// A job is started with a key, and its caller waits for the result.
        Handle,
        CancelByHandle,
        JobTimeout,
        Undo,
        /// The first error of parallel steps drops the others.
        RacingSteps,
        /// The job's code cancels a branch, and goes on.
        CancelledBranch,
        Child,
        Limit,
        /// A job with `on_job_end` fails, and is retried.
        RetriedJob,
        /// Jobs are suspended after milliseconds instead of seconds, and Quark's graces and pauses are short too.
        Haste,
        /// The store's answers often come in the very instant in which a job may be suspended.
        Edges,
        /// Workers claim tasks. These, and jobs of actors, have delays, priorities, `if_exists`, signals, limits and undos.
        Task,
    }
}

listed! {
    /// Something that happens to a program.
    Fault {
        Crash,
        Stop,
        /// A stop with too little time to finish.
        HastyStop,
        Join,
        Cut,
        Stall,
        Reset,
        /// A silo that uses the store without seeing the others, and so activates their actors again.
        Stranger,
        SlowStore,
        StoreAway,
        /// The store answers reads, and refuses writes.
        ReadOnlyStore,
        LostAnswer,
        /// A write that is applied after its error.
        LateWrite,
        SetBack,
        /// The store's clock jumps ahead, so that commits on their way expire and tombstones are swept.
        ClockJump,
    }
}

listed! {
    /// Something that neither program nor faults bring about directly, and that a rule needs to be put to the test.
    Situation {
        NoStore,
        BasicTraits,
        Commits,
        /// Several commits in one operation of the store.
        Batch,
        SweptMark,
        Move,
        Conflict,
        ReminderCall,
        RefusedLateWrite,
        LateWriteAfterDeletion,
        /// It may come with its wake-up.
        MessageAtFront,
        RepeatedMessage,
        RefusedOperation,
        RepeatedJob,
        LastTurn,
        /// An object learns the names of its keys.
        KnownKeys,
        RememberedAnswer,
        ReadInTurn,
        ReadBeside,
        FollowedEntry,
        FollowedDeletion,
        FollowedGap,
        /// A turn begins with changes that are not stored yet.
        OverlappingCall,
        OverlappingMessage,
        /// It reads such changes in a collection.
        ReadOfUnstored,
        /// The changes of several such turns in one commit.
        SharedCommit,
        SharedCommitOfOneSender,
        /// A turn fails because the commit of an earlier one has.
        FailedDependent,
        /// An actor is deleted while its reminder is due, and by a call that is repeated.
        Closing,
        /// A thread without steps ends on a silo that stops.
        ThreadEndsInStop,
        /// A run comes to a step whose outcome is stored.
        StoredStep,
        RepeatedStep,
        RefusedStep,
        FailedStep,
        WaitTimedOut,
        StepEndsInStop,
        /// A step runs although `max_jobs` other jobs are in the memory of its silo.
        StepBesideWaitingJobs,
        /// A silo that does not have the actor any more takes a turn for a step.
        StepTurnOnLoan,
        /// A job begins again after its suspension.
        Resumption,
        ResumptionElsewhere,
        /// A job is suspended while it watches the state.
        Watch,
        /// A change of the state makes such a job due.
        WokenWatcher,
        /// The store applies an entry after its silo got an error.
        LateEntry,
        /// It turns one down, because the claim is gone.
        RefusedEntry,
        /// A job with steps ends, because its actor has dismissed it.
        DroppedJournal,
        CancelledJournal,
        FailedJournal,
        SentUndo,
        /// The record of a job names a step of which nobody knows whether it has taken effect.
        Doubt,
        /// A job that does not succeed runs again, up to its steps with an undo.
        SettlingRun,
        CancelledChild,
        /// A job's own code fails while a child or a limit may yet answer.
        FailureBesideSteps,
        /// An attempt takes the last place of its limit.
        FullLimit,
        /// A step has two limits, and a cost.
        TwoLimits,
        /// The store gets the mark of a step that the job's code has cancelled.
        CancelledStep,
        /// A later run comes to it.
        CancelledStepAgain,
        SkippedStep,
        /// A wait that has timed out begins again in the next attempt of its outer step.
        RenewedWait,
        ForgottenJob,
        ExpiredJob,
        /// A task runs again on another worker, after a failure or a crash.
        TaskAgainElsewhere,
        ReplacedStart,
        SkippedStart,
        PausedJob,
        InterruptedTask,
        ExpiredTask,
        HeldTask,
        HeldByDeploy,
        PassedDeploy,
        /// A child has expired, and its parent has resumed.
        ExpiredChild,
        ScheduledTask,
        /// A task that was started in this way waits behind another of its id.
        DirectTaskInLine,
        TaskOfTurnInLine,
        TaskOfTransactionInLine,
        TaskOfBulkInLine,
        UndoInLine,
        ChildInLine,
        /// A start with `skip` adds a job, since only a child or an undo is open.
        SkipBehindChildOrUndo,
        RepeatedSignal,
        PassedOnSignal,
        /// A job that starts its own id is cancelled after it has begun.
        CancelledLoop,
        /// Descendants run in the slot that is held for a child.
        LentSlot,
        /// A job gets the slot that was offered to a task which cannot run.
        OfferTakenBack,
        /// A task sends several undos.
        UndoneTask,
        /// A task compensates its call of an actor.
        UndoneTransfer,
        /// A task succeeds, and has undone a step that has lost its race.
        UndoneLoser,
        /// A task is retried whose race has failed.
        ReopenedRace,
        /// A task is retried that has failed after its race.
        RetryBehindRace,
        /// A task with `on_failure` ends in this way.
        FailedTask,
        RefusedTask,
        TimedOutTask,
    }
}

/// What the store offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Storage {
    None,
    /// Only `Store` and `ReminderStore`, which have no tombstones.
    BasicTraits,
    Commits {
        batches_at_once: Option<usize>,
    },
}

/// Those of the one limit that steps share.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Numbers {
    pub(crate) at_once: Option<u32>,
    pub(crate) rate: Option<(u32, Duration)>,
}

#[derive(Debug)]
pub(crate) struct Plan {
    pub(crate) storage: Storage,
    pub(crate) save_every: Option<Duration>,
    pub(crate) idle: Duration,
    pub(crate) on_failure: OnFailure,
    /// Those of the retry policy.
    pub(crate) attempts: Option<u32>,
    pub(crate) actors: usize,
    pub(crate) max_jobs: usize,
    /// The longest pause between two calls.
    pub(crate) pause: Duration,
    /// The longest time that a message takes to a silo or to the store.
    pub(crate) latency: Duration,
    pub(crate) limit: Numbers,
    /// Steps need a place of a further limit first, and count twice towards a rate that is twice as high.
    pub(crate) has_two_limits: bool,
    /// The factor by which Quark's own waits are shorter.
    pub(crate) haste: u32,
    features: BTreeSet<Feature>,
    faults: Vec<Fault>,
}

impl Plan {
    pub(crate) fn choose(seed: u64) -> Self {
        // Most faults excuse a second run. So some seeds have much stored work, and little but planned moves.
        let counts_runs = one_in(4);
        // A suspension needs many features at once, and an actor whose state rests.
        let stresses_flows = one_in(3);
        let storage = match fastrand::u8(..10) {
            0 if !counts_runs && !stresses_flows => Storage::None,
            1..4 if !counts_runs && !stresses_flows => Storage::BasicTraits,
            _ => Storage::Commits { batches_at_once: pick(&[None, Some(1), Some(2)]) },
        };
        // Tasks draw no number, so that the seeds with rare situations keep their runs.
        let is_chosen =
            |feature: &Feature| if *feature == Feature::Task { seed % 5 < 2 } else { fastrand::bool() };
        let mut features: BTreeSet<_> = Feature::ALL.iter().copied().filter(is_chosen).collect();
        if counts_runs {
            use Feature::{GivenKey, Job, Message, MessageFromOutside, Reminder, SlowTurn};
            features.extend([Message, MessageFromOutside, Job, GivenKey, Reminder, SlowTurn]);
        }
        if stresses_flows {
            use Feature::*;
            features.extend([Flow, Sleep, Until, TurnStep]);
            features.extend([LongWait, NestedSteps, ParallelSteps].into_iter().filter(|_| fastrand::bool()));
            let restless =
                [Timer, RepeatingReminder, Flood, Message, DeactivationHook, Deletion, CancelledJobs];
            features.retain(|feature| !restless.contains(feature) || one_in(3));
        }
        if stresses_flows && fastrand::bool() {
            use Feature::*;
            features.extend([Handle, CancelByHandle, Undo, ParallelSteps, RacingSteps, Child, Limit]);
            features.extend(one_in(3).then_some(Deletion));
            features.extend([Haste, Edges].into_iter().filter(|_| fastrand::bool()));
            features.retain(|feature| *feature != LongWait || one_in(2));
        }
        if features.contains(&Feature::Flow) {
            features.extend([Feature::Job, Feature::MessageFromOutside]);
        }
        // docs/reference/guarantees.md promises reminders if "the actor has a store".
        if storage == Storage::None {
            use Feature::{CancelledReminder, QuietReminder, Reminder, RepeatingReminder, SaveEvery};
            for needs_store in [SaveEvery, Reminder, RepeatingReminder, CancelledReminder, QuietReminder] {
                features.remove(&needs_store);
            }
        }
        // docs/actors/state.md: "A type cannot also have `save_every`."
        if storage == Storage::None || features.contains(&Feature::SaveEvery) {
            features.remove(&Feature::OverlapSaves);
        }
        let operations = {
            use Feature::*;
            [
                Message,
                OnError,
                MessageFromOutside,
                Job,
                CancelledJobs,
                GivenKey,
                MadeKey,
                Log,
                Trim,
                Map,
                Follower,
                Flood,
                Thread,
                Flow,
                RetriedJob,
                Task,
            ]
        };
        let odds = |fault| match fault {
            Fault::Join => 1,
            Fault::Cut | Fault::Stall | Fault::Reset | Fault::Stranger | Fault::SetBack => 8,
            Fault::HastyStop | Fault::ClockJump => 6,
            _ => 3,
        };
        let occurs = |fault: &Fault| match fault {
            Fault::Join | Fault::Stop if counts_runs => true,
            Fault::Crash | Fault::ReadOnlyStore => one_in(odds(*fault)),
            _ => !counts_runs && one_in(odds(*fault)),
        };
        let faults: Vec<_> = Fault::ALL.iter().copied().filter(occurs).collect();
        // docs/actors/messages.md: "Without a store, or with one of your own, `enqueue` and keys are `INVALID_ARGUMENT`", and "Messages and
        // keys are as safe as their store." The simulated store is set back for one record, without its queues and items.
        if !matches!(storage, Storage::Commits { .. }) || faults.contains(&Fault::SetBack) {
            features.retain(|feature| !operations.contains(feature));
        }
        if !features.contains(&Feature::Flow) {
            features.retain(|it| ![Feature::LongWait, Feature::Haste, Feature::Edges].contains(it));
        }
        // dev/ENGINE.md: a key that Quark makes is kept "a little beyond the call's deadline. So a turn that ends more than 30 s
        // after the deadline is not stored". That is measured on the store's clock.
        if faults.contains(&Fault::ClockJump) {
            features.remove(&Feature::MadeKey);
            // So is `keep_jobs`.
            features.remove(&Feature::RetriedJob);
            features.remove(&Feature::Task);
        }
        let on_failure = pick(&[OnFailure::Resume, OnFailure::Resume, OnFailure::Restart, OnFailure::Stop]);
        // A flood leaves an actor little time for all else. With restarts, their pauses would outlast the run.
        if on_failure != OnFailure::Resume || fastrand::bool() {
            features.remove(&Feature::Flood);
        }
        Self {
            storage,
            save_every: features.contains(&Feature::SaveEvery).then(|| millis(pick(&[5, 100, 1_000]))),
            idle: millis(if features.contains(&Feature::IdleEnd) { pick(&[30, 300]) } else { 600_000 }),
            on_failure,
            attempts: features.contains(&Feature::RetryPolicy).then(|| pick(&[1, 2, 3, 8])),
            actors: fastrand::usize(1..=4),
            max_jobs: pick(&[1, 2]),
            pause: millis(pick(&[40, 100, 200])),
            latency: millis(pick(&[1, 5, 20])),
            has_two_limits: seed % 7 == 5,
            limit: pick(&[
                Numbers { at_once: Some(1), rate: None },
                Numbers { at_once: Some(2), rate: Some((3, millis(1_000))) },
                Numbers { at_once: None, rate: Some((1, millis(400))) },
            ]),
            haste: if features.contains(&Feature::Haste) { pick(&[100, 500, 2_000]) } else { 1 },
            features,
            faults,
        }
    }

    pub(crate) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    /// Returns the time after which a run that has only waited is suspended. Timers count whole milliseconds.
    pub(crate) fn suspension(&self) -> Duration {
        millis((millis(10_000) / self.haste).as_micros().div_ceil(1_000) as u64)
    }

    /// Returns the first and the longest pause before a repetition.
    fn pauses_of_policy(&self) -> Option<(Duration, Duration)> {
        self.attempts.map(|_| (millis(200), millis(500)))
    }

    pub(crate) fn first_pause(&self) -> Duration {
        self.pauses_of_policy().map_or(millis(1_000), |(first, _)| first)
    }

    pub(crate) fn retry_policy(&self) -> Retry {
        let Some((attempts, (first, longest))) = self.attempts.zip(self.pauses_of_policy()) else {
            return Retry::new();
        };
        Retry::new().attempts(attempts).pauses(first, longest)
    }

    pub(crate) fn next_fault(&self) -> Fault {
        pick(&self.faults)
    }
}

pub(crate) fn one_in(odds: u32) -> bool {
    fastrand::u32(..odds) == 0
}

pub(crate) fn pick<T: Copy>(choices: &[T]) -> T {
    choices[fastrand::usize(..choices.len())]
}

pub(crate) const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns a random time of at most `longest`.
pub(crate) fn up_to(longest: Duration) -> Duration {
    longest.mul_f64(fastrand::f64())
}
