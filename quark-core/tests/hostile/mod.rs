//! Row 23 of dev/FAULTS.md: peers that violate the protocol. Each test starts a silo in a separate process and
//! attacks it with raw sockets. The tests in `floods` meanwhile call it over a regular link that must not be affected.

mod floods;
mod http2;
mod limits;

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quark_core::{Client, Request, Silo};

const LIMIT: Duration = Duration::from_secs(30);
const CHILD: &str = "QUARK_TEST_ATTACKED";
/// Memory by which the silo may grow under attack: connection buffers, and memory retained by the allocator.
const MARGIN: usize = 24 << 20;

/// The entry point of the attacked process.
#[test]
fn the_attacked_silo() {
    if std::env::var_os(CHILD).is_none() {
        return quark_testbed::skip("the_attacked_silo: run by other tests");
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let silo = Silo::builder("attacked")
            .membership("memory://attacked".parse().unwrap())
            .handler(|request: Request| async move { Ok(request.payload().clone()) })
            .configure(|config| {
                config.transport.handshake_timeout = Duration::from_secs(1);
                config.transport.max_connections = 60;
                config.transport.max_connections_per_address = 40;
                config.transport.max_metadata = 8 << 10;
                config.transport.max_streams = 4;
                config.transport.max_links_per_peer = 2;
                config.transport.connection_window = 1 << 20;
                config.transport.answer_capacity = 1 << 16;
            })
            .start()
            .await
            .unwrap();
        println!("\nendpoint={}", silo.endpoint());
        // Runs until the test closes standard input.
        tokio::task::spawn_blocking(|| std::io::stdin().read_to_end(&mut Vec::new())).await.unwrap().unwrap();
    });
}

/// A silo in a separate process.
struct Attacked {
    child: Child,
    address: SocketAddr,
}

impl Attacked {
    fn start() -> Self {
        let this = std::env::current_exe().unwrap();
        let mut child = Command::new(this)
            .args(["hostile::the_attacked_silo", "--exact", "--nocapture"])
            .env(CHILD, "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let address =
            lines.map_while(Result::ok).find_map(|line| line.strip_prefix("endpoint=")?.parse().ok());
        Self { child, address: address.expect("the silo starts") }
    }

    /// Returns the resident memory of the process, in bytes.
    fn memory(&self) -> usize {
        let pages = std::fs::read_to_string(format!("/proc/{}/statm", self.child.id())).unwrap();
        pages.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4096
    }

    async fn client(&self) -> Client {
        let url = format!("static://attacked@{}", self.address);
        Client::builder().membership(url.parse().unwrap()).start().await.unwrap()
    }

    /// Runs each attack on a thread of its own until all have ended, making calls in the meantime.
    async fn under(&self, attacks: Vec<Box<dyn FnOnce(SocketAddr) + Send>>) {
        let client = self.client().await;
        client.call(("T", "1"), "", "warm").timeout(LIMIT).await.unwrap();
        let before = self.memory();
        let running: Vec<_> = attacks
            .into_iter()
            .map(|attack| {
                let address = self.address;
                tokio::task::spawn_blocking(move || attack(address))
            })
            .collect();
        let (mut calls, mut most, mut slowest, began) = (0, 0, Duration::ZERO, Instant::now());
        while !running.iter().all(tokio::task::JoinHandle::is_finished) || calls < 100 {
            let called = Instant::now();
            let reply = client.call(("T", "1"), "", "x").timeout(LIMIT).await;
            assert_eq!(reply.expect("regular calls are not affected"), "x");
            slowest = slowest.max(called.elapsed());
            most = most.max(self.memory().saturating_sub(before));
            calls += 1;
            quark_testbed::keep_waiting(began, 2 * LIMIT, "the silo ends each attack");
        }
        for attack in running {
            attack.await.expect("the attack ended as it should");
        }
        println!("{calls} calls meanwhile, the slowest took {slowest:?}; {} KiB more", most >> 10);
        assert!(most < MARGIN, "{most} bytes more");
    }
}

impl Drop for Attacked {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
