//! What a URL and the files in `~/.postgresql` demand of TLS.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::clients::PostgresUrl;
use crate::clients::postgres::tls::{PostgresTlsOptions, Trust};

/// # Errors
/// A message if options contradict each other.
pub(super) fn of(
    url: &PostgresUrl,
    home: Option<&Path>,
    warn: impl Fn(String),
) -> Result<PostgresTlsOptions, String> {
    let is = |option, value| url.get(option) == Some(value);
    let mode = url.get("sslmode").unwrap_or_default();
    let given = |option| url.get(option).filter(|_| mode != "disable").map(PathBuf::from);
    let usual = |name: &str| {
        home.map(|home| home.join(".postgresql").join(name))
            .filter(|file| mode != "disable" && file.is_file())
    };

    let trust = match (given("sslrootcert").or_else(|| usual("root.crt")), mode) {
        (Some(file), _) if file != Path::new("system") => Trust::File(file),
        (_, "verify-full") => Trust::System,
        (Some(_), _) => return Err("sslrootcert=system needs sslmode=verify-full".to_owned()),
        (None, "verify-ca") => {
            return Err("sslmode=verify-ca needs sslrootcert=, a file with the authorities".to_owned());
        }
        (None, _) => Trust::Anybody,
    };
    let (mut revocations, revocation_folder) = (given("sslcrl"), given("sslcrldir"));
    match (&trust, revocations.as_ref().or(revocation_folder.as_ref())) {
        (Trust::File(_), None) => revocations = usual("root.crl"),
        (Trust::Anybody, Some(lists)) => {
            warn(format!("the revocation lists in {} have no effect without sslrootcert=", lists.display()));
        }
        _ => {}
    }

    let certificate =
        given("sslcert").or_else(|| usual("postgresql.crt")).filter(|_| !is("sslcertmode", "disable"));
    let own = match (certificate, given("sslkey").or_else(|| usual("postgresql.key"))) {
        (Some(_), None) => return Err("sslcert= needs sslkey=".to_owned()),
        (certificate, key) => certificate.zip(key),
    };
    let must_present = is("sslcertmode", "require");
    if must_present && own.is_none() {
        return Err("sslcertmode=require needs TLS, and sslcert=".to_owned());
    }
    if let Some((_, key)) = own.as_ref().filter(|(_, key)| is_exposed(key)) {
        warn(format!(
            "others have access to the key {}, so psql refuses it; `chmod 600` mends that",
            key.display()
        ));
    }

    let has_tls12 = !is("ssl_min_protocol_version", "TLSv1.3");
    let has_tls13 = !is("ssl_max_protocol_version", "TLSv1.2");
    if !has_tls12 && !has_tls13 {
        return Err("ssl_min_protocol_version=TLSv1.3 is above ssl_max_protocol_version=TLSv1.2".to_owned());
    }
    let is_direct = is("sslnegotiation", "direct");
    if is_direct && matches!(mode, "allow" | "prefer") {
        return Err(format!("sslnegotiation=direct needs sslmode=require or more, not {mode}"));
    }
    Ok(PostgresTlsOptions {
        trust,
        checks_name: mode == "verify-full",
        revocations,
        revocation_folder,
        own,
        must_present,
        has_tls12,
        has_tls13,
        sends_name: !is("sslsni", "0"),
        is_direct,
    })
}

/// The group may read a key that belongs to root.
fn is_exposed(key: &Path) -> bool {
    key.metadata().is_ok_and(|key| key.mode() & if key.uid() == 0 { 0o037 } else { 0o077 } != 0)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::os::unix::fs::PermissionsExt as _;

    use quark_testbed::Folder;

    use super::*;

    /// Also returns the warnings.
    fn options(url: &str, home: Option<&Path>) -> (Result<PostgresTlsOptions, String>, String) {
        let url = PostgresUrl::new("storage", url).unwrap().with_defaults(|_| None, None).unwrap();
        let warnings = RefCell::new(String::new());
        (of(&url, home, |warning| warnings.borrow_mut().push_str(&warning)), warnings.take())
    }

    #[test]
    fn the_files_in_the_home_count_unless_the_url_says_otherwise() {
        let home = Folder::new();
        std::fs::create_dir(home.path().join(".postgresql")).unwrap();
        let [root, list, certificate, key] = ["root.crt", "root.crl", "postgresql.crt", "postgresql.key"]
            .map(|name| home.file(&format!(".postgresql/{name}"), ""));
        let with = |url| options(url, Some(home.path()));
        for (mode, is_warned) in [(0o644, true), (0o600, false)] {
            std::fs::set_permissions(&key, std::fs::Permissions::from_mode(mode)).unwrap();
            assert_eq!(with("host=h").1.contains("others have access to the key"), is_warned);
        }
        let usual = with("host=h").0.unwrap();
        assert!(matches!(usual.trust, Trust::File(file) if file == root));
        assert_eq!((usual.revocations, usual.own), (Some(list), Some((certificate, key))));
        let other = with("sslcrldir=/lists sslcertmode=disable").0.unwrap();
        assert_eq!((other.revocations, other.own), (None, None));
    }

    #[test]
    fn options_that_cannot_take_effect_are_named() {
        assert!(options("sslcrl=/list", None).1.contains("/list have no effect"));
        for (url, said) in [
            ("sslmode=verify-ca", "needs sslrootcert="),
            ("sslrootcert=system sslmode=require", "needs sslmode=verify-full"),
            ("sslcertmode=require", "needs TLS, and sslcert="),
            ("sslnegotiation=direct", "needs sslmode=require"),
            ("ssl_min_protocol_version=TLSv1.3 ssl_max_protocol_version=TLSv1.2", "is above"),
        ] {
            assert!(options(url, None).0.err().unwrap().contains(said), "{url}");
        }
    }
}
