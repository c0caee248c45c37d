//! Rows 1, 2 and 4 of dev/FAULTS.md, and isolation: silos in separate network namespaces are killed, suspended or
//! cut off from each other. Each silo is a process that runs this program.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use quark_core::{Request, Silo};
use quark_testbed::{Network, Place, Redis};

const LIMIT: Duration = Duration::from_secs(40);
/// The timeout of a call that may fail. One that must succeed, with `reach`, has the whole limit.
const ATTEMPT: Duration = Duration::from_secs(2);
const ID: &str = "QUARK_PARTITION_SILO";
const GOSSIP_PORT: u16 = 7946;
/// Duration of a cut; longer than links and probes take to time out.
const CUT: Duration = Duration::from_secs(25);

/// A process, killed on drop.
struct Process {
    child: Child,
    pipes: (ChildStdin, BufReader<ChildStdout>),
}

impl Process {
    fn silo(id: &str, place: &Place, membership: &str) -> Self {
        let this = std::env::current_exe().unwrap();
        let mut command = place.command(this);
        command
            .args(["partition::a_silo", "--exact", "--nocapture"])
            .env(ID, format!("{id} {} {membership}", place.address()));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let pipes = (child.stdin.take().unwrap(), BufReader::new(child.stdout.take().unwrap()));
        Self { child, pipes }
    }

    /// Sends a signal to the silo, which has replaced the process of `ip netns exec`.
    fn signal(&self, name: &str) {
        let sent = Command::new("kill").args([&format!("-{name}"), &self.child.id().to_string()]).status();
        assert!(sent.is_ok_and(|sent| sent.success()));
    }

    fn ask(&mut self, question: &str) -> String {
        let (stdin, stdout) = &mut self.pipes;
        writeln!(stdin, "{question}").unwrap();
        for line in stdout.lines() {
            if let Some(answer) = line.unwrap().strip_prefix(">>> ") {
                return answer.to_owned();
            }
        }
        panic!("the silo ended");
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        quark_testbed::keep_waiting(began, LIMIT, what);
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// The silo process, controlled through standard input.
#[test]
fn a_silo() {
    let Ok(what) = std::env::var(ID) else { return quark_testbed::skip("a_silo: run by other tests") };
    let [id, address, membership] = what.split(' ').collect::<Vec<_>>()[..] else { panic!("{what}") };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(async {
        let name = id.to_owned();
        let running = Arc::new(AtomicUsize::new(0));
        let begun = running.clone();
        let silo = Silo::builder(id)
            .membership(membership.parse().unwrap())
            .listen(format!("{address}:0").parse().unwrap())
            .allow_plaintext(true)
            .handler(move |request: Request| {
                let (name, begun) = (name.clone(), begun.clone());
                async move {
                    if request.method_name() == "hang" {
                        begun.fetch_add(1, Ordering::SeqCst);
                        std::future::pending::<()>().await;
                    }
                    Ok(name)
                }
            })
            .start()
            .await
            .unwrap();
        let shown = |ended: quark_core::Result<bytes::Bytes>| match ended {
            Ok(by) => format!("ok {}", String::from_utf8_lossy(&by)),
            Err(error) => format!("{} {}", error.kind(), error.delivered()),
        };
        let owned = |owner: &str| {
            let owned =
                |actor: &String| silo.owner("T", actor).unwrap().is_some_and(|silo| silo.as_str() == owner);
            (0..1000).map(|i| i.to_string()).find(owned)
        };
        let call = |actor: String, timeout: Duration| {
            let call = silo.call(("T", actor), "", "").timeout(timeout);
            async move { shown(call.await) }
        };
        let mut hanging = None;
        for line in std::io::stdin().lines().map_while(std::io::Result::ok) {
            let words: Vec<_> = line.split(' ').collect();
            let answer = match words[..] {
                ["silos"] => {
                    silo.silos().iter().map(|info| info.silo_id.to_string()).collect::<Vec<_>>().join(",")
                }
                ["health"] => silo.health().as_str().to_owned(),
                ["life"] => silo
                    .silos()
                    .iter()
                    .find(|info| info.silo_id.as_str() == id)
                    .map_or(0, |info| info.incarnation)
                    .to_string(),
                ["actor", owner] => owned(owner).unwrap(),
                ["call", owner] => call(owned(owner).unwrap(), ATTEMPT).await,
                ["reach", owner] => call(owned(owner).unwrap(), LIMIT).await,
                ["call-actor", actor] => call(actor.to_owned(), LIMIT).await,
                ["hang", owner] => {
                    let call = silo.call(("T", owned(owner).unwrap()), "hang", "").timeout(LIMIT);
                    hanging = Some(tokio::spawn(call.into_future()));
                    "begun".to_owned()
                }
                ["running"] => running.load(Ordering::SeqCst).to_string(),
                ["ended"] => shown(hanging.take().unwrap().await.unwrap()),
                _ => panic!("{line:?}"),
            };
            println!(">>> {answer}");
        }
    });
}

/// Three silos that see each other, a Redis, and the network between them.
struct Cluster {
    silos: [Process; 3],
    places: [Place; 3],
    _redis: Redis,
    network: Network,
}

const ALL: &str = "a,b,c";

/// The membership provider.
#[derive(Clone, Copy, PartialEq)]
enum Meeting {
    Redis,
    Gossip,
}

impl Cluster {
    /// Returns `None` if network namespaces are not available.
    fn start(test: &str, meeting: Meeting) -> Option<Self> {
        let network =
            Network::new().inspect_err(|why| quark_testbed::skip(&format!("{test}: {why}"))).ok()?;
        let redis = Redis::start_in(&network.hub(), &[]).unwrap();
        let places = [(); 3].map(|()| network.add_place().unwrap());
        let url = |place: &Place| {
            let others = places.iter().filter(|other| *other != place);
            let seeds: Vec<_> =
                others.map(|other| format!("seed={}:{GOSSIP_PORT}", other.address())).collect();
            match meeting {
                Meeting::Redis => redis.url(),
                Meeting::Gossip => format!("gossip://{}:{GOSSIP_PORT}?{}", place.address(), seeds.join("&")),
            }
        };
        let mut silos = [("a", &places[0]), ("b", &places[1]), ("c", &places[2])]
            .map(|(id, place)| Process::silo(id, place, &url(place)));
        until("all silos see each other", || silos.iter_mut().all(|silo| silo.ask("silos") == ALL));
        Some(Self { silos, places, _redis: redis, network })
    }
}

#[test]
fn row_4_two_silos_that_are_cut_from_each_other_both_stay_and_are_unreachable_to_each_other_only() {
    let Some(mut cluster) = Cluster::start("row_4", Meeting::Redis) else { return };
    let Cluster { silos: [a, b, c], places, .. } = &mut cluster;
    assert_eq!((a.ask("reach b").as_str(), b.ask("reach a").as_str()), ("ok b", "ok a"));

    let deaf = [(0, 1), (1, 0)].map(|(one, other)| places[one].drop_packets_from(&places[other]).unwrap());
    let cut = Instant::now();
    let mut last = (String::new(), String::new());
    while cut.elapsed() < CUT {
        for silo in [&mut *a, &mut *b, &mut *c] {
            assert_eq!(silo.ask("silos"), ALL, "nobody is evicted, {:?} after the cut", cut.elapsed());
        }
        last = (a.ask("call b"), b.ask("call a"));
        for other in ["reach a", "reach b"] {
            assert!(c.ask(other).starts_with("ok"), "the third silo reaches both");
        }
        assert_eq!((a.ask("reach c").as_str(), b.ask("reach c").as_str()), ("ok c", "ok c"));
        std::thread::sleep(Duration::from_millis(100));
    }
    assert_eq!((last.0.as_str(), last.1.as_str()), ("UNREACHABLE no", "UNREACHABLE no"));

    drop(deaf);
    until("a and b reach each other again", || a.ask("call b") == "ok b" && b.ask("call a") == "ok a");
}

/// Row 1: a killed silo.
fn killed(meeting: Meeting, test: &str) {
    let Some(mut cluster) = Cluster::start(test, meeting) else { return };
    let [a, b, c] = &mut cluster.silos;
    let actor = a.ask("actor b");
    assert_eq!(a.ask("hang b"), "begun");
    until("b handles the request", || b.ask("running") == "1");
    b.signal("KILL");
    assert_eq!(a.ask("ended"), "CONNECTION_LOST unknown");
    for silo in [a, c] {
        until("the actors of b answer elsewhere", || {
            let by = silo.ask(&format!("call-actor {actor}"));
            by == "ok a" || by == "ok c"
        });
    }
}

#[test]
fn row_1_calls_to_a_killed_silo_fail_at_once_and_its_actors_answer_elsewhere() {
    killed(Meeting::Redis, "row_1");
}

#[test]
fn row_1_calls_to_a_killed_silo_fail_at_once_with_gossip() {
    killed(Meeting::Gossip, "row_1_by_gossip");
}

/// Row 2: a suspended silo. Its kernel still accepts connections.
fn stopped(meeting: Meeting, test: &str) {
    let Some(mut cluster) = Cluster::start(test, meeting) else { return };
    let [a, b, c] = &mut cluster.silos;
    assert_eq!((a.ask("reach b").as_str(), c.ask("reach b").as_str()), ("ok b", "ok b"));
    let (life, actor) = (b.ask("life"), b.ask("actor b"));
    b.signal("STOP");
    let stopped = Instant::now();
    until("a and c evict b", || a.ask("silos") == "a,c" && c.ask("silos") == "a,c");
    println!("evicted {:?} after it was stopped", stopped.elapsed());
    b.signal("CONT");
    // An evicted silo must not serve before it has joined again with a new incarnation.
    loop {
        let by = b.ask(&format!("call-actor {actor}"));
        if by == "ok b" {
            break;
        }
        assert!(by == "ISOLATED no" || by == "ok a" || by == "ok c" || by == "NO_SILO no", "{by}");
        quark_testbed::keep_waiting(stopped, 2 * LIMIT, format!("the silo serves again: {by}"));
    }
    assert_ne!(b.ask("life"), life, "the evicted incarnation is over");
    until("b is back", || a.ask("silos") == ALL && b.ask("silos") == ALL && c.ask("silos") == ALL);
    until("the silos can call each other", || a.ask("call b") == "ok b" && b.ask("call c") == "ok c");
}

#[test]
fn row_2_a_stopped_silo_is_evicted_and_serves_only_as_a_new_incarnation() {
    stopped(Meeting::Redis, "row_2");
}

#[test]
fn row_2_a_stopped_silo_is_evicted_with_gossip() {
    stopped(Meeting::Gossip, "row_2_by_gossip");
}

fn cut_off(meeting: Meeting, test: &str) {
    let Some(mut cluster) = Cluster::start(test, meeting) else { return };
    let Cluster { silos: [a, b, c], places, network, .. } = &mut cluster;
    assert_eq!([&mut *a, &mut *b, &mut *c].map(|silo| silo.ask("health")), ["healthy"; 3]);
    let actor = a.ask("actor a");
    let deaf =
        [&places[1], &places[2], &network.hub()].map(|other| places[0].drop_packets_from(other).unwrap());
    until("a knows that it is cut off", || a.ask("health") == "isolated");
    assert_eq!(a.ask(&format!("call-actor {actor}")), "ISOLATED no");
    until("b and c continue without a", || b.ask("silos") == "b,c" && c.ask("silos") == "b,c");
    assert_eq!((b.ask("health").as_str(), c.ask("reach b").as_str()), ("healthy", "ok b"));
    drop(deaf);
    until("a is back", || {
        a.ask("health") == "healthy" && [&mut *a, &mut *b, &mut *c].map(|s| s.ask("silos")) == [ALL; 3]
    });
    until("the silos can call each other", || a.ask("call a") == "ok a" && b.ask("call a") == "ok a");
}

#[test]
fn a_silo_that_is_cut_off_owns_nothing_says_so_and_comes_back_by_itself() {
    cut_off(Meeting::Redis, "a_silo_that_is_cut_off");
}

#[test]
fn a_silo_that_is_cut_off_owns_nothing_with_gossip() {
    cut_off(Meeting::Gossip, "a_silo_that_is_cut_off_by_gossip");
}
