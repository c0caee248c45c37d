//! How a step waits for others: for its child, and for a place of its limit. Both answer with an entry.

use quark_core::Result;

use super::{Next, Round, Shared};
use crate::host::child;
use crate::limit::Limit;
use crate::operation::job::PlaceEventKind;
use crate::operation::journal::{Activity, Entries, Entry, EntryKind, Wait};
use crate::rows::Rows;
use crate::step_failed::JobError;

impl Shared {
    /// Returns `None` if the step has ended.
    pub(super) async fn wait_for_child(&self) -> Result<Option<Next>> {
        self.check_may_run().await?;
        if let Some(child) = self.child.clone().filter(|_| self.entry(EntryKind::Begun).is_none()) {
            self.outwait_errors().await;
            self.go_on().await?;
            self.check_may_run().await?;
            let (entry, start) = child::started(self.job(), &self.path, child, self.plan.has_undo);
            self.store(entry, start).await?;
        }
        let delivered = self.wait_for(|all| all.delivered(&self.path).cloned()).await?;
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

    pub(super) async fn wait_for_place(&self, limit: &Limit) -> Result<()> {
        self.journal().decided(&self.path).await;
        // An earlier run may have asked, in another program.
        match self.journal().entries(|all| all.place_of(&self.path).map(|(asked, has)| (asked.clone(), has)))
        {
            Some((asked, _)) if asked.other() != limit.actor().actor_id => {
                self.steps.store().free_place(&self.path, None);
                self.journal().decided(&self.path).await;
            }
            Some((asked, false)) => self.tell_limit(&asked, PlaceEventKind::Numbers),
            _ => {}
        }
        if self.journal().entries(|all| all.place_of(&self.path).is_none()) {
            self.go_on().await?;
            let number = self.journal().entries(|all| all.number(&self.path, EntryKind::Asked)) + 1;
            let asked = Entry::of_place(&self.path, EntryKind::Asked, number, &limit.actor().actor_id);
            let told =
                self.job().stored_job().journal().told(&asked, PlaceEventKind::Ask, Some(limit.numbers()));
            self.store(asked, vec![told]).await?;
        }
        self.wait_for(|all| all.place_of(&self.path).filter(|(_, is_granted)| *is_granted).map(drop)).await
    }

    /// Tells a limit with a rate from when on an attempt counts.
    pub(super) fn tell_of_beginning(&self) {
        let has_rate = self.plan.limit.as_ref().is_some_and(|limit| limit.numbers().rate.is_some());
        if let Some(asked) = self.entry(EntryKind::Asked).filter(|_| has_rate) {
            self.tell_limit(&asked, PlaceEventKind::Begun);
        }
    }

    /// Nobody waits for that.
    fn tell_limit(&self, asked: &Entry, kind: PlaceEventKind) {
        let (store, numbers) = (self.steps.store().clone(), self.plan.limit.as_ref().map(Limit::numbers));
        let rows = Rows::from(vec![self.job().stored_job().journal().told(asked, kind, numbers)]);
        self.job().context().spawn(async move { drop(store.commit(rows).await) });
    }

    pub(super) fn free_place(&self) {
        if let Some(limit) = &self.plan.limit {
            self.steps.store().free_place(&self.path, Some(limit.numbers()));
        }
    }

    /// Waits until the entries have something. In a run that leaves, it waits for the end of that.
    async fn wait_for<T>(&self, find: impl Fn(&Entries) -> Option<T>) -> Result<T> {
        let journal = self.journal();
        loop {
            if journal.entries(&find).is_none() {
                self.check_is_needed().await?;
            }
            let wait = Wait { until: None, seen: None, holds_thread: self.plan.holds_thread };
            if let Some(found) = journal.find_or_wait(self.number, wait, &find) {
                return Ok(found);
            }
            journal.new_entry(self.number).await;
            journal.set_activity(self.number, Activity::Works);
        }
    }
}
