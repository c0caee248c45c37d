//! The cron reminders that a type declares, instead of setting them in a turn. They belong to its actor with the id `cron`.
//!
//! 1. That actor's silo stores them when all silos of the type declare the same. So they change once in a deploy, at its end.
//! 2. One that comes due on a silo which does not declare its method is dropped.
//! 3. So is one that a new silo finds and does not declare, once all silos of the type agree. It looks no more after it has found none.
//! 4. Any worker can run the job of a task. So there a worker without a cron disagrees with nobody, and the schedule lives while one has it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::try_join_all;
use quark_core::host::Activity;
use quark_core::{Caller, Error, ErrorKind, Result, SiloInfo};

use crate::base::clock::{Alarm, Poller};
use crate::base::cron::Cron;
use crate::persist::StoreLink;
use crate::persist::turn_changes::TurnChanges;
use crate::persist::type_context::TypeContext;
use crate::storage::commit::RowChange;
use crate::storage::queues::StoredKey;
use crate::storage::{ActorKey, ReminderChange, from_millis, to_millis};
use crate::values::reminder::Schedule;
use crate::values::start_options::TASK_METHOD;
use quark_core::Text;

/// Asks a silo for its [`declaration`].
pub(crate) const DECLARED: &str = "quark.declared";
/// Has the actor store the reminders, in a turn of Quark's own. The payload is the declaration.
pub(crate) const DECLARE: &str = "quark.declare";
pub(crate) const ACTOR_ID: &str = "cron";
/// Begins the names of the reminders. They are stored, so this is frozen.
const PREFIX: &str = "quark.cron:";
/// The time between two looks at the store, where a deletion of the actor may have removed them.
const INTERVAL: Duration = Duration::from_secs(10);
/// How long the time of the last run is kept after the next one is due.
const RUN_LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);
/// The most reminders among which a new silo looks for those that are declared no more.
const MAX_DECLARED: usize = 100;
const RETRY_DELAY: Duration = Duration::from_secs(1);
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns all that this silo declares for the type, to compare it.
pub(crate) fn declaration(context: &TypeContext) -> Bytes {
    let lines = context.operations().crons.iter().map(|(method, cron)| format!("{}\n", cron.before(method)));
    lines.collect::<String>().into()
}

/// Returns the changes of the turn [`DECLARE`].
///
/// # Errors
/// `CONFLICT` if the actor has moved to a silo with another declaration.
pub(crate) fn changes(context: &TypeContext, agreed: &[u8]) -> Result<TurnChanges> {
    let mut changes = TurnChanges::default();
    if context.is_task()
        && context.operations().crons.is_empty()
        && let (Some(cron), _) = Cron::split(&String::from_utf8_lossy(agreed))?
    {
        changes.remind(TASK_METHOD, Schedule::from(cron).name(name_of(TASK_METHOD)))?;
        return Ok(changes);
    }
    if declaration(context) != agreed {
        return Err(Error::new(ErrorKind::Conflict, "the actor's silo declares other cron times"));
    }
    for (method, cron) in &context.operations().crons {
        changes.remind(method.clone(), Schedule::from(cron.clone()).name(name_of(method)))?;
    }
    Ok(changes)
}

/// Returns the name of the reminder that is declared for a method.
pub(crate) fn name_of(method: &str) -> Text {
    format!("{PREFIX}{method}").into()
}

/// Returns the name of any reminder as people get it.
pub(crate) fn shown(name: &str) -> &str {
    name.strip_prefix(PREFIX).unwrap_or(name)
}

/// Returns the change that notes the beginning of a run, if the reminder repeats.
pub(crate) fn note_of_run(name: &str, now: SystemTime, next: Option<SystemTime>) -> Option<RowChange> {
    let next = next?;
    let body = to_millis(now).to_string().into();
    Some(RowChange::Key(StoredKey { name: run_key(name), until: next + RUN_LIFETIME, body }))
}

/// Returns when the last run of a reminder has begun, if that was noted.
pub(crate) async fn last_run(link: &StoreLink, actor: &ActorKey, name: &str) -> Result<Option<SystemTime>> {
    let key = link.load_key(actor.clone(), run_key(name)).await?;
    Ok(key.and_then(|key| String::from_utf8_lossy(&key.body).parse().ok()).map(from_millis))
}

/// It is stored, so its form is frozen.
fn run_key(name: &str) -> Text {
    format!("quark.ran\n{name}").into()
}

/// Returns true for the name of a reminder that another program has declared, and this one does not.
fn is_withdrawn(context: &TypeContext, name: &str) -> bool {
    name.strip_prefix(PREFIX).is_some_and(|method| !context.operations().crons.contains_key(method))
}

/// Returns true for the name of a declared reminder that is to be dropped as it comes due on this silo.
pub(crate) async fn has_ended(context: &TypeContext, name: &str) -> Result<bool> {
    Ok(match context.caller() {
        _ if !is_withdrawn(context, name) => false,
        Some(caller) if context.is_task() => dissenter(context, caller).await?.is_none(),
        _ => true,
    })
}

/// Keeps the declared reminders of a type stored, until its silo stops.
pub(crate) fn keep(context: &Arc<TypeContext>, caller: &Caller) {
    if context.options().clock.dry_run().is_some() || !context.link().is_ok_and(StoreLink::has_reminders) {
        return;
    }
    let (this, own) = (context.clone(), caller.clone());
    context.spawn(async move { this.until_stop(outlast_withdrawn(&this, &own)).await });
    if context.operations().crons.is_empty() {
        return;
    }
    context.operations().crons.values().for_each(|cron| context.check_meaning(cron));
    let clock = &context.options().clock;
    let alarm = Alarm::new(clock.clone());
    let keeper = Arc::new(Keeper { context: context.clone(), caller: caller.clone(), alarm });
    clock.add_poller(Arc::downgrade(&(keeper.clone() as Arc<dyn Poller>)));
    keeper.request_poll(None);
    context.spawn(async move {
        keeper.context.until_stop(keeper.run()).await;
        keeper.alarm.end();
    });
}

struct Keeper {
    context: Arc<TypeContext>,
    caller: Caller,
    /// Has a test clock wait for a look before it moves.
    alarm: Arc<Alarm>,
}

impl Poller for Keeper {
    fn request_poll(&self, partition: Option<u16>) {
        if partition.is_none() {
            self.alarm.set(self.alarm.now());
        }
    }
}

impl Keeper {
    async fn run(&self) {
        let (mut views, mut pause, actor_type) = (self.caller.watch(), INTERVAL, self.context.name());
        loop {
            let is_routine = tokio::select! {
                _ = self.alarm.wait() => false,
                changed = views.changed() => if changed.is_err() { return } else { false },
                () = tokio::time::sleep(pause) => pause == INTERVAL,
            };
            let _work = self.alarm.work();
            let error = self.look(is_routine).await.err();
            // One failure is usual while silos come and go.
            if error.is_none() || pause == RETRY_DELAY {
                self.context.report_work(Activity::Reminder, ACTOR_ID, DECLARE, error.as_ref());
            }
            pause = if error.is_some() { RETRY_DELAY } else { INTERVAL };
            if let Some(error) = error {
                tracing::debug!(target: quark_core::HANDLER, %actor_type, %error, "cron times cannot be stored");
            }
        }
    }

    async fn look(&self, is_routine: bool) -> Result<()> {
        let (actor_type, own) = (self.context.name(), declaration(&self.context));
        // The owner of a task may lack its cron, which can only change with the workers.
        let stands_in = self.context.is_task() && !is_routine;
        if !(stands_in || self.caller.owns(actor_type, ACTOR_ID).unwrap_or(false))
            || self.are_stored().await?
        {
            return Ok(());
        }
        let Some(other) = dissenter(&self.context, &self.caller).await? else {
            return self.caller.call((actor_type.clone(), ACTOR_ID), DECLARE, own).await.map(drop);
        };
        if self.context.is_first_warning(DECLARE) {
            tracing::warn!(target: quark_core::HANDLER, %actor_type, differs = %other,
                "new cron times take effect when all silos of the type have them");
        }
        Ok(())
    }

    async fn are_stored(&self) -> Result<bool> {
        let store = self.context.options().store.as_ref().and_then(|store| store.reminders());
        let (Some(store), actor) = (store, self.context.key(&ACTOR_ID.into())) else { return Ok(true) };
        for (method, cron) in &self.context.operations().crons {
            let stored = store.load_reminder(actor.clone(), format!("{PREFIX}{method}").into()).await?;
            if stored.is_none_or(|stored| stored.method != cron.before(method)) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Returns once the store has no declared reminder of the type that this silo does not declare.
async fn outlast_withdrawn(context: &TypeContext, caller: &Caller) {
    let mut pause = RETRY_DELAY;
    loop {
        tokio::time::sleep(std::mem::replace(&mut pause, INTERVAL)).await;
        if drop_withdrawn(context, caller).await == Ok(true) {
            return;
        }
    }
}

/// Returns false if some stay, because another silo owns them, or declares something else.
async fn drop_withdrawn(context: &TypeContext, caller: &Caller) -> Result<bool> {
    let (link, actor) = (context.link()?, context.key(&ACTOR_ID.into()));
    // Stores read single reminders in batches, and a worker may have thousands of tasks.
    let stored = match context.is_task() {
        true => Vec::from_iter(link.load_reminder(actor.clone(), name_of(TASK_METHOD)).await?),
        false => link.reminders_after(&actor, PREFIX.into(), MAX_DECLARED).await?,
    };
    let withdrawn = stored.into_iter().filter(|reminder| is_withdrawn(context, &reminder.name));
    let removals: Vec<_> =
        withdrawn.map(|reminder| RowChange::Reminder(ReminderChange::Cancel(reminder.name))).collect();
    if removals.is_empty() {
        return Ok(true);
    }
    let is_owner = caller.owns(context.name(), ACTOR_ID).unwrap_or(false);
    Ok(is_owner
        && dissenter(context, caller).await?.is_none()
        && link.commit_rows(actor, removals.into()).await?)
}

/// Returns the id of a silo of the type that declares something else than this one.
async fn dissenter(context: &TypeContext, caller: &Caller) -> Result<Option<String>> {
    let (view, actor_type, own) = (caller.view(), context.name(), declaration(context));
    let silos: Vec<_> =
        view.ring_of_actors(actor_type).silos().filter_map(|id| view.silo(id.as_str())).collect();
    let agree = try_join_all(silos.iter().map(|silo| agrees(context, caller, silo, &own))).await?;
    Ok(agree.iter().position(|agrees| !agrees).map(|other| silos[other].silo_id.to_string()))
}

async fn agrees(context: &TypeContext, caller: &Caller, silo: &SiloInfo, own: &Bytes) -> Result<bool> {
    let question = caller.call((context.name().clone(), ACTOR_ID), DECLARED, Bytes::new());
    // A silo of a static list stays a member when it has ended, and need not run the type.
    let is_listed = silo.protocol_version.is_none();
    match question.to_silo(silo.silo_id.clone()).timeout(ASK_TIMEOUT).await {
        Ok(answer) => Ok(answer == own || context.is_task() && answer.is_empty()),
        Err(error) => match error.kind() {
            ErrorKind::Unreachable | ErrorKind::NoHandler if is_listed => Ok(true),
            _ => Err(error),
        },
    }
}
