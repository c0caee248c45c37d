//! The settings of an actor type, with their defaults.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quark_core::{MAX_TIMEOUT, Text};

use crate::base::clock::Clock;
use crate::storage::Store;
use crate::values::typed_calls::JSON;

/// Maps an actor's id to the type and id of its supervisor, the actor that is notified of its failures.
pub type Supervisor = Arc<dyn Fn(&str) -> Option<(Text, Text)> + Send + Sync>;

/// The consequence of a failed turn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnFailure {
    /// The actor stays active, unless the turn had changed the state.
    #[default]
    Resume,
    /// The actor is deactivated until its next request. Backoff applies after three restarts in a minute.
    Restart,
    /// The actor is deactivated, and its queued requests are refused.
    Stop,
}

/// The settings of an actor type.
#[derive(Clone)]
pub struct Options {
    /// Idle timeout: an actor is deactivated this long after its last call.
    pub idle: Duration,
    /// The maximum number of queued requests per actor.
    pub mailbox: usize,
    /// The maximum total payload of an actor's queued requests, in bytes.
    pub mailbox_bytes: usize,
    /// The consequence of a failed turn.
    pub on_failure: OnFailure,
    /// A turn that takes longer is cancelled or, if that is impossible, abandoned.
    pub turn_timeout: Duration,
    /// The timeout of activation and of deactivation.
    pub start_timeout: Duration,
    /// The methods that run concurrently with turns.
    pub interleaved: Vec<Text>,
    /// The encoding of arguments, results and states. Requests with a different encoding are refused.
    pub encoding: Text,
    /// The version of the state's structure, which is stored with it. The host upgrades or rejects states with a different
    /// version.
    pub schema: u32,
    /// The store of the states; a silo has at most one. Without a store, they live in memory, and a crash loses them.
    pub store: Option<Arc<dyn Store>>,
    /// With a store, defers saves: replies are sent at once, and changes are stored after this delay or on deactivation,
    /// whichever comes first. A crash loses unsaved changes. Default none: each reply waits for its save.
    pub save_every: Option<Duration>,
    /// The maximum size of a state in memory, in bytes. A store has a limit of its own.
    pub max_state: usize,
    /// The clock for idle timeouts, timers, reminders, deferred saves and backoff. Tests can advance it.
    pub clock: Clock,
    /// The encoded default state. Stored when an actor without a state sets its first reminder.
    pub default_state: Bytes,
    /// Returns the actor to notify of failures.
    pub supervisor: Option<Supervisor>,
    /// The methods with their signatures, for `quark actors`.
    pub methods: Vec<(String, String)>,
}

impl Options {
    /// Takes the settings that all actor types and tasks of a silo share. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn within_silo(self, silo: &Self) -> Self {
        Self { store: silo.store.clone(), clock: silo.clock.clone(), max_state: silo.max_state, ..self }
    }

    /// Limits all durations to [`MAX_TIMEOUT`].
    pub(crate) fn clamp_durations(&mut self) {
        for limit in [&mut self.idle, &mut self.turn_timeout, &mut self.start_timeout] {
            *limit = (*limit).min(MAX_TIMEOUT);
        }
        if let Some(delay) = &mut self.save_every {
            *delay = (*delay).min(MAX_TIMEOUT);
        }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            idle: Duration::from_secs(15 * 60),
            mailbox: 1024,
            mailbox_bytes: 16 << 20,
            on_failure: OnFailure::default(),
            turn_timeout: Duration::from_secs(5 * 60),
            start_timeout: Duration::from_secs(30),
            interleaved: Vec::new(),
            encoding: JSON.into(),
            schema: 1,
            store: None,
            save_every: None,
            max_state: 3 << 20,
            clock: Clock::default(),
            default_state: Bytes::new(),
            supervisor: None,
            methods: Vec::new(),
        }
    }
}
