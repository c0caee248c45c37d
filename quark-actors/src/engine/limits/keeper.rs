//! Gives out the places of limits. Each key of a limit is an actor of Quark's own: its state is [`Places`], its inbox has what jobs tell
//! it, and a further queue has the requests that wait, in order.
//!
//! A place belongs to its job, not to a silo: after a crash, the job's next run gives it back. Each commit compares the tag, so any silo
//! may do this work.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::try_join_all;
use prost::Message as _;
use quark_core::metrics::{JobCause, JobTrouble};
use quark_core::{Caller, Error, Handler, Request, Result, SiloBuilder, Text, host};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::offers;
use super::waiting_keys::WaitingKeys;
use crate::base::clock::{Alarm, Clock, WorkGuard};
use crate::engine::growth::Growth;
use crate::engine::job_census::trouble_of_type;
use crate::engine::messages::due_queues::horizon;
use crate::engine::wakeup::{Receivers, Wakeup};
use crate::persist::rows::Rows;
use crate::persist::{Pages, StoreLink};
use crate::rules::jobs::{PlaceEvent, PlaceEventKind, Places};
use crate::storage::commit::{RowChange, StateChange};
use crate::storage::jobs::{JobChange, JobId};
use crate::storage::queues::{MessageId, Progress, Queue, StoredMessage};
use crate::storage::{ActorKey, NEVER, to_millis};
use crate::values::limit::{LIMITS, Limit, Numbers, shown};
use crate::values::typed_calls::JSON;

/// The number of events, and of requests, that one commit deals with.
const PAGE: usize = 500;
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The time between two looks at a limit that is damaged.
const REPAIR_CHECK: Duration = Duration::from_secs(2);
/// The most keys with a growing queue that a silo names.
const MAX_NAMED: usize = 10;

/// The numbers that the program of a silo has given each name.
#[derive(Default)]
struct Definitions(Mutex<HashMap<Text, Numbers>>);

/// # Errors
/// `INVALID_ARGUMENT` if the limit cannot be used, or this silo knows its name with other numbers.
pub(crate) fn define(caller: &Caller, limit: &Limit) -> Result<()> {
    limit.check()?;
    let all = host::silo_data::<Definitions>(caller);
    let mut all = all.0.lock().expect("no panic while locked");
    let differs =
        |(name, numbers): &(&Text, Numbers)| all.entry((*name).clone()).or_insert(*numbers) != numbers;
    let problem = "is defined twice, with different numbers; define it once, and share it";
    limit.definitions().find(differs).map_or(Ok(()), |(name, _)| Err(Error::invalid("limit", name, problem)))
}

/// Adds the keeper of limits to a silo, unless it has one.
pub(crate) fn add_to(silo: SiloBuilder, link: &StoreLink, clock: &Clock) -> SiloBuilder {
    silo.internal_actors(LIMITS, |silo| {
        let (link, clock, alarm) = (link.clone(), clock.clone(), Alarm::new(clock.clone()));
        let (awake, lines, long_lines, doubted, damaged) = Default::default();
        let keeper = Arc::new(Keeper {
            link,
            clock,
            alarm,
            silo: OnceLock::new(),
            awake,
            lines,
            long_lines,
            doubted,
            damaged,
        });
        let silo = silo.actors(LIMITS, Arc::new(Woken(keeper.clone())));
        silo.before_requests(move |caller| drop(keeper.silo.set((caller.clone(), Handle::current()))))
    })
}

struct Keeper {
    link: StoreLink,
    clock: Clock,
    alarm: Arc<Alarm>,
    silo: OnceLock<(Caller, Handle)>,
    /// The keys that have a task.
    awake: Mutex<HashMap<Text, Awake>>,
    /// The keys for which many requests wait.
    lines: Mutex<BTreeMap<Text, Growth>>,
    /// The keys whose lines are longer than a page, and have fairness keys.
    long_lines: Mutex<HashMap<Text, WaitingKeys>>,
    /// The keys whose first job is to look again, because a deploy may have changed its limit. If it then withdraws, the next ones do.
    doubted: Mutex<HashSet<Text>>,
    /// The keys that this silo has reported as damaged.
    damaged: Mutex<HashSet<Text>>,
}

/// What tells the task of a key to look again, and the guard for that look.
type Awake = (Arc<Notify>, Option<WorkGuard>);

/// Takes the wake-ups of limits.
struct Woken(Arc<Keeper>);

impl Handler for Woken {
    fn handle(&self, mut request: Request) {
        let (keeper, id) = (&self.0, request.envelope().actor_id.clone());
        if Wakeup::decode(request.method_name(), request.payload()) == Wakeup::Line {
            keeper.doubted.lock().expect("no panic while locked").insert(id.clone());
        }
        if let Some((caller, runtime)) = keeper.silo.get() {
            let mut awake = keeper.awake.lock().expect("no panic while locked");
            let (again, work) = awake.entry(id.clone()).or_insert_with(|| {
                let again = Arc::<Notify>::default();
                runtime.spawn(keeper.clone().attend(caller.clone(), id, again.clone()));
                (again, None)
            });
            *work = Some(keeper.alarm.work());
            again.notify_one();
        }
        drop(request.reply(Bytes::new()));
    }

    fn job_troubles(&self) -> Vec<JobTrouble> {
        let (mut lines, now) = (self.0.lines.lock().expect("no panic while locked"), Instant::now());
        let is_own =
            |id: &Text| self.0.silo.get().is_some_and(|(caller, _)| caller.owns(LIMITS, id).unwrap_or(false));
        lines.retain(|id, _| is_own(id));
        self.0.long_lines.lock().expect("no panic while locked").retain(|id, _| is_own(id));
        let growing = lines.iter().filter(|(_, line)| line.is_growing(now)).map(|(id, line)| {
            trouble_of_type(LIMITS, line.length() as u64, JobCause::Limit { name: shown(id).to_owned() })
        });
        let mut growing: Vec<_> = growing.collect();
        growing.sort_by_key(|trouble| std::cmp::Reverse(trouble.count));
        growing.truncate(MAX_NAMED);
        growing
    }
}

impl Drop for Woken {
    fn drop(&mut self) {
        self.0.alarm.end();
        self.0
            .awake
            .lock()
            .expect("no panic while locked")
            .values()
            .for_each(|(again, _)| again.notify_one());
    }
}

impl Keeper {
    /// Works for one key, until it has nothing to do soon.
    async fn attend(self: Arc<Self>, caller: Caller, id: Text, again: Arc<Notify>) {
        let (actor, mut work) = (ActorKey::new(LIMITS, id.clone()), self.alarm.work());
        let awake = || self.awake.lock().expect("no panic while locked");
        while caller.is_running() && caller.owns(LIMITS, &id).unwrap_or(false) {
            drop(awake().get_mut(&id).and_then(|(_, work)| work.take()));
            let pause = self.give_out(&caller, &actor).await.unwrap_or(Some(RETRY_DELAY));
            let Some(pause) = pause.filter(|pause| *pause < horizon(&self.clock)) else {
                let mut awake = awake();
                if awake.get(&id).is_some_and(|(_, work)| work.is_some()) {
                    continue;
                }
                return drop(awake.remove(&id));
            };
            let timer = self.clock.timer(pause);
            drop(work);
            tokio::select! {
                biased;
                () = again.notified() => {}
                () = timer.ring() => {}
            }
            work = self.alarm.work();
        }
        awake().remove(&id);
    }

    /// Takes events and grants requests, in one commit. Returns the time until it must be done again.
    async fn give_out(&self, caller: &Caller, actor: &ActorKey) -> Result<Option<Duration>> {
        // The tag first, because a commit of others that comes between the reads changes it.
        let found = self.link.read(actor.clone()).await?;
        let (events, waiting) =
            (self.read(actor, Queue::EVENTS, PAGE).await?, self.read(actor, Queue::ASKING, PAGE).await?);
        let (tag, now) = (found.head().map(|head| head.tag), self.link.now().await?.shown);
        let stored = found.into_record().map(|record| record.data);
        let Some(mut places) = self.places_in(&actor.actor_id, stored.as_deref()) else {
            return Ok(Some(REPAIR_CHECK));
        };
        let (mut changes, has_more, mut is_line_read) =
            (Vec::new(), events.len() >= PAGE, waiting.len() < PAGE);
        let (mut new, mut withdrawn) = (Vec::new(), HashSet::new());
        let length = self.line_length(&actor.actor_id, waiting.len());
        let mut line: Vec<_> = waiting.into_iter().map(|(_, event)| event).collect();
        if let Some(last) = line.last().filter(|_| stored.is_none()) {
            // An operator has deleted the state, and with it the numbers.
            drop(places.hear(last));
        }
        let is_doubted = self.doubted.lock().expect("no panic while locked").contains(&actor.actor_id);
        let mut to_wake = usize::from(is_doubted);
        for (id, mut event) in events {
            changes.push(RowChange::Remove { queue: Queue::EVENTS, id });
            changes.extend(places.hear(&event));
            let Ok(ticket) = event.ticket.parse() else { continue };
            match event.kind() {
                PlaceEventKind::Ask if places.can_lend_to(&event, to_millis(now)) => {
                    changes.extend(places.grant(&event, now));
                }
                PlaceEventKind::Ask => {
                    event.waits_since = to_millis(now);
                    places.expect(&event);
                    let message = StoredMessage::new(Queue::ASKING, event.encode_to_vec().into());
                    let progress = Progress { due: *NEVER, ..Progress::default() };
                    changes.push(RowChange::Append {
                        to: actor.clone(),
                        queue: Queue::ASKING,
                        message: StoredMessage { id: ticket, progress, ..message },
                    });
                    if is_line_read { line.push(event) } else { new.push(event) }
                }
                PlaceEventKind::Numbers => {}
                PlaceEventKind::Begun => places.begun(&event.ticket, to_millis(now)),
                kind @ (PlaceEventKind::Free | PlaceEventKind::Withdraw) => {
                    if kind == PlaceEventKind::Free {
                        places.begun(&event.ticket, to_millis(now));
                    }
                    if !places.free(&event.ticket) {
                        changes.push(RowChange::Remove { queue: Queue::ASKING, id: ticket });
                        to_wake +=
                            2 * usize::from(line.first().is_some_and(|first| first.ticket == event.ticket));
                        line.retain(|other| other.ticket != event.ticket);
                        withdrawn.insert(event.ticket);
                    }
                }
            }
        }
        if !is_line_read && places.may_favour(to_millis(now)) {
            let all = self.read(actor, Queue::ASKING, usize::MAX).await?.into_iter().map(|(_, asked)| asked);
            (line, is_line_read) =
                (all.chain(new).filter(|asked| !withdrawn.contains(&asked.ticket)).collect(), true);
        }
        let long_line = self.long_lines.lock().expect("no panic while locked").remove(&actor.actor_id);
        let mut long_line =
            (!is_line_read && places.round().is_some()).then(|| long_line.unwrap_or_default());
        let mut turns = self.in_turn(actor, &mut places, &line, long_line.as_mut(), to_millis(now)).await?;
        turns.retain(|asked| !withdrawn.contains(&asked.ticket));
        let mut granted = HashSet::new();
        while let Some(asked) = places.take_next(&mut turns, to_millis(now)) {
            changes.extend(asked.ticket.parse().map(|id| RowChange::Remove { queue: Queue::ASKING, id }));
            changes.extend(places.grant(&asked, now));
            long_line.iter_mut().for_each(|keys| keys.serve(&asked));
            granted.insert(asked.ticket);
        }
        line.retain(|asked| !granted.contains(&asked.ticket));
        if is_line_read {
            places.expect_only(&line);
        }
        let has_room = turns.is_empty() && places.has_room(None, to_millis(now));
        let is_awaited = !line.is_empty() || !is_line_read;
        places.set_awaited(is_awaited);
        self.take_back_offers(caller, &mut places, is_awaited, now).await?;
        let next_jobs = line.iter().take(to_wake).filter_map(|asked| asked.job.parse::<JobId>().ok());
        changes.extend(next_jobs.map(|job| RowChange::job(&job, JobChange::Wake)));
        let next = if has_more || has_room && is_awaited { Some(now) } else { places.next_time(is_awaited) };
        let is_unused = places.is_unused() && !is_awaited;
        let data = Bytes::from(serde_json::to_vec(&places).unwrap_or_default());
        let length = changes.iter().fold(length, |length, change| match change {
            RowChange::Append { queue, .. } if *queue == Queue::ASKING => length + 1,
            RowChange::Remove { queue, .. } if *queue == Queue::ASKING => length.saturating_sub(1),
            _ => length,
        });
        if !changes.is_empty() || stored.is_some_and(|stored| is_unused || stored != data) {
            changes.extend(timer(actor, next));
            let state = if is_unused {
                StateChange::Delete
            } else {
                StateChange::Set { encoding: JSON.into(), schema: 1, data }
            };
            let rows = Rows::new(Vec::new(), changes);
            let receivers = Receivers::of(&rows);
            let is_stored =
                self.link.commit_state(actor.clone(), caller.id().as_str().into(), tag, state, rows).await;
            receivers.wake(caller, None, || self.alarm.work());
            if !is_stored? {
                return Ok(Some(Duration::ZERO));
            }
        }
        let long_line = long_line.map(|keys| (actor.actor_id.clone(), keys));
        self.long_lines.lock().expect("no panic while locked").extend(long_line);
        if is_doubted {
            self.doubted.lock().expect("no panic while locked").remove(&actor.actor_id);
        }
        let mut lines = self.lines.lock().expect("no panic while locked");
        let line = Growth::after(lines.remove(&actor.actor_id), length, Instant::now());
        lines.extend(line.map(|line| (actor.actor_id.clone(), line)));
        Ok(next.map(|next| next.duration_since(now).unwrap_or_default()))
    }

    /// Returns the requests that may get a slot now, in the order of their turns. `line` has the first ones that have come.
    async fn in_turn(
        &self,
        actor: &ActorKey,
        places: &mut Places,
        line: &[PlaceEvent],
        long_line: Option<&mut WaitingKeys>,
        now: i64,
    ) -> Result<Vec<PlaceEvent>> {
        let most = places.room(now).min(PAGE);
        let Some(round) = places.round() else { return Ok(line.to_vec()) };
        let mut turns = match long_line {
            Some(_) if most == 0 => Vec::new(),
            Some(keys) => keys.next_in_turn(&self.link, actor, round, most).await?,
            None => line.to_vec(),
        };
        round.arrange(&mut turns, PlaceEvent::turn);
        Ok(turns)
    }

    /// Returns `None` for a state that is damaged, and logs that once.
    fn places_in(&self, id: &Text, state: Option<&[u8]>) -> Option<Places> {
        let places = state.map_or_else(|| Ok(Places::default()), |state| Places::read(id, state));
        let mut damaged = self.damaged.lock().expect("no panic while locked");
        match &places {
            Ok(_) => _ = damaged.remove(id),
            Err(error) if damaged.insert(id.clone()) => {
                tracing::error!(target: quark_core::HANDLER, "{}", error.message());
            }
            Err(_) => {}
        }
        places.ok()
    }

    /// Each has a commit of its own, with its job. The limit hears of it as of any slot that is given up.
    async fn take_back_offers(
        &self,
        caller: &Caller,
        places: &mut Places,
        is_awaited: bool,
        now: SystemTime,
    ) -> Result<()> {
        let (due, wake) = (places.due_offers(is_awaited, to_millis(now)), |to, wakeup: Wakeup| {
            wakeup.send(caller, to, self.alarm.work());
        });
        let each = due.iter().map(|(ticket, job)| offers::take_back(&self.link, job, ticket, &wake));
        for ((ticket, _), pause) in due.iter().zip(try_join_all(each.collect::<Vec<_>>()).await?) {
            places.look_again(ticket, pause.map(|pause| now + pause));
        }
        Ok(())
    }

    /// Returns the least number of requests that wait. Beyond the page that was read, it is what this silo has seen come and go.
    fn line_length(&self, id: &Text, read: usize) -> usize {
        let lines = self.lines.lock().expect("no panic while locked");
        lines.get(id).filter(|_| read >= PAGE).map_or(0, Growth::length).max(read)
    }

    /// Reads the first rows of a queue; fewer than `enough` only if these are all.
    async fn read(
        &self,
        actor: &ActorKey,
        queue: Queue,
        enough: usize,
    ) -> Result<Vec<(MessageId, PlaceEvent)>> {
        let (mut rows, mut pages) = (Vec::new(), Pages::of(&self.link, actor, queue));
        while rows.len() < enough
            && let Some(page) = pages.next(PAGE).await?
        {
            for row in page {
                let event = PlaceEvent::decode(row.body).inspect_err(|_| {
                    tracing::error!(target: quark_core::HANDLER, limit = shown(&actor.actor_id),
                        "a request to a limit is damaged in the store, so a job may wait in vain or keep its slot; see `quark limits`");
                });
                rows.push((row.id, event.unwrap_or_default()));
            }
        }
        Ok(rows)
    }
}

/// Returns the changes that have the scanner wake a limit at this time.
fn timer(actor: &ActorKey, due: Option<SystemTime>) -> impl Iterator<Item = RowChange> {
    let message = |due| StoredMessage {
        progress: Progress { due, ..Progress::default() },
        ..StoredMessage::new(Queue::TIMER, Bytes::new())
    };
    let set =
        due.map(|due| RowChange::Append { to: actor.clone(), queue: Queue::TIMER, message: message(due) });
    [RowChange::Clear { queue: Queue::TIMER, sender: None }].into_iter().chain(set)
}
