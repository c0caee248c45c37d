//! Steps and waits, as Rust jobs use them. The simulation puts them under faults.

use std::sync::{Arc, Barrier, Mutex};
use std::time::{Duration, SystemTime};

use quark_actors::host::Options;
use quark_actors::jobs::{self, JobError, JobStatus, Jobs};
use quark_actors::messages::{self, Addressee as _, Retry};
use quark_actors::steps::{
    Limit, StepFailed, call_step, child_step, current_step, race, sleep, step, turn_step, until,
};
use quark_actors::storage::commit::{Commit, CommitStore as _, RowChange};
use quark_actors::storage::jobs::{JobChange, JobStore as _};
use quark_actors::storage::{ActorKey, MemoryStore, PARTITIONS, Store};
use quark_actors::{Beside, Clock, LoopbackNetwork, Result, Silo, Turn, WithActors as _, actor};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// Holds the condition of `glimpse` while its test changes the state.
static STATE_HAS_CHANGED: Barrier = Barrier::new(2);

#[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
struct Facts {
    approver: Option<String>,
    taken: u32,
    story: Vec<String>,
}

impl Facts {
    fn tell(&mut self, more: &[String]) -> usize {
        self.story.extend_from_slice(more);
        self.story.len()
    }
}

/// Has the name and the attempt of each function that has run.
#[derive(Clone, Default)]
struct Order(Arc<Mutex<Vec<String>>>);

#[actor(state = Facts)]
impl Order {
    #[job]
    async fn fulfil(&self, job: Beside<Facts>) -> Result<()> {
        let taken: u32 = call_step(&job, "reserve", Order::to("stock").take(2)).await?;
        let agent = || async {
            let risk = step(&job, "judge", || self.work(1)).await?;
            let approver = until(&job, "approved", |facts| facts.approver.clone(), Some(3 * DAY)).await?;
            Ok(format!("{risk} {approver:?}"))
        };
        let verdict = step(&job, "agent", agent).await?;
        let failed = step(&job, "charge", || self.work(9)).retry(Retry::new().attempts(2)).await.unwrap_err();
        let story =
            [taken.to_string(), verdict, StepFailed::of(&failed).expect("it has failed").exception_text];
        turn_step(&job, "told", move |facts| Ok(facts.tell(&story))).await?;
        sleep(&job, "cooling off", 14 * DAY).await?;
        turn_step(&job, "closed", |facts| Ok(facts.tell(&["closed".into()]))).await.map(drop)
    }

    #[job(timeout = 2 * DAY)]
    async fn buy(&self, job: Beside<Facts>, count: u32) -> Result<u32> {
        let note =
            |what: &'static str| move |result: u32| Order::to("stock").approve(format!("{what} {result}"));
        let one = Limit::new("one").at_once(1);
        step(&job, "pay", || self.work(0)).limit(one).undo(note("replaced")).undo(note("refunded")).await?;
        let taken =
            child_step(&job, "reserve", Order::to("stock").reserve(count)).undo(note("returned")).await?;
        until(&job, "approved", |facts| facts.approver.clone(), None).await.map(|_| taken)
    }

    #[job]
    async fn reserve(&self, job: Beside<Facts>, count: u32) -> Result<u32> {
        turn_step(&job, "take", move |facts| Ok(count + facts.taken)).await
    }

    /// Returns the errors of races whose branches cannot race.
    #[job]
    async fn race_wrongly(&self, job: Beside<Facts>) -> Result<Vec<String>> {
        let work = || step(&job, "a", || self.work(0));
        let outcomes = [
            race(&job, "none").await,
            race(&job, "plain").branch(work(), drop).branch(std::future::pending::<Result<()>>(), drop).await,
        ];
        Ok(outcomes.into_iter().filter_map(|outcome| Some(outcome.err()?.to_string())).collect())
    }

    #[job]
    async fn dawdle(&self, job: Beside<Facts>) -> Result<()> {
        let slowly = || async {
            self.work(0).await?;
            tokio::time::sleep(Duration::from_secs(60)).await;
            Ok(())
        };
        step(&job, "slowly", slowly).await
    }

    #[job(timeout = Duration::from_millis(10_050))]
    async fn give_up(&self, job: Beside<Facts>, delay_ms: u64) -> Result<()> {
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        until(&job, "approved", |facts| facts.approver.clone(), None).await.map(drop)
    }

    #[job]
    async fn race(&self, job: Beside<Facts>) -> Result<bool> {
        let is_approved = tokio::select! {
            biased;
            expired = sleep(&job, "expired", DAY) => expired.map(|()| false)?,
            approver = until(&job, "approved", |facts| facts.approver.clone(), None) => approver?.is_some(),
        };
        sleep(&job, "cooling off", 14 * DAY).await.map(|()| is_approved)
    }

    #[job]
    async fn glimpse(&self, job: Beside<Facts>) -> Result<Option<u32>> {
        let is_odd = |facts: &Facts| {
            self.0.lock().unwrap().push(format!("sees {}", facts.taken));
            if facts.taken == 1 {
                tokio::task::block_in_place(|| STATE_HAS_CHANGED.wait());
            }
            (facts.taken % 2 == 1).then_some(facts.taken)
        };
        let outer = || async {
            self.work(0).await?;
            until(&job, "odd", is_odd, None).await
        };
        step(&job, "outer", outer).await
    }

    #[job]
    async fn go_on(&self, job: Beside<Facts>) -> Result<()> {
        for number in 0.. {
            step(&job, format!("step {number}"), || async { Ok(()) }).await?;
        }
        Ok(())
    }

    async fn take(&self, facts: &mut Turn<Facts>, count: u32) -> u32 {
        facts.taken += count;
        facts.taken
    }

    async fn approve(&self, facts: &mut Turn<Facts>, name: String) {
        facts.approver = Some(name.clone());
        facts.story.extend(name.contains(' ').then_some(name));
    }

    async fn read(&self, facts: &mut Turn<Facts>) -> Facts {
        (**facts).clone()
    }
}

impl Order {
    /// Fails this often first.
    async fn work(&self, failures: u32) -> Result<u32> {
        let step = current_step().expect("it runs as a step");
        self.0.lock().unwrap().push(format!("{} {}", step.name, step.attempt));
        tokio::task::yield_now().await;
        if step.attempt <= failures { Err("Busy: try again".into()) } else { Ok(step.attempt) }
    }
}

struct World {
    store: MemoryStore,
    clock: Clock,
    network: LoopbackNetwork,
    order: Order,
    name: u64,
    save_every: Option<Duration>,
}

impl World {
    fn new(clock: Clock) -> Self {
        let (store, order) = Default::default();
        Self {
            store,
            clock,
            network: LoopbackNetwork::new(),
            order,
            name: fastrand::u64(..),
            save_every: None,
        }
    }

    async fn silo(&self, id: &str) -> Silo {
        self.silo_at(id, &format!("memory://{}", self.name)).await
    }

    async fn silo_at(&self, id: &str, membership: &str) -> Silo {
        let (store, order) = (Some(Arc::new(self.store.clone()) as Arc<dyn Store>), self.order.clone());
        let options =
            Options { store, clock: self.clock.clone(), save_every: self.save_every, ..Options::default() };
        let builder = Silo::builder(id).membership(membership.parse().unwrap());
        builder.network(&self.network).actor_with(options, move |_| order.clone()).start().await.unwrap()
    }

    async fn pass(&self, silo: &Silo, time: Duration) {
        self.clock.advance(time).await;
        messages::settle(silo, &self.store, &self.clock, Duration::from_secs(30)).await.unwrap();
    }

    async fn queues(&self) -> usize {
        let commits = self.store.commits().unwrap();
        commits.queues().unwrap().list_queues((0..PARTITIONS).collect(), None, 100).await.unwrap().len()
    }
}

#[tokio::test]
async fn a_job_goes_on_where_it_was_through_waits_and_a_deploy() {
    for clock in [Clock::for_tests(), Clock::restarting_jobs()] {
        let world = World::new(clock);
        let first = world.silo("a").await;
        messages::enqueue(&first, Order::to("7").fulfil()).await.unwrap();
        world.pass(&first, DAY).await;
        first.stop(Duration::from_secs(5)).await.unwrap();

        let second = world.silo("b").await;
        world.pass(&second, DAY).await;
        Order::at(&second, "7").approve("ann".into()).await.unwrap();
        world.pass(&second, 13 * DAY).await;
        let told = ["2", "2 Some(\"ann\")", "try again"];
        assert_eq!(Order::at(&second, "7").read().await.unwrap().story, told);
        world.pass(&second, 2 * DAY).await;
        assert_eq!(Order::at(&second, "7").read().await.unwrap().story, [&told[..], &["closed"]].concat());
        assert_eq!(
            *world.order.0.lock().unwrap(),
            ["agent/judge 1", "agent/judge 2", "charge 1", "charge 2"]
        );
        assert_eq!(Order::at(&second, "stock").read().await.unwrap().taken, 2);
        world.pass(&second, 4 * DAY).await;
        assert_eq!(world.queues().await, 0, "the job is forgotten");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_condition_that_is_false_again_before_its_state_is_saved_does_not_restart_the_job() {
    let world = World { save_every: Some(Duration::from_millis(20)), ..World::new(Clock::default()) };
    let silo = world.silo("a").await;
    let times = |line: &str| world.order.0.lock().unwrap().iter().filter(|other| *other == line).count();
    let change_after = async |line: &str| {
        while times(line) == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Order::at(&silo, "7").take(1).await.unwrap();
    };
    Order::at(&silo, "7").take(1).await.unwrap();
    let job = jobs::start(&silo, Order::to("7").glimpse()).await.unwrap();
    change_after("sees 1").await;
    STATE_HAS_CHANGED.wait();
    change_after("sees 2").await;
    assert_eq!(job.result::<u32>(Some(Duration::from_secs(30))).await.unwrap(), 3);
    assert_eq!(times("outer 1"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_silo_with_an_old_view_does_not_take_over_the_job_of_one_that_has_joined_since() {
    let mut world = World::new(Clock::default());
    let _behind = world.silo_at("a", &format!("memory://{}?lag_ms=100000000", world.name)).await;
    // They cannot reach each other, or the hand-over would tell the first of the second.
    world.network = LoopbackNetwork::new();
    let silo = world.silo("b").await;
    let id = (0..).map(|id: u32| id.to_string()).find(|id| silo.owns("Order", id).unwrap()).unwrap();
    let job = jobs::start(&silo, Order::to(id).dawdle()).await.unwrap();
    job.result::<()>(Some(Duration::from_secs(600))).await.unwrap();
    assert_eq!(*world.order.0.lock().unwrap(), ["slowly 1"]);
}

#[tokio::test(start_paused = true)]
async fn a_job_ends_at_its_timeout_also_if_that_is_the_instant_of_its_suspension() {
    let (mut world, began) = (World::new(Clock::default()), tokio::time::Instant::now());
    world.store = MemoryStore::with_clock(move || std::time::UNIX_EPOCH + 20_000 * DAY + began.elapsed());
    let silo = world.silo("a").await;
    // Several of each, because the order within an instant varies.
    let endings = (0..600).map(async |number: u64| {
        let job = jobs::start(&silo, Order::to(number.to_string()).give_up(25 + number % 10)).await.unwrap();
        JobError::of(&job.result::<()>(Some(Duration::from_secs(600))).await.unwrap_err())
    });
    assert_eq!(futures_util::future::join_all(endings).await, vec![Some(JobError::Cancelled); 600]);
}

#[tokio::test]
async fn a_wait_that_has_lost_a_race_does_not_win_it_in_a_later_run() {
    let world = World::new(Clock::for_tests());
    let silo = world.silo("a").await;
    let job = jobs::start(&silo, Order::to("7").race()).await.unwrap();
    world.pass(&silo, DAY / 2).await;
    Order::at(&silo, "7").approve("ann".into()).await.unwrap();
    world.pass(&silo, 15 * DAY).await;
    assert_eq!(job.result(None).await, Ok(true));
    assert_eq!(job.steps().await.unwrap()[0].status, "cancelled");
}

#[tokio::test]
async fn a_wait_ends_without_a_value_after_its_timeout() {
    let world = World::new(Clock::for_tests());
    let silo = world.silo("a").await;
    messages::enqueue(&silo, Order::to("7").fulfil()).await.unwrap();
    world.pass(&silo, 4 * DAY).await;
    assert_eq!(Order::at(&silo, "7").read().await.unwrap().story[1], "2 None");
}

#[tokio::test]
async fn a_job_gives_its_result_or_undoes_its_steps() {
    let world = World::new(Clock::for_tests());
    let silo = world.silo("a").await;
    Order::at(&silo, "kept").approve("ann".into()).await.unwrap();
    assert_eq!(Order::at(&silo, "kept").buy(3).await, Ok(3));
    let kept = Jobs::of(&silo).last(("Order", "kept"), "buy").await.unwrap().unwrap();
    assert_eq!(kept.status().await, Ok(JobStatus::Done));

    let late = jobs::start(&silo, Order::to("late").buy(4)).await.unwrap();
    world.pass(&silo, DAY).await;
    assert_eq!(late.status().await, Ok(JobStatus::Waiting));
    world.pass(&silo, 2 * DAY).await;
    assert_eq!(JobError::of(&late.result::<u32>(None).await.unwrap_err()), Some(JobError::Cancelled));
    assert_eq!(Order::at(&silo, "stock").read().await.unwrap().story, ["returned 4", "refunded 1"]);
}

#[tokio::test]
async fn a_row_notes_the_undos_again_that_the_claim_of_an_outdated_read_has_overwritten() {
    let world = World::new(Clock::for_tests());
    let silo = world.silo("a").await;
    let row = async |id| world.store.load_job(ActorKey::new("Order", id), None).await.unwrap().unwrap().row;
    jobs::start(&silo, Order::to("with").buy(1)).await.unwrap();
    jobs::start(&silo, Order::to("without").race()).await.unwrap();
    world.pass(&silo, DAY / 2).await;
    let (id, state) = (row("with").await.id, row("without").await.state);
    let rows = vec![RowChange::job(&id, JobChange::Update { state, result: None })];
    let commit = Commit { actor: id.actor().clone(), record: None, conditions: Vec::new(), rows };
    world.store.commit(vec![commit], SystemTime::now() + 7 * DAY).await;
    assert!(!row("with").await.state.has_undos);
    world.pass(&silo, DAY).await;
    assert!(row("with").await.state.has_undos);
}

#[tokio::test]
async fn a_job_with_too_many_steps_fails_and_is_told_what_to_do() {
    if !quark_testbed::is_deep() {
        return quark_testbed::skip("only with --deep");
    }
    let silo = World::new(Clock::default()).silo("a").await;
    let job = jobs::start(&silo, Order::to("7").go_on()).await.unwrap();
    let error = job.result::<()>(None).await.unwrap_err().to_string();
    assert!(error.contains("\"step 100000\"") && error.contains("let a long loop end"), "{error}");
    assert_eq!(job.status().await, Ok(JobStatus::Failed));
}

#[tokio::test]
async fn a_race_refuses_branches_that_cannot_race() {
    let silo = World::new(Clock::for_tests()).silo("a").await;
    let errors = Order::at(&silo, "7").race_wrongly().await.unwrap();
    for (position, text) in ["at least one branch", "must be one step"].into_iter().enumerate() {
        assert!(errors[position].contains(text), "{errors:?}");
    }
}
