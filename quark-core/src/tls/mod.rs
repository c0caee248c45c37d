//! TLS 1.3 between silos: certificates, identities and handshakes.
//!
//! A certificate names a cluster and a silo in it ([`Identity`]). Host names are irrelevant, because a silo may be
//! reached under several. [`Credentials`] holds the contents of the certificate files; carriers use it for their
//! handshakes and get a [`Proof`] of the peer's identity.

pub(crate) mod certificate_fields;
pub(crate) mod certificate_requirements;
#[cfg(any(test, quark_fuzzing))]
pub(crate) mod fuzzing;
pub(crate) mod handshake_error;
mod identity;
mod loaded_certificates;
mod peer_verification;
pub mod pem;
#[cfg(feature = "http3")]
mod quic;
mod tcp;
#[cfg(test)]
mod version_tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::CryptoProvider;

pub(crate) use self::handshake_error::{HandshakeError, is_alert, tls_error};
pub use self::identity::Identity;
pub(crate) use self::loaded_certificates::{Credentials, CredentialsConfig, SERVER_NAME};
pub(crate) use tokio_rustls::TlsStream;

/// Returns the cryptography of all TLS connections.
#[expect(
    deprecated,
    reason = "rustls prefers aws-lc for its post-quantum key exchange; Cargo.toml says why Quark has ring"
)]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The certificate files of a silo or client, in PEM. They are checked for changes when a link is made, at most once a
/// second: replaced files take effect without a restart, and existing links stay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    pub(crate) authority: PathBuf,
    pub(crate) own: Option<(PathBuf, PathBuf)>,
}

impl Tls {
    /// Trusts certificates signed by any of the authorities in this file. Without [`certificate`](Self::certificate),
    /// this is enough only for a client, and only in a cluster that admits clients without certificates.
    pub fn new(authority: impl Into<PathBuf>) -> Self {
        Self { authority: authority.into(), own: None }
    }

    /// Presents this certificate. The file starts with it, followed by intermediate certificates, if any; `key` is the
    /// file with its private key.
    #[must_use]
    pub fn certificate(mut self, certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.own = Some((certificate.into(), key.into()));
        self
    }

    fn files(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let own = self.own.as_ref();
        let own = own.map(|(certificate, key)| [("tls.certificate", certificate), ("tls.key", key)]);
        let authority = ("tls.authority", self.authority.as_path());
        std::iter::once(authority).chain(own.into_iter().flatten().map(|(name, path)| (name, path.as_path())))
    }
}

/// The result of authenticating the peer of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Proof {
    /// The connection is not encrypted, so nothing is proved about the peer.
    Plaintext,
    /// The peer presented no certificate, which clients may be allowed to do.
    Anonymous,
    /// The peer's certificate has this identity.
    Certificate(Identity),
}
