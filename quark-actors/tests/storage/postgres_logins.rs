//! The ways into a PostgreSQL: TLS, logins, and names with several addresses. Each test has a server of its own.

use std::fmt::{Debug, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::sync::{Arc, Mutex};

use quark_actors::storage::{StoreOptions, open_with};
use quark_testbed::{Folder, Network, Postgres, free_port};
use tokio::net::{TcpListener, TcpStream};
use tracing::{Event, Level, Metadata, span};

use crate::{left_out, refusal, store, unavailable};

const PASSWORD: &str = "canary-s3cret";

/// A server with a certificate for `db.test`, and the roles `ann`, who has a password, and `bob`, who has a certificate.
struct TlsServer {
    server: Postgres,
    authority: String,
    other_authority: String,
    /// The options with Bob's certificate.
    bob: String,
}

impl TlsServer {
    fn start(settings: &str, access: &str) -> Self {
        let mut server = Postgres::start("").unwrap();
        let file = |name: &str, text: &str| server.private_file(name, text).unwrap().display().to_string();
        let authority = |name: &str| {
            let mut params = rcgen::CertificateParams::default();
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            let issuer =
                rcgen::CertifiedIssuer::self_signed(params, rcgen::KeyPair::generate().unwrap()).unwrap();
            (file(name, &issuer.pem()), issuer)
        };
        let ((authority, issuer), (other_authority, _)) = (authority("ca.pem"), authority("other.pem"));
        let issue = |name: &str| {
            let (mut params, key) = (
                rcgen::CertificateParams::new([name.to_owned()]).unwrap(),
                // With TLS 1.2, the server takes a client's key only on the curve of its `ssl_ecdh_curve`.
                rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            );
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            file(name, &(params.signed_by(&key, &issuer).unwrap().pem() + &key.serialize_pem()))
        };
        let (own, bobs) = (issue("db.test"), issue("bob"));
        let access = file("access", &format!("local all postgres trust\n{access}"));
        let roles =
            format!("CREATE ROLE ann SUPERUSER LOGIN PASSWORD '{PASSWORD}'; CREATE ROLE bob SUPERUSER LOGIN");
        server.sql(&roles).unwrap();
        let settings = format!(
            "ssl = on\nssl_cert_file = '{own}'\nssl_key_file = '{own}'\nssl_ca_file = '{authority}'\n\
             hba_file = '{access}'\n{settings}"
        );
        server.configure(&settings).unwrap();
        server.stop();
        server.start_again().unwrap();
        Self { server, authority, other_authority, bob: format!("user=bob&sslcert={bobs}&sslkey={bobs}") }
    }

    fn url(&self, host: &str, options: &str) -> String {
        format!(
            "postgresql://ann:{PASSWORD}@{host}:{}/postgres?hostaddr=127.0.0.1&{options}",
            self.server.port()
        )
    }

    /// Connects, and returns the version of TLS that the server sees, or `none`, and the warnings.
    async fn connect(&self, options: &str) -> (String, String) {
        let (warnings, name) = (Warnings::default(), fastrand::u64(..));
        let _logging = tracing::subscriber::set_default(warnings.clone());
        let store = store(&self.url("db.test", &format!("application_name={name}&{options}")));
        store.id().await.unwrap();
        let version = self.server.sql(&format!(
            "SELECT DISTINCT coalesce(version, 'none') FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) \
             WHERE application_name = '{name}'"
        ));
        (version.unwrap(), warnings.0.lock().unwrap().clone())
    }
}

#[derive(Clone, Default)]
struct Warnings(Arc<Mutex<String>>);

impl tracing::Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn event(&self, event: &Event<'_>) {
        event.record(&mut |_: &tracing::field::Field, value: &dyn Debug| {
            write!(self.0.lock().unwrap(), "{value:?} ").unwrap();
        });
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

async fn is_refused_for_good(url: &str, said: &str) {
    let error = store(url).id().await.expect_err(said);
    let message = unavailable(&error);
    assert!(
        message.contains(said) && !error.is_retryable() && !message.contains(PASSWORD),
        "not {said:?}: {error}"
    );
}

#[tokio::test]
async fn tls_verifies_as_much_as_the_url_demands() {
    let tls = TlsServer::start("", "hostssl all bob all cert\nhostssl all all all scram-sha-256\n");
    let TlsServer { server, authority: ca, other_authority: other, bob } = &tls;
    for url in [
        tls.url("other.test", ""),
        tls.url("other.test", "sslmode=require&channel_binding=require&require_auth=scram-sha-256"),
        tls.url("other.test", &format!("sslmode=verify-ca&sslrootcert={ca}")),
        tls.url("db.test", &format!("sslmode=verify-full&sslrootcert={ca}")),
        tls.url("db.test", &format!("{bob}&sslcertmode=require")),
        format!(
            "host={} port={} user=postgres sslmode=require",
            server.socket_folder().display(),
            server.port()
        ),
    ] {
        store(&url).id().await.unwrap();
    }
    for (host, options, said) in [
        ("db.test", "sslmode=disable", "no encryption"),
        ("db.test", "password=wrong", "the password is wrong"),
        ("db.test", "require_auth=md5", "by scram-sha-256, which require_auth does not allow"),
        ("db.test", "user=bob", "requires a valid client certificate"),
        ("db.test", &format!("{bob}&sslcertmode=disable"), "requires a valid client certificate"),
        ("db.test", "sslmode=verify-full", "an authority that is not trusted"),
        ("db.test", &format!("sslmode=require&sslrootcert={other}"), "an authority that is not trusted"),
        (
            "other.test",
            &format!("sslmode=verify-full&sslrootcert={ca}"),
            "is not for the host \"other.test\"",
        ),
    ] {
        is_refused_for_good(&tls.url(host, options), said).await;
    }
    for option in ["sslrootcert", "sslcrl", "sslcrldir"] {
        let url = tls.url("db.test", &format!("sslrootcert={ca}&{option}=/no/such"));
        let error = open_with(&url.parse().unwrap(), "quark", StoreOptions::default()).err().unwrap();
        assert!(error.message().contains(&format!("{option}=/no/such: No such file")), "{error}");
    }
    assert_eq!(tls.connect("sslmode=allow").await, ("TLSv1.3".to_owned(), String::new()));
    assert_eq!(tls.connect("ssl_max_protocol_version=TLSv1.2").await.0, "TLSv1.2");
}

#[tokio::test]
async fn tls_1_2_is_used_and_plain_text_never_in_silence() {
    let access =
        "hostssl template1 all all reject\nhostssl all bob all cert\nhost all all all scram-sha-256\n";
    let tls = TlsServer::start("ssl_max_protocol_version = 'TLSv1.2'", access);
    let verified = format!("sslmode=verify-full&sslrootcert={}&channel_binding=require", tls.authority);
    for (options, version) in
        [("", "TLSv1.2"), (&verified, "TLSv1.2"), (&tls.bob, "TLSv1.2"), ("sslmode=allow", "TLSv1.2")]
    {
        assert_eq!(tls.connect(options).await, (version.to_owned(), String::new()), "{options}");
    }
    for (options, said) in [
        ("ssl_min_protocol_version=TLSv1.3", "no version of TLS that is allowed here"),
        (&format!("sslrootcert={}", tls.other_authority), "an authority that is not trusted"),
        ("dbname=template1", "pg_hba.conf rejects"),
    ] {
        let (version, warnings) = tls.connect(options).await;
        assert!(
            version == "none" && warnings.contains("is not encrypted") && warnings.contains(said),
            "{warnings}"
        );
        is_refused_for_good(&tls.url("db.test", &format!("{options}&sslmode=require")), said).await;
    }
    let certified = format!("{}&sslcertmode=require&ssl_min_protocol_version=TLSv1.3", tls.bob);
    is_refused_for_good(&tls.url("db.test", &certified), "has no TLS, and sslcertmode=require").await;
}

#[tokio::test]
async fn a_server_without_tls_is_entered_only_as_the_url_allows() {
    let server = Postgres::start("").unwrap();
    is_refused_for_good(&format!("{}?sslmode=require", server.url()), "does not support TLS").await;
    is_refused_for_good(&format!("{}?require_auth=!none", server.url()), "asks for no login").await;

    let name_of = |arguments: &[&str]| {
        let name = std::process::Command::new("id").arg("-nu").args(arguments).output().unwrap().stdout;
        String::from_utf8(name).unwrap().trim().to_owned()
    };
    let owner = std::os::unix::fs::MetadataExt::uid(&server.socket_folder().metadata().unwrap());
    let socket = format!("host={} port={} user=postgres", server.socket_folder().display(), server.port());
    store(&format!("{socket} requirepeer={}", name_of(&[&owner.to_string()]))).id().await.unwrap();
    is_refused_for_good(&format!("{socket} requirepeer=somebody"), "and requirepeer=\"somebody\"").await;

    // The URL names no user, so the line for the user of this process counts.
    let (me, folder) = (name_of(&[]), Folder::new());
    server.sql(&format!("CREATE ROLE \"{me}\" SUPERUSER LOGIN PASSWORD '{PASSWORD}'")).unwrap();
    let file = folder.file("passwords", &format!("*:*:*:ann:wrong\n127.0.0.1:*:postgres:{me}:{PASSWORD}\n"));
    let url = format!("postgresql://{}/postgres?passfile={}", server.address(), file.display());
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o640)).unwrap();
    store(&url).id().await.unwrap();
    is_refused_for_good(&format!("{url}&user=bob"), "has no line for 127.0.0.1:").await;
}

#[test]
fn each_address_of_a_name_is_tried() {
    let network = match Network::new() {
        Ok(network) => network,
        Err(why) => return left_out(&format!("each_address_of_a_name_is_tried: {why}")),
    };
    let folder = Folder::new();
    let hosts = folder.file("hosts", "127.0.0.1 db.test\n127.0.0.2 db.test\n127.0.0.3 db.test\n");
    let mut command = network.hub().command("unshare");
    command.args(["--mount", "sh", "-c", "mount --bind \"$0\" /etc/hosts && exec \"$@\""]).arg(&hosts);
    command.arg(std::env::current_exe().unwrap()).env("RESOLV_MULTI", "on");
    let ended =
        command.args(["--exact", "postgres_logins::name_has_three_addresses", "--ignored"]).output().unwrap();
    let said = String::from_utf8_lossy(&ended.stdout);
    assert!(said.contains("ok. 1 passed"), "{said}{}", String::from_utf8_lossy(&ended.stderr));
}

#[tokio::test]
#[ignore = "run by the test above"]
async fn name_has_three_addresses() {
    let primary = Postgres::start("").unwrap();
    let standby = primary.standby(free_port()).unwrap();
    let port = free_port();
    let addresses: Vec<_> = tokio::net::lookup_host(("db.test", port)).await.unwrap().collect();
    let relay = async |at: usize, to: String| {
        let listener = TcpListener::bind(addresses[at]).await.unwrap();
        tokio::spawn(async move {
            while let Ok((mut near, _)) = listener.accept().await {
                let mut far = TcpStream::connect(&to).await.unwrap();
                tokio::spawn(async move { tokio::io::copy_bidirectional(&mut near, &mut far).await });
            }
        });
    };
    let url = format!("postgresql://postgres@db.test:{port}/postgres?connect_timeout=2");
    relay(1, standby.address()).await;
    let said = refusal(&*store(&url)).await;
    assert!(
        said.contains(&format!("db.test:{port} at {}: is a read-only standby", addresses[1].ip())),
        "{said}"
    );
    relay(2, primary.address()).await;
    is_refused_for_good(&format!("{url}&user=ann&password=wrong"), "the password is wrong").await;
    let _silent = TcpListener::bind(addresses[0]).await.unwrap();
    store(&url).id().await.unwrap();
}
