//! A call step whose host does not know whether the method is a job. If it is one, the step is a child.
//!
//! The journal decides first: a step that has begun as a call stays a call, and one that has started a child waits for that. Only a step
//! that has done neither asks a silo of the actor's type.

use bytes::Bytes;
use quark_core::Result;
use quark_core::host::CallKey;

use super::{Next, Report, Shared};
use crate::host::child::child_of;
use crate::persist::type_context::silo_ended;
use crate::rules::workflows::EntryKind;
use crate::values::letter::Letter;

/// Asks whether the type is that of a task. The answer is JSON.
pub(in crate::host) const IS_TASK: &str = "quark.is_task";
/// Asks whether the method that the payload names is a job, and takes the encoding of the request. The answer is JSON.
pub(in crate::host) const IS_JOB: &str = "quark.is_job";

impl Shared {
    /// Returns `None` if the step has ended, or must ask again.
    pub(super) async fn call_or_wait_for_child(&self, letter: &Letter) -> Result<Option<Next>> {
        let begun = self.entry(EntryKind::Begun);
        let has_child = begun.as_ref().is_some_and(|begun| begun.child().is_some());
        if !has_child && (begun.is_some() || self.entry(EntryKind::Call).is_some()) {
            return self.begin_attempt().await;
        }
        let letter = if has_child {
            letter.clone()
        } else {
            self.outwait_pause().await?;
            self.go_on().await?;
            self.stop_dry_run_before_attempt().await?;
            let (journal, began) = (self.journal(), self.now());
            let answer = tokio::select! {
                biased;
                () = journal.leaving() => return self.halt().await.map(|()| None),
                () = journal.gets_verdict(), if journal.verdict().is_none() => return Ok(None),
                () = journal.new_entry(self.number) => return self.check_is_needed().await.map(|()| None),
                answer = self.letter_of_job(letter) => answer,
            };
            match answer {
                Ok(Some(letter)) => letter,
                Ok(None) => return self.begin_attempt().await,
                // The call would have failed in the same way.
                Err(error) => {
                    return self.store_report(Report::Failed(error), began, None).await.map(|()| None);
                }
            }
        };
        match child_of(self.job(), letter, &self.plan) {
            Ok(child) => _ = self.child.set(child),
            Err(error) => return self.end_with(Err(self.failed(&error))).await.map(|()| None),
        }
        self.wait_for_child().await
    }

    /// Returns the letter that starts the method as a job; `None` if the method is no job.
    async fn letter_of_job(&self, letter: &Letter) -> Result<Option<Letter>> {
        if !self.ask_type(letter, IS_JOB).await? {
            return Ok(None);
        }
        Ok(Some(match self.ask_type(letter, IS_TASK).await? {
            true => letter.clone().with_terms(|terms| terms.is_task = true),
            false => letter.clone(),
        }))
    }

    /// Asks the silo of the letter's actor about its method, through crashes and moves. A handler has neither jobs nor tasks.
    async fn ask_type(&self, letter: &Letter, question: &'static str) -> Result<bool> {
        let caller = self.job().context().caller().ok_or_else(silo_ended)?;
        let (to, method, encoding) = letter.receiver();
        let attempt = |_: &CallKey, left| {
            let has_handler = caller.view().has_handler(&to.actor_type);
            let actor = (to.actor_type.clone(), to.actor_id.clone());
            let call = caller.call(actor, question, method.to_owned()).encoding(encoding).timeout(left);
            async move { if has_handler { Ok(Bytes::new()) } else { call.await } }
        };
        let timeout = self.plan.timeout.into_iter().chain(self.plan.call_timeout).min();
        Ok(caller.repeat(CallKey::made(), timeout, attempt).await? == "true")
    }
}
