//! A race, and the steps within one. The [journal](crate::rules::workflows) knows who leads; this waits for that, and stores it.
//!
//! A race has two commits of its own. The *decision* names the winner, and by that closes the losers for good. The *outcome* follows
//! when their code has ended, and their undos are sent.

use std::time::SystemTime;

use bytes::Bytes;
use quark_core::{BoxFuture, Error, ErrorKind, Result};

use super::{Next, Report, Round, Shared, Step};
use crate::host::step_plan::{StepKind, StepPlan};
use crate::rules::jobs::{JobId, undos_for_one_commit, verdicts};
use crate::rules::workflows::{Entry, EntryKind, Goal, InRace, Journal, Mark, Standing, StepPath};
use crate::storage::commit::{Condition, RowChange};
use crate::storage::jobs::JobCondition;

fn cancelled(children: &[JobId]) -> Vec<RowChange> {
    children.iter().map(|child| verdicts::cancelled(child, verdicts::HAS_LOST_RACE)).collect()
}

/// Returns the place in a race of a step that has just begun, or ends a step that cannot be a branch.
pub(super) fn join(
    journal: &Journal,
    number: u64,
    path: &StepPath,
    plan: &StepPlan,
) -> Result<Option<InRace>> {
    let joined = journal.join_races(number, path, plan.goal()).and_then(|in_race| match in_race {
        Some(in_race) if in_race.is_branch() && plan.if_past.is_some() => {
            Err(Error::invalid("branch", path.to_string(), "has if_past; give that to the race"))
        }
        // The cancellation of a job closes all branches, but not what their host knows to be their clean-up.
        in_race => Ok(in_race.filter(|in_race| in_race.is_branch() || plan.cleans_up != Some(true))),
    });
    joined.inspect_err(|_| journal.end(number))
}

impl Step {
    /// Says that all branches of this [race](StepKind::Race) have begun.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it has none.
    pub fn start_race(&self) -> Result<()> {
        self.0.journal().start_race(&self.0.path, self.0.now())
    }

    pub(crate) fn count_branches(&self) -> usize {
        self.0.journal().count_branches(&self.0.path)
    }

    /// Returns the position of the branch that has won this race, once that is stored.
    #[must_use]
    pub fn winner(&self) -> Option<usize> {
        self.0.journal().position_of_winner(&self.0.path)
    }

    /// Returns true if it is a branch of a race.
    #[must_use]
    pub fn is_branch(&self) -> bool {
        self.0.is_branch()
    }

    /// Returns true if it belongs to a branch that has lost its race, and is to end.
    #[must_use]
    pub fn has_lost(&self) -> bool {
        self.0.has_lost()
    }

    /// For a branch of a race: completes with true when its host is to interrupt its attempt, or with false at its end.
    #[must_use]
    pub fn loses(&self) -> Option<BoxFuture<'static, bool>> {
        self.0.loses()
    }
}

impl Shared {
    pub(super) fn is_branch(&self) -> bool {
        self.in_race.as_ref().is_some_and(InRace::is_branch)
    }

    pub(super) fn has_lost(&self) -> bool {
        self.in_race.as_ref().is_some_and(InRace::is_closed)
    }

    fn loses(&self) -> Option<BoxFuture<'static, bool>> {
        let (branch, mut is_over) =
            (self.in_race.clone().filter(InRace::is_branch)?, self.is_over.subscribe());
        Some(Box::pin(async move {
            tokio::select! {
                biased;
                _ = is_over.wait_for(|is_over| *is_over) => false,
                () = branch.closed() => true,
            }
        }))
    }

    fn lost_error(&self) -> Error {
        Error::new(ErrorKind::Cancelled, format!("\"{}\" has lost its race", self.path))
    }

    // ---- A step within a race ------------------------------------------------------------------------------------

    /// Stands for [`follow`](Self::follow).
    pub(super) async fn follow_in_race(
        &self,
        in_race: &InRace,
        mut round: Round,
        mut report: Report,
    ) -> Result<Next> {
        // A loser stores what has taken effect. Its failure only says that it was stopped.
        if let Round::Running(began) = round {
            if !in_race.is_closed() || self.plan.has_undo || matches!(report, Report::Value(_)) {
                self.attempt_ended(report, began).await?;
            }
            (round, report) = (Round::Ready, Report::Nothing);
        }
        let follow = async {
            if in_race.is_branch() {
                self.follow_branch(round, report).await
            } else {
                self.follow(round, report).await
            }
        };
        tokio::select! {
            biased;
            () = in_race.closed() => {
                // Code that catches this error has left its work half done.
                self.journal().tell_if_unwanted(self.number);
                Err(self.lost_error())
            }
            next = follow => next,
        }
    }

    /// A branch has no past and no place in the order of waits: the race has those.
    async fn follow_branch(&self, mut round: Round, report: Report) -> Result<Next> {
        if matches!(round, Round::New) {
            self.journal().race_starts(&self.path.outer()).await;
            if self.has_won() && self.plan.kind != StepKind::Race {
                return self.outcome_of(&self.path).map(Next::Done);
            }
            if self.has_lost() {
                return Err(self.lost_error());
            }
            self.arrive()?;
            if !self.journal().entries(|all| all.has(&self.path) || all.has_inner_steps(&self.path)) {
                self.admit_new_branch().await?;
            }
            if self.journal().entries(|all| all.mark(&self.path).is_some() && !all.has_lost(&self.path)) {
                self.store_mark(Mark::Resumed).await?;
            }
            round = Round::Ready;
        }
        let next = self.follow(round, report).await;
        if matches!(next, Ok(Next::Done(_))) || next.is_err() && self.entry(EntryKind::Outcome).is_some() {
            self.win().await?;
        }
        next
    }

    /// A branch that comes in the place of a stored one may only be renamed, and would then repeat its steps. A further wait does no harm.
    async fn admit_new_branch(&self) -> Result<()> {
        let (journal, job) = (self.journal(), self.job());
        let is_wait = matches!(self.plan.goal(), Goal::Deadline | Goal::Condition | Goal::Signal(_));
        match journal.orphan_of(&self.path.outer()) {
            None if is_wait => return Ok(()),
            Some(orphan)
                if !is_wait && job.is_strict() && journal.entries(|all| all.wait(&orphan).is_none()) =>
            {
                let reason = format!(
                    "the new branch \"{}\" may repeat \"{orphan}\", whose branch is gone; keep the names of branches while jobs are in their race",
                    self.path
                );
                return self.hold(reason).await;
            }
            _ => {}
        }
        self.stop_dry_run_if_new().await
    }

    /// Has the code of an attempt told to stop when its branch is closed.
    pub(super) fn begin_code_in_race(&self) {
        self.journal().note_work(&self.path);
        if self.has_lost() {
            self.job().code().lose_race(&self.path);
        } else if let Some(loss) = self.loses() {
            let (job, path) = (self.job().clone(), self.path.clone());
            self.job().context().spawn(async move {
                if loss.await {
                    job.code().lose_race(&path);
                }
            });
        }
    }

    /// Also true while the decision of its race is on its way to the store.
    pub(super) fn may_have_won(&self) -> bool {
        self.has_won() || self.is_branch() && self.journal().has_ended(&self.path.outer())
    }

    fn has_won(&self) -> bool {
        self.is_branch()
            && self
                .journal()
                .entries(|all| all.winner(&self.path.outer()))
                .is_some_and(|winner| winner == self.path)
    }

    /// A sleep stores no outcome.
    fn outcome_of(&self, winner: &StepPath) -> Result<Bytes> {
        self.journal()
            .entries(|all| all.get(winner, EntryKind::Outcome).map_or(Ok(Bytes::new()), Entry::outcome))
    }

    /// Returns the time from which a wait counts. The branches of a race share it, so that equal sleeps are a tie.
    pub(super) fn start_of_wait(&self) -> SystemTime {
        let of_race = self.is_branch().then(|| self.journal().start_of_race(&self.path.outer()));
        of_race.flatten().unwrap_or_else(|| self.now())
    }

    /// Returns false while a race keeps the step from beginning anything.
    pub(super) fn is_clear(&self) -> bool {
        self.in_race.is_none() || self.journal().standing(&self.path, self.now()) == Standing::Clear
    }

    pub(super) fn leads_to_owed_attempt(&self) -> bool {
        self.journal().entries(|all| all.owed_within(&self.path).next().is_some())
    }

    /// Waits until the step is clear or has lost, and returns which.
    pub(super) async fn outwait_rivals(&self) -> Result<Standing> {
        if self.in_race.is_none() {
            return Ok(Standing::Clear);
        }
        Box::pin(async {
            tokio::select! {
                biased;
                () = self.journal().leaving() => self.halt().await.map(|()| Standing::Lost),
                standing = self.journal().outwait_rivals(&self.path, || self.now()) => Ok(standing),
            }
        })
        .await
    }

    /// Returns true while the run has yet to come to stored steps within this step of a race. A decision excuses those of the losers.
    pub(super) fn leads_back(&self, within: &StepPath) -> bool {
        self.in_race.is_some() && self.journal().ahead(|step| within.contains(step)).is_some()
    }

    /// Waits until the races around the step let it do something new. A loser waits until its branch is closed.
    pub(super) async fn check_races(&self) -> Result<()> {
        if !self.leads_back(&self.path)
            && self.outwait_rivals().await? == Standing::Lost
            && !self.leads_to_owed_attempt()
        {
            return self.halt().await;
        }
        Ok(())
    }

    /// The same for a sleep that is over. A branch that is behind passes it only on its way back, or to an attempt that it owes.
    pub(super) async fn check_races_after_sleep(&self) -> Result<()> {
        let (journal, outer) = (self.journal(), self.path.outer());
        if !self.is_branch() && self.leads_back(&outer) && journal.was_passed(&self.path, self.now()) {
            return Ok(());
        }
        if self.outwait_rivals().await? == Standing::Lost
            && journal.entries(|all| all.owed_within(&outer).next().is_none())
        {
            return self.halt().await;
        }
        Ok(())
    }

    /// Precedes the outcome of a wait that has found its value, or whose time is over. That of a branch is its event, so it does not wait.
    pub(super) async fn outwait_others(&self) -> Result<()> {
        if self.is_branch() {
            return Ok(());
        }
        self.journal().outwait_replay(&StepPath::default()).await;
        self.check_races().await
    }

    /// Cancels the step's child if its start has crossed the decision.
    pub(super) async fn cancel_lost_child(&self) -> Result<()> {
        if self.outwait_rivals().await? == Standing::Lost
            && self.journal().entries(|all| all.has_open_child(&self.path))
        {
            let child = self.entry(EntryKind::Begun).and_then(|begun| begun.child());
            self.steps.store().commit(self.job().stored_job().rows(cancelled(child.as_slice()))).await?;
        }
        Ok(())
    }

    /// Stores the decision for a branch that has ended. If another one wins, it waits until it is closed.
    ///
    /// The commit requires that no news is unread. After a read that has followed the branch's end, whatever is unread has come
    /// later. So a stream of signals cannot put the decision off for ever.
    async fn win(&self) -> Result<()> {
        let (journal, store, job) = (self.journal(), self.steps.store(), self.job().stored_job());
        let mut has_read_news = false;
        // The other branches return to where they were, so that they clean up as if the job had never been left.
        journal.outwait_replay(&self.path.outer()).await;
        while !self.has_won() {
            if self.outwait_rivals().await? == Standing::Lost || journal.verdict().is_some() {
                return self.halt().await;
            }
            store.until_answered(|| store.take_in_signals()).await?;
            let news = Condition::Job(JobCondition::News(job.id().message(), journal.news().count));
            if let Some(entries) = journal.offer_victory(&self.path, self.now()) {
                let mut rows =
                    job.rows(journal.leftovers(&self.path, |losers| cancelled(&losers.children())));
                if !std::mem::replace(&mut has_read_news, true) {
                    rows.require(news);
                }
                store.add_offered_once(entries, rows).await?;
            }
        }
        Ok(())
    }

    // ---- The race itself -----------------------------------------------------------------------------------------

    /// Asks the host for the branches, also in a replay, in which only the winner's type is needed. Afterwards, ends the race.
    pub(super) async fn follow_race(&self) -> Result<Next> {
        let (journal, outcome) =
            (self.journal(), self.entry(EntryKind::Outcome).map(|entry| entry.outcome()));
        let has_started = journal.start_of_race(&self.path).is_some();
        match (journal.entries(|all| all.winner(&self.path)), outcome) {
            // It was skipped in the past.
            (None, Some(Ok(value))) if value.is_empty() => {}
            (None, Some(_)) => {
                self.hold(format!(
                    "\"{}\" is a race, but was stored as another step; give the race a new name, and if_past",
                    self.path
                ))
                .await?;
            }
            (winner, _) if !has_started => {
                if winner.is_none() {
                    self.check_may_run().await?;
                }
                self.go_on().await?;
                *self.round.lock().expect("no panic while locked") = Round::Ready;
                return Ok(Next::Run);
            }
            (None, None) => {
                return Err(Error::new(
                    ErrorKind::Cancelled,
                    format!("the race \"{}\" has ended without a winner", self.path),
                ));
            }
            (Some(winner), _) if journal.position_of_winner(&self.path).is_none() => {
                self.hold(format!(
                    "\"{winner}\" has won its race, but is no branch of it any more; restore that name"
                ))
                .await?;
            }
            (Some(winner), None) => {
                self.clear_up(&winner).await?;
                let name = serde_json::Value::from(winner.name()).to_string();
                let outcome = Entry::with_outcome(
                    &self.path,
                    EntryKind::Outcome,
                    self.outcome_of(&winner).map(|_| name.into()),
                );
                // A deploy may have made the race of a wait.
                let outcome =
                    outcome.with_number(journal.entries(|all| all.number(&self.path, EntryKind::Wait)));
                let rows = self.job().stored_job().journal();
                self.store(
                    outcome,
                    journal.leftovers(&winner, |losers| {
                        losers.marks().iter().map(|mark| rows.added(mark)).collect()
                    }),
                )
                .await?;
            }
            (Some(_), Some(_)) => {}
        }
        self.give(self.outcome_of(&self.path)).await
    }

    /// A race that the job's own code cancels has no losers, so nothing compensates its steps.
    pub(super) fn warn_of_cancelled_race(&self) {
        let (journal, job) = (self.journal(), self.job());
        if !journal.is_leaving()
            && journal.verdict().is_none()
            && !self.has_lost()
            && journal.entries(|all| all.winner(&self.path).is_none() && all.has_undos_within(&self.path))
            && job.context().is_first_warning(&format!("cancelled race of {}", job.stored_job().method()))
        {
            tracing::warn!(target: quark_core::HANDLER, id = %job.stored_job().id(), race = %self.path,
                "a race was cancelled without a winner, so its steps are compensated only if the job fails; in place of a timeout around the race, give it a sleep as a branch");
        }
    }

    fn warn_of_lasting_child(&self, step: &StepPath) {
        let job = self.job();
        if job.context().is_first_warning(&format!("lost child of {}", job.stored_job().method())) {
            tracing::warn!(target: quark_core::HANDLER, id = %job.stored_job().id(), %step,
                "a child has succeeded but lost its race, and nothing reverses its effects; if it has any, give its step a compensation");
        }
    }

    /// Stores what follows from the last entries of the losers, whose code has ended.
    async fn clear_up(&self, winner: &StepPath) -> Result<()> {
        let (journal, store, job) = (self.journal(), self.steps.store(), self.job().stored_job());
        journal.decided_within(&self.path).await;
        let (children, with_slots, entries, undos, lasting) = journal.leftovers(winner, |losers| {
            (
                losers.children(),
                losers.with_slots(),
                [losers.returned_signals(), losers.given_up()].concat(),
                losers.undos(),
                losers.lasting_child(),
            )
        });
        lasting.inspect(|step| self.warn_of_lasting_child(step));
        with_slots.iter().for_each(|step| store.free_place(step, None));
        entries.into_iter().for_each(|entry| store.add(entry, Vec::new()));
        if !children.is_empty() {
            store.commit(job.rows(cancelled(&children))).await?;
        }
        let mut left = &undos[..];
        while !left.is_empty() {
            let changes = undos_for_one_commit(job, left.iter());
            let (sent, rest) = left.split_at(changes.len());
            let entries: Vec<_> =
                sent.iter().map(|outcome| Entry::of_undone_loser(&outcome.path(), &self.path)).collect();
            if !journal.offer_while_running(&entries)
                || !store.add_offered_once(entries, job.rows(changes)).await?
            {
                return self.halt().await;
            }
            left = rest;
        }
        journal.decided_within(&self.path).await;
        Ok(())
    }
}
