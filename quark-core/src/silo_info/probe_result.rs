//! The interface and results of probes, which check that the expected silo answers at its endpoint.
//!
//! The transport's carriers implement probes that ask for the silo's id; `membership::http2_prober` does not. A
//! result states what was observed; the failure detector draws the conclusions.

use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::silo_info::SiloInfo;
use crate::types::names::SiloId;

/// The result of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// The silo answered, or an unidentified process did.
    Answered,
    /// The silo is certainly gone: the connection was refused, or another silo or a later incarnation answered.
    Refused,
    /// No answer in time, unknown host or no route: the silo may be alive behind a broken network.
    Silent,
    /// No answer in time through the database. That says even less: one locked table silences all silos.
    NoEcho,
}

impl Probe {
    /// Classifies a probe of `silo` that was answered with this id and incarnation. Only a higher incarnation counts as
    /// a different process: a starting silo reports 0, and a restarted one may briefly report its previous number.
    pub(crate) fn answered_by(silo: &SiloInfo, id: &SiloId, incarnation: u64) -> Self {
        if *id == silo.silo_id && incarnation <= silo.incarnation { Self::Answered } else { Self::Refused }
    }
}

/// Implemented by carriers that can probe silos.
pub(crate) trait Prober: Send + Sync {
    /// Probes `silo` on behalf of `from`, for at most `limit`.
    fn probe(&self, from: &SiloId, silo: &SiloInfo, limit: Duration) -> BoxFuture<'static, Probe>;

    /// Returns true if it goes through the database to the silos that need that.
    fn uses_relay(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_silo_or_a_later_incarnation_at_the_endpoint_means_refused() {
        let mut silo = SiloInfo::new("a".parse().unwrap(), "127.0.0.1:1".parse().unwrap());
        silo.incarnation = 5;
        let seen = |id: &str, incarnation| Probe::answered_by(&silo, &id.parse().unwrap(), incarnation);
        assert_eq!([seen("a", 5), seen("a", 4), seen("a", 0)], [Probe::Answered; 3]);
        assert_eq!([seen("b", 5), seen("a", 6)], [Probe::Refused; 2]);
    }
}
