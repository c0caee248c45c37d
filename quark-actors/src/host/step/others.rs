//! How a step waits for others: for its child, a signal, or a place of its limit. All answer with an entry.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::OptionFuture;
use quark_core::Result;

use super::{Next, Round, Shared};
use crate::clock::{Clock, OneTime};
use crate::host::child;
use crate::limit::Limit;
use crate::operation::job::PlaceEventKind;
use crate::operation::journal::{Activity, Entries, Entry, EntryKind};
use crate::rows::Rows;
use crate::step_failed::JobError;
use crate::typed_calls::JSON;

impl Shared {
    /// Returns `None` if the step has ended.
    pub(super) async fn wait_for_child(&self) -> Result<Option<Next>> {
        self.check_may_run().await?;
        if let Some(child) = self.child.clone().filter(|_| self.entry(EntryKind::Begun).is_none()) {
            if let Some(limit) = &self.plan.limit {
                self.wait_for_place(limit).await?;
            }
            self.outwait_errors().await;
            self.go_on().await?;
            self.check_may_run().await?;
            let (entry, start) = child::started(self.job(), &self.path, child, self.plan.has_undo);
            self.store(entry, start).await?;
            self.tell_of_beginning();
        }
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

    /// Returns `None` if the time has run out. A signal that was sent later does not count, however late the job resumes.
    pub(super) async fn wait_for_signal(&self, timeout: Option<Duration>) -> Result<Option<Next>> {
        let (journal, store) = (self.journal(), self.steps.store());
        let find = |all: &Entries| all.signal(self.path.name()).cloned();
        let mut end =
            self.entry(EntryKind::Wait).filter(|wait| wait.count() == 0).and_then(|wait| wait.due());
        if journal.entries(find).is_none() {
            end = self.end_of_wait(timeout.map(|time| self.now() + time.min(Clock::MAX_ADVANCE))).await?;
            self.warn_of_effects(end);
        }
        let signal = loop {
            let left = end.map(|end| end.duration_since(self.now()).unwrap_or_default());
            if journal.is_leaving() {
                self.go_on().await?;
            }
            if left == Some(Duration::ZERO) {
                store.until_answered(|| store.take_news()).await?;
                // A run that has left meanwhile takes no news.
                self.go_on().await?;
                break journal.entries(find);
            }
            if journal.entries(find).is_none() {
                self.check_is_needed().await?;
            }
            let timer = left.map(|left| self.clock().timer(left));
            let wait = self.plan.wait(end);
            if let Some(signal) = journal.find_or_wait(self.number, wait, find) {
                break Some(signal);
            }
            tokio::select! {
                biased;
                () = journal.new_entry(self.number) => {}
                Some(()) = OptionFuture::from(timer.as_ref().map(OneTime::ring)) => {}
            }
            journal.set_activity(self.number, Activity::Works);
        };
        let Some(signal) = signal.filter(|signal| end.is_none() || signal.due() <= end) else {
            return self.end_with(Ok(Bytes::new())).await.map(|()| None);
        };
        *self.round.lock().expect("no panic while locked") = Round::Converting;
        Ok(Some(Next::Convert(JSON.to_owned(), signal.outcome()?)))
    }

    pub(super) async fn wait_for_place(&self, limit: &Limit) -> Result<()> {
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
            let told = self.job().stored_job().journal().told(&asked, PlaceEventKind::Ask, Some(limit));
            self.store(asked, vec![told]).await?;
        }
        self.wait_for(|all| all.place_of(&self.path).filter(|(_, is_granted)| *is_granted).map(drop)).await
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
