//! Creates certificates. No file I/O.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quark_core::Identity;
use quark_core::pem::{self, Certificate, Subject};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, SanType, SigningKey as _,
};
use time::{Duration, OffsetDateTime};
use yasna::{ASN1Result, construct_der, parse_der};

/// Certificates are backdated by this much, to allow for clock skew.
const BEFORE: Duration = Duration::hours(1);

/// A certificate authority: a private key, and the certificate that allows it to sign other certificates.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The authority's encoded name, if read from an existing certificate. Issued certificates must repeat it exactly.
    name: Option<Vec<u8>>,
}

/// A certificate and its private key, both PEM.
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// Its private key (PKCS #8).
    pub key: String,
}

impl Authority {
    /// Creates an authority whose certificate is valid for `valid`.
    ///
    /// # Errors
    /// Errors of the cryptography library; none are expected.
    pub fn new(valid: Duration) -> Result<(Self, Issued), String> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(text)?;
        let mut params = params(&key);
        (params.not_before, params.not_after) = from_now(valid);
        let certificate = params.self_signed(&key).map_err(text)?.pem();
        let issued = Issued { certificate, key: key.serialize_pem() };
        Ok((Self { issuer: Issuer::new(params, key), name: None }, issued))
    }

    /// The authority with this private key, which must have been created by [`Authority::new`].
    ///
    /// # Errors
    /// If the key cannot be used. The message says why.
    pub fn of_key(key: &str) -> Result<Self, String> {
        key_pair(Path::new("ca.key"), key.as_bytes()).map(Self::made_here)
    }

    pub(crate) fn made_here(key: KeyPair) -> Self {
        Self { issuer: Issuer::new(params(&key), key), name: None }
    }

    /// The authority with this certificate, whichever program created it.
    pub(crate) fn of(key: KeyPair, certificate: &Subject<'_>) -> Self {
        let mut params = CertificateParams::default();
        if let Some(identifier) = certificate.key_identifier {
            params.key_identifier_method = KeyIdMethod::PreSpecified(identifier.to_vec());
        }
        Self { issuer: Issuer::new(params, key), name: Some(certificate.name.to_vec()) }
    }

    /// Issues a certificate for a silo or a client, valid for `valid` from now. A negative duration creates an
    /// expired certificate.
    ///
    /// The certificate names the silo or client in a single URI. The key may only sign, because TLS 1.3 does not
    /// use it to encrypt other keys. A client's certificate is valid only for connections that the client opens,
    /// a silo's also for those that the silo accepts.
    ///
    /// # Errors
    /// Errors of the cryptography library; none are expected.
    pub fn issue(&self, identity: &Identity, valid: Duration) -> Result<Issued, String> {
        let mut params = CertificateParams::default();
        let uri = identity.uri().try_into().map_err(text)?;
        params.subject_alt_names.push(SanType::URI(uri));
        params.distinguished_name.push(DnType::CommonName, "Quark");
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if matches!(identity, Identity::Silo { .. }) {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.use_authority_key_identifier_extension = true;
        (params.not_before, params.not_after) = from_now(valid);
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(text)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(text)?;
        let certificate = match &self.name {
            None => certificate.pem(),
            Some(name) => encoded(&self.signed_as(name, certificate.der()).map_err(text)?),
        };
        Ok(Issued { certificate, key: key.serialize_pem() })
    }

    /// Replaces the issuer's name in a certificate with `name`, the authority's encoded name, and signs the
    /// certificate again. rcgen encodes names in its own way, and names that differ in a single byte do not
    /// match.
    fn signed_as(&self, name: &[u8], certificate: &[u8]) -> Result<Vec<u8>, String> {
        const ISSUER: usize = 3;
        #[expect(
            clippy::redundant_closure_for_method_calls,
            reason = "a path to the method would be bound to a single lifetime"
        )]
        let parts = |der: &[u8]| -> ASN1Result<Vec<_>> {
            parse_der(der, |reader| reader.collect_sequence_of(|reader| reader.read_der()))
        };
        let sequence = |parts: &[Vec<u8>]| {
            construct_der(|writer| {
                writer.write_sequence(|writer| parts.iter().for_each(|part| writer.next().write_der(part)));
            })
        };
        let mut whole = parts(certificate).map_err(text)?;
        let mut signed = parts(&whole[0]).map_err(text)?;
        signed[ISSUER] = name.to_vec();
        whole[0] = sequence(&signed);
        let signature = self.issuer.key().sign(&whole[0]).map_err(text)?;
        whole[2] = construct_der(|writer| writer.write_bitvec_bytes(&signature, signature.len() * 8));
        Ok(sequence(&whole))
    }
}

/// Finds the certificate that matches this private key.
pub(crate) fn own<'a>(all: &'a [Certificate], key: &KeyPair) -> Option<(&'a Certificate, Subject<'a>)> {
    all.iter().find_map(|certificate| {
        let subject = Subject::of(&certificate.der)?;
        subject.key.ends_with(key.public_key_raw()).then_some((certificate, subject))
    })
}

/// Parses the private key in a file.
pub(crate) fn key_pair(path: &Path, file: &[u8]) -> Result<KeyPair, String> {
    let key = pem::private_key(path, file)?;
    KeyPair::try_from(&key).map_err(|_| {
        format!("the private key must be PKCS #8, and ECDSA P-256 or P-384, Ed25519, or RSA of 2,048 to 4,096 bits; {}",
            pem::converts(path, "openssl pkey"))
    })
}

/// Encodes a certificate as PEM.
pub(crate) fn encoded(certificate: &[u8]) -> String {
    let digits = STANDARD.encode(certificate);
    let lines: Vec<_> = digits.as_bytes().chunks(64).map(String::from_utf8_lossy).collect();
    format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
}

fn params(key: &KeyPair) -> CertificateParams {
    let mut params = CertificateParams::default();
    // A certificate refers to its issuer by name, so each key needs a different name.
    let [.., a, b, c, d] = key.public_key_raw() else { unreachable!("a key has more than four bytes") };
    let name = format!("Quark development authority {a:02x}{b:02x}{c:02x}{d:02x}");
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn from_now(valid: Duration) -> (OffsetDateTime, OffsetDateTime) {
    let now = OffsetDateTime::now_utc();
    ((now - BEFORE).min(now + valid - BEFORE), now + valid)
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
