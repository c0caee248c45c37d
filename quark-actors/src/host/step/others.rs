//! How a step waits for others: for its child, a signal, or a place of its limit. All answer with an entry.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use quark_core::Result;

use super::{Next, Round, Shared};
use crate::base::clock::OneTime;
use crate::host::child;
use crate::persist::rows::Rows;
use crate::rules::jobs::{JobId, PlaceEventKind, Standing, verdicts};
use crate::rules::workflows::{Activity, Entries, Entry, EntryKind};
use crate::values::limit::{Limit, OFFER};
use crate::values::step_failed::JobError;
use crate::values::typed_calls::JSON;

impl Shared {
    /// Returns `None` if the step has ended.
    pub(super) async fn wait_for_child(&self) -> Result<Option<Next>> {
        if self.job().is_cleaning_up() && self.cleans_up() {
            return Err(self.refusal_to_wait());
        }
        self.check_may_run().await?;
        if let Some(child) = self.child.get().cloned().filter(|_| self.entry(EntryKind::Begun).is_none()) {
            self.check_races().await?;
            if let Some(limit) = &self.plan.limit {
                self.wait_for_slots(limit).await?;
            }
            self.outwait_errors().await;
            self.go_on().await?;
            self.check_may_run().await?;
            self.check_races().await?;
            let now = self.job().context().now();
            if let Some(Err(error)) = child.body.terms.as_ref().map(|terms| terms.check_start_at(now)) {
                return self.end_with(Err(self.failed(&error))).await.map(|()| None);
            }
            let (entry, start) = child::started(self.job(), &self.path, child, self.plan.has_undo);
            self.store(entry, start).await?;
            self.tell_of_beginning();
        }
        if let Some(retries) = self.journal().entries(|all| all.due_retry(&self.path)) {
            self.check_races().await?;
            self.retry_child(retries).await?;
        }
        self.cancel_lost_child().await?;
        let delivered = self.wait_for(|all| all.delivered(&self.path).cloned()).await?;
        self.free_place();
        match delivered.outcome() {
            Ok(result) => {
                *self.round.lock().expect("no panic while locked") = Round::Converting;
                return Ok(Some(Next::Convert(delivered.other().to_owned(), result)));
            }
            Err(error) if JobError::of(&error).is_some() => self.end_with(Err(self.failed(&error))).await?,
            Err(refusal) => self.end_with(Err(refusal)).await?,
        }
        Ok(None)
    }

    async fn retry_child(&self, retries: u32) -> Result<()> {
        let Some(begun) = self.entry(EntryKind::Begun) else { return Ok(()) };
        let Some(child) = begun.child() else { return Ok(()) };
        if let Some(limit) = self.plan.limit.as_ref().filter(|_| self.journal().verdict().is_none()) {
            self.wait_for_slots(limit).await?;
        }
        let mut rows = vec![verdicts::retried(&child, retries)];
        rows.extend(self.journal().verdict().map(|_| verdicts::cancelled(&child, verdicts::WITH_PARENT)));
        self.store(begun.with_number(retries + 1), rows).await.map(|()| self.tell_of_beginning())
    }

    /// Returns `None` if the time has run out. A signal that was sent later does not count, however late the job resumes.
    pub(super) async fn wait_for_signal(&self, timeout: Option<Duration>) -> Result<Option<Next>> {
        let (journal, store) = (self.journal(), self.steps.store());
        let look = |end, may_wait| journal.signal_or_wait(self.number, self.plan.wait(end), may_wait);
        let mut end = journal.entries(|all| all.wait(&self.path).and_then(Entry::due));
        // Otherwise this wait would pass over such a signal, and take a later one.
        journal.signals_given_back().await;
        if self.is_branch() || look(end, false).is_none() {
            end = self.end_of_wait(self.end_after_timeout(timeout)).await?;
            self.warn_of_effects(end);
        }
        let signal = loop {
            journal.signals_given_back().await;
            let left = end.map(|end| end.duration_since(self.now()).unwrap_or_default());
            if journal.is_leaving() {
                self.go_on().await?;
            }
            if left == Some(Duration::ZERO) {
                store.until_answered(|| store.take_in_signals()).await?;
                store.until_answered(|| store.take_news()).await?;
                self.go_on().await?;
                break look(end, false);
            }
            if look(end, false).is_none() {
                self.check_is_needed().await?;
            }
            let timer = left.map(|left| self.clock().timer(left));
            if let Some(signal) = look(end, true) {
                break Some(signal);
            }
            tokio::select! {
                biased;
                () = journal.new_entry(self.number) => {}
                Some(()) = OptionFuture::from(timer.as_ref().map(OneTime::ring)) => {}
            }
            journal.set_activity(self.number, Activity::Works);
        };
        let Some(signal) = signal else {
            self.outwait_others().await?;
            return self.end_with(Ok(Bytes::new())).await.map(|()| None);
        };
        self.check_races().await?;
        journal.find_signal(self.number, &signal);
        self.outwait_others().await?;
        self.outwait_earlier_signals().await;
        self.check_is_needed().await?;
        *self.round.lock().expect("no panic while locked") = Round::Converting;
        Ok(Some(Next::Convert(JSON.to_owned(), signal.value().clone())))
    }

    /// The race of a branch has compared the times of its signals already.
    pub(super) async fn outwait_earlier_signals(&self) {
        if !self.is_branch() {
            self.journal().outwait_earlier_signals(self.number).await;
        }
    }

    /// Frees the signal that a wait has taken, and that the job's code will not get. If an earlier run has taken it outside of steps,
    /// that may have got it.
    pub(super) fn give_signal_back(&self) {
        let journal = self.journal();
        let is_unseen = || {
            journal.offered_signal(self.number).is_some()
                || self.path.depth() > 1
                    && !self.has_lost()
                    && journal.entries(|all| all.taken_signal(&self.path).is_some())
        };
        if self.plan.signal_name().is_some() && !self.job().is_cancelled() && is_unseen() {
            self.steps.store().add(journal.entries(|all| all.renewed_wait(&self.path)), Vec::new());
        }
    }

    /// Waits until the step has both the slot of its limit and that of its silo. It keeps the first only while it can expect the second.
    pub(super) async fn wait_for_slots(&self, limit: &Limit) -> Result<()> {
        loop {
            self.wait_for_place(limit).await?;
            let mut ready = std::pin::pin!(self.go_on());
            if let Ok(ready) = tokio::time::timeout(OFFER, &mut ready).await {
                return ready;
            }
            self.steps.store().return_place(&self.path);
            ready.await?;
        }
    }

    async fn wait_for_place(&self, limit: &Limit) -> Result<()> {
        let find = |all: &Entries| all.place_of(&self.path).filter(|(_, is_granted)| *is_granted).map(drop);
        self.journal().decided(&self.path).await;
        // An earlier run may have asked, in another program.
        match self.journal().entries(|all| all.place_of(&self.path).map(|(asked, has)| (asked.clone(), has)))
        {
            Some((asked, _)) if !asked.is_request_for(limit) => {
                self.steps.store().free_place(&self.path, None);
                self.journal().decided(&self.path).await;
            }
            Some((asked, false)) => self.tell_limit(&asked, PlaceEventKind::Numbers),
            _ => {}
        }
        if self.journal().entries(|all| all.place_of(&self.path).is_none()) {
            self.go_on().await?;
            let number = self.journal().entries(|all| all.number(&self.path, EntryKind::Asked)) + 1;
            let asked = Entry::of_request(&self.path, number, limit);
            let standing = self.standing();
            let is_returning = standing.is_returning;
            self.store(asked.clone(), vec![self.job().stored_job().journal().asked(&asked, limit, standing)])
                .await?;
            // If it rested at once, another job would take the silo's slot, and the same would begin again.
            let granted = async {
                while is_returning && self.journal().entries(find).is_none() {
                    self.journal().new_entry(self.number).await;
                }
            };
            let _ = tokio::time::timeout(OFFER / 5, granted).await;
        }
        self.wait_for(find).await
    }

    fn standing(&self) -> Standing {
        let job = self.job().stored_job();
        let relatives =
            job.body().parent.iter().flat_map(|parent| parent.ancestors.iter().chain([&parent.job]));
        let relatives = relatives.filter_map(|id| id.parse().ok()).map(|id: JobId| id.message());
        let family = relatives.chain(job.body().parent.as_ref().map(|_| job.id().message()));
        let child = self.child.get().map(|_| job.journal().child_id(&self.path).to_string());
        Standing {
            is_returning: self.entry(EntryKind::Freed).is_some_and(|freed| freed.is_returned_slot()),
            child: child.unwrap_or_default(),
            family: family.map(|id| id.to_string()).collect(),
            held: job.body().parent.as_ref().map(|parent| parent.limits.clone()).unwrap_or_default(),
            fairness_key: job.row().start.fairness_key.to_string(),
        }
    }

    /// Tells a limit with a rate from when on an attempt counts.
    pub(super) fn tell_of_beginning(&self) {
        let has_rate = self.plan.limit.as_ref().is_some_and(Limit::has_rate);
        if let Some(asked) = self.entry(EntryKind::Asked).filter(|_| has_rate) {
            self.tell_limit(&asked, PlaceEventKind::Begun);
        }
    }

    /// Nobody waits for that.
    fn tell_limit(&self, asked: &Entry, kind: PlaceEventKind) {
        let (store, limit) = (self.steps.store().clone(), self.plan.limit.as_ref());
        let rows = Rows::from(vec![self.job().stored_job().journal().told(asked, kind, limit)]);
        self.job().context().spawn(async move { drop(store.commit(rows).await) });
    }

    pub(super) fn free_place(&self) {
        if let Some(limit) = &self.plan.limit {
            self.steps.store().free_place(&self.path, Some(limit));
        }
    }

    /// Waits until the entries have something. In a run that leaves, it waits for the end of that.
    async fn wait_for<T>(&self, find: impl Fn(&Entries) -> Option<T>) -> Result<T> {
        let journal = self.journal();
        loop {
            if journal.entries(&find).is_none() {
                self.check_is_needed().await?;
            }
            let wait = self.plan.wait(None);
            if let Some(found) = journal.find_or_wait(self.number, wait, &find) {
                return Ok(found);
            }
            journal.new_entry(self.number).await;
            journal.set_activity(self.number, Activity::Works);
        }
    }
}
