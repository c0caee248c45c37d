//! Checks the origin named in each request against the certificate of the link's peer. No I/O or clocks.

use super::carrier::Hello;
use crate::tls::{Identity, Proof};
use crate::types::envelope::Envelope;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// The origins that requests on one link may name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origins {
    /// Any origin: without TLS nothing is proved.
    Any,
    /// The silo's own id. Forwarded requests may name any id, because the silo vouches for them.
    Silo(SiloId),
    /// The client's own id. Clients forward nothing.
    Client(SiloId),
    /// No origin: a client without a hello has no id.
    Unnamed,
}

impl Origins {
    /// Determines the allowed origins of a peer that dialled us.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` if the id in its hello does not match the proof.
    pub(crate) fn from_proof(proof: &Proof, hello: Option<&Hello>) -> Result<Self> {
        let refused = |certificate: &str| {
            let claimed = hello.map(|hello| hello.silo_id.as_str()).unwrap_or_default();
            let message = format!("claims to be silo {claimed}, and {certificate}");
            Err(Error::new(ErrorKind::Unauthenticated, message))
        };
        match (proof, hello.map(|hello| &hello.silo_id)) {
            (Proof::Plaintext, _) => Ok(Self::Any),
            (Proof::Certificate(Identity::Silo { id, .. }), None) => Ok(Self::Silo(id.clone())),
            (Proof::Certificate(Identity::Silo { id, .. }), Some(claimed)) if claimed == id => {
                Ok(Self::Silo(id.clone()))
            }
            (Proof::Anonymous | Proof::Certificate(Identity::Client { .. }), None) => Ok(Self::Unnamed),
            (Proof::Anonymous | Proof::Certificate(Identity::Client { .. }), Some(claimed))
                if claimed.is_client() =>
            {
                Ok(Self::Client(claimed.clone()))
            }
            (Proof::Anonymous, Some(_)) => refused("presents no certificate"),
            (Proof::Certificate(identity), Some(_)) => refused(&format!("its certificate is of {identity}")),
        }
    }

    /// Checks the origin of a request.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` with the claimed origin.
    pub(crate) fn check(&self, request: &Envelope) -> Result<()> {
        let Envelope { origin, hop_count, .. } = request;
        let is_forwarded = *hop_count > 0;
        let is_allowed = match self {
            Self::Any => true,
            Self::Silo(id) => is_forwarded || origin.is_empty() || origin == id.as_str(),
            Self::Client(id) => !is_forwarded && (origin.is_empty() || origin == id.as_str()),
            Self::Unnamed => !is_forwarded && origin.is_empty(),
        };
        if is_allowed {
            return Ok(());
        }
        let what = if is_forwarded { "a request passed on" } else { "a request" };
        let origin: String = origin.chars().take(64).collect();
        let message = format!("{what} with the origin {origin:?} came from one who may not speak for it");
        Err(Error::new(ErrorKind::Unauthenticated, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(id: &str) -> Hello {
        Hello {
            protocol: 1,
            cluster: "quark".to_owned(),
            silo_id: id.parse().unwrap(),
            incarnation: 1,
            takes_returns: true,
        }
    }

    fn request(origin: &str, hop_count: u32) -> Envelope {
        let mut request = Envelope::request("T", "1", "", "");
        request.origin = origin.into();
        request.hop_count = hop_count;
        request
    }

    #[test]
    fn a_hello_must_match_the_certificate() {
        let silo = Proof::Certificate(Identity::silo("quark", "a").unwrap());
        let client = Proof::Certificate(Identity::client("quark", "dashboard").unwrap());
        let of = |proof: &Proof, id: Option<&str>| Origins::from_proof(proof, id.map(hello).as_ref());
        assert!(of(&silo, Some("a")).is_ok());
        assert!(of(&silo, None).is_ok());
        for proof in [&client, &Proof::Anonymous] {
            assert!(of(proof, Some("client:1")).is_ok());
            assert!(of(proof, None).is_ok());
        }
        for (proof, id) in [(&silo, "b"), (&silo, "client:1"), (&client, "a"), (&Proof::Anonymous, "a")] {
            let error = of(proof, Some(id)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Unauthenticated);
            assert!(error.message().contains(id), "{error}");
        }
    }

    #[test]
    fn silos_may_forward_for_others_and_clients_only_send_their_own() {
        let (silo, client) =
            (Origins::Silo("a".parse().unwrap()), Origins::Client("client:1".parse().unwrap()));
        for (origins, origin, hops) in [
            (&silo, "a", 0),
            (&silo, "", 0),
            (&silo, "b", 1),
            (&client, "client:1", 0),
            (&Origins::Unnamed, "", 0),
        ] {
            assert!(origins.check(&request(origin, hops)).is_ok(), "{origins:?} {origin} {hops}");
        }
        for (origins, origin, hops) in [
            (&silo, "b", 0),
            (&client, "a", 0),
            (&client, "client:2", 0),
            (&client, "a", 1),
            (&client, "client:1", 1),
            (&Origins::Unnamed, "a", 0),
            (&Origins::Unnamed, "", 1),
        ] {
            let error = origins.check(&request(origin, hops)).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Unauthenticated, "{origins:?} {origin} {hops}");
        }
    }
}
