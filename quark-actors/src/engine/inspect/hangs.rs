//! Names code that runs on although it was told to stop, for the silo's health.

use std::sync::Arc;
use std::time::Duration;

use quark_core::Text;
use tokio::time::timeout;

use super::insight::Insight;
use crate::persist::type_context::TypeContext;
use crate::rules::runs::code::{Hang, JobCode};

/// A host that takes longer to name a line is itself stuck.
const LINE_LIMIT: Duration = Duration::from_secs(1);

/// Watches the jobs of one type.
#[derive(Default)]
pub(crate) struct HangWatch {
    problem: Option<String>,
    /// The actor whose code the problem names, and where that was found. The host is asked once.
    found: Option<(Text, String)>,
}

impl HangWatch {
    /// Looks at the code that still runs, each with the id of its actor.
    pub(crate) async fn check(
        &mut self,
        context: &TypeContext,
        running: Vec<(Text, Arc<JobCode>)>,
        insight: Option<&dyn Insight>,
    ) {
        let hangs: Vec<_> =
            running.iter().filter_map(|(id, code)| Some((id, code.hang()?, code.carrier()))).collect();
        let Some((id, hang, carrier)) = hangs.first() else {
            *self = Self::default();
            return;
        };
        let place = match self.found.take().filter(|(known, _)| known == *id) {
            Some((_, place)) => place,
            None => line_of(id, hang, insight).await.map(|line| format!(", at {line}")).unwrap_or_default(),
        };
        let step = hang.step.as_ref().map(|step| format!("the step \"{step}\" of ")).unwrap_or_default();
        let (kind, name) = (if context.is_task() { "the task" } else { "a job of" }, context.name());
        let others =
            if hangs.len() > 1 { format!(", as do {} more", hangs.len() - 1) } else { String::new() };
        self.problem = Some(format!(
            "{step}{kind} {name} was cancelled or has timed out, but its {carrier} still runs{others}{place}"
        ));
        self.found = Some(((*id).clone(), place));
    }

    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.clone()
    }
}

async fn line_of(id: &str, hang: &Hang, insight: Option<&dyn Insight>) -> Option<String> {
    let stacks = timeout(LINE_LIMIT, insight?.stacks(id)).await.ok()?;
    let step = hang.step.as_ref().map(|step| format!("the step {step}"));
    stacks.into_iter().min_by_key(|stack| Some(&stack.method) != step.as_ref())?.frames.pop()
}
