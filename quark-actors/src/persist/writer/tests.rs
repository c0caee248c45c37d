use std::time::SystemTime;

use super::*;
use crate::persist::{Policy, Signature};
use crate::storage::Record;
use crate::storage::commit::RowChange;
use crate::storage::queues::Queue;

/// A writer whose requests wait until the test lets the store take or drop them.
struct Bench {
    policy: Policy,
    writer: RecordWriter<&'static str>,
    record: Option<(Tag, Option<StoredState>)>,
    request: Option<Action<&'static str>>,
    answers: Vec<(&'static str, Result<bool, ErrorKind>)>,
    losses: usize,
    /// The states that commits have set, with `deleted` for a deletion.
    written: Vec<String>,
    /// The number of rows that commits have changed.
    rows: usize,
}

fn set(state: &'static str) -> Change {
    Change { state: NewState::Set(StoredState { data: state.into(), schema: 1 }), ..Change::default() }
}

fn context(policy: &Policy) -> Context<'_> {
    Context { policy, actor_id: "ann", max_payload: usize::MAX }
}

impl Bench {
    /// Opens an actor whose stored state is `0`, with the schema 1.
    fn open(save_every: Option<Duration>, schema: u32) -> Self {
        let policy = Policy {
            actor_type: "Cart".into(),
            encoding: "json".into(),
            schema,
            default_state: Bytes::new(),
            max_state: 100,
            has_store: true,
            has_reminders: true,
            save_every,
            signature: Signature::random(),
        };
        let record = Some((Tag(7), Some(StoredState { data: "0".into(), schema: 1 })));
        let (writer, answers, written) = Default::default();
        let mut this = Self { policy, writer, record, request: None, answers, losses: 0, written, rows: 0 };
        this.command("open", WriterCommand::Open { is_contested: false }).answer_all().answers.clear();
        this
    }

    fn deferring() -> Self {
        Self::open(Some(Duration::from_secs(1)), 1)
    }

    fn command(&mut self, name: &'static str, command: WriterCommand) -> &mut Self {
        let mut command = command;
        match self.writer.at_once(&context(&self.policy), &mut command) {
            Some(result) => self.answers.push((name, result.map_err(|error| error.kind()))),
            None => self.writer.push(command, name),
        }
        self.drive()
    }

    fn drive(&mut self) -> &mut Self {
        while let Some(action) = self.writer.next(&context(&self.policy)) {
            match action {
                Action::Answer(name, result) => {
                    self.answers.push((name, result.map_err(|error| error.kind())));
                }
                Action::ReportLoss(_) => self.losses += 1,
                Action::WakeAfter(_) => {}
                request => assert!(self.request.replace(request).is_none(), "two requests are under way"),
            }
        }
        self
    }

    fn wake(&mut self) -> &mut Self {
        self.writer.wake();
        self.drive()
    }

    fn apply(&mut self, draft: &Draft) -> Outcome {
        let (expects, tag) = draft.tags.unwrap();
        let (found, old) = self.record.clone().map_or((None, None), |(tag, state)| (Some(tag), state));
        if found != expects && found != Some(tag) {
            return Outcome::OtherTag(found.map(|tag| Head {
                tag,
                silo: "b".into(),
                has_state: old.is_some(),
            }));
        }
        let state = match draft.state.clone() {
            StateChange::Keep => old,
            StateChange::Set { data, schema, .. } => {
                self.written.push(String::from_utf8_lossy(&data).into());
                Some(StoredState { data, schema })
            }
            StateChange::Delete => {
                self.written.push("deleted".into());
                None
            }
        };
        self.record = Some((tag, state));
        self.rows += draft.rows.changes().len();
        Outcome::Stored
    }

    fn answer_all(&mut self) -> &mut Self {
        while let Some(request) = self.request.take() {
            if let Action::Commit(draft) = request {
                let outcome = self.apply(&draft);
                self.writer.commit_ended(&context(&self.policy), Ok(outcome));
            } else {
                let found = match self.record.clone() {
                    None => Found::Nothing,
                    Some((tag, None)) => Found::Tombstone { tag, silo: "b".into() },
                    Some((tag, Some(StoredState { data, schema }))) => {
                        let (encoding, silo, written) = ("json".into(), "b".into(), SystemTime::UNIX_EPOCH);
                        Found::Record(Record { tag, encoding, schema, written, silo, data }, None)
                    }
                };
                self.writer.read_ended(&context(&self.policy), Ok(found));
            }
            self.drive();
        }
        self
    }

    /// Gives up the commit under way. Returns it, for the test to apply when it likes.
    fn lose_answer(&mut self) -> Draft {
        let Some(Action::Commit(draft)) = self.request.take() else { panic!("no commit is under way") };
        let error = Error::new(ErrorKind::StorageUnavailable, "").with_delivered(Delivered::Unknown);
        self.writer.commit_ended(&context(&self.policy), Err(error));
        self.drive();
        draft
    }

    fn state(&self) -> Option<&[u8]> {
        self.writer.state().map(|state| &*state.data)
    }
}

#[test]
fn the_record_of_a_task_is_read_only_before_its_first_write() {
    let mut bench = Bench { writer: RecordWriter::default(), ..Bench::open(None, 1) };
    bench
        .command("open", WriterCommand::OpenUnread)
        .command("nothing", WriterCommand::EndTurn(Change::default()));
    assert!(bench.request.is_none());
    bench.command("write", WriterCommand::EndTurn(set("1"))).answer_all();
    assert_eq!(bench.answers, [("open", Ok(true)), ("nothing", Ok(true)), ("write", Ok(true))]);
    assert_eq!((bench.written, bench.losses), (vec!["1".to_owned()], 0));
}

#[test]
fn a_deferred_write_never_follows_a_later_save_or_deletion() {
    let deletion = Change { state: NewState::Deleted, ..Change::default() };
    for (last, written) in
        [(WriterCommand::Save(set("3")), "3"), (WriterCommand::EndTurn(deletion), "deleted")]
    {
        let mut bench = Bench::deferring();
        bench
            .command("1", WriterCommand::EndTurn(set("1")))
            .wake()
            .command("2", WriterCommand::EndTurn(set("2")))
            .command("last", last);
        assert_eq!(bench.answers, [("1", Ok(true)), ("2", Ok(true))]);
        bench
            .answer_all()
            .wake()
            .answer_all()
            .command("close", WriterCommand::Close(Change::default()))
            .answer_all();
        assert_eq!(bench.written, ["1", written]);
        assert!(bench.writer.is_empty());
    }
}

#[test]
fn a_save_without_a_change_waits_for_the_deferred_write() {
    let mut bench = Bench::deferring();
    bench
        .command("turn", WriterCommand::EndTurn(set("1")))
        .wake()
        .command("save", WriterCommand::Save(Change::default()));
    assert_eq!(bench.answers.len(), 1);
    assert_eq!(bench.answer_all().answers[1], ("save", Ok(true)));
    assert_eq!(bench.written, ["1"]);
}

#[test]
fn equal_bytes_are_a_change_only_with_another_schema() {
    for (schema, writes) in [(1, 0), (2, 1)] {
        let state = NewState::Set(StoredState { data: "0".into(), schema });
        let command = WriterCommand::EndTurn(Change { state, ..Change::default() });
        assert_eq!(Bench::open(None, schema).command("turn", command).answer_all().written.len(), writes);
    }
}

#[test]
fn a_commit_in_doubt_is_stored_before_the_next_object_or_never() {
    for is_early in [true, false] {
        let mut bench = Bench::open(None, 1);
        let lost = bench.command("turn", WriterCommand::EndTurn(set("1"))).lose_answer();
        if is_early {
            bench.apply(&lost);
        }
        // The store is still away when the object ends.
        bench.command("close", WriterCommand::Close(Change::default())).lose_answer();
        bench.command("open", WriterCommand::Open { is_contested: false }).answer_all();
        assert_ne!(
            bench.record.as_ref().unwrap().0,
            lost.tags.unwrap().1,
            "a new tag confirms what was read"
        );
        assert!(matches!(bench.apply(&lost), Outcome::OtherTag(_)));
        assert_eq!(bench.state(), Some(if is_early { b"1".as_slice() } else { b"0" }));
    }
}

#[test]
fn the_last_hook_writes_nothing_over_a_commit_in_doubt() {
    let mut bench = Bench::open(None, 1);
    let lost = bench.command("turn", WriterCommand::EndTurn(set("1"))).lose_answer();
    bench.apply(&lost);
    bench.command("settle", WriterCommand::Settle).lose_answer();
    bench.command("close", WriterCommand::Close(set("0 and the hook"))).answer_all().wake().answer_all();
    assert_eq!(bench.answers.last(), Some(&("close", Err(ErrorKind::StorageUnavailable))));
    assert_eq!(bench.written, ["1"]);
    assert!(bench.writer.is_empty());
}

#[test]
fn an_unsaved_state_outlives_its_object_unless_the_actor_leaves() {
    for leaves in [false, true] {
        let mut bench = Bench::deferring();
        bench.command("turn", WriterCommand::EndTurn(set("1")));
        if leaves {
            assert!(!bench.writer.leave());
        }
        bench.command("close", WriterCommand::Close(Change::default())).lose_answer();
        let luggage = bench.writer.luggage();
        bench.wake().answer_all();
        assert_eq!((bench.losses, bench.written.len()), if leaves { (1, 0) } else { (0, 1) });
        assert_eq!(luggage.map(|luggage| luggage.is_some()), leaves.then_some(true));
    }
}

#[test]
fn an_actor_that_arrives_in_doubt_is_fenced_even_without_a_record() {
    let mut bench = Bench::open(None, 1);
    bench.command("close", WriterCommand::Close(Change::default())).record = None;
    bench.writer.adopt(&context(&bench.policy), Some(StoredState { data: Bytes::new(), schema: 0 }));
    bench.command("open", WriterCommand::Open { is_contested: false }).answer_all();
    assert!(matches!(bench.record, Some((_, None))));
    assert_eq!(bench.state(), None);
    // The tombstone is swept.
    bench.record = None;
    assert_eq!(bench.command("turn", WriterCommand::EndTurn(set("1"))).answer_all().written, ["1"]);
}

#[test]
fn the_reminders_of_a_failed_save_are_stored_with_the_end_of_their_turn() {
    let mut bench = Bench::deferring();
    let change = Change { reminders: vec![ReminderOp::Cancel("close".into())], ..set("1") };
    bench.command("save", WriterCommand::Save(change)).lose_answer();
    bench.command("turn", WriterCommand::EndTurn(set("2")));
    let Some(Action::Commit(settling)) = bench.request.take() else { panic!("the doubt comes first") };
    let outcome = bench.apply(&settling);
    bench.writer.commit_ended(&context(&bench.policy), Ok(outcome));
    assert!(matches!(&bench.drive().request, Some(Action::Commit(draft)) if draft.reminders.len() == 1));
}

#[test]
fn a_conflict_reports_the_unsaved_state_and_ends_all_writes() {
    let mut bench = Bench::deferring();
    bench.command("1", WriterCommand::EndTurn(set("1"))).record = Some((Tag(8), None));
    bench.wake().answer_all().command("2", WriterCommand::EndTurn(set("2")));
    assert_eq!((bench.losses, bench.answers[1]), (1, ("2", Err(ErrorKind::Conflict))));
    assert!(bench.written.is_empty());
}

fn with_rows(state: &'static str) -> Change {
    let clear = RowChange::Clear { queue: Queue::ASIDE, sender: None };
    Change { rows: Rows::new(Vec::new(), vec![clear]), ..set(state) }
}

#[test]
fn a_store_that_was_set_back_behind_messages_is_not_repaired() {
    for (change, answer) in [(set("1"), Ok(true)), (with_rows("1"), Err(ErrorKind::Conflict))] {
        let mut bench = Bench::open(None, 1);
        let backup = bench.record.clone();
        bench.command("first", WriterCommand::EndTurn(change)).answer_all().record = backup;
        bench.command("second", WriterCommand::EndTurn(set("2"))).answer_all();
        assert_eq!(bench.answers, [("first", Ok(true)), ("second", answer)]);
    }
}

#[test]
fn the_messages_of_a_save_in_doubt_go_with_its_turn_only_if_it_was_not_stored() {
    for is_stored in [false, true] {
        let mut bench = Bench::open(None, 1);
        let in_doubt = bench.command("save", WriterCommand::Save(with_rows("1"))).lose_answer();
        if is_stored {
            bench.apply(&in_doubt);
        }
        bench.command("turn", WriterCommand::EndTurn(set("2"))).answer_all();
        assert_eq!((bench.rows, bench.answers.pop()), (1, Some(("turn", Ok(true)))));
    }
}
