//! Killed processes that used HTTP/3. The kernel does not close QUIC connections, so peers have to detect the loss. The
//! process is another instance of this program.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Command, Stdio};
use std::time::Duration as Wait;

use quark_core::{Endpoint, Envelope, ErrorKind, SiloInfo, Tls, TransportConfig, Transports};

use crate::tls::support::{Certificates, Host, LIMIT, but, silo_identity, with};

const CERTIFICATE: &str = "QUARK_TEST_KILLED_CERTIFICATE";
const KEY: &str = "QUARK_TEST_KILLED_KEY";
const AUTHORITY: &str = "QUARK_TEST_KILLED_AUTHORITY";
const LISTEN: &str = "QUARK_TEST_KILLED_LISTEN";
const DIAL: &str = "QUARK_TEST_KILLED_DIAL";

/// The time after which QUIC alone would detect the loss. On Linux that is far longer than a call waits, because Linux reports
/// an error when a datagram is sent to a closed port. Of two peers, the one with the shorter time decides.
const SILENCE: Wait = Wait::from_secs(if cfg!(target_os = "linux") { 3600 } else { 5 });

/// Silo b in a separate process.
struct Process {
    child: Child,
    endpoint: Endpoint,
}

impl Process {
    /// Starts the process. It listens at `listen` and connects to silo a if `dial` is given.
    fn start(certificates: &Certificates, listen: &str, dial: Option<&Endpoint>) -> Self {
        // All instances use the same certificate.
        let (certificate, key) = certificates.folder().files(&silo_identity("b"));
        if !key.exists() {
            certificates.files(&silo_identity("b"), time::Duration::days(1));
        }
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", "tls::killed::the_process", "--nocapture"]);
        command.env(CERTIFICATE, certificate).env(KEY, key).env(AUTHORITY, certificates.authority());
        command.env(LISTEN, listen).stdin(Stdio::piped()).stdout(Stdio::piped());
        if let Some(dial) = dial {
            command.env(DIAL, dial.to_string());
        }
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let told = lines.map_while(Result::ok).find_map(|line| {
            let at = line.find("listens at ")?;
            line[at..].strip_prefix("listens at ")?.parse().ok()
        });
        Self { child, endpoint: told.expect("the process prints its endpoint") }
    }

    fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    fn info(&self) -> SiloInfo {
        let mut info = SiloInfo::new("b".parse().unwrap(), self.endpoint.clone());
        info.transports = Transports::HTTP3;
        info
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The code of the process.
#[test]
fn the_process() {
    let Ok(certificate) = std::env::var(CERTIFICATE) else {
        return quark_testbed::skip("the_process: run by other tests");
    };
    let tls =
        Tls::new(std::env::var(AUTHORITY).unwrap()).certificate(certificate, std::env::var(KEY).unwrap());
    let config = but(with(tls), |config| {
        config.transport = Transports::HTTP3;
        config.probe_timeout = SILENCE;
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let host = Host::try_listening("b", &std::env::var(LISTEN).unwrap(), config).await.unwrap();
        if let Ok(dial) = std::env::var(DIAL) {
            let mut info = SiloInfo::new("a".parse().unwrap(), dial.parse().unwrap());
            info.transports = Transports::HTTP3;
            host.transport.connect(&info).await.unwrap();
        }
        println!("listens at {}", host.endpoint());
        let waiting = tokio::task::spawn_blocking(|| std::io::stdin().read(&mut [0]));
        let _ = waiting.await;
    });
}

fn config(certificates: &Certificates) -> TransportConfig {
    but(certificates.silo("a"), |config| {
        // `connect` tries for all of this time before it reports a refusal.
        config.connect_timeout = Wait::from_secs(5);
        config.probe_timeout = SILENCE;
    })
}

async fn say(a: &Host) -> quark_core::Result<()> {
    let request = Envelope::request("T", "1", "say", "hello");
    a.transport.send("b", request, LIMIT).await?.into_result().map(drop)
}

/// Makes a call over the link to a killed process, which must notice the loss before its timeout.
async fn detects_the_loss(a: &Host) {
    let error = say(a).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionLost, "{error}");
}

#[tokio::test]
async fn a_killed_process_is_detected_at_once_and_found_again_after_a_restart() {
    let certificates = Certificates::new(Transports::HTTP3);
    let a = Host::start("a", config(&certificates)).await;
    let mut b = Process::start(&certificates, "127.0.0.1:0", None);
    a.transport.connect(&b.info()).await.unwrap();
    say(&a).await.unwrap();
    b.kill();
    detects_the_loss(&a).await;
    let error = a.transport.connect(&b.info()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unreachable);
    assert!(error.message().contains("refused"), "{error}");

    let mut again = Process::start(&certificates, &b.endpoint.to_string(), None);
    tokio::time::timeout(LIMIT, say(&a)).await.unwrap().unwrap();
    // A restarted process resets the connections of its predecessor immediately.
    again.kill();
    let _third = Process::start(&certificates, &again.endpoint.to_string(), None);
    detects_the_loss(&a).await;
    tokio::time::timeout(LIMIT, say(&a)).await.unwrap().unwrap();
}

// Two threads: one waits for the process while the other answers it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_process_that_had_opened_the_link_is_detected_too() {
    let certificates = Certificates::new(Transports::HTTP3);
    let a = Host::start("a", config(&certificates)).await;
    let mut b = Process::start(&certificates, "127.0.0.1:0", Some(&a.endpoint()));
    say(&a).await.unwrap();
    b.kill();
    detects_the_loss(&a).await;
}
