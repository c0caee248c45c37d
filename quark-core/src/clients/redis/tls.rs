//! TLS connections to Redis servers, which, unlike silos, are verified by host name and may have only TLS 1.2.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::clients::option_files::{certificates, read};
use crate::clients::system_authorities;
use crate::process::sigpipe::NoSigpipe;
use crate::tls::pem;

/// Performs TLS handshakes with a server and verifies its host name.
pub(crate) struct HostnameConnector(TlsConnector);

impl HostnameConnector {
    /// Trusts the authorities in the file `ca`, or the system's if it is not given. Presents `certificate`, with its
    /// key, if given. Errors name the option and the file but never quote the file.
    pub(crate) fn new(ca: Option<&Path>, certificate: Option<&(PathBuf, PathBuf)>) -> Result<Self, String> {
        connector(ca, certificate).map(Self)
    }

    pub(crate) async fn connect(&self, host: &str, stream: NoSigpipe) -> io::Result<TlsStream<NoSigpipe>> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        self.0.connect(name, stream).await
    }
}

fn connector(ca: Option<&Path>, certificate: Option<&(PathBuf, PathBuf)>) -> Result<TlsConnector, String> {
    let mut authorities = RootCertStore::empty();
    match ca {
        Some(ca) => {
            for certificate in certificates("ca", ca)? {
                let added = authorities.add(certificate);
                added.map_err(|error| format!("ca={}: {error}", ca.display()))?;
            }
        }
        // Skips certificates that cannot be read.
        None => drop(authorities.add_parsable_certificates(system_authorities::load())),
    }
    let provider = crate::tls::provider();
    let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(|error| error.to_string())?.with_root_certificates(authorities);
    let config = match certificate {
        None => config.with_no_client_auth(),
        Some((certificate, key)) => {
            let chain = certificates("cert", certificate)?;
            let private = read("key", key, pem::private_key)?;
            let config = config.with_client_auth_cert(chain, private);
            config.map_err(|_| {
                format!("key={} is not the key of cert={}", key.display(), certificate.display())
            })?
        }
    };
    Ok(TlsConnector::from(Arc::new(config)))
}
