//! Verifies a peer: its certificate chain, its cluster and its silo id.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, PeerIncompatible, RootCertStore, SignatureScheme};

use super::loaded_certificates::{Credentials, refused};
use super::{HandshakeError, Identity, Proof};
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// Verifies the chain of the server's certificate. Ignores host names; the identity is compared with the expected one
/// after the handshake.
#[derive(Debug)]
pub(super) struct ChainVerifier {
    pub(super) roots: Arc<RootCertStore>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ChainVerifier {
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        let certificate = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )
    }
}

impl ServerCertVerifier for ChainVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.check(certificate, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(PeerIncompatible::ServerDoesNotSupportTls12Or13.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Returns the identity in a certificate that was verified before.
pub(super) fn identity_of(certificate: &CertificateDer<'_>) -> Result<Identity> {
    let unreadable = |_| {
        let error = rustls::Error::InvalidCertificate(CertificateError::BadEncoding);
        Error::new(ErrorKind::Unauthenticated, error.to_string())
    };
    let certificate = webpki::EndEntityCert::try_from(certificate).map_err(unreadable)?;
    Identity::from_uris(certificate.valid_uri_names())
}

impl Credentials {
    /// Checks that the peer is silo `expected`.
    pub(super) fn check_peer(
        &self,
        certificates: Option<&[CertificateDer<'_>]>,
        expected: &SiloId,
    ) -> Result<(), HandshakeError> {
        match self.proof(certificates).map_err(HandshakeError::Untrusted)? {
            Proof::Certificate(Identity::Silo { id, .. }) if id == *expected => Ok(()),
            Proof::Certificate(other) => {
                let message = format!("silo {expected} was dialled, the certificate there is of {other}");
                Err(HandshakeError::WrongPeer(refused(message)))
            }
            Proof::Plaintext | Proof::Anonymous => {
                Err(HandshakeError::Untrusted(refused("the peer presents no certificate")))
            }
        }
    }

    /// Returns the peer's authenticated identity. The certificate chain has been verified already.
    pub(super) fn proof(&self, certificates: Option<&[CertificateDer<'_>]>) -> Result<Proof> {
        let Some([certificate, ..]) = certificates else {
            return Ok(Proof::Anonymous);
        };
        let identity = identity_of(certificate)?;
        let cluster = &self.config.cluster;
        if identity.cluster() != cluster {
            return Err(refused(format!("the certificate is of {identity}, this is cluster {cluster}")));
        }
        Ok(Proof::Certificate(identity))
    }
}
