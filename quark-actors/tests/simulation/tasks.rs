//! Tasks, and jobs with a delay, a priority or `if_exists`. Their types are outside of the model: a [`Book`] checks each run, and
//! their callers check the results.

mod attempts;
mod deploys;
mod holds;
mod lines;
mod loops;
mod options;
mod races;
mod routes;
mod schedules;
mod transfers;
mod workflows;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use futures_util::{FutureExt as _, TryFutureExt as _};
use quark_actors::catalog::Admin;
use quark_actors::host::{Options, TaskSlots};
use quark_actors::jobs::{IfExists, JobError, JobHandle, Jobs};
use quark_actors::messages::{Enqueue as _, Letter, Retry};
use quark_actors::steps::{child_step, signal, step};
use quark_actors::storage::jobs::{JobQuery, JobStore as _, Stage};
use quark_actors::storage::{ActorKey, MemoryStore, Store};
use quark_actors::tasks::WithTasks as _;
use quark_actors::{__add_type, Beside, Clock, Result, SiloBuilder, Turn, actor};
use tokio::time::{Instant, sleep, timeout};

use self::lines::Order;
pub(crate) use self::schedules::scheduled_line;
pub(crate) use self::workflows::LIMIT_KEYS;
use self::workflows::{Alarm, Clerk, Gamble, Saga};
use crate::database::at_once;
use crate::event::SiloId;
use crate::invoices::insist;
use crate::plan::{Feature, Situation, millis, one_in, pick, up_to};
use crate::run::Run;

pub(crate) const TYPES: [&str; 14] = [
    "Errand",
    "Approval",
    "Visit",
    "Saga",
    "Gamble",
    "Alarm",
    "Clerk",
    "Limited",
    "Fragile",
    "Perishable",
    "Picky",
    "Revised",
    "Transfer",
    "Purse",
];
/// The most by which a silo is wrong about the store's time.
const TOLERANCE: Duration = millis(50);
/// The time after which a caller asks whether the faults have left an excuse for what it still misses.
const PATIENCE: Duration = Duration::from_secs(60);

/// A job without steps, or the function of a step.
struct Piece {
    /// Its type and id, if it has one.
    line: Option<(&'static str, &'static str)>,
    is_task: bool,
    /// Those that must have ended before it begins.
    follows: Vec<usize>,
    not_before: Instant,
    fails_once: bool,
    /// The least that a run takes, and the most that it adds to that.
    shortest: Duration,
    spread: Duration,
    /// The key of its limit.
    limit: Option<&'static str>,
    runs: Vec<Attempt>,
}

impl Piece {
    fn began(&self) -> Option<Instant> {
        self.runs.first().map(|run| run.began)
    }

    fn returned(&self) -> Option<Instant> {
        self.runs
            .iter()
            .filter(|run| run.ending == Some(Ending::Returned))
            .map(|run| run.began + run.takes)
            .min()
    }
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    silo: SiloId,
    began: Instant,
    takes: Duration,
    ending: Option<Ending>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ending {
    Returned,
    Failed,
    Interrupted,
}

pub(crate) struct Book {
    run: Arc<Run>,
    pieces: Mutex<Vec<Piece>>,
    slots: Mutex<BTreeMap<SiloId, usize>>,
    stores: Mutex<Vec<(SiloId, Arc<dyn Store>)>>,
    /// The pieces of `on_failure`, by the ids of the job that has failed and of their own.
    alarms: Mutex<BTreeMap<(String, String), usize>>,
    may_clerks_rest: AtomicBool,
    /// The operation ids of the jobs whose successors have begun.
    succeeded: Mutex<Vec<String>>,
    verdicts: races::Verdicts,
    /// The silos that take only some queues.
    with_queues: Mutex<Vec<SiloId>>,
    /// The pieces that the code does not fit, each with the silos of its tries.
    unfit: Mutex<BTreeMap<usize, Vec<(SiloId, bool)>>>,
    releases: Mutex<BTreeMap<usize, deploys::Release>>,
}

/// Notes the end of a run, also if its future is dropped.
struct Running<'a> {
    book: &'a Book,
    place: (usize, usize),
    ending: Ending,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.book.pieces.lock().unwrap()[self.place.0].runs[self.place.1].ending = Some(self.ending);
    }
}

impl Book {
    pub(crate) fn new(run: Arc<Run>) -> Arc<Self> {
        let (pieces, slots, stores, alarms, may_clerks_rest) = Default::default();
        Arc::new(Self {
            run,
            verdicts: races::Verdicts::default(),
            with_queues: Mutex::default(),
            unfit: Mutex::default(),
            releases: Mutex::default(),
            succeeded: Mutex::default(),
            pieces,
            slots,
            stores,
            alarms,
            may_clerks_rest,
        })
    }

    pub(crate) fn join(
        self: &Arc<Self>,
        silo: SiloId,
        options: &Options,
        builder: SiloBuilder,
    ) -> SiloBuilder {
        self.stores.lock().unwrap().extend(options.store.clone().map(|store| (silo, store)));
        let options = || Options {
            store: options.store.clone(),
            turn_timeout: options.turn_timeout,
            ..Options::default()
        };
        let slots = TaskSlots::new(pick(&[1, 2, 8]), &options().clock).expect("the count is valid");
        self.slots.lock().unwrap().insert(silo, slots.count());
        let [one, two, three, four, five, six] = [(); 6].map(|()| self.clone());
        let builder = __add_type(builder, options(), Some(&slots), move |_| Errand(one.clone(), silo));
        let builder = __add_type(builder, options(), Some(&slots), move |_| Approval(two.clone(), silo));
        let builder = __add_type(builder, options(), Some(&slots), move |_| Saga(three.clone(), silo));
        let builder = __add_type(builder, options(), Some(&slots), move |_| Alarm(four.clone(), silo));
        let builder = __add_type(builder, options(), Some(&slots), |_| Gamble);
        let one_slot = TaskSlots::new(1, &options().clock).expect("the count is valid");
        let builder = __add_type(builder, options(), Some(&one_slot), move |_| Clerk(six.clone(), silo));
        let builder = builder.tasks_with(
            options(),
            2,
            attempts::tasks(self, silo).into_iter().chain([
                options::task(self, silo),
                holds::task(self, silo),
                deploys::task(self, silo),
                transfers::task(),
            ]),
        );
        let builder = __add_type(builder, options(), None, |_| transfers::Purse);
        let builder = routes::with_any_queues(self, silo, builder);
        __add_type(builder, options(), None, move |_| Visit(five.clone(), silo))
    }

    /// Returns the store as a living silo reaches it.
    fn any_store(&self) -> Option<Arc<dyn Store>> {
        let mut stores = self.stores.lock().unwrap();
        stores.retain(|(silo, _)| !self.run.ask(|model| model.silo(*silo).is_gone));
        fastrand::choice(stores.iter()).map(|(_, store)| store.clone())
    }

    fn add(&self, change: impl FnOnce(&mut Piece)) -> usize {
        let mut piece = Piece {
            line: None,
            is_task: true,
            follows: Vec::new(),
            not_before: Instant::now(),
            fails_once: false,
            shortest: Duration::ZERO,
            spread: millis(400),
            limit: None,
            runs: Vec::new(),
        };
        change(&mut piece);
        let mut pieces = self.pieces.lock().unwrap();
        pieces.push(piece);
        pieces.len() - 1
    }

    async fn work(&self, number: usize, silo: SiloId) -> Result<usize> {
        // The tasks of a silo that was dropped go on, unlike those of a killed process.
        if self.run.ask(|model| model.silo(silo).is_gone) {
            return std::future::pending().await;
        }
        if let Some((rule, problem)) = self.broken_by(number, silo) {
            self.run.fail(rule, format!("{number} on silo {silo}: {problem}"));
        }
        let (place, fails, takes) = {
            let piece = &mut self.pieces.lock().unwrap()[number];
            let takes = piece.shortest + up_to(pick(&[millis(5), piece.spread]));
            piece.runs.push(Attempt { silo, began: Instant::now(), takes, ending: None });
            ((number, piece.runs.len() - 1), piece.fails_once && piece.runs.len() == 1, takes)
        };
        self.run.trace(format_args!("piece {number} begins on silo {silo}"));
        let mut running = Running { book: self, place, ending: Ending::Interrupted };
        sleep(takes).await;
        running.ending = if fails { Ending::Failed } else { Ending::Returned };
        if fails { Err("not this time".into()) } else { Ok(number) }
    }

    /// Returns the rule that the beginning of a run breaks.
    fn broken_by(&self, number: usize, silo: SiloId) -> Option<(&'static str, String)> {
        let pieces = self.pieces.lock().unwrap();
        let piece = &pieces[number];
        let (is_split, is_timed) =
            self.run.ask(|model| (model.is_split(), !model.runs().has_unsure_clocks()));
        let has_crashed = |silo| self.run.ask(|model| model.silo(silo).has_crashed);
        let runs_now = |piece: &Piece, is_there: &dyn Fn(SiloId) -> bool| {
            piece.runs.iter().any(|run| run.ending.is_none() && is_there(run.silo))
        };
        if let Some(last) = piece.runs.last() {
            let is_excused = match last.ending {
                _ if is_split || has_crashed(last.silo) => true,
                Some(Ending::Failed) => true,
                // The job of an actor moves with it.
                _ => !piece.is_task,
            };
            if !is_excused {
                return Some(("without a crash, a task runs once", format!("it follows {last:?}")));
            }
            if piece.is_task && last.silo != silo {
                self.run.count(Situation::TaskAgainElsewhere);
            }
        }
        let lives = |silo| !self.run.ask(|model| model.silo(silo).is_gone);
        let beside = pieces.iter().position(|other| {
            piece.is_task && piece.line.is_some() && other.line == piece.line && runs_now(other, &lives)
        });
        if let Some(other) = beside.filter(|_| !is_split) {
            return Some(("the tasks of one id run one at a time", format!("{other} still runs")));
        }
        let rival = pieces
            .iter()
            .position(|it| piece.limit.is_some() && it.limit == piece.limit && runs_now(it, &lives));
        if let Some(other) = rival.filter(|_| !is_split) {
            return Some((
                "a limit of one slot lets one attempt of a task run",
                format!("{other} still runs"),
            ));
        }
        if let Some(other) = piece.follows.iter().find(|other| pieces[**other].returned().is_none()) {
            return Some(("the jobs of one id run in order", format!("{other} has not ended")));
        }
        let busy =
            pieces.iter().filter(|other| other.is_task && runs_now(other, &|other| other == silo)).count();
        if piece.is_task && busy >= self.slots.lock().unwrap()[&silo] {
            return Some(("a worker runs no more tasks than it has slots", format!("{busy} run")));
        }
        let early = piece.not_before.saturating_duration_since(Instant::now());
        (is_timed && early > TOLERANCE)
            .then(|| ("a delayed job does not begin early", format!("{early:?} are left")))
    }
}

fn policy() -> Retry {
    Retry::new().attempts(u32::MAX).pauses(millis(200), millis(500))
}

struct Errand(Arc<Book>, SiloId);

#[actor(retry_policy = policy())]
impl Errand {
    #[job]
    async fn run(&self, _job: Beside<()>, piece: usize) -> Result<usize> {
        self.0.work(piece, self.1).await
    }
}

/// The same as the job of an actor.
struct Visit(Arc<Book>, SiloId);

#[actor(retry_policy = policy())]
impl Visit {
    #[job]
    async fn run(&self, _job: Beside<()>, piece: usize) -> Result<usize> {
        self.0.work(piece, self.1).await
    }

    #[job]
    async fn limited(&self, job: Beside<()>, piece: usize) -> Result<usize> {
        self.0.limited(&job, piece, self.1).await
    }

    async fn send(&self, turn: &mut Turn<()>, orders: Vec<Order>) -> Result<()> {
        orders.iter().try_for_each(|order| turn.enqueue(order.letter()))
    }
}

struct Approval(Arc<Book>, SiloId);

#[actor(retry_policy = policy())]
impl Approval {
    #[job]
    async fn run(&self, job: Beside<()>, pieces: [usize; 3]) -> Result<Option<u32>> {
        let [before, child, after] = pieces;
        step(&job, "before", || self.0.work(before, self.1)).await?;
        child_step::<usize, _>(&job, "child", Letter::task("Errand", (child,)))
            .retry(policy().attempts(50))
            .await?;
        let answer = signal(&job, "answer", None).await?;
        step(&job, "after", || self.0.work(after, self.1)).await?;
        Ok(answer)
    }
}

macro_rules! named {
    ($($check:expr),* $(,)?) => { vec![$((stringify!($check), $check.boxed())),*] };
}

/// Starts jobs while the faults last, and checks their results.
pub(crate) async fn follow(book: Arc<Book>, memory: MemoryStore) {
    book.run.count(Feature::Task);
    let store: Arc<dyn Store> = Arc::new(memory.clone());
    let (through_silos, in_store) = (Jobs::of(book.run.client()), Jobs::in_store(&store));
    let in_either_way = through_silos.clone().or_in_store(&in_store);
    let jobs = [through_silos, in_store, in_either_way];
    let starter = Starter { book: &book, jobs, memory, admin: Admin::of(&store, Clock::default()) };
    let mut checks = named![
        starter.in_line("Errand", Some("x")),
        starter.in_line("Errand", None),
        starter.in_line("Visit", Some("x")),
        starter.debounce(pick(&["Errand", "Visit"])),
        starter.approve(),
        starter.cancel(),
        starter.interrupt("Limited"),
        starter.interrupt("Fragile"),
        starter.expire(),
        starter.hold(),
        starter.deploy(),
        starter.pause_job(),
        starter.signal_in_turn(),
        starter.relay_signals(),
        starter.loop_beside_others(),
        starter.race_signals(),
        starter.merge_signals(),
        starter.race_payments(),
        starter.share_a_slot(),
        starter.pass_an_offer(),
        starter.undo(),
        starter.gamble(),
        starter.use_a_rare_queue(),
        starter.schedule(),
    ];
    // With all at once, a seed would take long, and most tasks would begin after the faults.
    checks.retain(|_| fastrand::bool());
    checks.extend(named![starter.in_every_way(), starter.transfers(), starter.pause_type(),]);
    let waiting = &Mutex::new(checks.iter().map(|(name, _)| *name).collect::<Vec<_>>());
    let checks = checks
        .into_iter()
        .map(|(name, check)| check.inspect(move |_| waiting.lock().unwrap().retain(|other| *other != name)));
    let problem = match timeout(crate::LIMIT, try_join_all(checks).and_then(|_| starter.withdraw())).await {
        Ok(Ok(())) => return,
        Ok(Err(problem)) => problem,
        Err(_) => {
            let open = starter.open().await;
            format!("{:?} still wait; open: {open:?}", waiting.lock().unwrap())
        }
    };
    book.run.fail("each task that was started ends with its result", problem);
}

struct Starter<'a> {
    book: &'a Book,
    /// Through the silos; in the store; and in the store only while no silo can be reached.
    jobs: [Jobs; 3],
    memory: MemoryStore,
    admin: Admin,
}

impl Starter<'_> {
    fn any(&self) -> &Jobs {
        &self.jobs[fastrand::usize(..self.jobs.len())]
    }

    /// Repeats a write until it is acknowledged. It takes the way of any silo to the store, to get the faults of that.
    async fn through_any_store<T, F: Future<Output = Result<T>>>(&self, write: impl Fn(Jobs) -> F) {
        loop {
            if let Some(store) = self.book.any_store()
                && let Ok(Ok(_)) = timeout(millis(3_000), write(Jobs::in_store(&store))).await
            {
                return;
            }
            sleep(millis(300)).await;
        }
    }

    async fn open(&self) -> Vec<String> {
        let (mut listing, mut all) = (self.jobs[1].list("", None), Vec::new());
        while let Some(page) = listing.next().await.ok().filter(|page| !page.is_empty()) {
            all.extend(page);
        }
        all.iter()
            .filter(|job| job.ended.is_none() && TYPES.iter().any(|name| job.id.starts_with(name)))
            .map(quark_actors::jobs::JobInfo::to_json)
            .collect()
    }

    /// Returns the arguments of the errands with this id that have not ended.
    fn open_pieces(&self, id: &'static str) -> Vec<usize> {
        let line = || ActorKey::new("Errand", id);
        let rows = |stage| at_once(self.memory.find_jobs(JobQuery::OfActor(line(), stage), None, 1_000));
        let rows = [Stage::Delayed, Stage::Ordered].into_iter().flat_map(rows);
        let jobs = rows.filter_map(|row| at_once(self.memory.load_job(line(), Some(row.id.message()))));
        jobs.map(|job| quark_actors::decode::<(usize,)>(&job.arguments).expect("a piece").0).collect()
    }

    async fn outwait(&self, id: &'static str) {
        while !self.open_pieces(id).is_empty() {
            sleep(millis(500)).await;
        }
    }

    async fn start(&self, letter: Letter) -> Result<JobHandle, String> {
        let key = fastrand::u64(..).to_string();
        let started = insist(|| self.any().start(letter.clone()).idempotency_key(key.clone())).await;
        started.map_err(|error| format!("start: {error}"))
    }

    async fn in_line(&self, name: &'static str, id: Option<&'static str>) -> Result<(), String> {
        let (mut started, mut last) = (Vec::new(), None);
        for _ in 0..fastrand::usize(..6) {
            sleep(up_to(millis(1_000))).await;
            let delay = pick(&[0, 0, 0, 300, 2_000].map(millis));
            let number = self.book.add(|piece| {
                (piece.line, piece.is_task) = (id.map(|id| (name, id)), name != "Visit");
                (piece.fails_once, piece.follows) = (one_in(5), last.into_iter().collect());
                piece.not_before += delay;
            });
            last = if id.is_some() && delay.is_zero() { Some(number) } else { last };
            started.push((
                number,
                self.start(letter(name, id, number).delay(delay).priority(pick(&[-1, 0, 0, 5]))).await?,
            ));
        }
        for (number, job) in started {
            let result = job.result::<usize>(None).await;
            if result != Ok(number) {
                return Err(format!("{number} has ended with {result:?}"));
            }
        }
        Ok(())
    }

    async fn debounce(&self, name: &'static str) -> Result<(), String> {
        let mut started = Vec::new();
        for _ in 0..fastrand::usize(..8) {
            sleep(up_to(millis(600))).await;
            let number = self
                .book
                .add(|piece| (piece.line, piece.is_task) = (Some((name, "debounced")), name != "Visit"));
            let letter =
                letter(name, Some("debounced"), number).delay(millis(400)).if_exists(IfExists::Replace);
            started.push((number, self.start(letter).await?));
        }
        let results = join_all(started.iter().map(|(_, job)| job.result::<usize>(None))).await;
        for ((number, job), result) in started.iter().zip(results) {
            // The job runs with the arguments of the last start that has led to it.
            let last = started.iter().rfind(|(_, other)| other.id() == job.id()).map(|(last, _)| *last);
            if result.as_ref().ok() != last.as_ref() {
                return Err(format!("the start of {number} has led to {result:?}, not {last:?}"));
            }
            if last != Some(*number) {
                self.book.run.count(Situation::ReplacedStart);
            }
        }
        Ok(())
    }

    async fn approve(&self) -> Result<(), String> {
        sleep(up_to(millis(2_000))).await;
        // After an outage, only the silo of a step knows that it has ended.
        let before = self.book.add(|piece| piece.is_task = false);
        let child = self.book.add(|piece| (piece.follows, piece.fails_once) = (vec![before], one_in(3)));
        let after = self.book.add(|piece| (piece.follows, piece.is_task) = (vec![child], false));
        let letter = Letter::task("Approval", ([before, child, after],)).id("7").if_exists(IfExists::Skip);
        let (job, again) = (self.start(letter.clone()).await?, self.start(letter).await?);
        if again.id() != job.id() {
            return Err("a start that is to be skipped has added a job".to_owned());
        }
        sleep(up_to(millis(3_000))).await;
        // After a lost answer, the job may have ended.
        insist(|| self.any().signal_task("Approval", "7", "answer", 1))
            .await
            .map_err(|error| format!("signal: {error}"))?;
        drop(job.signal("answer", 2).await);
        match job.result::<Option<u32>>(None).await {
            Ok(Some(1)) => Ok(()),
            other => Err(format!("the approval has ended with {other:?}")),
        }
    }

    /// Pauses a job with steps and a child at any moment. Once it shows as paused, it stores no further step.
    async fn pause_job(&self) -> Result<(), String> {
        let before = self.book.add(|piece| piece.is_task = false);
        let child = self.book.add(|piece| piece.follows = vec![before]);
        let after = self.book.add(|piece| (piece.follows, piece.is_task) = (vec![child], false));
        let letter =
            Letter::task("Approval", ([before, child, after],)).delay(pick(&[0, 0, 500].map(millis)));
        let job = self.jobs[1].job(self.start(letter).await?.id().clone());
        let told = |error| format!("pause of a job: {error}");
        sleep(up_to(millis(1_000))).await;
        self.admin.set_job_paused(job.id(), true).await.map_err(told)?;
        let (is_paused, steps) =
            (job.info().await.map_err(told)?.is_paused, job.steps().await.map_err(told)?.len());
        job.signal("answer", 1).await.map_err(told)?;
        sleep(up_to(millis(3_000))).await;
        let (info, later) = (job.info().await.map_err(told)?, job.steps().await.map_err(told)?.len());
        if is_paused && (!info.is_paused || later > steps) {
            return Err(format!("a paused job has gone on: {}", info.to_json()));
        }
        if is_paused {
            self.book.run.count(Situation::PausedJob);
        }
        // A run that has no further step to begin may have ended it.
        drop(self.admin.set_job_paused(job.id(), false).await);
        match job.result::<Option<u32>>(None).await {
            Ok(Some(1)) => Ok(()),
            other => Err(format!("a job that was paused has ended with {other:?}")),
        }
    }

    /// The other callers then check that nothing is lost or repeated.
    async fn pause_type(&self) -> Result<(), String> {
        let name = pick(&TYPES);
        for is_paused in if one_in(2) { &[true, false][..] } else { &[] } {
            sleep(up_to(millis(2_000))).await;
            self.admin.set_type_paused(name, *is_paused).await.map_err(|error| format!("pause: {error}"))?;
        }
        Ok(())
    }

    async fn cancel(&self) -> Result<(), String> {
        sleep(up_to(millis(3_000))).await;
        let (name, delay) = (pick(&["Errand", "Visit"]), Duration::from_secs(30 * 86_400));
        let number = self.book.add(|piece| piece.not_before += delay);
        let job = self.start(letter(name, Some("x"), number).delay(delay)).await?;
        insist(|| job.cancel()).await.map_err(|error| format!("cancel: {error}"))?;
        match job.result::<usize>(None).await.as_ref().map_err(JobError::of) {
            Err(Some(JobError::Cancelled)) => Ok(()),
            other => Err(format!("a cancelled job has ended with {other:?}")),
        }
    }
}

fn letter(name: &'static str, id: Option<&'static str>, piece: usize) -> Letter {
    match id {
        Some(id) if name == "Visit" => Letter::new((name, id), "run", (piece,)),
        Some(id) => routes::on_any_route(Letter::task(name, (piece,)).id(id)),
        None => routes::on_any_route(Letter::task(name, (piece,))),
    }
}
