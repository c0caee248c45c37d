//! Loads and validates the certificate files, builds the TLS configurations, and reloads them when the files change.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::certificate_fields::Subject;
use super::certificate_requirements::{SUPPORTED_KEYS, authority_defect, own_certificate_defect};
use super::handshake_error::text;
use super::peer_verification::{ChainVerifier, identity_of};
use super::pem::{self, Certificate};
use super::{Identity, Tls};
use crate::telemetry::LINK;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::names::SiloId;

/// Minimum interval between two checks of the files.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// ALPN protocol ids, over TCP and over QUIC.
const HTTP2: &[u8] = b"h2";
const HTTP3: &[u8] = b"h3";
/// rustls requires a server name. It is neither checked nor sent.
pub(crate) const SERVER_NAME: &str = "silo.quark.invalid";

/// The certificates currently used by one silo or client.
pub(crate) struct Credentials {
    pub(super) config: CredentialsConfig,
    loaded: ArcSwap<LoadedCredentials>,
    last_check: Mutex<Instant>,
}

/// The certificate files, the silo or client that uses them, and its cluster.
pub(crate) struct CredentialsConfig {
    pub(crate) files: Tls,
    pub(crate) cluster: String,
    pub(crate) local: SiloId,
    pub(crate) anonymous_clients: bool,
}

/// The contents of the files, and the configurations made from them.
pub(super) struct LoadedCredentials {
    pub(super) files: Vec<Vec<u8>>,
    pub(super) client: ProtocolConfigs<ClientConfig>,
    /// `None` without a local certificate.
    pub(super) server: Option<ProtocolConfigs<ServerConfig>>,
}

/// Two copies of a configuration that differ only in their ALPN protocol.
pub(super) struct ProtocolConfigs<C> {
    pub(super) http2: Arc<C>,
    pub(super) http3: Arc<C>,
}

impl<C: Clone> ProtocolConfigs<C> {
    fn new(config: C, protocols: impl Fn(&mut C) -> &mut Vec<Vec<u8>>) -> Self {
        let with = |protocol: &[u8]| {
            let mut config = config.clone();
            *protocols(&mut config) = vec![protocol.to_vec()];
            Arc::new(config)
        };
        Self { http2: with(HTTP2), http3: with(HTTP3) }
    }
}

impl Credentials {
    /// Reads the files and checks that they match each other and this silo.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the file and the problem.
    pub(crate) fn load(config: CredentialsConfig) -> Result<Arc<Self>> {
        let loaded = ArcSwap::from_pointee(CredentialFiles::read(&config.files)?.check(&config)?);
        Ok(Arc::new(Self { config, loaded, last_check: Mutex::new(Instant::now()) }))
    }

    /// Returns the credentials in use, after checking the files if the last check is older than [`RELOAD_INTERVAL`].
    /// Invalid files change nothing.
    pub(super) async fn current(self: &Arc<Self>) -> Arc<LoadedCredentials> {
        {
            let mut last_check = self.last_check.lock().expect("no panic while locked");
            if last_check.elapsed() < RELOAD_INTERVAL {
                return self.loaded.load_full();
            }
            *last_check = Instant::now();
        }
        let this = self.clone();
        // File systems may block.
        let _ = tokio::task::spawn_blocking(move || this.reload()).await;
        self.loaded.load_full()
    }

    pub(super) fn loaded(&self) -> Arc<LoadedCredentials> {
        self.loaded.load_full()
    }

    fn reload(&self) {
        let CredentialsConfig { files, local, .. } = &self.config;
        let read = CredentialFiles::read(files);
        if let Ok(CredentialFiles(files)) = &read
            && *files == self.loaded.load().files
        {
            return;
        }
        match read.and_then(|files| files.check(&self.config)) {
            Ok(loaded) => {
                self.loaded.store(Arc::new(loaded));
                tracing::info!(target: LINK, silo = %local, "loaded new certificates");
            }
            Err(error) => {
                tracing::warn!(target: LINK, silo = %local, %error, "the changed certificates cannot be used, the old ones stay");
            }
        }
    }
}

pub(super) fn refused(problem: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unauthenticated, problem.into())
}

/// The contents of the files, in the order of [`Tls::files`].
struct CredentialFiles(Vec<Vec<u8>>);

impl CredentialFiles {
    fn read(files: &Tls) -> Result<Self> {
        let read = |(argument, path): (&str, &Path)| {
            std::fs::read(path).map_err(|error| match pem::is_content(&path.to_string_lossy()) {
                // The value may be the private key itself, so it is not quoted.
                true => Error::invalid(
                    argument,
                    format_args!("…"),
                    "is the text of a file; it must be the path of one",
                ),
                false => Error::invalid(argument, path, &error.to_string()),
            })
        };
        files.files().map(read).collect::<Result<_>>().map(Self)
    }

    /// Creates the TLS configurations after checking that the files match each other, this cluster and this silo.
    fn check(self, config: &CredentialsConfig) -> Result<LoadedCredentials> {
        let settings = &config.files;
        let provider = crate::tls::provider();
        let roots = Arc::new(self.roots(settings)?);
        let chain =
            ChainVerifier { roots: roots.clone(), algorithms: provider.signature_verification_algorithms };
        let client_verifier = client_verifier(config, roots, provider.clone())?;
        let own = match &settings.own {
            None => None,
            Some(own) => Some(self.own(config, own, &provider, (&chain, &*client_verifier))?),
        };
        let refused = |error: rustls::Error| own_certificate_error(settings, &text(&error));
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(refused)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(chain));
        let mut client = match &own {
            None => builder.with_no_client_auth(),
            Some((certificates, key)) => {
                builder.with_client_auth_cert(certificates.clone(), key.clone_key()).map_err(refused)?
            }
        };
        client.enable_sni = false;
        // Links are long-lived, and resumption would skip checking certificates that may have changed.
        client.resumption = rustls::client::Resumption::disabled();
        let server = own.map(|own| server(own, settings, client_verifier, provider)).transpose()?;
        let client = ProtocolConfigs::new(client, |client| &mut client.alpn_protocols);
        let server = server.map(|server| ProtocolConfigs::new(server, |server| &mut server.alpn_protocols));
        Ok(LoadedCredentials { files: self.0, client, server })
    }

    fn roots(&self, settings: &Tls) -> Result<RootCertStore> {
        let refused = |problem: String| authority_error(settings, &problem);
        let (mut roots, mut left_out) = (RootCertStore::empty(), Vec::new());
        for Certificate { der, place } in
            pem::certificates(&settings.authority, &self.0[0]).map_err(refused)?
        {
            let subject = Subject::of(&der).ok_or_else(|| refused(format!("{place} is damaged")))?;
            match authority_defect(&subject) {
                Some(problem) => left_out.push(format!("{place} {problem}")),
                None => roots.add(der).map_err(|error| refused(format!("{place}: {}", text(&error))))?,
            }
        }
        if roots.is_empty() {
            return Err(refused(format!("holds no authority: {}", left_out.join(", "))));
        }
        for problem in left_out {
            let file = settings.authority.display();
            tracing::warn!(target: LINK, %file, "not trusted as an authority: {problem}");
        }
        Ok(roots)
    }

    /// Returns the local certificates and key, after checking that they chain to the configured authority, which the
    /// peers use too, and that they name this silo.
    fn own(
        &self,
        config: &CredentialsConfig,
        (certificate, key): &(PathBuf, PathBuf),
        provider: &CryptoProvider,
        (silos, client_verifier): (&ChainVerifier, &dyn ClientCertVerifier),
    ) -> Result<OwnCertificate> {
        let CredentialsConfig { files: settings, cluster, local, .. } = config;
        let refused = |problem: &str| own_certificate_error(settings, problem);
        let certificates = pem::certificates(certificate, &self.0[1]).map_err(|problem| refused(&problem))?;
        let certificates: Vec<_> = certificates.into_iter().map(|certificate| certificate.der).collect();
        let (own, intermediates, now) = (&certificates[0], &certificates[1..], UnixTime::now());
        if let Some(problem) = own_certificate_defect(own) {
            return Err(refused(&problem));
        }
        // A silo accepts and makes connections, a client only makes them.
        let dialled = if local.is_client() { Ok(()) } else { silos.check(own, intermediates, now) };
        let dials = client_verifier.verify_client_cert(own, intermediates, now);
        dialled
            .and(dials.map(drop))
            .map_err(|error| refused(&text(&error).replace("the peer's certificate", "the certificate")))?;
        let identity = identity_of(own).map_err(|error| refused(error.message()))?;
        let fits = match &identity {
            Identity::Silo { id, .. } => id == local,
            Identity::Client { .. } => local.is_client(),
        };
        if !fits || identity.cluster() != cluster {
            let role = if local.is_client() { "a client".to_owned() } else { format!("silo {local}") };
            let problem = format!("the certificate is of {identity}, this is {role} of cluster {cluster}");
            return Err(refused(&problem));
        }
        let unusable = |problem: &str| Error::invalid("tls.key", key, problem);
        let private = pem::private_key(key, &self.0[2]).map_err(|problem| unusable(&problem))?;
        let signing = provider.key_provider.load_private_key(private.clone_key());
        let signing = signing
            .map_err(|_| unusable(&format!("the private key cannot be used; it must be {SUPPORTED_KEYS}")))?;
        if CertifiedKey::new(certificates.clone(), signing).keys_match().is_err() {
            return Err(refused(&format!(
                "the private key in tls.key={key:?} is not the one of this certificate"
            )));
        }
        Ok((certificates, private))
    }
}

type OwnCertificate = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn authority_error(settings: &Tls, problem: &str) -> Error {
    Error::invalid("tls.authority", &settings.authority, problem)
}

fn own_certificate_error(settings: &Tls, problem: &str) -> Error {
    let path = settings.own.as_ref().map(|(certificate, _)| certificate.display().to_string());
    Error::invalid("tls.certificate", path.unwrap_or_default(), problem)
}

/// Creates the verifier for the certificates of connecting peers.
fn client_verifier(
    config: &CredentialsConfig,
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>> {
    let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider);
    let verifier = if config.anonymous_clients { verifier.allow_unauthenticated() } else { verifier };
    verifier.build().map_err(|error| authority_error(&config.files, &error.to_string()))
}

fn server(
    (certificates, key): OwnCertificate,
    settings: &Tls,
    client_verifier: Arc<dyn ClientCertVerifier>,
    provider: Arc<CryptoProvider>,
) -> Result<ServerConfig> {
    let refused = |error: rustls::Error| own_certificate_error(settings, &text(&error));
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(refused)?
        .with_client_cert_verifier(client_verifier)
        .with_single_cert(certificates, key)
        .map_err(refused)?;
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(server)
}
