//! A silo's handlers by actor type, the catch-all handler, and the types that the silo declares.

use std::collections::HashMap;
use std::sync::Arc;

use super::fallback;
use super::handler::Handler;
use crate::requests::admission::HandlerActivity;
use crate::telemetry::SiloMetrics;
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result};

/// The handlers of a silo: one per actor type, and optionally one for all other types.
#[derive(Default)]
pub(crate) struct Handlers {
    pub(crate) by_type: HashMap<String, Arc<dyn Handler>>,
    pub(crate) catch_all: Option<Arc<dyn Handler>>,
    /// The types of `by_type` that are actors.
    pub(crate) actors: Vec<String>,
    /// The types of `by_type` that are not announced, because they belong to Quark itself.
    pub(crate) internal: Vec<String>,
}

impl Handlers {
    /// Returns the actor types to announce; `None`, meaning all, if there is a catch-all handler.
    pub(crate) fn actor_types(&self) -> Option<Vec<String>> {
        if self.catch_all.is_some() {
            return None;
        }
        let declared = self.by_type.keys().filter(|actor_type| !self.internal.contains(actor_type));
        let mut types: Vec<_> = declared.cloned().collect();
        types.sort();
        Some(types)
    }
}

/// The handlers of a running silo, each with its load.
pub(crate) struct HandlerTable {
    /// With a fixed seed, so that handlers stop in the same order in each run of a simulation. Only the program adds names.
    by_type: HashMap<String, HandlerEntry, foldhash::fast::FixedState>,
    catch_all: Option<HandlerEntry>,
}

pub(crate) struct HandlerEntry {
    pub(crate) handler: Arc<dyn Handler>,
    pub(crate) activity: Arc<HandlerActivity>,
    pub(super) reads_shapes: bool,
}

impl HandlerTable {
    pub(super) fn new(handlers: Handlers, metrics: &Arc<SiloMetrics>) -> Self {
        let activity = || Arc::new(HandlerActivity::new(metrics.clone()));
        let entry = |handler: Arc<dyn Handler>| HandlerEntry {
            reads_shapes: handler.reads_shapes(),
            handler,
            activity: activity(),
        };
        let by_type = handlers.by_type.into_iter().map(|(name, handler)| (name, entry(handler))).collect();
        Self { by_type, catch_all: handlers.catch_all.map(entry) }
    }

    /// The handler of an actor type: its own, or else the one for all other types.
    pub(super) fn of(&self, actor_type: &str) -> Option<&HandlerEntry> {
        self.by_type.get(actor_type).or(self.catch_all.as_ref())
    }

    /// The handler that gets a request.
    ///
    /// # Errors
    /// `NO_HANDLER`.
    #[inline]
    pub(super) fn for_request(&self, request: &Envelope) -> Result<&HandlerEntry> {
        let actor_type = &*request.actor_type;
        let catch_all = || self.catch_all.as_ref().filter(|_| fallback::may_take(request));
        self.by_type.get(actor_type).or_else(catch_all).ok_or_else(|| {
            let message = match self.catch_all {
                Some(_) => fallback::refusal(request),
                None => format!("no handler for actor type {actor_type:?}"),
            };
            Error::new(ErrorKind::NoHandler, message)
        })
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &HandlerEntry> {
        self.by_type.values().chain(&self.catch_all)
    }

    /// The handlers with their actor types; `None` for the catch-all handler.
    pub(crate) fn named(&self) -> impl Iterator<Item = (Option<&str>, &HandlerEntry)> {
        let by_type = self.by_type.iter().map(|(name, entry)| (Some(name.as_str()), entry));
        by_type.chain(self.catch_all.iter().map(|entry| (None, entry)))
    }
}
