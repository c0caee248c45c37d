//! A tolerant PEM parser for files as found in practice: any line ends or none, indented, in UTF-16, or concatenated
//! without a line break.
//!
//! The files may contain secrets, so errors never quote their content.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

pub use super::certificate_fields::Subject;
use super::certificate_fields::{INTEGER, OID, SEQUENCE, elements};

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// A certificate and its location in the file.
pub struct Certificate {
    /// The certificate in DER.
    pub der: CertificateDer<'static>,
    /// Its number and line, for messages.
    pub place: String,
}

/// Parses all certificates of a file. `path` is used for the commands suggested in errors.
///
/// # Errors
/// The problem and its location, if any certificate is damaged or if there is none.
pub fn certificates(path: &Path, file: &[u8]) -> Result<Vec<Certificate>, String> {
    let text = text(file);
    let (mut found, mut other) = (Vec::new(), None);
    for block in PemBlocks::of(&text) {
        let block = block?;
        let place = format!("certificate {} (line {})", found.len() + 1, block.line);
        match block.label {
            "CERTIFICATE" | "X509 CERTIFICATE" => {
                let der = block.der().ok_or_else(|| format!("{place} is damaged"))?.into();
                found.push(Certificate { der, place });
            }
            "TRUSTED CERTIFICATE" => {
                return Err(format!("{place} is in OpenSSL's own format; `openssl x509` converts it"));
            }
            "PKCS7" | "CMS" => {
                let command = converts(path, "openssl pkcs7 -print_certs");
                return Err(format!("line {} begins a PKCS #7 container; {command}", block.line));
            }
            label if label.ends_with("PRIVATE KEY") => other = Some("a private key"),
            "CERTIFICATE REQUEST" => other = Some("the request for one, which an authority has to sign"),
            _ => {}
        }
    }
    if found.is_empty() { Err(not_found("certificate", path, file, other)) } else { Ok(found) }
}

/// Parses all revocation lists of a file, to DER.
#[cfg(feature = "postgres")]
pub(crate) fn revocation_lists(_: &Path, file: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let (text, mut found) = (text(file), Vec::new());
    for block in PemBlocks::of(&text) {
        let block = block?;
        if block.label == "X509 CRL" {
            found.push(block.der().ok_or_else(|| format!("the list in line {} is damaged", block.line))?);
        }
    }
    match found.is_empty() {
        true => Err(format!(
            "holds no revocation list: it must be PEM, which begins with {BEGIN}X509 CRL{DASHES}"
        )),
        false => Ok(found),
    }
}

/// Parses the first private key of a file.
///
/// # Errors
/// The problem, with a command that converts the file if there is one.
pub fn private_key(path: &Path, file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    let text = text(file);
    let (mut problem, mut other) = (None, None);
    for block in PemBlocks::of(&text) {
        let block = block?;
        let make: fn(Vec<u8>) -> PrivateKeyDer<'static> = match block.label {
            _ if block.is_encrypted() => {
                let command = converts(path, "openssl pkey");
                problem =
                    Some(format!("the private key is encrypted, which Quark does not support; {command}"));
                continue;
            }
            "PRIVATE KEY" => |der| PrivateKeyDer::Pkcs8(der.into()),
            "EC PRIVATE KEY" => |der| PrivateKeyDer::Sec1(der.into()),
            "RSA PRIVATE KEY" => |der| PrivateKeyDer::Pkcs1(der.into()),
            "OPENSSH PRIVATE KEY" => {
                let command = format!("`ssh-keygen -p -m PKCS8 -f {path:?}` converts it in place");
                problem = Some(format!("the private key is in the format of OpenSSH; {command}"));
                continue;
            }
            "CERTIFICATE" => {
                other = Some("a certificate");
                continue;
            }
            _ => continue,
        };
        return block
            .der()
            .map(make)
            .ok_or_else(|| format!("the private key in line {} is damaged", block.line));
    }
    Err(problem.unwrap_or_else(|| not_found("private key", path, file, other)))
}

/// Returns true if `text` is the content of a PEM or DER file instead of a path.
pub(crate) fn is_content(text: &str) -> bool {
    // Ignores the space after BEGIN, because a URL may encode it as a plus sign.
    text.contains(BEGIN.trim_end())
        || decoded(text).is_some_and(|bytes| bytes.starts_with(BEGIN.as_bytes()) || is_one_element(&bytes))
}

fn decoded(base64: &str) -> Option<Vec<u8>> {
    STANDARD.decode(base64.split_whitespace().collect::<String>()).ok()
}

fn is_one_element(der: &[u8]) -> bool {
    elements(der).next().is_some_and(|first| first.tag == SEQUENCE && first.whole.len() == der.len())
}

/// Normalizes the text of a file. Removes NULs, which makes UTF-16 readable, turns a literal `\n` into a line break and
/// removes other backslashes; PEM contains neither character. Lines that start with `#` are emptied, so that
/// commented-out certificates are ignored.
fn text(file: &[u8]) -> String {
    let bytes: Vec<_> = file.iter().copied().filter(|byte| *byte != 0).collect();
    let text = String::from_utf8_lossy(&bytes).replace("\\r", "").replace("\\n", "\n").replace('\\', "");
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let lines = text.split('\n').map(|line| if line.trim_start().starts_with('#') { "" } else { line });
    lines.collect::<Vec<_>>().join("\n")
}

/// The block between a BEGIN and its END.
struct PemBlock<'a> {
    label: &'a str,
    body: &'a str,
    line: usize,
}

impl PemBlock<'_> {
    fn der(&self) -> Option<Vec<u8>> {
        decoded(self.body).filter(|der| is_one_element(der))
    }

    fn is_encrypted(&self) -> bool {
        self.label == "ENCRYPTED PRIVATE KEY" || self.body.contains("Proc-Type:")
    }
}

/// Iterates over the blocks of a text, which may begin anywhere in a line. Ends after the first error.
struct PemBlocks<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> PemBlocks<'a> {
    fn of(text: &'a str) -> Self {
        Self { text, at: 0 }
    }
}

impl<'a> Iterator for PemBlocks<'a> {
    type Item = Result<PemBlock<'a>, String>;

    fn next(&mut self) -> Option<Self::Item> {
        let (text, begun) = (self.text, self.at);
        let rest = &text[begun..];
        let (between, rest) = rest.split_at(rest.find(BEGIN).unwrap_or(rest.len()));
        // Detects damaged markers: a cut-off certificate, or dashes replaced by a text editor.
        let stray = ["BEGIN CERTIFICATE", "END CERTIFICATE"].iter().find_map(|mark| between.find(mark));
        let line = text[..begun + stray.unwrap_or(between.len())].matches('\n').count() + 1;
        self.at = text.len();
        if stray.is_some() {
            return Some(Err(format!("the BEGIN or END of a certificate in line {line} is damaged")));
        }
        let block = (|| {
            let (label, rest) = rest.strip_prefix(BEGIN)?.split_once(DASHES)?;
            let (body, rest) = rest.split_once(END)?;
            let rest = rest.strip_prefix(label)?.strip_prefix(DASHES)?;
            (!body.contains(BEGIN)).then_some((PemBlock { label, body, line }, rest))
        })();
        match block {
            Some((block, rest)) => {
                self.at = text.len() - rest.len();
                Some(Ok(block))
            }
            None if rest.is_empty() => None,
            None => Some(Err(format!(
                "the block that begins in line {line} has no end: a part of the file is missing"
            ))),
        }
    }
}

/// Explains why the file does not contain `wanted`.
fn not_found(wanted: &str, path: &Path, file: &[u8], other: Option<&str>) -> String {
    let of_pem =
        || decoded(&String::from_utf8_lossy(file)).is_some_and(|inner| inner.starts_with(BEGIN.as_bytes()));
    let found = match (other, binary(file)) {
        (Some(other), _) => format!(", but {other}"),
        (_, Some((form, command))) => format!(", but {form}; {}", converts(path, command)),
        _ if file.trim_ascii().is_empty() => ": the file is empty".to_owned(),
        _ if of_pem() => format!(", but the base64 of a PEM file; `base64 -d {path:?}` prints that"),
        _ => format!(": it must be PEM, which begins with {BEGIN}…{DASHES}"),
    };
    format!("holds no {wanted}{found}")
}

/// Identifies a binary file by its structure. Returns its kind and the command that reads it.
fn binary(file: &[u8]) -> Option<(&'static str, &'static str)> {
    let whole = elements(file).next().filter(|_| is_one_element(file))?;
    let first = elements(whole.content).next()?;
    let inner = elements(first.content).next().map(|inner| inner.tag);
    Some(match (first.tag, first.content, inner) {
        (INTEGER, [3], _) => ("a PKCS #12 container", "openssl pkcs12 -nodes"),
        (INTEGER, ..) => ("a private key in DER", "openssl pkey -inform der"),
        (OID, ..) => ("a PKCS #7 container in DER", "openssl pkcs7 -inform der -print_certs"),
        (SEQUENCE, _, Some(OID)) => ("an encrypted private key in DER", "openssl pkey -inform der"),
        (SEQUENCE, ..) => ("a certificate in DER", "openssl x509 -inform der"),
        _ => return None,
    })
}

/// Returns the advice to convert the file to PEM with `command`.
#[must_use]
pub fn converts(path: &Path, command: &str) -> String {
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    format!("`{command} -in {path:?} -out {new:?}` converts it")
}
