//! Decides whether a server's certificate is trusted, by libpq's rules. webpki checks the chain: signatures, dates, purposes,
//! constraints and revocations.

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::{DigitallySignedStruct, SignatureScheme};
use webpki::{
    EndEntityCert, Error, ExpirationPolicy, KeyUsage, RawPublicKeyEntity, RevocationOptionsBuilder,
    VerifiedPath, anchor_from_trusted_cert,
};

use super::x509::{Certificate, Restated, RevocationList};
use crate::tls::certificate_requirements::SUPPORTED_KEYS;
use crate::tls::handshake_error::date;
use crate::types::error::shortened;

#[derive(Debug)]
pub(super) struct Verifier {
    /// `None` if every certificate is accepted.
    authorities: Option<Authorities>,
    /// `None` if the certificate may be for any host.
    host: Option<String>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn new(
        authorities: Option<Authorities>,
        host: Option<&str>,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Self {
        Self { authorities, host: host.map(|host| host.trim_end_matches('.').to_owned()), algorithms }
    }

    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), String> {
        let Some(authorities) = &self.authorities else { return Ok(()) };
        let (parsed, host) = (Certificate::of(certificate).ok_or("is damaged")?, self.host.as_deref());
        // A certificate that the user has named needs no authority, unless one may have revoked it.
        let checked = match authorities.trusted.contains(certificate) && authorities.revocations.is_empty() {
            true => check_dates(&parsed, now),
            false => authorities.check_chain(&parsed, intermediates, host, now, self.algorithms.all),
        };
        checked.map_err(explained)?;
        let Some(host) = host else { return Ok(()) };
        parsed.check_name(host).map_err(|names| {
            format!(
                "is not for the host {host:?}, as sslmode=verify-full demands, but for {}",
                shortened(&names)
            )
        })
    }
}

#[derive(Debug)]
pub(super) struct Authorities {
    trusted: Vec<CertificateDer<'static>>,
    /// If there are any, each authority of a chain must have one. The newest come first, because webpki uses the first that fits.
    revocations: Vec<RevocationList>,
}

impl Authorities {
    pub(super) fn new(trusted: Vec<CertificateDer<'static>>, mut revocations: Vec<RevocationList>) -> Self {
        revocations.sort_by(|one, other| other.issued.cmp(&one.issued));
        Self { trusted, revocations }
    }

    fn check_chain(
        &self,
        certificate: &Certificate<'_>,
        intermediates: &[CertificateDer<'_>],
        host: Option<&str>,
        now: UnixTime,
        algorithms: &[&'static dyn SignatureVerificationAlgorithm],
    ) -> Result<(), Error> {
        // With revocation lists a chain must lead up to a root, which may have revoked a trusted authority below it.
        let ends_chains = |der: &&CertificateDer<'_>| {
            self.revocations.is_empty() || Certificate::of(der).is_some_and(|parsed| parsed.is_self_issued())
        };
        let (ends, others): (Vec<_>, Vec<_>) = self.trusted.iter().partition(ends_chains);
        let intermediates: Vec<_> = intermediates.iter().chain(others).cloned().collect();
        let (ends, anchors): (Vec<_>, Vec<_>) =
            ends.into_iter().filter_map(|der| Some((der, anchor_from_trusted_cert(der).ok()?))).unzip();

        // webpki looks only at the name and the key of an anchor, and at the key usage of no authority.
        let check_issuers = |path: &VerifiedPath<'_>| {
            let below: Vec<_> = path.intermediate_certificates().map(webpki::Cert::der).collect();
            let at = anchors.iter().position(|anchor| std::ptr::eq(anchor, path.anchor()));
            let end = at.and_then(|at| Certificate::of(ends[at])).ok_or(Error::BadDer)?;
            let is_own_root = below.is_empty() && end.der() == certificate.der();
            let may_issue =
                |der: &CertificateDer<'_>| Certificate::of(der).is_some_and(|one| one.may_issue(0));
            match (is_own_root || end.may_issue(below.len())) && below.iter().all(may_issue) {
                true => check_dates(&end, now),
                false => Err(Error::EndEntityUsedAsCa),
            }
        };

        let (copy, restated) = certificate.restated(host);
        let restated: Vec<_> =
            self.revocations.iter().map(|list| &list.restated).chain([&restated]).collect();
        let algorithms: Vec<_> =
            algorithms.iter().map(|&algorithm| OfOriginals { algorithm, restated: &restated }).collect();
        let algorithms: Vec<_> =
            algorithms.iter().map(|one| one as &dyn SignatureVerificationAlgorithm).collect();
        let lists: Vec<_> = self.revocations.iter().map(|one| &one.list).collect();
        let revocations = RevocationOptionsBuilder::new(&lists).ok();
        let revocations =
            revocations.map(|options| options.with_expiration_policy(ExpirationPolicy::Enforce).build());
        let (copy, usage) = (copy.into(), KeyUsage::server_auth());
        EndEntityCert::try_from(&copy)?
            .verify_for_usage(
                &algorithms,
                &anchors,
                &intermediates,
                now,
                usage,
                revocations,
                Some(&check_issuers),
            )
            .map(drop)
    }
}

/// Checks only the period of validity, which webpki does before it looks for an issuer.
fn check_dates(certificate: &Certificate<'_>, now: UnixTime) -> Result<(), Error> {
    let copy = certificate.with_extensions(&[]).0.into();
    let copy = EndEntityCert::try_from(&copy)?;
    match copy.verify_for_usage(&[], &[], &[], now, KeyUsage::server_auth(), None, None) {
        Ok(_) | Err(Error::UnknownIssuer) => Ok(()),
        Err(error) => Err(error),
    }
}

/// An algorithm that verifies the signature of the original where webpki passes a restated copy.
#[derive(Debug)]
struct OfOriginals<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    restated: &'a [&'a Restated],
}

impl SignatureVerificationAlgorithm for OfOriginals<'_> {
    fn verify_signature(&self, key: &[u8], message: &[u8], signature: &[u8]) -> Result<(), InvalidSignature> {
        let restated = self.restated.iter().find(|restated| restated.copy == message);
        self.algorithm.verify_signature(
            key,
            restated.map_or(message, |restated| &restated.original),
            signature,
        )
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

/// Completes a sentence that begins with "the server's certificate".
fn explained(error: Error) -> String {
    let text = match error {
        Error::CertExpired { not_after, .. } => {
            return format!("or that of its authority has expired on {}", date(not_after));
        }
        Error::CertNotValidYet { not_before, .. } => {
            return format!("or that of its authority is not valid before {}", date(not_before));
        }
        Error::CrlExpired { next_update, .. } => {
            return format!("may be revoked: the revocation list has expired on {}", date(next_update));
        }
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => {
            "is from an authority that is not trusted here; sslrootcert= names the authorities"
        }
        Error::CertRevoked => "or that of its authority is revoked",
        Error::UnknownRevocationStatus => {
            "may be revoked: one of its authorities has no revocation list here"
        }
        Error::InvalidCrlSignatureForPublicKey => {
            "may be revoked: its authority has not signed the revocation list"
        }
        Error::EndEntityUsedAsCa | Error::PathLenConstraintViolated => {
            "is signed by one that may not sign it"
        }
        Error::UnsupportedCertVersion => "comes with one of version 1, which can sign only as a trusted root",
        Error::InvalidCertValidity => "or that of its authority expires before it becomes valid",
        Error::NameConstraintViolation => "has a name for which its authority may not sign",
        Error::RequiredEkuNotFoundContext(_) => "is not meant for servers",
        Error::UnsupportedSignatureAlgorithmContext(_)
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            return format!(
                "is signed in a way that Quark cannot check: it needs SHA-2, and {SUPPORTED_KEYS}"
            );
        }
        other => return format!("cannot be accepted: {other}"),
    };
    text.to_owned()
}

fn refused(problem: &str) -> rustls::Error {
    rustls::Error::General(format!("the server's certificate {problem}"))
}

/// Handshakes are verified with only the key, because rustls would refuse a certificate of version 1.
fn key_of<'a>(certificate: &'a CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'a>, rustls::Error> {
    Ok(Certificate::of(certificate).ok_or_else(|| refused("is damaged"))?.key().into())
}

fn unsigned_handshake() -> rustls::Error {
    refused(&format!("has a key that has not signed the handshake, or that is not {SUPPORTED_KEYS}"))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.check(certificate, intermediates, now).map_err(|problem| refused(&problem))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let key = key_of(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| refused("is damaged"))?;
        // In TLS 1.2 a scheme does not name the curve, so it has several algorithms.
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| *algorithms);
        match algorithms
            .any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok())
        {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(unsigned_handshake()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature_with_raw_key(message, &key_of(certificate)?, signed, &self.algorithms)
            .map_err(|_| unsigned_handshake())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
