//! TLS configurations and peer verification for QUIC, which performs its own handshakes.

use std::any::Any;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ServerConfig};

use super::loaded_certificates::{Credentials, refused};
use super::{HandshakeError, Proof};
use crate::types::error::Result;
use crate::types::names::SiloId;

impl Credentials {
    /// Returns the current configuration for outgoing connections.
    pub(crate) async fn quic_client(self: &Arc<Self>) -> Arc<ClientConfig> {
        self.current().await.client.http3.clone()
    }

    /// Returns the current configuration for incoming connections.
    ///
    /// # Errors
    /// `UNAUTHENTICATED` without a certificate.
    pub(crate) async fn quic_server(self: &Arc<Self>) -> Result<Arc<ServerConfig>> {
        let current = self.current().await;
        let server = current.server.as_ref().ok_or_else(|| refused("there is no certificate to present"))?;
        Ok(server.http3.clone())
    }

    /// Returns the content of the private key's file, as a secret that survives restarts. `None` without a certificate.
    pub(crate) fn secret(&self) -> Option<Vec<u8>> {
        self.loaded().files.get(2).cloned()
    }

    /// Checks that the peer is silo `expected`, given the certificates reported by quinn.
    pub(crate) fn quic_expect(
        &self,
        identity: Option<Box<dyn Any>>,
        expected: &SiloId,
    ) -> Result<(), HandshakeError> {
        self.check_peer(certificates(identity).as_deref(), expected)
    }

    /// Returns the peer's authenticated identity, given the certificates reported by quinn.
    pub(crate) fn quic_proof(&self, identity: Option<Box<dyn Any>>) -> Result<Proof> {
        self.proof(certificates(identity).as_deref())
    }
}

fn certificates(identity: Option<Box<dyn Any>>) -> Option<Vec<CertificateDer<'static>>> {
    identity?.downcast().ok().map(|certificates| *certificates)
}

impl HandshakeError {
    /// Converts the code of a QUIC error; `None` if it is not about TLS.
    pub(crate) fn of_quic(code: u64, is_local: bool, details: &str) -> Option<Self> {
        // RFC 9001, 4.8: TLS alerts are offset by 0x100.
        let alert = code.checked_sub(0x100).and_then(|alert| u8::try_from(alert).ok())?;
        Some(Self::of_alert(alert, is_local, details))
    }
}
