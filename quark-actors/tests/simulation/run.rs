//! The record of one run, to which all its parts report. It shows each event to the rules, then to the model.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use quark_actors::Caller;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::event::{Event, Moment};
use crate::model::Model;
use crate::plan::Plan;
use crate::rules::RULES;
use crate::tally::{Counted, Tally};

pub(crate) struct Run {
    plan: Plan,
    began: Instant,
    is_traced: bool,
    client: OnceLock<Caller>,
    inner: Mutex<Inner>,
}

struct Inner {
    model: Model,
    now: Moment,
    outcome: Outcome,
    is_winding_down: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// The first breach of each rule.
    pub(crate) broken: BTreeMap<String, String>,
    pub(crate) tally: Tally,
}

impl Run {
    pub(crate) fn new(plan: Plan, is_traced: bool) -> Arc<Self> {
        let inner =
            Inner { model: Model::new(&plan), now: 0, outcome: Outcome::default(), is_winding_down: false };
        Arc::new(Self {
            plan,
            began: Instant::now(),
            is_traced,
            client: OnceLock::new(),
            inner: Mutex::new(inner),
        })
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no panic in a rule")
    }

    pub(crate) fn plan(&self) -> &Plan {
        &self.plan
    }

    pub(crate) fn set_client(&self, client: Caller) {
        self.client.get_or_init(|| client);
    }

    /// Returns a caller that outlives all silos.
    pub(crate) fn client(&self) -> &Caller {
        self.client.get().expect("the cluster has started")
    }

    /// Returns the moment of the next event.
    pub(crate) fn now(&self) -> Moment {
        self.inner().now
    }

    /// Checks and records an event. Returns its moment.
    pub(crate) fn report(&self, event: Event) -> Moment {
        let Inner { model, outcome, now: next, .. } = &mut *self.inner();
        let now = std::mem::replace(next, *next + 1);
        model.set_time(self.began.elapsed());
        if self.is_traced {
            println!("{now:>5} {:>8.3} {event:?}", model.time().as_secs_f64());
        }
        for (name, rule) in RULES {
            if let Some(problem) = rule(model, &event) {
                outcome
                    .broken
                    .entry((*name).to_owned())
                    .or_insert_with(|| format!("{problem}; at {now}: {event:?}"));
            }
        }
        model.apply(now, &event);

        now
    }

    /// Prints what is no event of the model.
    pub(crate) fn trace(&self, what: std::fmt::Arguments<'_>) {
        if self.is_traced {
            println!("{:>14.3} {what}", self.began.elapsed().as_secs_f64());
        }
    }

    /// Records the breach of a promise that no event shows.
    pub(crate) fn fail(&self, promise: &str, problem: String) {
        self.inner().outcome.broken.entry(promise.to_owned()).or_insert(problem);
    }

    pub(crate) fn count(&self, what: impl Into<Counted>) {
        self.inner().outcome.tally.count(what.into());
    }

    pub(crate) fn ask<T>(&self, question: impl FnOnce(&Model) -> T) -> T {
        question(&self.inner().model)
    }

    /// Makes hooks, timers and reminders start nothing new, so that the run comes to rest.
    pub(crate) fn wind_down(&self) {
        self.inner().is_winding_down = true;
    }

    pub(crate) fn is_winding_down(&self) -> bool {
        self.inner().is_winding_down
    }

    pub(crate) fn outcome(&self) -> Outcome {
        std::mem::take(&mut self.inner().outcome)
    }
}
