//! Reads the PEM files that the options of a URL name. Errors name the option and the file, but never quote the file.

use std::path::Path;

use rustls::pki_types::CertificateDer;

use crate::tls::pem;

pub(super) fn certificates(option: &str, path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let read = read(option, path, pem::certificates)?;
    Ok(read.into_iter().map(|certificate| certificate.der).collect())
}

pub(super) fn read<T>(
    option: &str,
    path: &Path,
    parse: fn(&Path, &[u8]) -> Result<T, String>,
) -> Result<T, String> {
    let file = std::fs::read(path).map_err(|error| error.to_string());
    file.and_then(|file| parse(path, &file))
        .map_err(|problem| format!("{option}={}: {problem}", path.display()))
}
