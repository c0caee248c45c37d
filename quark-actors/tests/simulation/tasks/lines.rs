//! One task and id that is started in every way, with every `if_exists`. Each start has a piece of its own, so the runs show its fate.

use std::time::Duration;

use futures_util::future::try_join_all;
use quark_actors::ActorRef;
use quark_actors::jobs::{IfExists, JobError, Starts};
use quark_actors::messages::Letter;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::workflows::Script;
use super::{Piece, Starter};
use crate::invoices::insist;
use crate::plan::{Situation, millis, one_in, pick, up_to};

const ID: &str = "mixed";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Term {
    Queue,
    Skip,
    Replace,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Order {
    pub(super) id: String,
    pub(super) piece: usize,
    pub(super) term: Term,
}

impl Order {
    pub(super) fn letter(&self) -> Letter {
        Letter::task("Errand", (self.piece,)).id(self.id.clone()).if_exists(match self.term {
            Term::Queue => IfExists::Queue,
            Term::Skip => IfExists::Skip,
            Term::Replace => IfExists::Replace,
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Direct,
    Turn,
    Transaction,
    Bulk,
    Undo,
    Child,
}

impl Way {
    /// Another job counts on its run.
    fn is_owed(self) -> bool {
        matches!(self, Self::Undo | Self::Child)
    }
}

#[derive(Debug)]
struct Start {
    piece: usize,
    way: Way,
    /// What counts of its `if_exists`.
    term: Term,
    /// A job was open before it that is neither a child nor an undo.
    may_meet: bool,
    acknowledged: Instant,
}

impl Starter<'_> {
    pub(super) async fn in_every_way(&self) -> Result<(), String> {
        let (mut starts, mut parents) = (Vec::<Start>::new(), Vec::new());
        for _ in 0..fastrand::usize(2..7) {
            sleep(up_to(pick(&[20, 800].map(millis)))).await;
            let way = pick(&[Way::Direct, Way::Turn, Way::Transaction, Way::Bulk, Way::Undo, Way::Child]);
            let order = |_| Order {
                id: ID.to_owned(),
                piece: self.book.add(|piece| {
                    (piece.line, piece.fails_once) = (Some(("Errand", ID)), one_in(5));
                    piece.spread = millis(1_000);
                }),
                term: if way == Way::Child {
                    Term::Queue
                } else {
                    pick(&[Term::Queue, Term::Skip, Term::Replace])
                },
            };
            let count =
                if matches!(way, Way::Turn | Way::Transaction | Way::Bulk) { pick(&[1, 2, 3]) } else { 1 };
            let (orders, open) = (Vec::from_iter((0..count).map(order)), self.open_pieces(ID));
            let may_meet = starts.iter().any(|start| !start.way.is_owed() && open.contains(&start.piece));
            match way {
                Way::Direct => drop(self.start(orders[0].letter()).await?),
                Way::Turn => self.in_turn(&orders).await?,
                Way::Transaction => self.in_transaction(&orders).await,
                Way::Bulk => self.in_bulk(&orders).await,
                Way::Undo => {
                    let steps = vec![(self.book.add(|piece| piece.is_task = false), orders[0].clone())];
                    let saga = self.start(Script::Undos { steps, refuses: true }.letter()).await?;
                    drop(saga.result::<()>(None).await);
                }
                Way::Child => {
                    let parent = self.start(Script::Parent(orders[0].clone()).letter()).await?;
                    let parent = self.jobs[1].job(parent.id().clone());
                    while parent.steps().await.map_err(|error| format!("steps: {error}"))?.is_empty() {
                        sleep(millis(100)).await;
                    }
                    parents.push(async move { parent.result::<Vec<usize>>(None).await });
                }
            }
            starts.extend(orders.iter().enumerate().map(|(place, order)| Start {
                piece: order.piece,
                way,
                term: if way.is_owed() { Term::Queue } else { order.term },
                may_meet: may_meet || place > 0,
                acknowledged: Instant::now(),
            }));
        }
        try_join_all(parents).await.map_err(|error| format!("a parent has ended with {error}"))?;
        self.outwait(ID).await;
        let pieces = self.book.pieces.lock().unwrap();
        for (place, start) in starts.iter().enumerate() {
            match judge(&pieces, &starts[..place], start, &starts[place + 1..]) {
                Ok(situation) => situation.into_iter().for_each(|it| self.book.run.count(it)),
                Err(rule) => self.book.run.fail(rule, format!("{} among {starts:?}", start.piece)),
            }
        }
        Ok(())
    }

    async fn in_turn(&self, orders: &[Order]) -> Result<(), String> {
        let desk = ActorRef::new(self.book.run.client(), "Visit", "desk")
            .idempotency_key(orders[0].piece.to_string());
        let sent = insist(|| desk.call("send", (orders,))).await;
        sent.map_err(|error| format!("turn: {error}"))
    }

    /// A repetition has the same ids.
    async fn in_transaction(&self, orders: &[Order]) {
        let mut starts = Starts::default();
        for order in orders {
            let single = Starts::single(order.letter(), None, true).expect("it is valid");
            for id in single.ids() {
                starts.add_committed(order.letter(), None, id, true).expect("it is valid");
            }
        }
        let starts = &starts;
        self.through_any_store(|jobs| async move { jobs.start_many(starts).await }).await;
    }

    /// Commits a start that its transaction has cancelled, and dies before the cancellation itself.
    pub(super) async fn withdraw(&self) -> Result<(), String> {
        let [old, new] = [(); 2].map(|()| self.book.add(|piece| piece.is_task = false));
        let order = |piece, term| Order { id: "withdrawn".to_owned(), piece, term }.letter();
        let waiting = self.start(order(old, Term::Queue).delay(Duration::from_secs(86_400))).await?;
        let (term, key) =
            (pick(&[Term::Queue, Term::Skip, Term::Replace]), one_in(2).then(|| new.to_string()));
        let single = Starts::single(order(new, term), key.clone(), true).expect("it is valid");
        let (id, mut starts) = (single.ids().next().expect("it has one"), Starts::default());
        starts.add_committed(order(new, term), key, id, true).expect("it is valid");
        starts.withdraw(&[id.clone()].into());
        let starts = &starts;
        self.through_any_store(|jobs| async move { jobs.start_many(starts).await }).await;
        let result = self.jobs[1].job(id.clone()).result::<usize>(None).await;
        let has_met = insist(|| waiting.info()).await.is_ok_and(|info| info.ended.is_some());
        drop(insist(|| waiting.cancel()).await);
        let has_begun = self.book.pieces.lock().unwrap()[new].began().is_some();
        let is_cancelled = matches!(result.as_ref().map_err(JobError::of), Err(Some(JobError::Cancelled)));
        if has_begun || !is_cancelled || has_met != (term != Term::Queue) {
            return Err(format!(
                "a withdrawn start with {term:?} has ended with {result:?}; has met: {has_met}"
            ));
        }
        Ok(())
    }

    async fn in_bulk(&self, orders: &[Order]) {
        let mut starts = Starts::default();
        orders.iter().for_each(|order| starts.add(order.letter(), None, None).expect("it is valid"));
        let starts = &starts;
        self.through_any_store(|jobs| async move { jobs.start_many(starts).await }).await;
    }
}

/// Returns the rule that the fate of a start breaks, once all jobs of its line have ended.
fn judge(
    pieces: &[Piece],
    earlier: &[Start],
    start: &Start,
    later: &[Start],
) -> Result<Option<Situation>, &'static str> {
    let (began, returned) = (|it: &Start| pieces[it.piece].began(), |it: &Start| pieces[it.piece].returned());
    // The `replace` that would take its job: no other job has come between them.
    let next = later.iter().find(|it| !it.way.is_owed() && (it.term != Term::Skip || began(it).is_some()));
    let replacement = next.filter(|next| next.term == Term::Replace && !start.way.is_owed());
    let Some(beginning) = began(start) else {
        return match start.term {
            Term::Skip if start.may_meet => Ok(Some(Situation::SkippedStart)),
            _ if replacement.is_some() => Ok(Some(Situation::ReplacedStart)),
            Term::Skip => Err("`skip` leads only to an open job that is neither a child nor an undo"),
            _ => Err("no acknowledged start is lost"),
        };
    };
    // A `replace` takes the place of its job, which may be ahead of children and undos.
    let is_ahead = |it: &&Start| began(it).is_some() && !(it.way.is_owed() && start.term == Term::Replace);
    if earlier.iter().filter(is_ahead).any(|it| returned(it).is_none_or(|end| end > beginning)) {
        return Err("the tasks of one id run in the order of their acknowledged starts");
    }
    let was_running = |it: &Start, time| returned(it).is_some_and(|end| time < end && end <= beginning);
    let mut open = earlier.iter().filter(|it| was_running(it, start.acknowledged)).peekable();
    let has_waited = open.peek().is_some();
    if start.term == Term::Skip && open.any(|it| !it.way.is_owed()) {
        return Err("`skip` adds no job beside an open one");
    }
    // Behind another job, nobody can have claimed it.
    if replacement.is_some_and(|new| earlier.iter().any(|it| was_running(it, new.acknowledged))) {
        return Err("`replace` leaves the newest arguments");
    }
    Ok(has_waited.then_some(match start.way {
        _ if start.term == Term::Skip => Situation::SkipBehindChildOrUndo,
        Way::Direct => Situation::DirectTaskInLine,
        Way::Turn => Situation::TaskOfTurnInLine,
        Way::Transaction => Situation::TaskOfTransactionInLine,
        Way::Bulk => Situation::TaskOfBulkInLine,
        Way::Undo => Situation::UndoInLine,
        Way::Child => Situation::ChildInLine,
    }))
}
