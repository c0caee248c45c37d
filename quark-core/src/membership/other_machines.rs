//! Decides whether two silos on different machines can call each other, if one of them listens on its loopback address. If not, they
//! would evict each other for ever.

use std::time::Duration;

use crate::silo_info::SiloInfo;
use crate::silo_info::machine::ADVICE;
use crate::silo_info::probe_result::{Probe, Prober};
use crate::types::error::{Error, ErrorKind};

/// Returns true if [`obstacle`] has something to check.
pub(super) fn needs_check(own: &SiloInfo, other: &SiloInfo) -> bool {
    let are_apart = own.machine.is_some() && other.machine.is_some() && own.machine != other.machine;
    are_apart && (own.endpoint.is_loopback() || other.endpoint.is_loopback())
}

/// Returns the error with which a start fails if `other` lives.
pub(super) async fn obstacle(
    own: &SiloInfo,
    other: &SiloInfo,
    prober: &dyn Prober,
    limit: Duration,
) -> Option<Error> {
    let is_relayed = other.relay.is_some() && prober.uses_relay();
    let answers = async || {
        own.endpoint != other.endpoint && prober.probe(&own.silo_id, other, limit).await == Probe::Answered
    };
    let takes_calls = own.relay.is_some() || !own.endpoint.is_loopback();
    let (id, at) = (&other.silo_id, &other.endpoint);
    let problem = match (is_relayed, at.is_loopback()) {
        (true, _) if takes_calls => return None,
        // A tunnel may lead there, and then there is one back.
        (false, true) if answers().await => return None,
        (false, true) => format!(
            "cannot reach silo {id}, which listens on the loopback address of another machine, {at}; {ADVICE}"
        ),
        _ if !takes_calls => format!(
            "listens on its loopback address, which silo {id} of another machine cannot reach; {ADVICE}"
        ),
        _ if answers().await => return None,
        _ => format!(
            "has no listen, and cannot reach silo {id} at {at}; give it listen, and tls or allow_plaintext as that silo has"
        ),
    };
    Some(Error::new(ErrorKind::Incompatible, format!("this silo {problem}")))
}
