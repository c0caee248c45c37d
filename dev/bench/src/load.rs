//! The arguments of a client, the same for all benchmark programs.

use std::time::Duration;

/// The arguments after `call SUBJECT`.
#[derive(Clone)]
pub(crate) struct Load {
    /// `NAME@ADDRESS,…`, or `-` without a server.
    pub(crate) targets: String,
    /// The number of calls in flight.
    pub(crate) depth: usize,
    /// The payload size, in bytes.
    pub(crate) payload: usize,
    /// The number of actors, which are called in turn.
    pub(crate) actors: usize,
    pub(crate) measured: Duration,
    /// The initial period in which calls are not counted, while connections open and caches and allocators warm up.
    pub(crate) warm_up: Duration,
    /// The process ids of the servers.
    pub(crate) servers: Vec<String>,
}

impl Load {
    /// Parses `TARGETS DEPTH PAYLOAD ACTORS SECONDS WARM-UP PID,…`.
    pub(crate) fn of(words: &[&str]) -> Option<Self> {
        let [targets, depth, payload, actors, seconds, warm_up, pids] = *words else { return None };
        Some(Self {
            targets: targets.to_owned(),
            depth: depth.parse().ok()?,
            payload: payload.parse().ok()?,
            actors: actors.parse().ok()?,
            measured: Duration::from_secs_f64(seconds.parse().ok()?),
            warm_up: Duration::from_secs_f64(warm_up.parse().ok()?),
            servers: pids.split(',').filter(|pid| *pid != "-").map(str::to_owned).collect(),
        })
    }

    /// The address of the only target.
    pub(crate) fn address(&self) -> &str {
        self.targets.rsplit('@').next().unwrap_or_default()
    }

    /// The ids of the actors.
    pub(crate) fn ids(&self) -> Vec<String> {
        (0..self.actors).map(|number| format!("device-{:07}", 1234 + number)).collect()
    }
}
