//! The silos of a run, with their network and their store, and the faults that hit them.

use std::collections::BTreeMap;
use std::sync::Arc;

use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::storage::Store;
use quark_actors::{Caller, Client, LoopbackNetwork, MembershipUrl, Silo, WithActors as _};
use tokio::task::JoinHandle;

use crate::actor::{Journal, TURN_TIMEOUT, Variant};
use crate::database::Database;
use crate::event::{Event, SiloId};
use crate::gate::Gate;
use crate::invoices;
use crate::plan::{Fault, Feature, Storage, millis, one_in, pick, up_to};
use crate::run::Run;
use crate::tasks::Book;
use crate::threads::Threads;

const NAMES: [&str; 3] = ["a", "b", "c"];
const STRANGER: &str = "stranger";
/// Enough for a stop, unless the store is in trouble.
const DRAIN: Duration = Duration::from_secs(20);

struct Member {
    id: SiloId,
    silo: Silo,
    gate: Gate,
}

pub(crate) struct Cluster {
    run: Arc<Run>,

    network: LoopbackNetwork,
    /// A link stays slow until it is reset.
    stalled: Vec<(&'static str, &'static str)>,
    database: Arc<Database>,
    book: Option<Arc<Book>>,
    client: Client,
    members: BTreeMap<&'static str, Member>,
    stopping: BTreeMap<&'static str, (Gate, JoinHandle<()>)>,
}

impl Cluster {
    pub(crate) async fn start(run: Arc<Run>) -> Self {
        let network = LoopbackNetwork::with_seed(fastrand::u64(..));
        network.delay(Duration::from_micros(50), run.plan().latency);
        let client = Client::builder().membership(membership("run")).network(&network);
        let (client, database) =
            (client.start().await.expect("the client starts"), Database::new(run.clone()));
        let mut this = Self {
            book: run.plan().has(Feature::Task).then(|| Book::new(run.clone())),
            run,
            network,
            stalled: Vec::new(),
            database,
            client,
            members: BTreeMap::new(),
            stopping: BTreeMap::new(),
        };
        for name in &NAMES[..fastrand::usize(1..=NAMES.len())] {
            this.join(name).await;
        }
        this
    }

    /// Returns the client or one of the silos, with its id.
    pub(crate) fn any_caller(&self) -> (Caller, Option<SiloId>) {
        match self.members.values().nth(fastrand::usize(..=self.members.len())) {
            Some(member) => (member.silo.caller().clone(), Some(member.id)),
            None => (self.client().clone(), None),
        }
    }

    pub(crate) fn client(&self) -> &Caller {
        &self.client
    }

    pub(crate) fn book(&self) -> Option<&Arc<Book>> {
        self.book.as_ref()
    }

    pub(crate) fn database(&self) -> &Database {
        &self.database
    }

    pub(crate) async fn suffer(&mut self, fault: Fault) {
        let (one, other) = (pick(&NAMES), pick(&NAMES));
        let has_happened = match fault {
            Fault::Crash => self.crash(one),
            Fault::Stop => self.stop(one, DRAIN),
            Fault::HastyStop => self.stop(one, up_to(millis(30))),
            Fault::Join => self.join(one).await,
            Fault::Stranger => self.stop(STRANGER, DRAIN) || self.join(STRANGER).await,
            Fault::Cut | Fault::Stall | Fault::Reset => {
                self.run.report(Event::Split { is_unnoticed: false });
                match fault {
                    Fault::Cut if one_in(3) => self.network.heal_all(),
                    Fault::Cut => self.network.cut(one, other),
                    Fault::Stall => {
                        self.network.stall(one, other, up_to(millis(2_000)));
                        self.stalled.push((one, other));
                    }
                    _ => self.network.reset(one, other),
                }
                true
            }
            // The store counts its faults when they hit something.
            Fault::SlowStore
            | Fault::StoreAway
            | Fault::ReadOnlyStore
            | Fault::LostAnswer
            | Fault::LateWrite => {
                let longest = if fault == Fault::ReadOnlyStore { 4_000 } else { pick(&[200, 1_500]) };
                let (time, hits_all) = (up_to(millis(longest)), fastrand::bool());
                self.gates()
                    .filter(|_| hits_all || fastrand::bool())
                    .for_each(|gate| gate.suffer(fault, time));
                false
            }
            Fault::ClockJump => {
                self.database.jump_ahead();
                true
            }
            Fault::SetBack => {
                self.database.set_back(fastrand::usize(..self.run.plan().actors));
                false
            }
        };
        if has_happened {
            self.run.count(fault);
        }
        if NAMES.iter().all(|name| !self.members.contains_key(name)) {
            self.join(other).await;
        }
    }

    /// Ends the faults, and leaves at least one silo running.
    pub(crate) async fn heal(&mut self) {
        self.network.heal_all();
        self.stalled.drain(..).for_each(|(one, other)| self.network.reset(one, other));
        self.stop(STRANGER, DRAIN);
        self.finish_stops().await;
        if self.members.is_empty() {
            self.join(NAMES[0]).await;
        }
    }

    pub(crate) async fn stop_all(&mut self) {
        for name in NAMES {
            self.stop(name, DRAIN);
        }
        self.finish_stops().await;
    }

    fn gates(&self) -> impl Iterator<Item = &Gate> {
        self.members.values().map(|member| &member.gate).chain(self.stopping.values().map(|(gate, _)| gate))
    }

    async fn join(&mut self, name: &'static str) -> bool {
        self.stopping.retain(|_, (_, stop)| !stop.is_finished());
        if self.members.contains_key(name) || self.stopping.contains_key(name) {
            return false;
        }
        if name == STRANGER {
            self.run.report(Event::Split { is_unnoticed: true });
        }
        let (run, plan) = (self.run.clone(), self.run.plan());
        let schema = if plan.has(Feature::Upgrade) { pick(&[1, 2]) } else { 1 };
        let id = run.report(Event::Joined { name, schema });
        let has_queues = matches!(plan.storage, Storage::Commits { .. });
        let gate = Gate::new(run.clone(), self.database.clone(), id);
        let options = Options {
            store: (plan.storage != Storage::None).then(|| Arc::new(gate.clone()) as Arc<dyn Store>),
            save_every: plan.save_every,
            idle: plan.idle,
            on_failure: plan.on_failure,
            schema,
            mailbox: 20,
            turn_timeout: TURN_TIMEOUT,
            start_timeout: TURN_TIMEOUT,
            ..Options::default()
        };
        let membership = membership(if name == STRANGER { STRANGER } else { "run" });
        let silo = Silo::builder(name).membership(membership).network(&self.network);
        let silo = silo.configure(|config| config.virtual_nodes = 4);
        let silo =
            if plan.has(Feature::Thread) { Threads::join(run.clone(), id, &options, silo) } else { silo };
        let silo = if plan.has(Feature::RetriedJob) { invoices::join(&options, silo) } else { silo };
        let silo = match &self.book {
            Some(book) => book.join(id, &options, silo),
            None => silo,
        };
        let new = move |actor: &str| Journal::new(run.clone(), actor, id, schema);
        let silo = match has_queues {
            true if plan.has(Feature::Deploy) => {
                silo.actor_with(options, move |actor| Variant::<true>(new(actor)))
            }
            true => silo.actor_with(options, new),
            false => silo.actor_with(options, move |actor| Variant::<false>(new(actor))),
        };
        match silo.start().await {
            Ok(silo) => self.members.insert(name, Member { id, silo, gate }).is_none(),
            Err(_) => {
                self.run.report(Event::Gone { silo: id, is_clean: false });
                false
            }
        }
    }

    fn crash(&mut self, name: &'static str) -> bool {
        let Some(member) = self.members.remove(name) else { return false };
        self.run.report(Event::Gone { silo: member.id, is_clean: false });
        true
    }

    fn stop(&mut self, name: &'static str, drain: Duration) -> bool {
        let Some(Member { id, silo, gate }) = self.members.remove(name) else { return false };
        let run = self.run.clone();
        run.report(Event::Leaves { silo: id });
        if drain < DRAIN {
            // Others take over while it may still be storing.
            run.report(Event::Split { is_unnoticed: false });
        }
        let stop = tokio::spawn(async move {
            let _ = silo.stop(drain).await;
            run.report(Event::Gone { silo: id, is_clean: drain == DRAIN });
        });
        self.stopping.insert(name, (gate, stop));
        true
    }

    async fn finish_stops(&mut self) {
        for (name, (_, stop)) in std::mem::take(&mut self.stopping) {
            if tokio::time::timeout(3 * DRAIN, stop).await.is_err() {
                self.run.fail("every stop ends", format!("silo {name} still runs"));
            }
        }
    }
}

fn membership(name: &str) -> MembershipUrl {
    format!("memory://{name}").parse().expect("the URL is valid")
}
