//! Gossip with many participants, invalid datagrams, and names that DNS resolves late.

use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quark_core::{ErrorKind, Health, Membership, Role, SiloId, SiloInfo};
use quark_testbed::{Folder, InTime as _, Network};

use crate::support::{Cluster, Kind, LIMIT, Member, eventually, info, listener, sees, until};

/// The start of a gossip datagram: magic number, version and kind. The kind is that of a digest, which lists the
/// participants known to the sender.
const QUESTION: &[u8] = b"\x53\xb0\0\0";

/// Builds a digest that lists silos with these ids, all at `address`, with this heartbeat count.
fn question(cluster: &str, ids: &[String], address: SocketAddr, heartbeat: u64) -> Vec<u8> {
    let text = |text: &str| [&u16::try_from(text.len()).unwrap().to_le_bytes(), text.as_bytes()].concat();
    let port = address.port().to_le_bytes();
    let heartbeat = heartbeat.to_le_bytes();
    // An entry consists of id, generation, IP address, port, heartbeat count and two version numbers.
    let silo =
        |id: &String| [&text(id)[..], &[1; 8], b"\x04\x7f\0\0\x01", &port, &heartbeat, &[0; 16]].concat();
    let count = u16::try_from(ids.len()).unwrap().to_le_bytes();
    let silos: Vec<u8> = ids.iter().flat_map(silo).collect();
    [QUESTION, &count, &silos, &text(cluster)].concat()
}

/// Returns the address on which a silo's gossip listens.
fn address(silo: &Membership, id: &str) -> SocketAddr {
    silo.silo(id).unwrap().labels["quark.gossip"].parse().unwrap()
}

/// Returns the size of a silo's answer to a participant that knows no others.
async fn answer(cluster: &Cluster, silo: SocketAddr) -> usize {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    let question = question(&cluster.config.cluster, &[], silo, 1);
    eventually("gossip answers", || async {
        socket.send_to(&question, silo).unwrap();
        tokio::time::sleep(Duration::from_millis(20)).await;
        socket.recv(&mut [0; 65_507]).ok()
    })
    .await
}

/// Simulated silos with ids of 50 bytes, which send heartbeats to one silo until dropped. The field is their count.
struct Crowd(Arc<AtomicUsize>);

impl Crowd {
    fn new(cluster: &Cluster, silo: SocketAddr, count: usize) -> Self {
        let cluster = cluster.config.cluster.clone();
        let wanted = Arc::new(AtomicUsize::new(count));
        let crowd = Self(wanted.clone());
        std::thread::spawn(move || {
            let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
            let place = socket.local_addr().unwrap();
            for heartbeat in 1.. {
                let count = wanted.load(Ordering::Relaxed);
                if count == 0 {
                    return;
                }
                let ids: Vec<_> = (0..count).map(|number| format!("{number:050}")).collect();
                for ids in ids.chunks(400) {
                    socket.send_to(&question(&cluster, ids, place, heartbeat), silo).unwrap();
                }
                std::thread::sleep(Duration::from_millis(50));
            }
        });
        crowd
    }

    fn grow(&self, count: usize) {
        self.0.store(count, Ordering::Relaxed);
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

/// Waits until the silo's datagrams list `count` simulated silos, 91 bytes each.
async fn names(cluster: &Cluster, silo: SocketAddr, count: usize) {
    let all = || async { (answer(cluster, silo).await > count * 91).then_some(()) };
    eventually("all are listed", all).await;
}

async fn is_healthy(silo: &Membership) {
    let mut health = silo.watch_health();
    let healthy = health.wait_for(|health| *health == Health::Healthy);
    drop(tokio::time::timeout(LIMIT, healthy).await.unwrap_or_else(|_| panic!("{}", silo.health())));
}

/// Uses 200 clients, or as many as `QUARK_GOSSIP_CLIENTS` says.
#[tokio::test]
async fn clients_that_left_are_removed_from_datagrams() {
    let mut cluster = Cluster::new(Kind::Gossip);
    let a = cluster.member("a").await;
    drop(cluster.observer().await);
    let before = answer(&cluster, address(&a, "a")).await;
    let total: usize = std::env::var("QUARK_GOSSIP_CLIENTS").map_or(200, |total| total.parse().unwrap());
    let at_once = (total / 20).min(250);
    for _ in 0..total / at_once {
        let clients = futures_util::future::join_all((0..at_once).map(|_| cluster.observer())).await;
        assert!(clients.iter().all(|client| client.silo("a").is_some()));
    }
    let after = answer(&cluster, address(&a, "a")).await;
    assert!(after < before + 100, "{before} bytes, and {after} after {total} clients");
    is_healthy(&a).await;
}

#[tokio::test]
async fn former_incarnations_are_removed_from_datagrams() {
    let mut cluster = Cluster::new(Kind::Gossip);
    let a = cluster.member("a").await;
    let place = address(&a, "a");
    let alone = answer(&cluster, place).await;
    let crowd = Crowd::new(&cluster, place, 300);
    names(&cluster, place, 300).await;
    drop(crowd);
    eventually("former incarnations are not listed", || async {
        (answer(&cluster, place).await < alone + 100).then_some(())
    })
    .await;
}

#[tokio::test]
async fn gossip_that_ended_by_an_error_begins_again_and_health_says_so_meanwhile() {
    let mut cluster = Cluster::new(Kind::Gossip);
    let (a, b) = (cluster.member("a").await, cluster.member("b").await);
    sees(&a, &["a", "b"]).await;
    let life = a.incarnation();
    let mut health = a.watch_health();
    // More names than fit into a datagram.
    let crowd = Crowd::new(&cluster, address(&a, "a"), 1_200);
    let ended = health.wait_for(|health| health.to_string().contains("restarting after an error"));
    drop(tokio::time::timeout(LIMIT, ended).await.in_time("health reports the error"));
    drop(crowd);
    let c = cluster.member("c").await;
    for silo in [&a, &b, &c] {
        sees(silo, &["a", "b", "c"]).await;
        is_healthy(silo).await;
    }
    assert_eq!(a.incarnation(), life, "other silos see no new incarnation");
}

/// Tests the maximum documented in docs/cluster/forming.md: 64,000 bytes of names, each of which takes 41 bytes more than
/// its id.
#[tokio::test]
async fn a_cluster_takes_as_many_silos_as_a_datagram_names_and_refuses_the_next() {
    let mut cluster = Cluster::new(Kind::Gossip);
    let a = cluster.member("a").await;
    let most = 64_000 / (50 + 41) - 1;
    let crowd = Crowd::new(&cluster, address(&a, "a"), most);
    names(&cluster, address(&a, "a"), most).await;
    let b = cluster.member("b").await;
    sees(&a, &["a", "b"]).await;
    crowd.grow(most + 2);
    names(&cluster, address(&a, "a"), most + 2).await;
    let error = cluster.try_member(info("c", &listener())).await.err().expect("the cluster is full");
    assert_eq!(error.kind(), ErrorKind::MembershipUnavailable);
    assert!(error.message().contains("the cluster is full: the names of 70"), "{error}");
    drop(b);
}

#[tokio::test]
async fn a_silo_too_large_for_a_datagram_is_refused_and_the_largest_possible_is_seen() {
    let mut cluster = Cluster::new(Kind::Gossip);
    let a = cluster.member("a").await;
    let with_label = |id: &str, bytes: usize| {
        let (mut info, listening) = info(id, &listener());
        info.labels.insert("about".to_owned(), "x".repeat(bytes));
        (info, listening)
    };
    let error = cluster.try_member(with_label("b", 70_000)).await.err().expect("the silo is too large");
    assert_eq!(error.kind(), ErrorKind::InvalidArgument);
    assert!(error.message().starts_with("labels=1 with 70005 bytes: "), "{error}");
    let (mut many, _listening) = info("b", &listener());
    many.actor_types = Some((0..8_000).map(|number| format!("Type{number}")).collect());
    let error = cluster.try_start(many).await.err().expect("the silo is too large");
    assert!(error.message().starts_with("handlers=8000 actor types with "), "{error}");

    let large = cluster.try_member(with_label("b", 63_000)).await.unwrap();
    let client = cluster.observer().await;
    for other in [&*a, &*large, &client] {
        sees(other, &["a", "b"]).await;
    }
}

#[tokio::test]
async fn silos_with_the_same_settings_meet_at_the_address_that_one_of_them_gets() {
    let cluster = Cluster::new(Kind::Gossip);
    let place = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let url = format!("gossip://{place}?seed={place}").parse().unwrap();
    let start = async |id: &str| {
        let membership = Membership::new(&url, cluster.config.clone()).unwrap();
        let (info, listening) = info(id, &listener());
        membership.start(Role::Member(info)).await.map(|_| (membership, listening))
    };
    let (a, b, c) = tokio::join!(start("a"), start("b"), start("c"));
    let silos = [a.unwrap(), b.unwrap(), c.unwrap()];
    for (silo, _) in &silos {
        sees(silo, &["a", "b", "c"]).await;
    }
    // The silo at the address leaves, and another one takes it over.
    let first = ["a", "b", "c"].iter().zip(&silos).position(|(id, (silo, _))| address(silo, id) == place);
    let first = first.expect("one silo has the address");
    silos[first].0.stop().await.unwrap();
    let d = start("d").await.unwrap();
    until(&d.0, "d meets the two that are left", |view| view.silos().len() == 3).await;
}

#[tokio::test]
async fn a_taken_gossip_address_is_an_error_even_if_it_is_a_seed() {
    let mut cluster = Cluster::new(Kind::Gossip);
    cluster.config.start_timeout = Duration::from_secs(1);
    let stranger = UdpSocket::bind("127.0.0.1:0").unwrap();
    let place = stranger.local_addr().unwrap();
    let url = format!("gossip://{place}?seed={place}").parse().unwrap();
    let silo = Membership::new(&url, cluster.config.clone()).unwrap();
    let error = silo.start(Role::Member(info("a", &listener()).0)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::AddressInUse, "{error}");
}

#[tokio::test]
async fn silos_that_crash_together_are_evicted_before_their_grace_period_ends() {
    for survivors in [&["a"][..], &["a", "b"]] {
        let mut cluster = Cluster::new(Kind::Gossip);
        cluster.config.missing_row_grace = 10 * LIMIT;
        let all = ["a", "b", "c", "d", "e"];
        let mut silos = Vec::new();
        for id in all {
            silos.push(cluster.member(id).await);
        }
        for silo in &silos {
            sees(silo, &all).await;
        }
        silos.drain(survivors.len()..).for_each(Member::crash);
        for silo in &silos {
            sees(silo, survivors).await;
            is_healthy(silo).await;
        }
    }
}

#[tokio::test]
async fn silos_that_fall_silent_together_are_evicted() {
    let mut cluster = Cluster::new(Kind::Gossip);
    let all = ["a", "b", "c", "d", "e"];
    let (a, b, c) = (cluster.member("a").await, cluster.member("b").await, cluster.member("c").await);
    let endpoints = [ProbedEndpoint::start(), ProbedEndpoint::start()];
    let mut silent = Vec::new();
    for (id, endpoint) in ["d", "e"].into_iter().zip(&endpoints) {
        silent.push(cluster.try_start(endpoint.info(id)).await.unwrap());
    }
    for silo in [&a, &b, &c] {
        sees(silo, &all).await;
    }
    endpoints.iter().for_each(ProbedEndpoint::fall_silent);
    drop(silent);
    for silo in [&a, &b, &c] {
        sees(silo, &["a", "b", "c"]).await;
        is_healthy(silo).await;
    }
}

#[test]
fn a_suspended_silo_learns_of_its_eviction_although_the_silo_that_has_evicted_it_is_gone() {
    let others = tokio::runtime::Runtime::new().unwrap();
    // It stands still outside of `block_on`.
    let suspended = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (mut cluster, endpoint) = (Cluster::new(Kind::Gossip), ProbedEndpoint::start());
    let evicting = others.block_on(cluster.member("a"));
    cluster.config.probe_timeout = 10 * LIMIT;
    let patient = others.block_on(cluster.member("b"));
    let (evicted, incarnation) = suspended.block_on(cluster.try_start(endpoint.info("c"))).unwrap();
    for silo in [&*evicting, &*patient, &evicted] {
        suspended.block_on(sees(silo, &["a", "b", "c"]));
    }
    endpoint.fall_silent();
    others.block_on(async {
        sees(&patient, &["a", "b"]).await;
        evicting.crash();
        sees(&patient, &["b"]).await;
    });
    let has_rejoined = || async { evicted.silo("c").filter(|own| own.incarnation > incarnation) };
    suspended.block_on(eventually("it has a new incarnation", has_rejoined));
}

#[tokio::test]
async fn a_silo_that_answers_probes_but_not_gossip_is_probed_at_the_pace_of_gossip() {
    const PROBES: usize = 20;
    let mut cluster = Cluster::new(Kind::Gossip);
    let a = cluster.member("a").await;
    let endpoint = ProbedEndpoint::start();
    let b = cluster.try_start(endpoint.info("b")).await.unwrap();
    sees(&a, &["a", "b"]).await;
    drop(b);
    let probed = async |count| {
        eventually("it is probed", || async { (endpoint.probes() >= count).then_some(()) }).await;
    };
    probed(PROBES).await;
    let (began, before) = (Instant::now(), endpoint.probes());
    probed(before + PROBES).await;
    // A lower bound, which a busy machine cannot break.
    assert!(began.elapsed() > cluster.config.gossip_interval * 5, "{:?}", began.elapsed());
    assert!(a.silo("b").is_some());
}

/// The endpoint of a silo. It counts probes, and answers them by closing their connections until it falls silent.
struct ProbedEndpoint {
    address: SocketAddr,
    probes: Arc<AtomicUsize>,
    is_silent: Arc<AtomicBool>,
}

impl ProbedEndpoint {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let this = Self {
            address: listener.local_addr().unwrap(),
            probes: Arc::default(),
            is_silent: Arc::default(),
        };
        let (probes, is_silent) = (this.probes.clone(), this.is_silent.clone());
        std::thread::spawn(move || {
            let mut unanswered = Vec::new();
            for connection in listener.incoming() {
                probes.fetch_add(1, Ordering::Relaxed);
                if is_silent.load(Ordering::Relaxed) {
                    unanswered.push(connection);
                }
            }
        });
        this
    }

    fn info(&self, id: &str) -> SiloInfo {
        SiloInfo::new(id.parse().unwrap(), self.address.into())
    }

    fn probes(&self) -> usize {
        self.probes.load(Ordering::Relaxed)
    }

    fn fall_silent(&self) {
        self.is_silent.store(true, Ordering::Relaxed);
    }
}

/// Runs an ignored test in a namespace with `names` as its `/etc/hosts`. Skips the test if there are no namespaces.
fn with_hosts(names: &str, test: &str) {
    let folder = Folder::new();
    let hosts = folder.file("hosts", names);
    // Without a way out, so that DNS fails immediately for other names.
    let network = match Network::new() {
        Ok(network) => network,
        Err(why) => return quark_testbed::skip(&format!("{test}: {why}")),
    };
    let mut command = network.hub().command("unshare");
    command.args(["--mount", "sh", "-c", "mount --bind \"$0\" /etc/hosts && exec \"$@\""]).arg(&hosts);
    command.arg(std::env::current_exe().unwrap()).env("QUARK_TEST_HOSTS", &hosts);
    let name = format!("membership::gossip_names::{test}");
    let ended = command.args(["--exact", &name, "--ignored"]).output().unwrap();
    let said = String::from_utf8_lossy(&ended.stdout);
    assert!(said.contains("ok. 1 passed"), "{said}{}", String::from_utf8_lossy(&ended.stderr));
}

#[test]
fn a_seed_whose_name_resolves_late_is_found_soon() {
    with_hosts("127.0.0.1 localhost\n", "name_comes_late");
}

#[tokio::test]
#[ignore = "run by the test above"]
async fn name_comes_late() {
    let cluster = Cluster::new(Kind::Gossip);
    let place = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let start = async |id: &str, url: String| {
        let membership = Membership::new(&url.parse().unwrap(), cluster.config.clone()).unwrap();
        let (info, listening) = info(id, &listener());
        membership.start(Role::Member(info)).await.unwrap();
        (membership, listening)
    };
    let seed = format!("seed=peers.test:{}", place.port());
    let a = start("a", format!("gossip://127.0.0.1:0?{seed}")).await;
    let b = start("b", format!("gossip://{place}?{seed}")).await;
    std::fs::write(std::env::var("QUARK_TEST_HOSTS").unwrap(), "127.0.0.1 localhost peers.test\n").unwrap();
    // Chitchat itself resolves names only once a minute.
    for (silo, _) in [&a, &b] {
        sees(silo, &["a", "b"]).await;
    }
    // A starting client waits until the name of its seed resolves.
    let url = format!("gossip://127.0.0.1:0?seed=later.test:{}", place.port()).parse().unwrap();
    let client = Membership::new(&url, cluster.config.clone()).unwrap();
    let name = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let names = "127.0.0.1 localhost peers.test later.test\n";
        std::fs::write(std::env::var("QUARK_TEST_HOSTS").unwrap(), names).unwrap();
    };
    let (started, ()) = tokio::join!(client.start(Role::Observer(SiloId::new_client())), name);
    started.unwrap();
    sees(&client, &["a", "b"]).await;
}

#[test]
fn localhost_is_reached_by_both_of_its_addresses() {
    with_hosts("::1 localhost\n127.0.0.1 localhost\n", "localhost_has_two_addresses");
}

#[tokio::test]
#[ignore = "run by the test above"]
async fn localhost_has_two_addresses() {
    let cluster = Cluster::new(Kind::Gossip);
    let start = async |id: &str, url: String| {
        let membership = Membership::new(&url.parse().unwrap(), cluster.config.clone()).unwrap();
        let (info, listening) = info(id, &listener());
        membership.start(Role::Member(info)).await.unwrap();
        (membership, listening)
    };
    let place = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let a = start("a", format!("gossip://localhost:{}", place.port())).await;
    let b = start("b", format!("gossip://127.0.0.1:0?seed={place}")).await;
    let c = start("c", format!("gossip://localhost:0?seed=localhost:{}", place.port())).await;
    let mut expected = vec!["a", "b", "c"];
    let mut silos = vec![&a.0, &b.0, &c.0];
    let d;
    if UdpSocket::bind("[::1]:0").is_ok() {
        d = start("d", format!("gossip://[::1]:0?seed=[::1]:{}", place.port())).await;
        // The silo with only IPv6 learns of the others, and reaches those that listen on IPv6 too.
        silos.push(&d.0);
        expected.push("d");
    }
    for silo in silos {
        sees(silo, &expected).await;
    }
}
