//! Reads fields of certificates that rustls does not expose. Verifies nothing.

/// A DER element: tag, content, and the whole encoding including tag and length.
#[derive(Clone, Copy)]
pub(crate) struct DerElement<'a> {
    pub(crate) tag: u8,
    pub(crate) content: &'a [u8],
    pub(crate) whole: &'a [u8],
}

pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const VERSION: u8 = 0xA0;
pub(crate) const EXTENSIONS: u8 = 0xA3;

pub(crate) const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1D, 0x13];
const SUBJECT_KEY_IDENTIFIER: &[u8] = &[0x55, 0x1D, 0x0E];

/// Iterates over consecutive elements, up to the end or the first invalid one.
pub(crate) fn elements(mut der: &[u8]) -> impl Iterator<Item = DerElement<'_>> {
    std::iter::from_fn(move || {
        let (element, rest) = first(der)?;
        der = rest;
        Some(element)
    })
}

fn first(der: &[u8]) -> Option<(DerElement<'_>, &[u8])> {
    let (&[tag, length], rest) = der.split_first_chunk()?;
    let (length, rest) = match length {
        0..=0x7F => (length.into(), rest),
        // The number of length bytes: at most four, enough for 4 GiB.
        0x81..=0x84 => {
            let (bytes, rest) = rest.split_at_checked((length - 0x80).into())?;
            (bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((DerElement { tag, content, whole: &der[..der.len() - rest.len()] }, rest))
}

/// The subject of a certificate.
pub struct Subject<'a> {
    /// The subject's name in DER. Certificates that it issues have this name as their issuer.
    pub name: &'a [u8],
    /// The public key with its algorithm, in DER.
    pub key: &'a [u8],
    /// The identifier by which certificates that the subject issues refer to its key.
    pub key_identifier: Option<&'a [u8]>,
    /// The CA flag: the subject may issue certificates.
    pub is_authority: bool,
}

impl<'a> Subject<'a> {
    /// Parses a certificate in DER; `None` if it is invalid.
    #[must_use]
    pub fn of(certificate: &'a [u8]) -> Option<Self> {
        let signed = elements(elements(certificate).next()?.content).next()?;
        let mut fields = elements(signed.content).skip_while(|field| field.tag == VERSION);
        // Skips serial number, signature algorithm, issuer and validity.
        let (name, key) = (fields.nth(4)?.whole, fields.next()?.whole);
        let extensions = fields.find(|field| field.tag == EXTENSIONS);
        let extensions =
            extensions.and_then(|all| elements(all.content).next()).map_or(&[][..], |all| all.content);
        let extension = |id: &[u8]| {
            let extension =
                elements(extensions).find(|one| elements(one.content).any(|part| part.content == id))?;
            elements(elements(extension.content).last()?.content).next()
        };
        let is_authority = extension(BASIC_CONSTRAINTS)
            .and_then(|constraints| elements(constraints.content).next())
            .is_some_and(|flag| flag.tag == BOOLEAN && flag.content != [0]);
        let key_identifier = extension(SUBJECT_KEY_IDENTIFIER).map(|identifier| identifier.content);
        Some(Self { name, key, key_identifier, is_authority })
    }
}
