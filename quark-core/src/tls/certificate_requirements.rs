//! Requirements for the configured certificates: the supported key types and sizes, and the CA flag.

use super::certificate_fields::{BIT_STRING, Subject, elements};

/// Kinds of keys that can sign in TLS 1.3 here.
pub(crate) const SUPPORTED_KEYS: &str = "ECDSA P-256 or P-384, Ed25519, or RSA of 2,048 to 4,096 bits";
const MAX_RSA_BITS: usize = 4096;
/// The maximum size of an authority's RSA key, which is used here only to verify signatures.
const MAX_AUTHORITY_RSA_BITS: usize = 8192;

// Object identifiers of key algorithms and curves.
const RSA: &[u8] = &[0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 0x01, 0x01, 0x01];
const ED25519: &[u8] = &[0x2B, 0x65, 0x70];
const ECDSA: &[u8] = &[0x2A, 0x86, 0x48, 0xCE, 0x3D, 0x02, 0x01];
const P256: &[u8] = &[0x2A, 0x86, 0x48, 0xCE, 0x3D, 0x03, 0x01, 0x07];
const P384: &[u8] = &[0x2B, 0x81, 0x04, 0x00, 0x22];
const P521: &[u8] = &[0x2B, 0x81, 0x04, 0x00, 0x23];

/// Returns why a certificate cannot serve as a trusted authority. Trusting a silo's certificate would let that silo
/// issue certificates for others.
pub(super) fn authority_defect(subject: &Subject<'_>) -> Option<String> {
    if !subject.is_authority {
        return Some("is of no authority (it has no CA flag)".to_owned());
    }
    let kind = subject.unusable_key(MAX_AUTHORITY_RSA_BITS)?;
    Some(format!("has a key that cannot be used here ({kind})"))
}

/// Returns why a certificate cannot be that of a silo or client.
pub(super) fn own_certificate_defect(certificate: &[u8]) -> Option<String> {
    let subject = Subject::of(certificate)?;
    if subject.is_authority {
        return Some(
            "is the certificate of an authority (it has the CA flag), not one that it issued".to_owned(),
        );
    }
    let kind = subject.unusable_key(MAX_RSA_BITS)?;
    let command = "openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256";
    Some(format!(
        "the key is {kind}; it must be {SUPPORTED_KEYS}. `{command}` makes one, which needs a new certificate"
    ))
}

impl Subject<'_> {
    /// Returns the kind of the key if Quark's TLS does not support it, otherwise `None`. Callers pass a higher
    /// `max_rsa_bits` for keys that only verify than for keys that sign.
    pub(super) fn unusable_key(&self, max_rsa_bits: usize) -> Option<String> {
        let mut key = elements(elements(self.key).next()?.content);
        let mut kind = elements(key.next()?.content).map(|part| part.content);
        match (kind.next()?, kind.next()) {
            (ED25519, _) | (ECDSA, Some(P256 | P384)) => None,
            (ECDSA, Some(P521)) => Some("ECDSA P-521".to_owned()),
            (ECDSA, _) => Some("ECDSA with another curve".to_owned()),
            (RSA, _) => {
                let bits = key.next().filter(|bits| bits.tag == BIT_STRING)?;
                let modulus = elements(elements(bits.content.get(1..)?).next()?.content).next()?.content;
                let modulus = modulus.strip_prefix(&[0]).unwrap_or(modulus);
                let bits = modulus.len() * 8 - modulus.first()?.leading_zeros() as usize;
                (!(2048..=max_rsa_bits).contains(&bits)).then(|| format!("RSA with {bits} bits"))
            }
            _ => Some("neither ECDSA, Ed25519 nor RSA".to_owned()),
        }
    }
}
