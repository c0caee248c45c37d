use std::time::Duration;

use bytes::Bytes;

use super::Standing::{Behind, Clear, Lost};
use super::*;
use crate::rules::runs::History;
use crate::rules::workflows::leftovers::Leftovers;
use crate::storage::to_millis;

const NOW: u64 = 100;

fn at(second: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(second)
}

fn path(text: &str) -> StepPath {
    StepPath::stored(text.replace('/', "\n"))
}

fn outcome(step: &str) -> Entry {
    Entry::with_outcome(&path(step), EntryKind::Outcome, Ok("1".into()))
}

/// Stands for a wait for the signal with the name of its branch.
fn signal() -> Goal {
    Goal::Signal(String::new())
}

#[derive(Default)]
struct Run {
    races: Races,
    entries: Entries,
    pending: PendingEntries,
    steps: u64,
}

impl Run {
    /// Starts the race `r`, whose branches `a` and `b` have the numbers 1 and 2.
    fn of(a: Goal, b: Goal) -> Self {
        let mut run = Self::default();
        run.start("r", [a, b]);
        run
    }

    fn start(&mut self, race: &str, goals: [Goal; 2]) {
        self.races.add(path(race));
        for (name, goal) in ["a", "b"].into_iter().zip(goals) {
            self.steps += 1;
            let goal = if goal == signal() { Goal::Signal(name.into()) } else { goal };
            assert_eq!(self.races.add_branch(self.steps, &path(race).with(name).unwrap(), goal), Ok(true));
        }
        self.races.start(&path(race), at(0)).unwrap();
    }

    fn store(&mut self, entry: Entry) {
        let step = entry.path();
        self.entries.add(entry);
        self.races.close_losers(&step, &self.entries, &self.pending);
    }

    fn wait(&mut self, step: &str, until: Option<u64>) {
        self.store(Entry::new(&path(step), EntryKind::Wait, until.map(at)));
    }

    fn send(&mut self, name: &str, time: u64) -> String {
        let signal = Signal::new(name, "1".into(), None).sent_at(at(time));
        self.store(Entry::of_signal(&signal));
        signal.id()
    }

    /// Gives a branch its event at this time, or lets it wait.
    fn happen(&mut self, step: &str, goal: &Goal, time: Option<u64>) {
        match (goal, time) {
            (Goal::Deadline, _) => self.wait(step, time.or(Some(NOW + 1))),
            (Goal::Signal(_), _) => {
                self.wait(step, None);
                time.into_iter().for_each(|time| drop(self.send(path(step).name(), time)));
            }
            (_, None) => self.races.note_false_condition(&path(step)),
            (Goal::Child, Some(time)) => self.store(
                Entry::of_child(&path(step), Ok(Bytes::new()), "", 0).with_end(Some(to_millis(at(time)))),
            ),
            (_, time) => self.store(outcome(step).with_reached(time.map(at))),
        }
    }

    fn standings<const N: usize>(&self, steps: [&str; N]) -> [Standing; N] {
        let facts =
            Facts { entries: &self.entries, pending: &self.pending, is_free: &|_, _| true, now: at(NOW) };
        steps.map(|step| self.races.standing(&path(step), &facts))
    }

    fn decide(&mut self, winner: &str) {
        self.store(Entry::of_decision(&path(winner), at(NOW)));
    }
}

#[test]
fn the_earliest_event_of_any_kind_leads_and_a_tie_goes_to_the_first() {
    let goals = [Goal::Outcome, Goal::Condition, Goal::Deadline, Goal::Child, signal()];
    let (first, second) = ([Clear, Behind(1)], [Behind(2), Clear]);
    let table = [
        (None, None, [Clear, Clear]),
        (Some(5), None, first),
        (None, Some(5), second),
        (Some(5), Some(6), first),
        (Some(6), Some(5), second),
        (Some(5), Some(5), first),
    ];
    for (a, b) in goals.iter().flat_map(|a| goals.iter().map(move |b| (a, b))) {
        for (time_a, time_b, expected) in table {
            let mut run = Run::of(a.clone(), b.clone());
            run.happen("r/a", a, time_a);
            run.happen("r/b", b, time_b);
            assert_eq!(run.standings(["r/a", "r/b/inner"]), expected, "{a:?} {time_a:?}, {b:?} {time_b:?}");
            run.decide("r/b");
            assert_eq!(run.standings(["r/a", "r/a/inner", "r/b", "next"]), [Lost, Lost, Clear, Clear]);
            assert_eq!(run.races.take_closed(), [1]);
        }
    }
}

#[test]
fn signals_of_one_moment_keep_their_order_and_one_after_its_timeout_does_not_count() {
    let mut run = Run::of(signal(), signal());
    ["r/b", "r/a"].into_iter().for_each(|step| run.happen(step, &signal(), Some(5)));
    assert_eq!(run.standings(["r/a"]), [Behind(2)]);

    let mut run = Run::of(Goal::Deadline, signal());
    run.wait("r/a", Some(6));
    run.wait("r/b", Some(5));
    run.send("b", 7);
    assert_eq!(run.standings(["r/a"]), [Behind(2)]);
}

#[test]
fn nothing_begins_before_each_wait_is_ready_or_while_an_outcome_is_on_its_way() {
    for goal in [Goal::Deadline, Goal::Condition, signal()] {
        assert_eq!(Run::of(Goal::Outcome, goal).standings(["r/a"]), [Standing::Unknown]);
    }
    let mut run = Run::of(Goal::Outcome, Goal::Outcome);
    run.races.note_outcome(&path("r/b"), at(5));
    run.pending.add(&outcome("r/b"));
    assert_eq!(run.standings(["r/a"]), [Standing::Unknown]);
}

#[test]
fn an_inner_race_has_the_time_of_its_first_event_and_is_closed_with_its_branches() {
    let mut run = Run::of(Goal::Deadline, Goal::Race);
    run.start("r/b", [Goal::Outcome, Goal::Deadline]);
    run.wait("r/a", Some(6));
    run.wait("r/b/b", Some(5));
    assert_eq!(run.standings(["r/a", "r/b/a", "r/b/b"]), [Behind(4), Behind(4), Clear]);
    run.decide("r/a");
    assert_eq!(run.races.take_closed(), [2, 3, 4]);
}

#[test]
fn a_loser_is_closed_once_its_attempt_with_an_undo_has_ended_or_cannot_be_reached() {
    let failure = Entry::of_attempt(&path("r/a/pay"), History { attempts: 1, ..History::default() }, at(NOW));
    for (end, given_up) in [(Some(outcome("r/a/pay")), 0), (Some(failure), 1), (None, 1)] {
        let mut run = Run::of(Goal::Outcome, Goal::Outcome);
        run.store(Entry::of_beginning(&path("r/a/pay"), true, String::new()).for_attempt(1));
        run.decide("r/b");
        run.races.close_stranded(&run.entries, |_| true);
        assert!(!run.races.is_closing());
        match end {
            Some(entry) => run.store(entry),
            None => run.races.close_stranded(&run.entries, |_| false),
        }
        assert_eq!(run.races.take_closed(), [1]);
        assert_eq!(Leftovers::new(&run.entries, &run.races, &path("r/b")).given_up().len(), given_up);
        run.races.end(1, &path("r/a"), &run.entries);
        assert!(!run.races.is_closing());
    }
}

#[test]
fn a_branch_that_ends_before_the_decision_closes_the_others() {
    let mut run = Run::of(Goal::Condition, Goal::Outcome);
    run.races.end(1, &path("r/a"), &run.entries);
    assert_eq!((run.races.take_closed(), run.standings(["r/b"])), (vec![2], [Lost]));
}

#[test]
fn a_loser_gives_back_the_signals_that_no_step_has_followed() {
    let mut run = Run::of(Goal::Outcome, Goal::Outcome);
    let take = |run: &mut Run, wait| {
        let id = run.send("event", 5);
        run.store(outcome(wait).for_signal(true).with_signal(Some(id)));
    };
    let returned = |run: &Run| -> Vec<_> {
        Leftovers::new(&run.entries, &run.races, &path("r/b"))
            .returned_signals()
            .iter()
            .map(Entry::path)
            .collect()
    };
    take(&mut run, "r/a/first");
    run.store(outcome("r/a/handle"));
    take(&mut run, "r/a/second");
    take(&mut run, "r/b");
    assert_eq!(returned(&run), [path("r/a/second")]);
    run.races.note_work(&path("r/a/running"), &run.entries);
    assert_eq!(returned(&run), []);
}

#[test]
fn a_race_needs_branches_that_can_be_told_apart() {
    let (mut races, queue) = (Races::default(), || Goal::Signal("event".into()));
    races.add(path("r"));
    assert!(races.start(&path("r"), at(0)).is_err());
    assert!(
        races.add_branch(1, &path("r/a"), queue()).is_ok()
            && races.add_branch(2, &path("r/b"), queue()).is_err()
    );
    assert!(
        races.start(&path("r"), at(0)).is_ok()
            && races.add_branch(3, &path("r/late"), Goal::Outcome).is_err()
    );
}
