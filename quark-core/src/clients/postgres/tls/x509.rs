//! Reads certificates and revocation lists of all versions, and restates them for webpki.
//!
//! webpki reads only what public authorities issue. libpq also takes certificates and lists of version 1, a server's certificate
//! with the CA flag, and a host that stands only in the common name; PostgreSQL's manual makes all of these. So webpki checks a
//! copy in today's form, and [`Restated`] remembers the bytes to which the signature belongs.

use std::net::IpAddr;

use ring::digest;
use webpki::{CertRevocationList, OwnedCertRevocationList};

use crate::tls::certificate_fields::{
    BASIC_CONSTRAINTS, BOOLEAN, DerElement, EXTENSIONS, INTEGER, OID, SEQUENCE, VERSION, elements,
};

const OCTET_STRING: u8 = 0x04;
const LIST_EXTENSIONS: u8 = 0xA0;
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const KEY_USAGE: &[u8] = &[0x55, 0x1D, 0x0F];
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1D, 0x11];
const LIST_NUMBER: &[u8] = &[0x55, 0x1D, 0x14];
/// The bit in the first byte of the key usage.
const SIGNS_CERTIFICATES: u8 = 0x04;

/// The signed part of a copy, and that of its original.
#[derive(Debug)]
pub(super) struct Restated {
    pub(super) copy: Vec<u8>,
    pub(super) original: Vec<u8>,
}

/// The three parts of a certificate or a list.
struct Signed<'a> {
    content: DerElement<'a>,
    algorithm: DerElement<'a>,
    signature: DerElement<'a>,
}

impl<'a> Signed<'a> {
    fn of(der: &'a [u8]) -> Option<Self> {
        let mut parts = elements(elements(der).next()?.content);
        Some(Self { content: parts.next()?, algorithm: parts.next()?, signature: parts.next()? })
    }

    /// Returns a copy with these fields in its signed part.
    fn restated(&self, fields: &[&[u8]]) -> (Vec<u8>, Restated) {
        let copy = encoded(SEQUENCE, fields);
        let whole = encoded(SEQUENCE, &[&copy, self.algorithm.whole, self.signature.whole]);
        (whole, Restated { copy, original: self.content.whole.to_vec() })
    }
}

pub(super) struct Certificate<'a> {
    der: &'a [u8],
    signed: Signed<'a>,
    /// Serial number, signature algorithm, issuer, validity, subject and key.
    fields: [DerElement<'a>; 6],
    /// Empty in version 1.
    extensions: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub(super) fn of(der: &'a [u8]) -> Option<Self> {
        let signed = Signed::of(der)?;
        let mut all = elements(signed.content.content).skip_while(|field| field.tag == VERSION);
        let fields = all.by_ref().take(6).collect::<Vec<_>>().try_into().ok()?;
        let extensions = match all.find(|field| field.tag == EXTENSIONS) {
            Some(extensions) => elements(extensions.content).next()?.content,
            None => &[],
        };
        Some(Self { der, signed, fields, extensions })
    }

    pub(super) fn der(&self) -> &'a [u8] {
        self.der
    }

    pub(super) fn key(&self) -> &'a [u8] {
        self.fields[5].whole
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.fields[2].whole == self.fields[4].whole
    }

    fn extension(&self, id: &[u8]) -> Option<&'a [u8]> {
        let extension = elements(self.extensions).find(|extension| has_id(extension, id))?;
        Some(elements(elements(extension.content).last()?.content).next()?.content)
    }

    /// Returns true if the subject may issue certificates, with so many other authorities below it.
    pub(super) fn may_issue(&self, authorities_below: usize) -> bool {
        let usage = self.extension(KEY_USAGE);
        if usage.is_some_and(|bits| bits.get(1).is_none_or(|bits| bits & SIGNS_CERTIFICATES == 0)) {
            return false;
        }
        let Some(constraints) = self.extension(BASIC_CONSTRAINTS) else {
            // Roots from before the CA flag.
            return self.is_self_issued() && (self.extensions.is_empty() || usage.is_some());
        };
        let mut parts = elements(constraints);
        let is_authority = parts.next().is_some_and(|flag| flag.tag == BOOLEAN && flag.content != [0]);
        let is_too_deep = |limit: DerElement<'_>| matches!(limit.content, [limit] if usize::from(*limit) < authorities_below);
        is_authority && !parts.next().is_some_and(is_too_deep)
    }

    /// Compares the host with the alternative names. The common name counts only if there is none of the host's kind.
    ///
    /// # Errors
    /// The names that count.
    pub(super) fn check_name(&self, host: &str) -> Result<(), Vec<String>> {
        let address = host.parse::<IpAddr>().ok();
        let alternatives = || elements(self.extension(ALTERNATIVE_NAMES).unwrap_or_default());
        let of_kind = |tag| alternatives().filter(move |name| name.tag == tag).map(|name| name.content);
        let has_own_kind = of_kind(if address.is_some() { IP_ADDRESS } else { DNS_NAME }).next().is_some();
        let names: Vec<_> = of_kind(DNS_NAME).chain(self.common_name().filter(|_| !has_own_kind)).collect();
        let addresses = of_kind(IP_ADDRESS).filter_map(|octets| match <[u8; 4]>::try_from(octets) {
            Ok(octets) => Some(IpAddr::from(octets)),
            Err(_) => <[u8; 16]>::try_from(octets).ok().map(IpAddr::from),
        });
        let addresses: Vec<_> = addresses.collect();
        // A star stands for the first label of a name.
        let domain = host.split_once('.').filter(|_| address.is_none()).map(|(_, domain)| domain.as_bytes());
        let matches = |name: &&[u8]| match name.strip_prefix(b"*.") {
            Some(rest) => domain.is_some_and(|domain| domain.eq_ignore_ascii_case(rest)),
            None => name.eq_ignore_ascii_case(host.as_bytes()),
        };
        if names.iter().any(matches) || address.is_some_and(|address| addresses.contains(&address)) {
            return Ok(());
        }
        let names = names.iter().map(|name| String::from_utf8_lossy(name).into_owned());
        Err(names.chain(addresses.iter().map(IpAddr::to_string)).collect())
    }

    fn common_name(&self) -> Option<&'a [u8]> {
        let mut attributes = elements(self.fields[4].content).flat_map(|set| elements(set.content));
        let name = attributes.find(|attribute| has_id(attribute, COMMON_NAME))?;
        Some(elements(name.content).nth(1)?.content)
    }

    /// Returns a copy of version 3 without the CA flag. `host` is added to its alternative names, so that the name constraints of
    /// authorities also hold for a common name.
    pub(super) fn restated(&self, host: Option<&str>) -> (Vec<u8>, Restated) {
        let host = match host.map(|host| (host, host.parse())) {
            Some((_, Ok(IpAddr::V4(address)))) => encoded(IP_ADDRESS, &[&address.octets()]),
            Some((_, Ok(IpAddr::V6(address)))) => encoded(IP_ADDRESS, &[&address.octets()]),
            Some((name, Err(_))) => encoded(DNS_NAME, &[name.as_bytes()]),
            None => Vec::new(),
        };
        let names = encoded(SEQUENCE, &[self.extension(ALTERNATIVE_NAMES).unwrap_or_default(), &host]);
        let names = extension(ALTERNATIVE_NAMES, &names);
        let is_kept =
            |one: &DerElement<'_>| !has_id(one, BASIC_CONSTRAINTS) && !has_id(one, ALTERNATIVE_NAMES);
        let mut extensions: Vec<_> = elements(self.extensions).filter(is_kept).map(|one| one.whole).collect();
        extensions.push(&names);
        self.with_extensions(&extensions)
    }

    /// Returns a copy of version 3 with only these extensions.
    pub(super) fn with_extensions(&self, extensions: &[&[u8]]) -> (Vec<u8>, Restated) {
        self.signed.restated(&[
            &encoded(VERSION, &[&[INTEGER, 1, 2]]),
            &self.fields.map(|field| field.whole).concat(),
            &encoded(EXTENSIONS, &[&encoded(SEQUENCE, extensions)]),
        ])
    }

    /// Hashes the certificate as its signature does, but at least with SHA-256. `None` for signatures other than RSA and ECDSA.
    pub(super) fn hash(&self) -> Option<Vec<u8>> {
        let mut algorithm = elements(self.signed.algorithm.content);
        let bits = match algorithm.next()?.content {
            [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 4 | 5 | 11] | [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 1] => {
                256
            }
            [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 3, 2] => 256,
            [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 12] | [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 3, 3] => 384,
            [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 13] | [0x2A, 0x86, 0x48, 0xCE, 0x3D, 4, 3, 4] => 512,
            // RSA-PSS has the hash as its first parameter.
            [0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 10] => {
                let hash = elements(elements(algorithm.next()?.content).next()?.content).next()?;
                match elements(hash.content).next()?.content {
                    [0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2, size @ 1..=3] => 128 + 128 * u32::from(*size),
                    _ => return None,
                }
            }
            _ => return None,
        };
        let algorithm = match bits {
            256 => &digest::SHA256,
            384 => &digest::SHA384,
            _ => &digest::SHA512,
        };
        Some(digest::digest(algorithm, self.der).as_ref().to_vec())
    }
}

#[derive(Debug)]
pub(super) struct RevocationList {
    pub(super) list: CertRevocationList<'static>,
    pub(super) restated: Restated,
    /// The time of issue in DER, which sorts as the time does.
    pub(super) issued: Vec<u8>,
}

impl RevocationList {
    /// Reads a copy of version 2, which must have an extension.
    pub(super) fn of(der: &[u8]) -> Result<Self, String> {
        let damaged = "a revocation list is damaged";
        let signed = Signed::of(der).ok_or(damaged)?;
        let fields: Vec<_> =
            elements(signed.content.content).skip_while(|field| field.tag == INTEGER).collect();
        let issued = fields.get(2).ok_or(damaged)?.whole.to_vec();
        let number = encoded(SEQUENCE, &[&extension(LIST_NUMBER, &[INTEGER, 1, 0])]);
        let number = encoded(LIST_EXTENSIONS, &[&number]);
        let mut copy: Vec<&[u8]> = vec![&[INTEGER, 1, 1]];
        copy.extend(fields.iter().map(|field| field.whole));
        copy.extend(fields.iter().all(|field| field.tag != LIST_EXTENSIONS).then_some(&number[..]));
        let (copy, restated) = signed.restated(&copy);
        let list = OwnedCertRevocationList::from_der(&copy);
        let list = list.map_err(|error| format!("a revocation list cannot be used: {error}"))?.into();
        Ok(Self { list, restated, issued })
    }
}

/// Returns true if an extension or an attribute begins with this identifier.
fn has_id(element: &DerElement<'_>, id: &[u8]) -> bool {
    elements(element.content).next().is_some_and(|first| first.content == id)
}

fn extension(id: &[u8], value: &[u8]) -> Vec<u8> {
    encoded(SEQUENCE, &[&encoded(OID, &[id]), &encoded(OCTET_STRING, &[value])])
}

/// Encodes an element whose content is these parts.
pub(super) fn encoded(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let mut length: Vec<_> = content.len().to_be_bytes().into_iter().skip_while(|byte| *byte == 0).collect();
    if !(1..0x80).contains(&content.len()) {
        length.insert(0, if content.is_empty() { 0 } else { 0x80 | length.len() as u8 });
    }
    [&[tag], &length[..], &content].concat()
}
