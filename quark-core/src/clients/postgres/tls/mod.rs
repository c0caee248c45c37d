//! TLS connections to PostgreSQL servers, with libpq's options.
//!
//! `verifier` decides whether a server is trusted. `x509` reads certificates, and restates those that webpki would not read.

#[cfg(test)]
mod tests;
mod verifier;
mod x509;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{AlertDescription, ClientConfig, Error, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use self::verifier::{Authorities, Verifier};
use self::x509::{Certificate, RevocationList};
use crate::clients::option_files::{certificates, read};
use crate::clients::system_authorities;
use crate::tls::certificate_requirements::SUPPORTED_KEYS;
use crate::tls::pem;

const ALPN: &[u8] = b"postgresql";

/// Whose certificates are accepted.
pub(crate) enum Trust {
    Anybody,
    System,
    File(PathBuf),
}

/// What a URL demands of TLS.
pub(crate) struct PostgresTlsOptions {
    pub(crate) trust: Trust,
    pub(crate) checks_name: bool,
    /// A file with revocation lists.
    pub(crate) revocations: Option<PathBuf>,
    /// A folder with more of them, under the names that `openssl rehash` gives.
    pub(crate) revocation_folder: Option<PathBuf>,
    /// A certificate with its key.
    pub(crate) own: Option<(PathBuf, PathBuf)>,
    /// The server must ask for that certificate.
    pub(crate) must_present: bool,
    pub(crate) has_tls12: bool,
    pub(crate) has_tls13: bool,
    pub(crate) sends_name: bool,
    /// The handshake begins the connection, so only it can show that the server is a PostgreSQL.
    pub(crate) is_direct: bool,
}

/// The configuration of one handshake.
#[derive(Clone)]
pub(crate) struct PostgresTls {
    config: ClientConfig,
    name: ServerName<'static>,
    /// Set if the server must ask for it.
    demanded: Option<Arc<OwnCertificate>>,
    is_direct: bool,
}

impl PostgresTls {
    /// Reads the files. Errors name the option and the file but never quote the file.
    pub(crate) fn new(options: &PostgresTlsOptions, host: &str) -> Result<Self, String> {
        let trusted = match &options.trust {
            Trust::Anybody => None,
            Trust::System => Some(system_authorities::load()),
            Trust::File(path) => Some(certificates("sslrootcert", path)?),
        };
        let authorities = match trusted {
            Some(trusted) => Some(Authorities::new(trusted, revocation_lists(options)?)),
            None => None,
        };
        let provider = crate::tls::provider();
        let own = options.own.as_ref().map(|(chain, key)| OwnCertificate::read(chain, key, &provider));
        let own = own.transpose()?.map(Arc::new);
        let checked_host = options.checks_name.then_some(host);
        let verifier = Verifier::new(authorities, checked_host, provider.signature_verification_algorithms);
        let versions = [options.has_tls13.then_some(&TLS13), options.has_tls12.then_some(&TLS12)];
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions.into_iter().flatten().collect::<Vec<_>>())
            .map_err(|error| error.to_string())?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match &own {
            None => config.with_no_client_auth(),
            Some(own) => config.with_client_cert_resolver(own.clone()),
        };
        config.alpn_protocols = vec![ALPN.to_vec()];
        config.enable_sni = options.sends_name;
        // rustls only sends the name. In place of one that is none in DNS it gets an address, which it does not send.
        let name = ServerName::try_from(host.to_owned()).unwrap_or(std::net::Ipv4Addr::UNSPECIFIED.into());
        Ok(Self {
            config,
            name,
            demanded: own.filter(|_| options.must_present),
            is_direct: options.is_direct,
        })
    }

    pub(crate) fn is_direct(&self) -> bool {
        self.is_direct
    }

    /// Returns the stream, and the hash of the server's certificate to which a login is bound (RFC 5929).
    pub(crate) async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        self,
        stream: S,
    ) -> io::Result<(TlsStream<S>, Option<Vec<u8>>)> {
        let stream = TlsConnector::from(Arc::new(self.config)).connect(self.name, stream).await?;
        let refused = |problem: &str| Err(io::Error::other(Error::General(problem.to_owned())));
        let session = stream.get_ref().1;
        if self.is_direct && session.alpn_protocol() != Some(ALPN) {
            return refused(
                "the server does not confirm PostgreSQL's protocol, as sslnegotiation=direct demands",
            );
        }
        if self.demanded.is_some_and(|own| !own.was_presented.load(Ordering::Relaxed)) {
            return refused("the server does not ask for a certificate, as sslcertmode=require demands");
        }
        let hash = session.peer_certificates().and_then(|chain| Certificate::of(chain.first()?)?.hash());
        Ok((stream, hash))
    }
}

fn revocation_lists(options: &PostgresTlsOptions) -> Result<Vec<RevocationList>, String> {
    let mut files: Vec<_> = options.revocations.iter().map(|file| ("sslcrl", file.clone())).collect();
    if let Some(folder) = &options.revocation_folder {
        let failed = |problem: &str| format!("sslcrldir={}: {problem}", folder.display());
        let is_list = |file: &PathBuf| {
            let number = file.extension().and_then(|extension| extension.to_str()?.strip_prefix('r'));
            number.is_some_and(|number| number.parse::<u32>().is_ok())
        };
        let entries = std::fs::read_dir(folder).map_err(|error| failed(&error.to_string()))?;
        files.extend(
            entries.flatten().map(|entry| entry.path()).filter(is_list).map(|file| ("sslcrldir", file)),
        );
        if files.is_empty() {
            return Err(failed("has no revocation list with a name that `openssl rehash` gives"));
        }
    }
    let parse = |path: &Path, file: &[u8]| -> Result<Vec<_>, String> {
        pem::revocation_lists(path, file)?.iter().map(|list| RevocationList::of(list)).collect()
    };
    let mut lists = Vec::new();
    for (option, file) in files {
        lists.extend(read(option, &file, parse)?);
    }
    Ok(lists)
}

/// The client's certificate. rustls' own holder would refuse one of X.509 version 1.
#[derive(Debug)]
struct OwnCertificate {
    certified: Arc<CertifiedKey>,
    was_presented: AtomicBool,
}

impl OwnCertificate {
    fn read(chain_file: &Path, key_file: &Path, provider: &CryptoProvider) -> Result<Self, String> {
        let chain = certificates("sslcert", chain_file)?;
        let key = provider.key_provider.load_private_key(read("sslkey", key_file, pem::private_key)?);
        let key = key.map_err(|_| format!("sslkey={}: must be {SUPPORTED_KEYS}", key_file.display()))?;
        let certified_key = chain.first().and_then(|first| Certificate::of(first)).map(|first| first.key());
        if key.public_key().as_deref() != certified_key {
            return Err(format!(
                "sslkey={} is not the key of sslcert={}",
                key_file.display(),
                chain_file.display()
            ));
        }
        Ok(Self { certified: Arc::new(CertifiedKey::new(chain, key)), was_presented: AtomicBool::new(false) })
    }
}

impl ResolvesClientCert for OwnCertificate {
    fn resolve(&self, _: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.was_presented.store(self.certified.key.choose_scheme(schemes).is_some(), Ordering::Relaxed);
        Some(self.certified.clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Explains why a connection has failed, if TLS is the reason.
pub(crate) fn postgres_tls_problem(error: &io::Error) -> Option<String> {
    use AlertDescription as Alert;
    Some(match error.get_ref()?.downcast_ref()? {
        Error::General(problem) => problem.clone(),
        Error::AlertReceived(Alert::ProtocolVersion) => {
            "the server has no version of TLS that is allowed here: 1.2 or \
             1.3, within ssl_min_protocol_version and ssl_max_protocol_version"
                .to_owned()
        }
        error @ (Error::AlertReceived(Alert::HandshakeFailure) | Error::PeerIncompatible(_)) => format!(
            "the server and Quark have no way to encrypt in common ({error}); Quark has TLS 1.2 and 1.3 with ECDHE on \
             X25519, P-256 or P-384, with AES-GCM or ChaCha20, and with keys of {SUPPORTED_KEYS}"
        ),
        Error::AlertReceived(Alert::UnknownCA) => {
            "the server does not trust the authority of sslcert".to_owned()
        }
        Error::AlertReceived(Alert::CertificateExpired) => {
            "the server says that sslcert has expired".to_owned()
        }
        Error::AlertReceived(Alert::CertificateRevoked) => {
            "the server says that sslcert is revoked".to_owned()
        }
        other => other.to_string(),
    })
}

/// Passes bytes to all that reads the certificates of servers, and revocation lists.
#[cfg(any(test, quark_fuzzing))]
pub(crate) fn read_any_certificate(bytes: &[u8]) {
    let _ = RevocationList::of(bytes);
    if let Some(certificate) = Certificate::of(bytes) {
        let _ = (certificate.hash(), certificate.may_issue(0), certificate.check_name("db.test"));
        let _ = certificate.restated(Some("db.test"));
    }
}
