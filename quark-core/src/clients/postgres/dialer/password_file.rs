//! libpq's password file, with lines `host:port:database:user:password`. It is read as bytes, in whatever encoding.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::clients::url::postgres::Server;

/// Returns `None` if there is no such file.
///
/// # Errors
/// Why the file is ignored, as the end of a sentence.
pub(super) fn read(path: &Path) -> Result<Option<Vec<u8>>, String> {
    let read = match std::fs::metadata(path) {
        // A service often has a home that it cannot enter.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            return Ok(None);
        }
        Ok(file) if !file.is_file() => return Err("is ignored, because it is no plain file".to_owned()),
        _ => std::fs::read(path),
    };
    read.map(Some).map_err(|error| format!("cannot be read: {error}"))
}

pub(super) fn is_exposed(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.mode() & 0o077 != 0)
}

/// A socket has the name `localhost` in libpq's default folder, and otherwise that of its folder. The default depends on how libpq
/// was built, so both names are tried, the likelier one first.
pub(super) fn find(file: &[u8], server: &Server, database: &str, user: &str) -> Option<Vec<u8>> {
    let hosts: &[&str] = match server.is_socket() {
        true if server.is_default_socket() => &["localhost", &server.host],
        true => &[&server.host, "localhost"],
        false => &[&server.host],
    };
    let port = server.port.to_string();
    let lines = || file.split(|byte| *byte == b'\n').filter(|line| !line.starts_with(b"#"));
    let found = hosts
        .iter()
        .find_map(|host| lines().find_map(|line| password_in(line, [host, &port, database, user])));
    found.filter(|password| !password.is_empty())
}

fn password_in(line: &[u8], wanted: [&str; 4]) -> Option<Vec<u8>> {
    let mut rest = line.strip_suffix(b"\r").unwrap_or(line);
    for wanted in wanted {
        rest = match rest.strip_prefix(b"*:") {
            Some(rest) => rest,
            None => after(rest, wanted.as_bytes())?,
        };
    }
    let (mut password, mut bytes) = (Vec::new(), rest.iter().copied());
    while let Some(byte) = bytes.next().filter(|byte| *byte != b':') {
        password.push(if byte == b'\\' { bytes.next().unwrap_or(byte) } else { byte });
    }
    Some(password)
}

/// Returns what follows the first field, if that is `wanted`. Its own colons, as in an IPv6 address, need no backslash.
fn after<'a>(mut line: &'a [u8], wanted: &[u8]) -> Option<&'a [u8]> {
    for byte in wanted {
        line = line.strip_prefix(b"\\").unwrap_or(line).strip_prefix(&[*byte])?;
    }
    line.strip_prefix(b":")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_line_counts() {
        let file = b"# f\xFCr db:1:shop:ann:no\ndb:1:shop\ndb:2:*:*:other\n\\*:1:*:*:star\ndb:1:shop:ann:a\\:b\\\\c\xFC:more\n\
                     localhost:1:*:*:local\r\n/run/a:1:*:*:folder\n\\:\\:1:1:*:*:six\ndb:*:*:*:last";
        for (host, user, password) in [
            ("db", "ann", Some(&b"a:b\\c\xFC"[..])),
            ("db", "bob", Some(b"last")),
            ("::1", "ann", Some(b"six")),
            ("/run/a", "ann", Some(b"folder")),
            ("/tmp", "ann", Some(b"local")),
            ("elsewhere", "ann", None),
        ] {
            let server = Server { host: host.to_owned(), address: None, port: 1 };
            assert_eq!(find(file, &server, "shop", user).as_deref(), password, "{host} {user}");
        }
    }
}
