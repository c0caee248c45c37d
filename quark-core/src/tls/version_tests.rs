//! rustls has TLS 1.2 for Redis and PostgreSQL. The configurations of silos, for TCP and for QUIC, must not use it.

use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, ProtocolVersion, RootCertStore, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::peer_verification::ChainVerifier;
use super::{Credentials, CredentialsConfig, SERVER_NAME, Tls, tls_error};

/// Returns the version on which both sides agree, or the errors of the client and the server.
async fn handshake(
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
) -> Result<ProtocolVersion, [String; 2]> {
    let (near, far) = tokio::io::duplex(1 << 16);
    let connecting = TlsConnector::from(client).connect(SERVER_NAME.try_into().unwrap(), near);
    match tokio::join!(connecting, TlsAcceptor::from(server).accept(far)) {
        (Ok(client), Ok(_)) => Ok(client.get_ref().1.protocol_version().unwrap()),
        (client, server) => Err([client.err(), server.err()].map(|error| {
            error.as_ref().and_then(tls_error).map(|error| error.to_string()).unwrap_or_default()
        })),
    }
}

#[tokio::test]
async fn silos_speak_only_tls_1_3() {
    let folder = quark_testbed::Folder::new();
    let mut params = rcgen::CertificateParams::default();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let authority = rcgen::CertifiedIssuer::self_signed(params, rcgen::KeyPair::generate().unwrap()).unwrap();
    let (mut params, key) = (rcgen::CertificateParams::default(), rcgen::KeyPair::generate().unwrap());
    params.distinguished_name.push(rcgen::DnType::CommonName, "a");
    params.subject_alt_names = vec![rcgen::SanType::URI("quark://quark/silo/a".try_into().unwrap())];
    let own =
        folder.file("a.pem", &(params.signed_by(&key, &authority).unwrap().pem() + &key.serialize_pem()));
    let files = Tls::new(folder.file("ca.pem", &authority.pem())).certificate(&own, &own);
    let local = "a".parse().unwrap();
    let config = CredentialsConfig { files, cluster: "quark".to_owned(), local, anonymous_clients: true };
    let silo = Credentials::load(config).unwrap().loaded();
    let (dials, accepts) = (&silo.client, silo.server.as_ref().unwrap());

    let provider = crate::tls::provider();
    let mut roots = RootCertStore::empty();
    roots.add(authority.der().clone()).unwrap();
    let algorithms = provider.signature_verification_algorithms;
    let verifier = Arc::new(ChainVerifier { roots: roots.into(), algorithms });
    let peer = |version| {
        let client = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]);
        let client = client.unwrap().dangerous().with_custom_certificate_verifier(verifier.clone());
        let server = ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]);
        let (chain, key) =
            (CertificateDer::from_pem_file(&own).unwrap(), PrivateKeyDer::from_pem_file(&own).unwrap());
        let server = server.unwrap().with_no_client_auth().with_single_cert(vec![chain], key).unwrap();
        (Arc::new(client.with_no_client_auth()), Arc::new(server))
    };
    for (dials, accepts) in [(&dials.http2, &accepts.http2), (&dials.http3, &accepts.http3)] {
        let (client, server) = peer(&TLS13);
        assert_eq!(handshake(dials.clone(), server).await, Ok(ProtocolVersion::TLSv1_3));
        assert_eq!(handshake(client, accepts.clone()).await, Ok(ProtocolVersion::TLSv1_3));
        let (client, server) = peer(&TLS12);
        let [said, _] = handshake(dials.clone(), server).await.unwrap_err();
        assert!(said.contains("ProtocolVersion"), "{said}");
        let [_, said] = handshake(client, accepts.clone()).await.unwrap_err();
        assert!(said.contains("the peer does not speak TLS 1.3"), "{said}");
    }
}
