//! The fuzz target for certificate and key files.

use std::path::Path;

use super::certificate_fields::Subject;
use super::pem;

/// Parses the bytes as a certificate file and as a key file. Errors must be short and must not quote a secret that is
/// inserted into the file.
pub(crate) fn pem_file(bytes: &[u8]) {
    const SECRET: &str = "s3cReT";
    let path = Path::new("file");
    let _ = Subject::of(bytes).and_then(|subject| subject.unusable_key(4096));
    #[cfg(feature = "postgres")]
    crate::clients::postgres::read_any_certificate(bytes);
    let middle = bytes.len() / 2;
    for file in [bytes.to_vec(), [&bytes[..middle], SECRET.as_bytes(), &bytes[middle..]].concat()] {
        let problems = [pem::certificates(path, &file).err(), pem::private_key(path, &file).err()];
        for problem in problems.into_iter().flatten() {
            assert!(problem.len() <= 512 && !problem.contains(SECRET), "{problem}");
        }
    }
}
