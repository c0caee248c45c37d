use super::*;
use crate::values::attempt_policy::IfInterrupted;

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 3600);

/// A run with its policy and its time.
struct Trial {
    run: Run,
    retry: Retry,
    now: SystemTime,
    has_used_key: bool,
}

impl Trial {
    fn new(kind: OperationKind, retry: Retry) -> Self {
        let now = SystemTime::UNIX_EPOCH + 100 * DAY;
        Self { run: Run::new(kind, History::default()), retry, now, has_used_key: false }
    }

    fn on(&mut self, event: Event) -> &State {
        let (retry, now, has_used_key) = (Cow::Borrowed(&self.retry), self.now, self.has_used_key);
        let cx =
            Context { retry, give_up_after: Some(DAY), keep_keys: 3 * DAY, now, chance: 0.0, has_used_key };
        self.run.on(event, &cx);
        self.run.state()
    }

    /// Begins the next run, with the history that the last one has left.
    fn begin(&mut self, has_crashed: bool) -> &State {
        self.run = Run::new(self.run.kind, self.run.history.clone()).with_policy(self.run.policy);
        if *self.on(Event::Found { holder: Holder::default(), has_crashed, is_late: false })
            == State::Claiming
        {
            self.on(Event::Recorded);
        }
        self.on(Event::Begun)
    }

    /// Fails the running attempt, and waits for the next. Returns the pause; `None` if there is no next one.
    fn end_with(&mut self, error: Error) -> Option<Duration> {
        let State::Recording(Ending::Repeat(due)) = *self.on(Event::Failed(error)) else { return None };
        due.duration_since(std::mem::replace(&mut self.now, due)).ok()
    }

    fn fail(&mut self, error: Error) -> Option<Duration> {
        assert_eq!(*self.begin(false), State::Running);
        self.end_with(error)
    }

    fn store_turn(&mut self, is_last: bool) {
        self.on(Event::TurnOffered { is_last });
        self.on(Event::TurnDecided { is_last, is_stored: true });
    }
}

fn advised(advice: RetryAdvice) -> Error {
    Error::from("advised").with_retry_advice(advice)
}

#[test]
fn pauses_double_from_one_second_to_a_minute_and_end_after_a_day() {
    let mut trial = Trial::new(OperationKind::Message, Retry::new());
    let pauses: Vec<_> =
        std::iter::from_fn(|| trial.fail("no".into())).map(|pause| pause.as_secs()).collect();
    assert_eq!(pauses[..8], [1, 2, 4, 8, 16, 32, 60, 60]);
    assert!((DAY.as_secs()..DAY.as_secs() + 60).contains(&pauses.iter().sum()));
}

#[test]
fn only_failures_of_the_method_use_up_attempts() {
    let mut trial = Trial::new(OperationKind::Message, Retry::new().attempts(2));
    assert_eq!(trial.fail(advised(RetryAdvice::After(30 * SECOND))), Some(30 * SECOND));
    assert_eq!(trial.fail(advised(RetryAdvice::After(Duration::ZERO))), Some(SHORTEST_PAUSE));
    assert_eq!(trial.fail(Error::new(ErrorKind::StorageUnavailable, "full")), Some(SECOND));
    assert_eq!(trial.fail("first".into()), Some(2 * SECOND));
    assert_eq!(trial.fail("second".into()), None);
    assert_eq!(trial.run.ending(), Some(&Ending::GivenUp("second".into())));
    assert_eq!(Trial::new(OperationKind::Job, Retry::new()).fail(advised(RetryAdvice::Never)), None);
}

#[test]
fn the_fifth_crash_in_a_row_is_the_last() {
    let mut trial = Trial::new(OperationKind::Job, Retry::new());
    for _ in 0..MAX_CRASHES {
        assert_eq!(*trial.begin(true), State::Running);
    }
    assert!(matches!(trial.begin(true), State::Recording(Ending::GivenUp(_))));

    let mut trial = Trial::new(OperationKind::Message, Retry::new());
    assert_eq!(std::iter::from_fn(|| trial.fail(advised(RetryAdvice::Crash))).count(), 4);
}

#[test]
fn a_cancelled_job_keeps_its_claim_until_its_method_and_its_turn_have_ended() {
    let mut trial = Trial::new(OperationKind::Job, Retry::new());
    trial.begin(false);
    trial.on(Event::TurnOffered { is_last: false });
    assert_eq!(*trial.on(Event::Cancelled), State::Stopping);
    trial.on(Event::Returned);
    assert_eq!(trial.run.ending(), None);
    trial.on(Event::TurnDecided { is_last: false, is_stored: true });
    assert_eq!((trial.run.ending(), &trial.run.history.claim), (Some(&Ending::Released), &None));
}

#[test]
fn a_job_that_has_returned_or_stored_its_last_turn_is_done_whatever_follows() {
    let mut trial = Trial::new(OperationKind::Job, Retry::new());
    trial.begin(false);
    trial.on(Event::Returned);
    assert_eq!(*trial.on(Event::Cancelled), State::Recording(Ending::Done));

    trial.begin(false);
    trial.store_turn(true);
    assert_eq!(*trial.on(Event::Failed("afterwards".into())), State::Over(Ending::Done));
}

#[test]
fn only_a_long_run_that_stores_turns_gets_over_earlier_failures() {
    for (lasts, stores, goes_on) in [(DAY, true, true), (DAY, false, false), (SECOND, true, false)] {
        let mut trial = Trial::new(OperationKind::Job, Retry::new().attempts(2));
        trial.fail("once".into());
        trial.now += DAY;
        trial.begin(false);
        if stores {
            trial.store_turn(false);
        }
        trial.now += lasts;
        assert_eq!(trial.end_with("twice".into()).is_some(), goes_on, "{lasts:?} {stores}");
    }
}

#[test]
fn only_work_that_has_used_a_key_does_not_outlive_it() {
    for kind in [OperationKind::Message, OperationKind::Job] {
        for has_used_key in [false, true] {
            let mut trial = Trial { has_used_key, ..Trial::new(kind, Retry::new()) };
            assert_eq!(trial.fail(advised(RetryAdvice::After(4 * DAY))).is_none(), has_used_key);
        }
    }
}

#[test]
fn a_run_without_a_key_does_not_clear_a_job_whose_earlier_run_has_used_one_or_may_have() {
    for has_crashed in [false, true] {
        let mut trial = Trial { has_used_key: !has_crashed, ..Trial::new(OperationKind::Job, Retry::new()) };
        trial.begin(false);
        if !has_crashed {
            trial.end_with("once".into());
        }
        trial.has_used_key = false;
        assert_eq!(*trial.begin(has_crashed), State::Running);
        assert_eq!(trial.end_with(advised(RetryAdvice::After(4 * DAY))), None);
    }
}

#[test]
fn a_conflict_is_followed_by_a_pause_only_if_the_method_has_failed_too() {
    for has_succeeded in [true, false] {
        let mut trial = Trial::new(OperationKind::Message, Retry::new().attempts(1));
        trial.begin(false);
        trial.on(Event::HandedIn { has_succeeded });
        let pause = trial.end_with(Error::new(ErrorKind::Conflict, "an earlier turn is lost"));
        assert_eq!(pause, (!has_succeeded).then_some(SECOND));
        assert!(!matches!(trial.run.ending(), Some(Ending::GivenUp(_))));
    }
}

#[test]
fn a_task_either_begins_or_is_withdrawn_as_if_it_had_never_been_claimed() {
    for (events, is_withdrawn) in [
        ([Event::HostWaits, Event::Withdrawn, Event::CodeBegins], true),
        ([Event::HostWaits, Event::CodeBegins, Event::Withdrawn], false),
    ] {
        let (retry, holder) = (Retry::new(), Holder::default());
        let now = SystemTime::UNIX_EPOCH + DAY;
        let cx = Context {
            retry: Cow::Borrowed(&retry),
            give_up_after: None,
            keep_keys: DAY,
            now,
            chance: 0.0,
            has_used_key: false,
        };
        let mut run = Run::new(OperationKind::Job, History::default());
        let found = Event::Found { holder, has_crashed: false, is_late: false };
        [found, Event::Recorded, Event::Begun].into_iter().chain(events).for_each(|event| run.on(event, &cx));
        assert_eq!(run.began().is_none(), is_withdrawn);
        assert_eq!(run.ending(), is_withdrawn.then_some(&Ending::Released));
        assert_eq!(*run.history() == History::default(), is_withdrawn);
    }
}

#[test]
fn a_job_that_is_released_between_its_claim_and_its_code_has_not_begun() {
    let mut trial = Trial::new(OperationKind::Job, Retry::new());
    trial.on(Event::Found { holder: Holder::default(), has_crashed: false, is_late: false });
    trial.on(Event::Recorded);
    assert_eq!(*trial.on(Event::Cancelled), State::Recording(Ending::Released));
    assert_eq!(*trial.run.history(), History::default());
}

fn task(choice: IfInterrupted) -> Trial {
    let mut trial = Trial::new(OperationKind::Job, Retry::new().attempts(2));
    trial.run.policy.set_if_interrupted(choice);
    trial.begin(false);
    trial
}

fn has_failed_as_interrupted(state: &State) -> bool {
    matches!(state, State::Recording(Ending::GivenUp(error)) if error.message().starts_with("Interrupted: "))
}

#[test]
fn only_code_that_has_begun_and_was_cut_off_counts_as_interrupted() {
    use Event::*;
    use Interruption::{AttemptTimeout, Crash, Stop};
    for choice in [IfInterrupted::Repeat, IfInterrupted::Fail] {
        let suspended = Suspended { due: SystemTime::UNIX_EPOCH, watched: None, unsure_since: None };
        // The events, whether they interrupt, and the attempts that they use up if the job is repeated.
        let table = [
            (vec![Interrupted(Stop), Cancelled, Abandoned], true, 0),
            (vec![Interrupted(Stop), Cancelled, Returned], true, 0),
            (vec![Interrupted(AttemptTimeout), Cancelled, Returned], true, 1),
            (vec![Interrupted(AttemptTimeout), Cancelled, Abandoned], true, 1),
            (vec![Interrupted(Crash), Failed("its process has ended".into())], true, 1),
            (vec![Failed(advised(RetryAdvice::Crash))], true, 0),
            (vec![Failed(Error::new(ErrorKind::NotRunning, "the silo has ended"))], true, 0),
            (vec![Failed("no".into())], false, 1),
            (vec![Interrupted(Stop), Returned], false, 0),
            (vec![Cancelled, Interrupted(Stop), Abandoned], false, 0),
            (vec![suspended, Interrupted(Stop), Abandoned], false, 0),
            (vec![HostWaits, Interrupted(Stop), Cancelled, CodeBegins, Abandoned], false, 0),
            (vec![HostWaits, Withdrawn], false, 0),
        ];
        for (row, (events, interrupts, failures)) in table.into_iter().enumerate() {
            let (mut trial, fails) = (task(choice), interrupts && choice == IfInterrupted::Fail);
            events.into_iter().for_each(|event| _ = trial.on(event));
            assert_eq!(trial.run.history.was_interrupted, interrupts, "row {row}");
            assert_eq!(has_failed_as_interrupted(trial.run.state()), fails, "row {row}");
            assert!(fails || trial.run.history.failures == failures, "row {row}");
        }
    }
}

#[test]
fn a_timeout_uses_up_an_attempt_also_across_a_wait_for_a_limit_but_not_across_progress() {
    use Event::*;
    let between = [(vec![WaitsForLimit], true), (vec![WaitsForLimit, Progressed], false), (vec![], false)];
    for (events, is_used_up) in between {
        let mut trial = task(IfInterrupted::Repeat);
        let time_out = || [Interrupted(Interruption::AttemptTimeout), Cancelled, Abandoned];
        time_out().into_iter().for_each(|event| _ = trial.on(event));
        trial.begin(false);
        let suspended = Suspended { due: SystemTime::UNIX_EPOCH, watched: None, unsure_since: None };
        events.into_iter().chain([suspended, Abandoned]).for_each(|event| _ = trial.on(event));
        trial.begin(false);
        time_out().into_iter().for_each(|event| _ = trial.on(event));
        assert_eq!(matches!(trial.run.ending(), Some(Ending::GivenUp(_))), is_used_up);
    }
}

#[test]
fn any_claim_that_is_found_is_an_interruption_and_no_run_settles_the_steps_of_a_job_that_fails_for_it() {
    for has_crashed in [false, true] {
        let mut repeated = task(IfInterrupted::Repeat);
        assert_eq!(*repeated.begin(has_crashed), State::Running);
        assert!(repeated.run.history.was_interrupted);

        let mut failing = task(IfInterrupted::Fail);
        assert!(has_failed_as_interrupted(failing.begin(has_crashed)));
        failing.on(Event::Deferred);
        assert!(has_failed_as_interrupted(failing.begin(false)));
    }
}
