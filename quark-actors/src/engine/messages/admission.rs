//! Admits the messages, signals and schedules that transactions of applications have handed in, and wakes their receivers.

use std::time::Duration;

use quark_core::hints::Listener;
use quark_core::{Caller, Result, View};
use tokio::time::{Instant, sleep, timeout_at};

use super::intake::MESSAGES;
use crate::base::clock::WorkGuard;
use crate::engine::jobs::signals;
use crate::engine::reminders::task_schedules;
use crate::engine::wakeup::Wakeup;
use crate::persist::StoreLink;
use crate::storage::commit::TransactionStore;
use crate::storage::hints;

/// The pause after a look that has found nothing. While hints reach the silo, it doubles up to the second.
const INTERVAL: Duration = Duration::from_millis(50);
const CALM_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after one that has failed. The silos that are not in charge look this often, too, in case the one that is hangs.
const LONG_INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the silo stops. The scanner makes up for wake-ups that a crash loses.
pub(crate) async fn run(caller: Caller, link: StoreLink) {
    let (mut has_failed, mut listener) = (false, link.listener());
    let (mut pause, mut is_poll) = (Duration::ZERO, false);
    listener.follow(hints::intake());
    while caller.is_running() {
        let admitted = admit(&caller, &link).await;
        if let (false, Err(error)) = (std::mem::replace(&mut has_failed, admitted.is_err()), &admitted) {
            tracing::warn!(target: quark_core::HANDLER, %error, "messages from transactions cannot be read");
        }
        let longest = if listener.is_calm() { CALM_INTERVAL } else { INTERVAL };
        if admitted == Ok(true) && is_poll && pause >= longest {
            listener.expect(hints::intake());
        }
        pause = if admitted == Ok(true) { INTERVAL / 10 } else { (2 * pause).clamp(INTERVAL, longest) };
        let looked = Instant::now();
        is_poll = !wait_for_hint(&listener, &link, pause).await;
        while looked.elapsed() < LONG_INTERVAL
            && caller.is_running()
            && (has_failed || !is_in_charge(&caller, &caller.view()))
        {
            is_poll = false;
            sleep(4 * INTERVAL).await;
        }
    }
}

/// Returns false once nobody in this silo has seen an empty intake for the time of `pause`.
async fn wait_for_hint(listener: &Listener, link: &StoreLink, pause: Duration) -> bool {
    let mut looked = Instant::now();
    while timeout_at(looked + pause, listener.next()).await.is_err() {
        match link.transactions().and_then(TransactionStore::intake_seen_empty) {
            Some(seen) if seen > looked => looked = seen,
            _ => return false,
        }
    }
    true
}

/// Returns true if there was something.
async fn admit(caller: &Caller, link: &StoreLink) -> Result<bool> {
    let Some(store) = link.transactions() else { return Ok(false) };
    if !store.has_intake().await? {
        return Ok(false);
    }
    let wake = |to, wakeup: Wakeup| wakeup.send(caller, to, WorkGuard::default());
    store.admit(None).await?.into_iter().for_each(|actor| wake(actor, Wakeup::Messages));
    signals::take_in_page(link, None, &wake).await?;
    task_schedules::take_in_page(link).await.map(|()| true)
}

/// That is the first silo. The store lets silos that admit at once take turns.
fn is_in_charge(caller: &Caller, view: &View) -> bool {
    view.ring_of_actors(MESSAGES).silos().min_by_key(|id| id.as_str()) == Some(caller.id())
}
