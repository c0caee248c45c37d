//! A simulation run with random faults. `checks` contains the rules that must hold in spite of them.

mod checks;

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::cluster::{SimulatedNetwork, SimulatedSilo, UndisturbedSince, describe};
use super::store::{SimulatedStore, Snapshot};
use crate::types::endpoint::Endpoint;
use crate::types::names::SiloId;

/// Duration of the phase with faults.
const FAULT_PHASE: Duration = Duration::from_secs(300);
/// Duration of the phase without faults that follows.
const RECOVERY_PHASE: Duration = Duration::from_secs(150);

/// The result of a run.
#[derive(Default)]
pub(super) struct RunReport {
    pub(super) trace: Vec<String>,
    pub(super) violations: Vec<String>,
    pub(super) faults: usize,
    pub(super) evictions: usize,
    pub(super) live_evicted: usize,
    pub(super) dead_kept: usize,
    pub(super) other: usize,
}

impl RunReport {
    pub(super) fn add(&mut self, seed: u64, other: Self) {
        self.violations.extend(other.violations.into_iter().map(|rule| format!("seed {seed}: {rule}")));
        self.faults += other.faults;
        self.evictions += other.evictions;
        self.live_evicted += other.live_evicted;
        self.dead_kept += other.dead_kept;
        self.other += other.other;
    }
}

/// An action that ends a fault.
#[derive(Debug)]
enum Undo {
    Continue(SiloId),
    Cut(SiloId, SiloId),
    CutFromStore(SiloId),
    StoreUnavailable,
    Latency,
    Messages,
    Answers,
}

/// A silo process and its history.
struct TrackedSilo {
    silo: SimulatedSilo,
    undisturbed: UndisturbedSince,
    incarnation: u64,
    ended_since: Option<Instant>,
    /// The eviction of this incarnation has been counted.
    eviction_counted: bool,
    /// Silos that could not reach this one recently.
    unreached_by: BTreeMap<SiloId, Instant>,
}

impl TrackedSilo {
    fn instance(&self) -> (SiloId, u64) {
        (self.silo.id.clone(), self.silo.incarnation())
    }
}

struct Run {
    random: fastrand::Rng,
    began: Instant,
    store: SimulatedStore,
    network: SimulatedNetwork,
    ids: Vec<SiloId>,
    members: BTreeMap<SiloId, TrackedSilo>,
    /// Additional processes with the id of a member.
    duplicates: Vec<TrackedSilo>,
    client: SimulatedSilo,
    client_undisturbed: UndisturbedSince,
    dead: BTreeMap<(SiloId, u64), Instant>,
    snapshot: Option<Snapshot>,
    /// The silo that is currently starting.
    starting: Option<SiloId>,
    /// The last time at which the store lost data.
    store_intact_since: Instant,
    undo: Vec<(Instant, Undo)>,
    next_port: u16,
    outcome: RunReport,
}

/// Runs the simulation with a seed.
pub(super) fn simulate(seed: u64) -> RunReport {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    fastrand::seed(seed);
    runtime.block_on(async move {
        let mut run = Run::begin(seed).await;
        run.inject_faults().await;
        run.recover().await;
        run.outcome
    })
}

impl Run {
    async fn begin(seed: u64) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let (store, network) = (SimulatedStore::default(), SimulatedNetwork::default());
        store.seed(seed);
        let ids: Vec<SiloId> = ["a", "b", "c", "d", "e", "f"][..random.usize(3..=6)]
            .iter()
            .map(|id| id.parse().unwrap())
            .collect();
        let client: SiloId = "client:1".parse().unwrap();
        let nowhere = "nowhere:1".parse().unwrap();
        let client =
            SimulatedSilo::start(&store, &network, &client, &nowhere, time::Duration::ZERO).await.unwrap();
        let mut run = Self {
            random,
            began: Instant::now(),
            store,
            network,
            ids: ids.clone(),
            members: BTreeMap::new(),
            duplicates: Vec::new(),
            client,
            client_undisturbed: UndisturbedSince::new(),
            dead: BTreeMap::new(),
            snapshot: None,
            starting: None,
            store_intact_since: Instant::now(),
            undo: Vec::new(),
            next_port: 1,
            outcome: RunReport::default(),
        };
        for id in ids {
            run.start(&id, None).await;
        }
        run
    }

    fn note(&mut self, what: impl std::fmt::Display) {
        let at = self.began.elapsed().as_millis();
        self.outcome.trace.push(format!("{at} {what}"));
    }

    async fn start(&mut self, id: &SiloId, at: Option<Endpoint>) {
        let endpoint = at.unwrap_or_else(|| self.fresh_endpoint());
        if let Some(member) = self.try_start(id, &endpoint).await {
            self.members.insert(id.clone(), member);
        }
    }

    fn fresh_endpoint(&mut self) -> Endpoint {
        self.next_port += 1;
        format!("10.0.0.1:{}", self.next_port).parse().unwrap()
    }

    async fn try_start(&mut self, id: &SiloId, endpoint: &Endpoint) -> Option<TrackedSilo> {
        // Each clock is wrong by up to an hour.
        let skew = time::Duration::seconds(self.random.i64(-3_600..3_600));
        let (store, network) = (self.store.clone(), self.network.clone());
        let (name, endpoint) = (id.clone(), endpoint.clone());
        let at = endpoint.clone();
        let starting =
            tokio::spawn(async move { SimulatedSilo::start(&store, &network, &name, &at, skew).await });
        self.starting = Some(id.clone());
        // Forget earlier deaths of this id before the start: an emptied store assigns the same incarnations again, and
        // other silos may see the new process before its start returns.
        self.dead.retain(|(dead, _), _| dead != id);
        let started = self.step_until(starting).await;
        self.starting = None;
        match started {
            Ok(silo) => {
                let incarnation = silo.incarnation();
                self.note(format_args!("{id} starts at {endpoint} as {incarnation}"));
                let undisturbed = UndisturbedSince::new();
                Some(TrackedSilo {
                    silo,
                    undisturbed,
                    incarnation,
                    ended_since: None,
                    eviction_counted: false,
                    unreached_by: BTreeMap::new(),
                })
            }
            Err(error) => {
                self.note(format_args!("{id} does not start at {endpoint}: {}", describe(&error)));
                None
            }
        }
    }

    async fn inject_faults(&mut self) {
        while self.began.elapsed() < FAULT_PHASE {
            for _ in 0..self.random.u32(1..40) {
                self.step().await;
            }
            self.outcome.faults += 1;
            self.inject_fault().await;
        }
    }

    async fn recover(&mut self) {
        self.note("end of faults");
        let undo = std::mem::take(&mut self.undo);
        undo.into_iter().for_each(|(_, undo)| self.undo(undo));
        self.network.heal();
        self.duplicates.clear();
        let until = Instant::now() + RECOVERY_PHASE;
        while Instant::now() < until {
            self.step().await;
        }
        self.check_end();
    }

    /// A random id. The silo may be running or not.
    fn random_id(&mut self) -> SiloId {
        self.ids[self.random.usize(0..self.ids.len())].clone()
    }

    fn schedule_undo(&mut self, most: u64, undo: Undo) {
        let after = Duration::from_millis(self.random.u64(0..most * 1_000));
        self.undo.push((Instant::now() + after, undo));
    }

    async fn inject_fault(&mut self) {
        let (one, other) = (self.random_id(), self.random_id());
        let kind = self.random.u8(0..16);
        if self.members.len() < 2 {
            return self.restart(&one).await;
        }
        self.note(format_args!("fault {kind} of {one} and {other}"));
        match kind {
            0 | 1 => self.crash(&one),
            2 => self.leave(&one).await,
            3 | 4 => self.restart(&one).await,
            5 | 6 => self.stop(&one),
            7 => self.cut_pair(&one, &other),
            8 => {
                self.store.set_unreachable(&one, true);
                self.schedule_undo(60, Undo::CutFromStore(one));
            }
            9 => self.cut_off(&one),
            10 => {
                self.store.set_unavailable(true);
                self.schedule_undo(60, Undo::StoreUnavailable);
            }
            11 => {
                self.store.flush();
                // The snapshot represents a replica, which is emptied too.
                self.snapshot = None;
                self.store_intact_since = Instant::now();
            }
            12 => match self.snapshot.take() {
                Some(snapshot) => {
                    self.store.fail_over_to(snapshot);
                    self.store_intact_since = Instant::now();
                }
                None => self.snapshot = Some(self.store.snapshot()),
            },
            13 => {
                self.store.set_bad_messages(self.random.u32(0..=100));
                self.store.set_lost_responses(self.random.u32(0..30));
                self.schedule_undo(60, Undo::Messages);
                self.schedule_undo(60, Undo::Answers);
            }
            14 => {
                let forged = [format!("leave:{one}"), format!("join:{other}"), format!("suspect:1:{one}")];
                forged.iter().for_each(|message| self.store.publish(message));
                self.store.set_latency(Duration::from_millis(self.random.u64(0..2_500)));
                self.schedule_undo(30, Undo::Latency);
            }
            _ => self.toggle_duplicate(&one).await,
        }
    }

    fn undo(&mut self, undo: Undo) {
        self.note(format_args!("undo {undo:?}"));
        match undo {
            Undo::Continue(id) => {
                let all = self.members.values().chain(&self.duplicates);
                all.filter(|member| member.silo.id == id)
                    .for_each(|member| member.silo.process.set_stopped(false));
            }
            Undo::Cut(one, other) => self.network.cut(&one, &other, false),
            Undo::CutFromStore(id) => self.store.set_unreachable(&id, false),
            Undo::StoreUnavailable => self.store.set_unavailable(false),
            Undo::Latency => self.store.set_latency(Duration::from_millis(1)),
            Undo::Messages => self.store.set_bad_messages(0),
            Undo::Answers => self.store.set_lost_responses(0),
        }
    }

    fn crash(&mut self, id: &SiloId) {
        if let Some(member) = self.members.remove(id) {
            self.record_death(&member);
            drop(member);
            // Most of the other silos notice the crash by a broken link.
            let others: Vec<_> = self.members.values().filter(|_| self.random.u8(0..10) < 7).collect();
            others.into_iter().for_each(|other| other.silo.suspect(id));
        }
    }

    fn record_death(&mut self, member: &TrackedSilo) {
        self.dead.insert(member.instance(), Instant::now());
    }

    async fn leave(&mut self, id: &SiloId) {
        if let Some(member) = self.members.remove(id) {
            self.record_death(&member);
            member.silo.process.set_stopped(false);
            let left = self.step_until(tokio::spawn(member.silo.leave())).await;
            self.note(format_args!("{id} left: {}", left.is_ok()));
        }
    }

    async fn restart(&mut self, id: &SiloId) {
        if !self.members.contains_key(id) {
            self.start(id, None).await;
        }
    }

    fn stop(&mut self, id: &SiloId) {
        if let Some(member) = self.members.get(id) {
            member.silo.process.set_stopped(true);
            let most = [2, 8, 70][self.random.usize(0..3)];
            self.schedule_undo(most, Undo::Continue(id.clone()));
        }
    }

    fn cut_pair(&mut self, one: &SiloId, other: &SiloId) {
        self.network.cut(one, other, true);
        if self.random.bool() {
            self.network.cut(other, one, true);
        }
        let (one, other) = (one.clone(), other.clone());
        self.schedule_undo(50, Undo::Cut(one.clone(), other.clone()));
        self.schedule_undo(50, Undo::Cut(other, one));
    }

    fn cut_off(&mut self, id: &SiloId) {
        for other in self.ids.clone() {
            self.cut_pair(id, &other);
            self.network.cut(&other, id, true);
        }
        self.store.set_unreachable(id, true);
        self.schedule_undo(60, Undo::CutFromStore(id.clone()));
    }

    /// Kills a duplicate process, if there is one. Otherwise starts a second process with this id.
    async fn toggle_duplicate(&mut self, id: &SiloId) {
        if let Some(duplicate) = self.duplicates.pop() {
            self.record_death(&duplicate);
            return;
        }
        let endpoint = self.fresh_endpoint();
        if self.members.contains_key(id)
            && let Some(duplicate) = self.try_start(id, &endpoint).await
        {
            self.duplicates.push(duplicate);
        }
    }
}
