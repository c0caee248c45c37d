//! The authorities that the system trusts. `SSL_CERT_FILE` and `SSL_CERT_DIR` name others, as for OpenSSL.
//!
//! On macOS they come from the system's file instead of the keychain, whose framework ends a forked child that uses it.

use rustls::pki_types::CertificateDer;

/// Returns all certificates that can be read.
#[cfg(not(target_os = "macos"))]
pub(super) fn load() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// Returns all certificates that can be read.
#[cfg(target_os = "macos")]
pub(super) fn load() -> Vec<CertificateDer<'static>> {
    use std::env::var_os;
    files::load(var_os("SSL_CERT_FILE"), var_os("SSL_CERT_DIR"), "/etc/ssl/cert.pem".as_ref())
}

#[cfg(any(target_os = "macos", test))]
mod files {
    use std::ffi::OsString;
    use std::path::{Path, PathBuf};

    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject as _;

    /// Reads `file` and the files in `folders`, or `default` if neither is given.
    pub(super) fn load(
        file: Option<OsString>,
        folders: Option<OsString>,
        default: &Path,
    ) -> Vec<CertificateDer<'static>> {
        let folders = folders.filter(|folders| !folders.is_empty());
        let file = file.map(PathBuf::from).or_else(|| folders.is_none().then(|| default.to_owned()));
        let entries = folders.iter().flat_map(std::env::split_paths).flat_map(std::fs::read_dir).flatten();
        let paths = file.into_iter().chain(entries.flatten().map(|entry| entry.path()));
        let texts = paths.filter(|path| path.is_file()).flat_map(std::fs::read);
        texts.flat_map(|text| CertificateDer::pem_slice_iter(&text).flatten().collect::<Vec<_>>()).collect()
    }

    #[test]
    fn the_variables_replace_the_systems_file() {
        let pem =
            |base64| format!("text\n-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n");
        let (folder, other) = (quark_testbed::Folder::new(), quark_testbed::Folder::new());
        let default = folder.file("default.pem", &(pem("AQ==") + &pem("no base64!") + &pem("Ag==")));
        let given = folder.file("given.pem", &pem("Aw=="));
        other.file("one.pem", &pem("BA=="));
        std::fs::create_dir(other.path().join("inner")).unwrap();
        let loaded = |file: Option<&Path>, folders: Option<&Path>| -> Vec<u8> {
            let found = load(file.map(Into::into), folders.map(Into::into), &default);
            found.iter().map(|certificate| certificate[0]).collect()
        };
        assert_eq!(loaded(None, None), [1, 2]);
        assert_eq!(loaded(None, Some("".as_ref())), [1, 2]);
        assert_eq!(loaded(Some(&given), None), [3]);
        assert_eq!(loaded(None, Some(other.path())), [4]);
        assert_eq!(loaded(Some(&given), Some(other.path())), [3, 4]);
        assert!(loaded(Some("/nowhere".as_ref()), None).is_empty());
    }
}
