//! Each state of a job against each command.

use quark_core::{TransportConfig, View};

use super::*;
use crate::rules::jobs::Change;
use crate::rules::jobs::verdicts::{BY_CALLER, cancellation, timed_out};
use crate::rules::workflows::Entries;
use crate::storage::ActorKey;
use crate::storage::jobs::WholeJob;
use crate::storage::queues::{MessageId, Queue};
use crate::values::letter::{Body, Letter, Parent};

const MINUTE: Duration = Duration::from_secs(60);
const OLD: MessageId = MessageId(1);
const NEW: MessageId = MessageId(2);

fn now() -> SystemTime {
    from_millis(1_800_000_000_000)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Arrived,
    Delayed,
    Queued,
    Running,
    /// It has a verdict, and has not ended yet.
    Cancelling,
    Expired,
    Child,
    Done,
    Failed,
    Cancelled,
}

fn body(options: impl FnOnce(Letter) -> Letter) -> Body {
    let letter = options(Letter::task("reindex", (7,)).id("x"));
    *letter.seal_within(None, &View::default(), TransportConfig::default().max_payload).unwrap().body
}

fn job(id: MessageId, sent: SystemTime, body: Body) -> StoredJob {
    StoredJob::new(JobId::new(ActorKey::new("reindex", "x"), id), Queue::OUTSIDE, sent, body)
}

/// Returns a job as a store has it under this number, after a change of its row.
fn stored(job: &StoredJob, number: u64, change: impl FnOnce(&mut JobProgress, &mut JobRow)) -> StoredJob {
    let (mut progress, mut row, body) = (job.progress().clone(), job.row().clone(), job.body().clone());
    change(&mut progress, &mut row);
    (row.number, row.state) = (number, progress.state(7));
    let (arguments, body) = (body.arguments.clone(), body.into_stored());
    StoredJob::of(WholeJob { row, arguments, body, result: Bytes::new() })
}

fn arrive(progress: &mut JobProgress, _: &mut JobRow) {
    (progress.is_delayed, progress.wakes) = (true, Some(0));
}

fn old(state: State) -> StoredJob {
    let mut body = body(|letter| letter);
    body.parent =
        (state == State::Child).then(|| Box::new(Parent { job: "a:b:c".into(), ..Parent::default() }));
    stored(&job(OLD, now() - MINUTE, body), 1, |progress, row| match state {
        State::Arrived => arrive(progress, row),
        State::Delayed => (progress.is_delayed, progress.wakes) = (true, Some(to_millis(now() + MINUTE))),
        State::Queued | State::Child => {}
        State::Running => (progress.status, progress.was_claimed) = (JobStatus::Running as i32, true),
        State::Cancelling => row.verdict = Some(1),
        State::Expired => progress.expires = Some(to_millis(now())),
        State::Done => progress.status = JobStatus::Done as i32,
        State::Failed => (progress.status, progress.is_problem) = (JobStatus::Failed as i32, true),
        State::Cancelled => progress.status = JobStatus::Cancelled as i32,
    })
}

/// Returns the names of the changes for one job, in their order.
fn changes(rows: &Rows, job: MessageId) -> String {
    let name = |change: &JobChange| match change {
        JobChange::Start(_) => "start",
        JobChange::Tell { .. } => "cancel",
        JobChange::Retry { .. } => "retry",
        JobChange::Update { .. } => "update",
        JobChange::Replace(_) => "arguments",
        JobChange::SetExpiry(_) => "expiry",
        other => panic!("unexpected: {other:?}"),
    };
    let own = rows.changes().iter().filter_map(RowChange::as_job).filter(|(id, _)| id.message() == job);
    own.map(|(_, change)| name(change)).collect::<Vec<_>>().join(" ")
}

fn requires(rows: &Rows, condition: JobCondition) -> bool {
    rows.conditions().contains(&Condition::Job(condition))
}

#[test]
fn a_start_and_an_arrival_meet_the_same_jobs() {
    use State::*;
    // Whether `skip` and `replace` lead to the old job.
    let table = [
        (Arrived, [false, false]),
        (Delayed, [true, true]),
        (Queued, [true, true]),
        (Running, [true, false]),
        (Cancelling, [false, false]),
        (Expired, [false, false]),
        (Child, [false, false]),
        (Done, [false, false]),
        (Failed, [false, false]),
        (Cancelled, [false, false]),
    ];
    for (state, [skips, replaces]) in table {
        for (way, meets) in [(IfExists::Queue, false), (IfExists::Skip, skips), (IfExists::Replace, replaces)]
        {
            for is_arrival in [false, true] {
                let (case, mut rows) =
                    (format!("{state:?}, {way:?}, arrival: {is_arrival}"), vec![old(state).row().clone()]);
                let (mut new, mut command) = (
                    job(NEW, now(), body(|letter| letter.if_exists(way))),
                    Command::Start { is_known: false },
                );
                if is_arrival {
                    (new, command) = (stored(&new, 2, arrive), Command::Admit(None));
                    rows.push(new.row().clone());
                }
                let (last, mut line) = (rows.len() as u64, Line::new(rows, now()));
                let runs = line.apply(&new, &command).unwrap().message();
                let (rows, _) = line.take_rows();
                assert_eq!(runs, if meets { OLD } else { NEW }, "{case}");
                let of_old = match way {
                    _ if state == Expired => "cancel",
                    IfExists::Replace if meets => "arguments update",
                    _ => "",
                };
                let of_new = [["start", ""], ["update", "update arguments"]][usize::from(is_arrival)]
                    [usize::from(meets)];
                assert_eq!((&*changes(&rows, OLD), &*changes(&rows, NEW)), (of_old, of_new), "{case}");
                assert_eq!(requires(&rows, JobCondition::Version(OLD, 7)), !of_old.is_empty(), "{case}");
                assert_eq!(
                    requires(&rows, JobCondition::NoneAfter(last)),
                    !meets && way != IfExists::Queue,
                    "{case}"
                );
            }
        }
    }
}

/// Returns the id of a job that runs, and starts its own task and id.
fn predecessor() -> JobId {
    JobId::new(ActorKey::new("reindex", "x"), MessageId(9))
}

/// Starts a job, or admits it, beside the old one. Returns the line, and the job that runs.
fn line_after(
    old: &StoredJob,
    new: &StoredJob,
    is_arrival: bool,
    verdict: Option<&Error>,
) -> (Line, MessageId) {
    let (arrival, mut rows) = (stored(new, 2, arrive), vec![old.row().clone()]);
    rows.extend(is_arrival.then(|| arrival.row().clone()));
    let mut line = Line::new(rows, now());
    if let Some(id) = line.unread_predecessor(new) {
        line.set_predecessor(id.clone(), id.message(), verdict);
    }
    let runs = match is_arrival {
        true => line.apply(&arrival, &Command::Admit(None)),
        false => line.apply(new, &Command::Start { is_known: false }),
    };
    (line, runs.unwrap().message())
}

/// Returns true if these rows store a job as the successor of that one; `None` if they leave its state alone.
fn marks_successor(rows: &Rows, job: MessageId) -> Option<bool> {
    let mut own =
        rows.changes().iter().rev().filter_map(RowChange::as_job).filter(|(id, _)| id.message() == job);
    own.find_map(|(_, change)| match change {
        JobChange::Update { state, .. } => {
            Some(JobProgress::of(state).predecessor == predecessor().message().to_string())
        }
        _ => None,
    })
}

#[test]
fn a_successor_replaces_only_a_successor_for_which_nobody_else_has_asked() {
    use IfExists::{Queue, Replace, Skip};
    // Whether the old job and the new start are successors, the job that runs, and what is written of its being one.
    let table = [
        (false, true, Replace, NEW, Some(true)),
        (true, true, Replace, OLD, Some(true)),
        (true, false, Replace, OLD, Some(false)),
        (true, false, Skip, OLD, Some(false)),
        (true, true, Skip, OLD, None),
        (false, true, Skip, OLD, None),
        (true, true, Queue, NEW, Some(true)),
    ];
    for (follows_one, is_successor, way, wanted, mark) in table {
        for is_arrival in [false, true] {
            let case = format!("{follows_one}, {is_successor}, {way:?}, arrival: {is_arrival}");
            let earlier = if follows_one { MessageId(8).to_string() } else { String::new() };
            let old = stored(&old(State::Queued), 1, |progress, _| progress.predecessor = earlier);
            let letter =
                |letter: Letter| if is_successor { letter.successor_of(&predecessor()) } else { letter };
            // A successor with `skip` needs a delay.
            let delayed = |letter: Letter| if way == Skip { letter.delay(MINUTE) } else { letter };
            let new = job(NEW, now(), body(|plain| delayed(letter(plain)).if_exists(way)));
            let (mut line, runs) = line_after(&old, &new, is_arrival, None);
            let (rows, _) = line.take_rows();
            assert_eq!((runs, marks_successor(&rows, runs)), (wanted, mark), "{case}");
            let no_verdict = JobCondition::NoEntry(predecessor().message(), EntryKey::VERDICT, 0);
            assert_eq!(requires(&rows, no_verdict), is_successor, "{case}");
        }
    }
}

#[test]
fn only_a_cancellation_holds_for_a_later_successor() {
    let verdicts = [
        (cancellation(BY_CALLER), true),
        (cancellation("was cancelled with its parent"), true),
        (timed_out(MINUTE), false),
        (Error::from("OSError"), false),
    ];
    for (verdict, holds) in verdicts {
        for is_arrival in [false, true] {
            let old =
                stored(&old(State::Queued), 1, |progress, _| progress.predecessor = MessageId(8).to_string());
            let new = job(
                NEW,
                now(),
                body(|letter| letter.successor_of(&predecessor()).if_exists(IfExists::Replace)),
            );
            let (mut line, runs) = line_after(&old, &new, is_arrival, Some(&verdict));
            let is_cancelled = changes(&line.take_rows().0, NEW).ends_with("cancel");
            assert_eq!(
                (runs, is_cancelled),
                (if holds { NEW } else { OLD }, holds),
                "{verdict}, arrival: {is_arrival}"
            );
        }
    }
}

#[test]
fn an_operator_changes_only_the_jobs_that_a_command_is_for() {
    use State::*;
    let entries = &Entries::default();
    // What `cancel`, `retry`, `run-again` and `dismiss` do to the old job; "-" if they are skipped.
    let table = [
        (Arrived, ["cancel", "-", "-", "-"]),
        (Delayed, ["cancel", "-", "-", "-"]),
        (Queued, ["cancel", "-", "-", "-"]),
        (Running, ["cancel", "-", "-", "-"]),
        (Cancelling, ["-", "-", "-", "-"]),
        (Expired, ["cancel", "-", "-", "-"]),
        (Child, ["cancel", "-", "-", "-"]),
        (Done, ["-", "-", "-", "-"]),
        (Failed, ["-", "retry", "update", "update"]),
        (Cancelled, ["-", "retry", "update", "-"]),
    ];
    for (state, wanted) in table {
        let commands = [
            Change::Cancel { is_forced: false },
            Change::Retry { is_forced: false },
            Change::RunAgain { entries: Some(entries), is_forced: false },
            Change::Dismiss,
        ];
        let done = commands.map(|change| {
            let mut line = Line::new(Vec::new(), now());
            if line.apply(&old(state), &Command::Change(change)).is_err() {
                return "-".to_owned();
            }
            let (rows, _) = line.take_rows();
            assert!(requires(&rows, JobCondition::Version(OLD, 7)), "{state:?}");
            changes(&rows, OLD)
        });
        assert_eq!(done, wanted, "{state:?}");
    }
}

#[test]
fn replacements_postpone_a_job_by_at_most_ten_delays() {
    let debounced = || body(|letter| letter.delay(MINUTE).if_exists(IfExists::Replace));
    let mut row = stored(&job(OLD, now(), debounced()), 1, |_, _| ()).row().clone();
    for step in 1..20 {
        let time = now() + step * MINUTE / 2;
        let mut line = Line::new(vec![row], time);
        assert_eq!(
            line.apply(&job(NEW, time, debounced()), &Command::Start { is_known: false }).unwrap().message(),
            OLD
        );
        row = line.jobs.all().next().unwrap().row().clone();
        assert_eq!(row.state.wakes, Some((time + MINUTE).min(now() + 10 * MINUTE)));
    }
}

#[test]
fn a_further_commit_of_one_read_requires_the_version_that_the_last_has_written() {
    let arrival = |number: u64| {
        let body = body(|letter| letter.if_exists(IfExists::Replace));
        stored(&job(MessageId(number.into()), now(), body), number, arrive)
    };
    let mut line = Line::new((1..=250).map(|number| arrival(number).row().clone()).collect(), now());
    let mut version = 7;
    for commits_left in [1, 0, 0] {
        while let Some(id) = line.next_arrival() {
            assert_eq!(
                line.apply(&arrival(id.message().0 as u64), &Command::Admit(None)).unwrap().message(),
                OLD
            );
        }
        assert!(requires(&line.take_rows().0, JobCondition::Version(OLD, version)));
        assert_eq!(line.commits_left(), commits_left);
        version = line.jobs.admitted().next().unwrap().row().state.version;
    }
    assert_eq!(line.next_due(), None);
}
