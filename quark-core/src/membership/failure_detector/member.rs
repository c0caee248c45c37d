//! The failure detector's record of a member.

use std::sync::Arc;
use std::time::Duration;

use super::rows::RowAbsence;
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::Probe;

/// A member other than the local silo.
pub(super) struct Member {
    pub(super) info: Arc<SiloInfo>,
    pub(super) absence: Option<RowAbsence>,
    /// A message said that the silo left. The silo's row must confirm that, because any Redis client can publish such a
    /// message.
    pub(super) leave_announced: bool,
    pub(super) probing: bool,
    /// Consecutive probes that timed out.
    pub(super) timeouts: u32,
    pub(super) failure: Option<ProbeFailure>,
    pub(super) voted: bool,
}

/// A series of failed probes.
#[derive(Clone, Copy)]
pub(super) struct ProbeFailure {
    pub(super) since: Duration,
    /// The result of the last probe.
    pub(super) probe: Probe,
}

impl Member {
    pub(super) fn is_unresponsive(&self) -> bool {
        self.timeouts > 0 || self.failure.is_some()
    }

    /// Returns true if its probes have failed, and these went through the database.
    pub(super) fn has_no_echo(&self) -> bool {
        self.failure.is_some_and(|failure| failure.probe == Probe::NoEcho)
    }

    pub(super) fn is_suspect(&self) -> bool {
        self.is_unresponsive() || self.absence.is_some()
    }

    /// Returns true if reads found no row for at least `limit`. The time since the last read does not count: the local
    /// silo may have been unable to read.
    pub(super) fn absent_for(&self, limit: Duration) -> bool {
        self.absence.is_some_and(|absence| absence.last >= absence.since + limit)
    }

    pub(super) fn new(info: Arc<SiloInfo>) -> Self {
        Self {
            info,
            absence: None,
            leave_announced: false,
            probing: false,
            timeouts: 0,
            failure: None,
            voted: false,
        }
    }
}
