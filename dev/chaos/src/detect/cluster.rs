//! Five silos and a client that answer queries, each in its own network namespace.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::Result;
use crate::detect::calls::Caller;
use crate::detect::queries::{PendingQuery, QueryAnswer, QueryChannel};
use crate::node::ACTOR_TYPE;
use crate::process::{Description, Process};
use crate::site::{MembershipKind, Site};

pub(crate) const SILOS: usize = 5;
/// The cluster name, which is the prefix of its keys in Redis.
pub(crate) const NAME: &str = "detect";
/// The number of actors that [`callers_of_all`] uses.
const ACTORS: usize = 60;
/// The polling interval of [`until`].
const STEP: Duration = Duration::from_millis(10);
/// The default interval between a silo's heartbeats.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// The time limit for a cluster to converge before a fault.
const CALM_LIMIT: Duration = Duration::from_secs(90);

/// A silo or the client.
pub(crate) struct Member {
    process: Process,
    channel: Option<QueryChannel>,
}

impl Member {
    pub(crate) fn id(&self) -> &str {
        self.process.id()
    }

    /// The connection to the member's current process.
    pub(crate) fn channel(&self) -> Result<&QueryChannel> {
        self.channel.as_ref().ok_or_else(|| format!("{} does not run", self.id()).into())
    }

    pub(crate) fn ask(&self, question: &str) -> Result<PendingQuery> {
        Ok(self.channel()?.ask(question.to_owned()))
    }

    pub(crate) fn signal(&self, signal: i32) -> Result<()> {
        self.process.signal(signal)
    }

    pub(crate) async fn kill(&mut self) -> Result<()> {
        self.channel = None;
        self.process.kill().await
    }

    /// Tells the member to leave; [`left`](Self::left) waits for its process to exit.
    pub(crate) fn tell_to_leave(&mut self) -> Result<()> {
        self.channel()?.leave();
        self.channel = None;
        Ok(())
    }

    pub(crate) async fn left(&mut self) -> Result<()> {
        self.process.leave().await
    }

    pub(crate) async fn bring_back(&mut self) -> Result<()> {
        let id = self.id().to_owned();
        self.process.bring_back(|error| println!("  {id} does not come back yet: {error}")).await?;
        self.channel = Some(QueryChannel::new(self.process.take_pipes()?));
        Ok(())
    }
}

/// A running cluster.
pub(crate) struct DetectionCluster {
    /// The silos, followed by the client.
    members: Vec<Member>,
    /// Must be dropped after the processes in it, so it is the last field.
    pub(crate) site: Site,
}

impl DetectionCluster {
    pub(crate) async fn start(membership: MembershipKind, folder: &Path) -> Result<Self> {
        let site = Site::new(membership, None, None, SILOS, 1)?;
        let program = std::env::current_exe()?.to_str().ok_or("a path that is no UTF-8")?.to_owned();
        let mut members = Vec::new();
        for number in 0..=SILOS {
            let is_client = number == SILOS;
            let process = Process::new(Description {
                id: if is_client { "client".to_owned() } else { format!("silo-{}", number + 1) },
                is_client,
                program: vec![program.clone(), "observed".to_owned()],
                place: Some(site.place(number).clone()),
                url: site.url(number),
                cluster: NAME.to_owned(),
                folder: Some(folder.to_owned()),
                security: Vec::new(),
                rate: None,
            });
            let mut member = Member { process, channel: None };
            member.bring_back().await?;
            members.push(member);
        }
        Ok(Self { members, site })
    }

    pub(crate) fn silo(&mut self, number: usize) -> &mut Member {
        &mut self.members[number]
    }

    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }

    /// All members except these silos.
    pub(crate) fn others(&self, silos: &[usize]) -> impl Iterator<Item = &Member> {
        let others = self.members.iter().enumerate().filter(|(number, _)| !silos.contains(number));
        others.map(|(_, member)| member)
    }

    /// Cuts a silo off from all other processes and the store, until the result is dropped.
    pub(crate) fn cut_off(&self, silo: usize) -> Result<quark_testbed::Undo> {
        self.site.cut_off(self.site.place(silo))
    }

    /// Asks all members the same question.
    pub(crate) async fn ask_all(&self, question: &str) -> Result<Vec<QueryAnswer>> {
        let asked: Vec<PendingQuery> =
            self.members.iter().map(|member| member.ask(question)).collect::<Result<_>>()?;
        let mut answers = Vec::new();
        for asked in asked {
            answers.push(asked.answer().await?);
        }
        Ok(answers)
    }

    /// Waits until all members see the same incarnations of all silos. Returns the timestamp of the last answer, or
    /// `None` after `limit`.
    pub(crate) async fn whole(&self, limit: Duration) -> Result<Option<u64>> {
        until(limit, async || {
            let answers = self.ask_all("silos").await?;
            Ok(is_whole(&answers).then(|| answers.iter().map(|answer| answer.at).max().unwrap_or_default()))
        })
        .await
    }

    /// Waits for the cluster to converge before a fault.
    pub(crate) async fn calm(&self) -> Result<()> {
        let whole = self.whole(CALM_LIMIT).await?;
        whole.map(drop).ok_or_else(|| format!("not all silos saw each other within {CALM_LIMIT:?}").into())
    }

    /// Finds actors that a silo owns.
    pub(crate) async fn actors_of(&self, silo: usize, count: usize) -> Result<Vec<String>> {
        let (owner, client) = (self.members[silo].id(), &self.members[SILOS]);
        let mut actors = Vec::new();
        for number in 0..1_000 {
            let actor = format!("a{number}");
            if client.ask(&format!("owner {ACTOR_TYPE} {actor}"))?.answer().await?.found == owner {
                actors.push(actor);
            }
            if actors.len() == count {
                return Ok(actors);
            }
        }
        Err(format!("{owner} owns hardly anything").into())
    }

    /// Returns the silos that left the view of any member at `since` or later.
    pub(crate) async fn departures(&self, since: u64) -> Result<Vec<Departure>> {
        let answers = self.ask_all("departures").await?;
        let of_all = self.members.iter().zip(&answers).flat_map(|(member, answer)| {
            answer.found.split_whitespace().map(|word| Departure::read(member.id(), word))
        });
        let mut departures: Vec<Departure> = of_all.collect::<Result<_>>()?;
        departures.retain(|departure| departure.at >= since);
        Ok(departures)
    }

    /// Fails if a process exited unexpectedly.
    pub(crate) fn check_alive(&mut self) -> Result<()> {
        for member in &mut self.members {
            if let Some(status) = member.process.ended() {
                return Err(format!("{} ended by itself: {status}", member.id()).into());
            }
        }
        Ok(())
    }
}

/// Repeats an operation for each silo, each time with a converged cluster and at a random moment between
/// heartbeats. Stops at the first error.
pub(crate) async fn with_each<T>(
    cluster: &mut DetectionCluster,
    mut what: impl AsyncFnMut(&mut DetectionCluster, usize) -> Result<T>,
) -> (Vec<T>, Result<()>) {
    let mut done = Vec::new();
    for silo in 0..SILOS {
        let one = async {
            cluster.calm().await?;
            tokio::time::sleep(HEARTBEAT_INTERVAL.mul_f64(fastrand::f64())).await;
            what(cluster, silo).await
        };
        match one.await {
            Ok(one) => done.push(one),
            Err(error) => return (done, Err(error)),
        }
    }
    (done, Ok(()))
}

/// Returns a caller for each of these members, which calls all actors in its own random order.
pub(crate) fn callers_of_all<'a>(members: impl IntoIterator<Item = &'a Member>) -> Result<Vec<Caller>> {
    let caller = |member: &Member| {
        let mut actors: Vec<String> = (0..ACTORS).map(|number| format!("a{number}")).collect();
        fastrand::shuffle(&mut actors);
        Ok(Caller { channel: member.channel()?.clone(), actors })
    };
    members.into_iter().map(caller).collect()
}

/// A silo left the view of an observer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Departure {
    pub(crate) observer: String,
    pub(crate) silo: String,
    pub(crate) at: u64,
}

impl Departure {
    /// Parses `SILO@TIME`.
    fn read(observer: &str, word: &str) -> Result<Self> {
        let (silo, at) = word.rsplit_once('@').ok_or_else(|| format!("no departure: {word:?}"))?;
        Ok(Self { observer: observer.to_owned(), silo: silo.to_owned(), at: at.parse()? })
    }
}

/// Returns `true` if all members see the same incarnations of all silos.
fn is_whole(answers: &[QueryAnswer]) -> bool {
    let complete = |answer: &QueryAnswer| answer.found.split_whitespace().count() == SILOS;
    answers.iter().all(|answer| complete(answer) && answer.found == answers[0].found)
}

/// Polls until `look` returns a value. Returns `None` after `limit`.
pub(crate) async fn until<T>(
    limit: Duration,
    mut look: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<Option<T>> {
    let began = Instant::now();
    loop {
        if let Some(found) = look().await? {
            return Ok(Some(found));
        }
        if began.elapsed() >= limit {
            return Ok(None);
        }
        tokio::time::sleep(STEP).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_whole_when_all_members_see_the_same_instances_of_all_silos() {
        let see =
            |views: [&str; 2]| is_whole(&views.map(|found| QueryAnswer { at: 0, found: found.to_owned() }));
        assert!(see(["a/1 b/1 c/1 d/1 e/1"; 2]));
        assert!(!see(["a/1 b/1 c/1 d/1"; 2]));
        assert!(!see(["a/1 b/1 c/1 d/1 e/1", "a/1 b/1 c/1 d/1 e/2"]));
        assert!(!see(["a/1 b/1 c/1 d/1 e/1", ""]));
    }

    #[test]
    fn a_departure_has_its_silo_and_its_time() {
        let read = Departure::read("client", "silo-3@1234").unwrap();
        let expected = Departure { observer: "client".to_owned(), silo: "silo-3".to_owned(), at: 1234 };
        assert_eq!(read, expected);
        assert!(Departure::read("client", "silo-3").is_err());
        assert!(Departure::read("client", "silo-3@soon").is_err());
    }
}
