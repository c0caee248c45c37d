//! The health of a silo or client.

use std::time::SystemTime;

/// The health of a silo or client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Health {
    /// Everything works.
    #[default]
    Healthy,
    /// The silo or client works with its last known state, because something that it depends on has failed.
    Degraded {
        /// The failing part: `membership store`, `gossip`, `silos` if some do not answer, `min_silos` if too
        /// few have joined, `advertise` if others cannot reach the silo, or `actors` if some take too long.
        part: String,
        /// The reason.
        reason: String,
        /// Start of the problem.
        since: SystemTime,
    },
    /// Evicted, or cut off from the membership store and at least half of the silos. The silo owns nothing while it is
    /// isolated, and requests for its actors fail with `ISOLATED`.
    Isolated {
        /// Start of the isolation.
        since: SystemTime,
    },
}

impl Health {
    /// Returns `healthy`, `degraded` or `isolated`.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded { .. } => "degraded",
            Self::Isolated { .. } => "isolated",
        }
    }

    /// Returns the start of the problem or isolation; `None` if healthy.
    #[must_use]
    pub const fn since(&self) -> Option<SystemTime> {
        match self {
            Self::Healthy => None,
            Self::Degraded { since, .. } | Self::Isolated { since } => Some(*since),
        }
    }

    /// Returns true for [`Isolated`](Self::Isolated).
    #[must_use]
    pub const fn is_isolated(&self) -> bool {
        matches!(self, Self::Isolated { .. })
    }
}

impl std::fmt::Display for Health {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Healthy | Self::Isolated { .. } => f.write_str(self.as_str()),
            Self::Degraded { part, reason, .. } => write!(f, "degraded: {part}: {reason}"),
        }
    }
}
