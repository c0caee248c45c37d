//! A folder with an authority and the certificates that it has issued: `ca.pem` and `ca.key`, and
//! `<name>.pem` and `<name>.key` for each silo and client. `<name>` is the silo's id or the client's name,
//! percent-encoded as in the certificate's URI.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use quark_core::Identity;
use quark_core::pem::{self, Certificate};
use rcgen::KeyPair;
use time::Duration;

use crate::authority::{encoded, key_pair, own};
use crate::{Authority, Issued};

const NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A folder with an authority and its certificates.
pub struct Folder(PathBuf);

impl Folder {
    /// The folder at this path, which need not exist yet.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// The file with the certificates of the trusted authorities.
    #[must_use]
    pub fn authority(&self) -> PathBuf {
        self.0.join("ca.pem")
    }

    fn authority_key(&self) -> PathBuf {
        self.0.join("ca.key")
    }

    /// The certificate and key files of a silo or client.
    #[must_use]
    pub fn files(&self, identity: &Identity) -> (PathBuf, PathBuf) {
        let name = match identity {
            Identity::Silo { id, .. } => id.as_str(),
            Identity::Client { name, .. } => name.as_str(),
        };
        let name = utf8_percent_encode(name, NAME);
        (self.0.join(format!("{name}.pem")), self.0.join(format!("{name}.key")))
    }

    /// Creates the authority.
    ///
    /// # Errors
    /// If an authority already exists, or the files cannot be written.
    pub fn create(&self, valid: Duration) -> Result<(), String> {
        if self.authority_key().exists() {
            return Err(format!("{} exists; rotate replaces it", self.authority_key().display()));
        }
        if self.authority().exists() {
            return Err(format!(
                "{} exists; rotate adds an authority to those in it",
                self.authority().display()
            ));
        }
        fs::create_dir_all(&self.0).map_err(|error| about(&self.0, &error))?;
        let (_, issued) = Authority::new(valid)?;
        self.write((self.authority(), self.authority_key()), &issued)
    }

    /// Creates a new authority and trusts it in addition to the earlier ones. Silos and clients that still
    /// have the old `ca.pem` continue to trust the certificates issued so far. Returns the number of trusted
    /// authorities.
    ///
    /// # Errors
    /// If there is no authority, or the files cannot be written.
    pub fn rotate(&self, valid: Duration) -> Result<usize, String> {
        let old = self.trusted()?;
        let (_, mut issued) = Authority::new(valid)?;
        issued.certificate.extend(old.iter().map(|old| encoded(&old.der)));
        self.write((self.authority(), self.authority_key()), &issued)?;
        Ok(old.len() + 1)
    }

    /// Trusts only the newest authority: the one whose key is in the folder or, without a key, the first in
    /// `ca.pem`. Returns the number of removed authorities.
    ///
    /// # Errors
    /// If there is no authority, or the file cannot be written.
    pub fn retire(&self) -> Result<usize, String> {
        let all = self.trusted()?;
        let newest = match self.authority_key().exists() {
            true => own(&all, &self.key()?).ok_or_else(|| self.no_pair())?.0,
            false => &all[0],
        };
        replace(&self.authority(), &encoded(&newest.der), false)?;
        Ok(all.len() - 1)
    }

    /// Issues a certificate. Replaces an existing one.
    ///
    /// # Errors
    /// If there is no authority, or the files cannot be written.
    pub fn issue(&self, identity: &Identity, valid: Duration) -> Result<(PathBuf, PathBuf), String> {
        let (certificate, key) = self.files(identity);
        if certificate == self.authority() {
            return Err("ca: a silo or client of this name would overwrite the authority's files".to_owned());
        }
        self.write((certificate.clone(), key.clone()), &self.signing()?.issue(identity, valid)?)?;
        Ok((certificate, key))
    }

    /// The authority whose key is in the folder.
    fn signing(&self) -> Result<Authority, String> {
        let key = self.key()?;
        if !self.authority().exists() {
            return Ok(Authority::made_here(key));
        }
        let trusted = self.trusted()?;
        let (certificate, subject) = own(&trusted, &key).ok_or_else(|| self.no_pair())?;
        if !subject.is_authority {
            let problem = "has the key of ca.key but no CA flag, so peers would reject what it signs";
            return Err(format!("{}: {} {problem}", self.authority().display(), certificate.place));
        }
        Ok(Authority::of(key, &subject))
    }

    fn key(&self) -> Result<KeyPair, String> {
        let path = self.authority_key();
        key_pair(&path, &read(&path)?).map_err(|problem| format!("{}: {problem}", path.display()))
    }

    fn trusted(&self) -> Result<Vec<Certificate>, String> {
        let path = self.authority();
        pem::certificates(&path, &read(&path)?).map_err(|problem| format!("{}: {problem}", path.display()))
    }

    fn no_pair(&self) -> String {
        let (key, trusted) = (self.authority_key(), self.authority());
        format!("{}: is the key of no authority in {}", key.display(), trusted.display())
    }

    fn write(&self, (certificate, key): (PathBuf, PathBuf), issued: &Issued) -> Result<(), String> {
        // The certificate is written first. A rotated `ca.pem` contains the old authority too, so if the new key
        // cannot be written, the old key still has its certificate.
        replace(&certificate, &issued.certificate, false)?;
        replace(&key, &issued.key, true)
    }
}

fn about(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}", path.display())
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    fs::read(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            format!("{}: does not exist; create an authority first", path.display())
        }
        _ => about(path, &error),
    })
}

/// Replaces a file atomically. Readers see either the old or the new content.
fn replace(path: &Path, text: &str, is_secret: bool) -> Result<(), String> {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.new", std::process::id()));
    let new = path.with_file_name(name);
    let written = (|| {
        let mut options = fs::OpenOptions::new();
        options.write(true).create_new(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, if is_secret { 0o600 } else { 0o644 });
        let mut file = options.open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)
    })();
    written.map_err(|error| {
        let _ = fs::remove_file(&new);
        about(path, &error)
    })
}
