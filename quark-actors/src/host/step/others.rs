//! How a step waits for others: for its child, and for a place of its limit. Both answer with an entry.

use quark_core::Result;

use super::{Next, Round, Shared};
use crate::host::child;
use crate::limit::Limit;
use crate::operation::job::PlaceEventKind;
use crate::operation::journal::{Activity, Entries, Entry, EntryKind, Wait};
use crate::rows::Rows;
use crate::schedule::intake::check_has_results;
use crate::step_failed::JobError;
use crate::type_context::silo_ended;

impl Shared {
    /// Returns `None` if the step has ended.
    pub(super) async fn wait_for_child(&self) -> Result<Option<Next>> {
        self.check_may_run().await?;
        if let Some(child) = self.child.clone().filter(|_| self.entry(EntryKind::Begun).is_none()) {
            self.outwait_errors().await;
            self.go_on().await?;
            self.check_may_run().await?;
            check_has_results(self.job().context().caller().ok_or_else(silo_ended)?, &child.to().actor_type)?;
            let (entry, start) = child::started(self.job(), &self.path, child, self.plan.has_undo);
            self.store(entry, vec![start]).await?;
        }
        let delivered = self.wait_for(|all| all.get(&self.path, EntryKind::Delivered).cloned()).await?;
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
        if self.journal().entries(|all| all.place_of(&self.path).is_none()) {
            self.go_on().await?;
            let number = self.journal().entries(|all| all.number(&self.path, EntryKind::Asked)) + 1;
            let asked = Entry::of_place(&self.path, EntryKind::Asked, number, &limit.actor().actor_id);
            let told =
                self.job().message().journal().told(&asked, PlaceEventKind::Ask, Some(limit.numbers()));
            self.store(asked, vec![told]).await?;
        }
        self.wait_for(|all| all.place_of(&self.path).filter(|(_, is_granted)| *is_granted).map(drop)).await
    }

    /// Tells a limit with a rate from when on an attempt counts.
    pub(super) fn tell_of_beginning(&self) {
        let numbers = self.plan.limit.as_ref().map(Limit::numbers).filter(|numbers| numbers.rate.is_some());
        if let Some(asked) = numbers.and_then(|_| self.entry(EntryKind::Asked)) {
            let (store, mut rows) = (self.steps.store().clone(), Rows::default());
            rows.push(self.job().message().journal().told(&asked, PlaceEventKind::Begun, numbers));
            self.job().context().spawn(async move { drop(store.commit(rows).await) });
        }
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
