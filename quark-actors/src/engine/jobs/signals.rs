//! Stores signals with their jobs: those that are sent directly, and those that transactions have handed in.
//!
//! A transaction must lock no job, so it leaves a request. Anybody may store that with the job, and removes it afterwards. The job takes
//! each request once, so nothing is lost or doubled if that is cut off, or done by two at a time.

use std::collections::BTreeMap;

use futures_util::future::try_join_all;
use prost::Message as _;
use quark_core::{Error, ErrorKind, Result, Text};

use super::lines::{self, Applied, Found};
use super::{expiries, reads};
use crate::engine::wakeup::Wake;
use crate::persist::StoreLink;
use crate::rules::jobs::{Change, JobId, KnownSignals, Skipped, StoredJob};
use crate::rules::workflows::{Entries, MAX_UNREAD, Signal, SignalTally, job_of_signal_key};
use crate::storage::ActorKey;
use crate::storage::jobs::{JobQuery, JobRow, Stage};
use crate::storage::transactions::{HandedRequest, Intake};

/// Stores a signal after those of committed transactions. Returns the job, and false if that has ended without the signal.
///
/// # Errors
/// `INVALID_ARGUMENT` if the job is not known, or the key has had another value; `OVERLOADED` if the job can take it only later.
pub(crate) async fn send(
    link: &StoreLink,
    id: &JobId,
    signal: Signal,
    wake: Wake<'_>,
) -> Result<(StoredJob, bool)> {
    take_in(link, Some(id.actor()), wake).await?;
    let signal = signal.sent_at(link.now().await?.shown);
    store(link, id, &signal, wake).await?.ok_or_else(|| lines::unknown(id))
}

/// Returns `None` if the job is not known.
async fn store(
    link: &StoreLink,
    id: &JobId,
    signal: &Signal,
    wake: Wake<'_>,
) -> Result<Option<(StoredJob, bool)>> {
    let (name, mut refused) = (signal.name(), None);
    loop {
        let Some(job) = lines::load(link, id, wake).await?.map(Found::into_row).transpose()? else {
            return Ok(None);
        };
        if job.may_expire() && Box::pin(expiries::expire(link, &job, wake)).await? {
            continue;
        }
        if let Some((first, is_same)) =
            first_receiver(link, id.actor(), signal, job.keys_of_signal(signal)).await?
        {
            if is_same {
                return Ok(Some((job, true)));
            }
            let entries = reads::entries(link, &first).await?;
            return match entries.signals().with_id(&signal.id()) {
                Some(stored) if !stored.has_value_of(signal) => Err(other_value(name, &first)),
                _ => Ok(Some((job, true))),
            };
        }
        // The request may repeat one that has come before the end, or whose entry has just refused it.
        let version = job.row().state.version;
        let may_repeat = job.status().has_ended() || refused.replace(version) == Some(version);
        let known = known_signals(link, &job, name, may_repeat).await?;
        let has_signal = match lines::apply(link, &job, Change::Signal(signal, &known), wake).await? {
            Applied::Outdated => continue,
            Applied::Stored | Applied::Skipped(Skipped::HasSignal { is_same: true }) => true,
            Applied::Skipped(Skipped::HasSignal { is_same: false }) => return Err(other_value(name, id)),
            Applied::Skipped(Skipped::IsFull) => {
                let message =
                    format!("the job {id} has {MAX_UNREAD} unread signals {name:?}, which is the limit");
                return Err(Error::new(ErrorKind::Overloaded, message).with_retryable(false));
            }
            Applied::Skipped(_) => false,
        };
        return Ok(Some((job, has_signal)));
    }
}

/// Reads as little of a job's journal as a further signal of this name needs.
async fn known_signals(
    link: &StoreLink,
    job: &StoredJob,
    name: &str,
    may_repeat: bool,
) -> Result<KnownSignals> {
    let may_be_full = job.row().news >= MAX_UNREAD as u64;
    if !may_repeat && !may_be_full {
        return Ok(KnownSignals::default());
    }
    if !may_repeat
        && let Some(key) = link.load_key(job.actor().clone(), SignalTally::key_name(job.id())).await?
        && let Some(mut tally) = SignalTally::of_key(&key)
    {
        reads::each_entry(link, job.id(), tally.position(), |position, _, entry| tally.add(position, &entry))
            .await?;
        if tally.has_room_for(name) {
            return Ok(KnownSignals { entries: None, tally: Some(tally) });
        }
    }
    let mut entries = Box::<Entries>::default();
    let position = reads::each_entry(link, job.id(), 0, |_, _, entry| entries.add(entry)).await?;
    Ok(KnownSignals {
        tally: may_be_full.then(|| SignalTally::of(&entries, position)),
        entries: Some(entries),
    })
}

fn other_value(name: &str, job: &JobId) -> Error {
    let message =
        format!("idempotency_key: was used for the signal {name:?} to the job {job} with another value");
    Error::new(ErrorKind::InvalidArgument, message)
}

/// Returns the job of a line that has got a signal with one of these keys before, and true if that is known to have had the same value.
pub(crate) async fn first_receiver(
    link: &StoreLink,
    line: &ActorKey,
    signal: &Signal,
    keys: impl IntoIterator<Item = Text>,
) -> Result<Option<(JobId, bool)>> {
    for name in keys {
        let (key, now) = (link.load_key(line.clone(), name).await?, link.now().await?.shown);
        if let Some(key) = key.filter(|key| key.until >= now)
            && let Some(job) = job_of_signal_key(&key)
        {
            return Ok(Some((JobId::new(line.clone(), job), key.body.ends_with(&signal.digest()))));
        }
    }
    Ok(None)
}

/// Stores the signals that transactions have handed in: all, or `only` those for one line.
pub(crate) async fn take_in(link: &StoreLink, only: Option<&ActorKey>, wake: Wake<'_>) -> Result<()> {
    while take_in_page(link, only, wake).await? {}
    Ok(())
}

/// The same for the oldest ones. Returns false if there were none.
pub(crate) async fn take_in_page(link: &StoreLink, only: Option<&ActorKey>, wake: Wake<'_>) -> Result<bool> {
    let Some(store) = link.transactions() else { return Ok(false) };
    let page = store.requests(Intake::Signals, only.cloned()).await?;
    if page.is_empty() {
        return Ok(false);
    }
    let mut by_line = BTreeMap::<_, Vec<_>>::new();
    page.iter().for_each(|handed| by_line.entry(handed.actor()).or_default().push(handed));
    let each = by_line.into_values().map(|signals| store_in_order(link, signals, wake));
    try_join_all(each.collect::<Vec<_>>()).await?;
    store.remove_requests(Intake::Signals, page).await.map(|()| true)
}

async fn store_in_order(link: &StoreLink, signals: Vec<&HandedRequest>, wake: Wake<'_>) -> Result<()> {
    for handed in signals {
        let signal = Signal::decode(handed.body().clone()).ok();
        let Some((job, signal)) = signal.as_ref().and_then(Signal::job).zip(signal) else {
            let ActorKey { actor_type, actor_id } = handed.actor();
            tracing::error!(target: quark_core::HANDLER, %actor_type, %actor_id, bytes = handed.body().len(),
                "the signal of a transaction is damaged in the store, and is dropped; send it again");
            continue;
        };
        let mut id = JobId::new(handed.actor().clone(), job);
        let mut stored = store(link, &id, &signal, wake).await;
        // The job may have ended before the commit. And the arrival of a turn leaves no alias if it leads to another job.
        while matches!(stored, Ok(None | Some((_, false))))
            && let Some(signal) = signal.for_other_job()
            && let Some(job) = oldest(link, id.actor(), wake).await?.filter(|job| *job.id() != id)
        {
            id = job.id().clone();
            stored = store(link, &id, &signal, wake).await;
        }
        let problem = match stored {
            Ok(Some((_, true))) => continue,
            Ok(_) => "the job has ended".to_owned(),
            // Neither would pass with a repetition, and other signals wait behind this one.
            Err(error) if matches!(error.kind(), ErrorKind::InvalidArgument | ErrorKind::HandlerFailed) => {
                error.message().to_owned()
            }
            Err(error) => return Err(error),
        };
        tracing::warn!(target: quark_core::HANDLER, %id, signal = signal.name(), problem, "the signal of a transaction has reached nobody");
    }
    Ok(())
}

/// Returns the oldest job of a task and an id that has neither ended nor expired, and has no verdict.
pub(crate) async fn oldest(link: &StoreLink, actor: &ActorKey, wake: Wake<'_>) -> Result<Option<StoredJob>> {
    lines::take_in(link, actor, wake).await?;
    let now = link.now().await?.shown;
    let goes_on =
        |row: &JobRow| row.verdict.is_none() && StoredJob::listed(row.clone()).expiry_verdict(now).is_none();
    let first = |stage| reads::rows_until(link, JobQuery::OfActor(actor.clone(), stage), goes_on);
    let mut open = reads::by_stages(&Stage::OPEN, first).await?;
    if open.is_empty() {
        // The stages are read one by one. In between, a job may have started its successor and ended.
        open = reads::by_stages(&Stage::OPEN, first).await?;
    }
    let open = open.into_iter().filter(goes_on).map(StoredJob::listed);
    Ok(open.min_by_key(|job| (job.row().state.is_delayed, job.row().number)))
}
