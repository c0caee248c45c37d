//! Handshakes in memory with certificates of all kinds. Each is made with TLS 1.2 and with 1.3.

use base64::Engine as _;
use quark_testbed::Folder;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, NameConstraints, RevokedCertParams,
    SigningKey as _, date_time_ymd,
};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SingleCertAndKey;
use tokio_rustls::TlsAcceptor;

use super::x509::encoded;
use super::*;
use crate::tls::certificate_fields::{BIT_STRING, SEQUENCE, elements};

const UNTRUSTED: &str = "from an authority that is not trusted";
const MAY_NOT_SIGN: &str = "signed by one that may not sign it";

struct Party {
    params: CertificateParams,
    key: KeyPair,
    der: Vec<u8>,
}

fn party(name: &str, issuer: Option<&Party>, change: impl FnOnce(&mut CertificateParams)) -> Party {
    let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(fastrand::u64(1..).into());
    change(&mut params);
    let certificate = match issuer {
        Some(issuer) => params.signed_by(&key, &Issuer::from_params(&issuer.params, &issuer.key)),
        None => params.self_signed(&key),
    };
    Party { der: certificate.unwrap().der().to_vec(), params, key }
}

fn as_authority(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
}

fn expired(params: &mut CertificateParams) {
    params.not_after = date_time_ymd(2001, 2, 3);
}

/// Signs a certificate or a list again without its version and its extensions.
fn version_1(der: &[u8], key: &KeyPair) -> Vec<u8> {
    let parts: Vec<_> = elements(elements(der).next().unwrap().content).collect();
    let fields = elements(parts[0].content).skip(1).filter(|field| field.tag < 0xA0);
    let content = encoded(SEQUENCE, &fields.map(|field| field.whole).collect::<Vec<_>>());
    encoded(
        SEQUENCE,
        &[&content, parts[1].whole, &encoded(BIT_STRING, &[&[0], &key.sign(&content).unwrap()])],
    )
}

/// A server's certificate as PostgreSQL's manual makes it.
fn old_server(name: &str, issuer: &Party, change: impl FnOnce(&mut CertificateParams)) -> Party {
    let server = party(name, Some(issuer), change);
    Party { der: version_1(&server.der, &issuer.key), ..server }
}

fn list(issuer: &Party, years: [i32; 2], revoked: &[&Party]) -> Vec<u8> {
    let [this_update, next_update] = years.map(|year| date_time_ymd(year, 1, 1));
    let entry = |party: &&Party| RevokedCertParams {
        serial_number: party.params.serial_number.clone().unwrap(),
        revocation_time: this_update,
        reason_code: None,
        invalidity_date: None,
    };
    let params = CertificateRevocationListParams {
        this_update,
        next_update,
        crl_number: 1.into(),
        issuing_distribution_point: None,
        revoked_certs: revoked.iter().map(entry).collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    params.signed_by(&Issuer::from_params(&issuer.params, &issuer.key)).unwrap().der().to_vec()
}

fn pem(label: &str, der: &[u8]) -> String {
    let text = base64::engine::general_purpose::STANDARD.encode(der);
    format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
}

struct Client {
    folder: Folder,
    options: PostgresTlsOptions,
    host: &'static str,
}

fn trusting(trusted: &[&Party]) -> Client {
    let folder = Folder::new();
    let roots: String = trusted.iter().map(|party| pem("CERTIFICATE", &party.der)).collect();
    let options = PostgresTlsOptions {
        trust: Trust::File(folder.file("root.crt", &roots)),
        checks_name: true,
        revocations: None,
        revocation_folder: None,
        own: None,
        must_present: false,
        has_tls12: true,
        has_tls13: true,
        sends_name: true,
        is_direct: false,
    };
    Client { folder, options, host: "db.shop.test" }
}

impl Client {
    fn dialling(self, host: &'static str) -> Self {
        Self { host, ..self }
    }

    fn with_lists(mut self, lists: &[&[u8]]) -> Self {
        let text: String = lists.iter().map(|list| pem("X509 CRL", list)).collect();
        self.options.revocations = Some(self.folder.file("root.crl", &text));
        self
    }

    /// Returns the name that the server was told.
    async fn handshake(&self, chain: &[&Party]) -> Result<Option<String>, String> {
        let provider = crate::tls::provider();
        let key = PrivateKeyDer::Pkcs8(chain[0].key.serialize_der().into());
        let key = provider.key_provider.load_private_key(key).unwrap();
        let certified = CertifiedKey::new(chain.iter().map(|party| party.der.clone().into()).collect(), key);
        let certified = Arc::new(SingleCertAndKey::from(certified));
        let mut outcomes = Vec::new();
        for version in [&TLS12, &TLS13] {
            let server =
                ServerConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[version]);
            let server = server.unwrap().with_no_client_auth().with_cert_resolver(certified.clone());
            let (near, far) = tokio::io::duplex(1 << 16);
            let connecting = PostgresTls::new(&self.options, self.host)?.connect(near);
            outcomes.push(match tokio::join!(connecting, TlsAcceptor::from(Arc::new(server)).accept(far)) {
                (Ok(_), server) => Ok(server.unwrap().get_ref().1.server_name().map(str::to_owned)),
                (Err(error), _) => Err(postgres_tls_problem(&error).unwrap()),
            });
        }
        assert_eq!(outcomes[0], outcomes[1]);
        outcomes.remove(0)
    }

    async fn accepts(&self, chain: &[&Party]) {
        assert_eq!(self.handshake(chain).await.err(), None, "{}", self.host);
    }

    async fn refuses(&self, chain: &[&Party], said: &str) {
        let error = self.handshake(chain).await.expect_err(said);
        assert!(error.contains(said), "not {said:?}: {error}");
    }
}

#[tokio::test]
async fn a_certificate_of_version_1_is_checked_like_any_other() {
    let root = party("root", None, as_authority);
    let middle = party("middle", Some(&root), as_authority);
    let client = trusting(&[&root]);
    client.accepts(&[&old_server("db.shop.test", &root, |_| {})]).await;
    client.accepts(&[&old_server("db.shop.test", &middle, |_| {}), &middle]).await;
    client.refuses(&[&old_server("db.shop.test", &middle, |_| {})], UNTRUSTED).await;
    client
        .refuses(&[&old_server("db.shop.test", &party("root", None, as_authority), |_| {})], UNTRUSTED)
        .await;
    client.refuses(&[&old_server("db.shop.test", &root, expired)], "has expired on 2001-02-03").await;
    client.refuses(&[&old_server("db.shop.tesu", &root, |_| {})], "but for [\"db.shop.tesu\"]").await;

    let mut changed = old_server("db.shop.tesu", &root, |_| {});
    let at = changed.der.windows(4).position(|bytes| bytes == b"tesu").unwrap();
    changed.der[at + 3] = b't';
    client.refuses(&[&changed], UNTRUSTED).await;
    let copied = Party { key: KeyPair::generate().unwrap(), ..old_server("db.shop.test", &root, |_| {}) };
    client.refuses(&[&copied], "has not signed the handshake").await;

    let old_root = Party { der: version_1(&root.der, &root.key), ..root };
    trusting(&[&old_root]).accepts(&[&old_server("db.shop.test", &old_root, |_| {})]).await;
}

#[tokio::test]
async fn a_self_signed_certificate_is_its_own_root_while_it_is_valid() {
    for change in [as_authority, |params: &mut CertificateParams| params.is_ca = IsCa::ExplicitNoCa] {
        let own = party("db.shop.test", None, change);
        trusting(&[&own]).accepts(&[&own]).await;
        trusting(&[&own]).with_lists(&[&list(&own, [2020, 2999], &[])]).accepts(&[&own]).await;
        trusting(&[&own]).dialling("other.test").refuses(&[&own], "is not for the host").await;
        trusting(&[&own]).refuses(&[&party("db.shop.test", None, change)], UNTRUSTED).await;
    }
    let old = party("db.shop.test", None, expired);
    trusting(&[&old]).refuses(&[&old], "has expired").await;
}

#[tokio::test]
async fn the_key_of_a_trusted_server_vouches_for_no_other_name() {
    let known = party("other.shop.test", None, |params| params.is_ca = IsCa::ExplicitNoCa);
    let mut params = known.params.clone();
    params.subject_alt_names = vec![rcgen::SanType::DnsName("db.shop.test".try_into().unwrap())];
    let (der, key) = (params.self_signed(&known.key).unwrap().der().to_vec(), known.key.serialize_pem());
    trusting(&[&known])
        .refuses(&[&Party { params, key: KeyPair::from_pem(&key).unwrap(), der }], MAY_NOT_SIGN)
        .await;
}

#[tokio::test]
async fn the_limits_of_authorities_hold() {
    type Change = fn(&mut CertificateParams);
    fn only_in(domain: &str) -> Option<NameConstraints> {
        let permitted_subtrees = vec![GeneralSubtree::DnsName(domain.to_owned())];
        Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() })
    }
    let changes: [(Change, Option<&str>); 6] = [
        (|params| params.name_constraints = only_in("shop.test"), None),
        (
            |params| params.name_constraints = only_in("bank.test"),
            Some("a name for which its authority may not sign"),
        ),
        (|params| params.is_ca = IsCa::ExplicitNoCa, Some(MAY_NOT_SIGN)),
        (|params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)), Some(MAY_NOT_SIGN)),
        (|params| params.key_usages = vec![KeyUsagePurpose::DigitalSignature], Some(MAY_NOT_SIGN)),
        (expired, Some("has expired")),
    ];
    for (change, said) in changes {
        for limited in ["root", "upper"] {
            let authority = |name, issuer: Option<&Party>| {
                party(name, issuer, |params| {
                    as_authority(params);
                    if name == limited {
                        change(params);
                    }
                })
            };
            let root = authority("root", None);
            let upper = authority("upper", Some(&root));
            let lower = authority("lower", Some(&upper));
            let chain = [&old_server("db.shop.test", &lower, |_| {}), &lower, &upper];
            match said {
                None => trusting(&[&root]).accepts(&chain).await,
                Some(said) => trusting(&[&root]).refuses(&chain, said).await,
            }
        }
    }
    let root = party("root", None, as_authority);
    let server = old_server("other.test", &root, |_| {});
    let chain = [&old_server("db.shop.test", &server, |_| {}), &server];
    trusting(&[&root]).refuses(&chain, "can sign only as a trusted root").await;
    let for_clients = |params: &mut CertificateParams| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    };
    trusting(&[&root])
        .refuses(&[&party("db.shop.test", Some(&root), for_clients)], "not meant for servers")
        .await;
}

#[tokio::test]
async fn the_common_name_counts_only_without_an_alternative_name_of_the_hosts_kind() {
    let root = party("root", None, as_authority);
    for (common, alternatives, host, is_named) in [
        ("DB.shop.test", &[][..], "db.shop.test.", true),
        ("db.shop.test", &["10.0.0.1"], "db.shop.test", true),
        ("db.shop.test", &["other.test"], "db.shop.test", false),
        ("10.0.0.1", &["other.test"], "10.0.0.1", true),
        ("10.0.0.1", &["10.0.0.2"], "10.0.0.1", false),
        ("x", &["other.test", "::1"], "0:0::1", true),
        ("*.shop.test", &[], "db.shop.test", true),
        ("x", &["*.shop.test"], "db.shop.test", true),
        ("x", &["*.shop.test"], "a.db.shop.test", false),
        ("x", &["*.shop.test"], "shop.test", false),
        ("*.0.0.1", &[], "10.0.0.1", false),
        ("db.shop.test\0.other.test", &[], "db.shop.test", false),
    ] {
        let names =
            CertificateParams::new(alternatives.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        let server =
            party(common, Some(&root), |params| params.subject_alt_names = names.unwrap().subject_alt_names);
        let mut client = trusting(&[&root]).dialling(host);
        match is_named {
            true => client.accepts(&[&server]).await,
            false => client.refuses(&[&server], "is not for the host").await,
        }
        client.options.checks_name = false;
        client.accepts(&[&server]).await;
    }
}

#[tokio::test]
async fn with_revocation_lists_each_authority_must_vouch_for_the_chain() {
    const CURRENT: [i32; 2] = [2020, 2999];
    let root = party("root", None, as_authority);
    let middle = party("middle", Some(&root), as_authority);
    let server = old_server("db.shop.test", &middle, |_| {});
    let (of_root, of_middle) = (list(&root, CURRENT, &[]), list(&middle, CURRENT, &[]));
    let revoking = list(&middle, [2021, 2999], &[&server]);
    let with = |lists: &[&[u8]]| trusting(&[&root, &middle]).with_lists(lists);
    with(&[&of_root, &version_1(&of_middle, &middle.key)]).accepts(&[&server]).await;
    for (lists, said) in [
        (&[&of_root[..], &of_middle, &revoking][..], "is revoked"),
        (&[&of_root, &version_1(&revoking, &middle.key)], "is revoked"),
        (&[&list(&root, CURRENT, &[&middle]), &of_middle], "is revoked"),
        (&[&of_middle], "has no revocation list"),
        (&[&of_root, &list(&middle, [2020, 2021], &[])], "list has expired on 2021-01-01"),
        (&[&of_root, &version_1(&of_middle, &root.key)], "has not signed the revocation list"),
        (&[], "holds no revocation list"),
    ] {
        with(lists).refuses(&[&server], said).await;
    }

    let mut client = trusting(&[&root]);
    client.options.revocation_folder = Some(client.folder.path().to_owned());
    client.refuses(&[&server, &middle], "`openssl rehash`").await;
    client.folder.file("0123abcd.r0", &pem("X509 CRL", &of_root));
    client.folder.file("4567abcd.r0", &pem("X509 CRL", &revoking));
    client.refuses(&[&server, &middle], "is revoked").await;
}

#[tokio::test]
async fn the_options_of_the_handshake_take_effect() {
    let own = party("db.shop.test", None, |_| {});
    let mut client = trusting(&[&own]);
    assert_eq!(client.handshake(&[&own]).await.unwrap().as_deref(), Some("db.shop.test"));
    client.options.sends_name = false;
    assert_eq!(client.handshake(&[&own]).await, Ok(None));
    client.options.is_direct = true;
    client.refuses(&[&own], "as sslnegotiation=direct demands").await;
    client.options.is_direct = false;

    let certificate = client.folder.file("own.crt", &pem("CERTIFICATE", &version_1(&own.der, &own.key)));
    client.options.own = Some((certificate, client.folder.file("own.key", &own.key.serialize_pem())));
    client.accepts(&[&own]).await;
    client.options.must_present = true;
    client.refuses(&[&own], "does not ask for a certificate").await;
    client.folder.file("own.key", &KeyPair::generate().unwrap().serialize_pem());
    client.refuses(&[&own], "is not the key of sslcert=").await;
}
