//! Finds out what has become of the holder of a claim. A silo that lives is asked, so a claim without a run holds up nothing.

use std::time::Duration;

use prost::Message;
use quark_core::{Caller, ErrorKind, Result, SiloId, host};

use crate::rules::runs::Holder;
use crate::storage::ActorKey;

/// Asks a silo whether it still runs the job or the messages of an actor.
pub(crate) const HOLDS: &str = "quark.holds";
const TIMEOUT: Duration = Duration::from_secs(2);

/// Drawn once in each start of a silo.
struct Start(u64);

impl Default for Start {
    fn default() -> Self {
        Self(fastrand::u64(..))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It runs the work, or may.
    Holds,
    HasLetGo,
    Died,
}

#[derive(Message)]
pub(crate) struct Question {
    #[prost(bool, tag = "1")]
    pub(crate) is_about_job: bool,
}

#[derive(Message)]
pub(crate) struct Answer {
    #[prost(fixed64, tag = "1")]
    start: u64,
    #[prost(bool, tag = "2")]
    holds: bool,
}

impl Answer {
    pub(crate) fn of(caller: &Caller, holds: bool) -> Self {
        Self { start: own_start(caller), holds }
    }
}

/// Returns the number that tells this start of the silo from all others.
pub(crate) fn own_start(caller: &Caller) -> u64 {
    host::silo_data::<Start>(caller).0
}

/// Returns this silo as a holder.
pub(crate) fn own(caller: &Caller) -> Holder {
    let incarnation = caller.view().silo(caller.id().as_str()).map_or(0, |silo| silo.incarnation);
    Holder { silo: caller.id().to_string(), incarnation, start: own_start(caller), ..Holder::default() }
}

async fn ask(caller: &Caller, silo: SiloId, actor: &ActorKey, is_job: bool) -> Result<Option<Answer>> {
    let question = Question { is_about_job: is_job }.encode_to_vec();
    let call = caller.call((actor.actor_type.clone(), actor.actor_id.clone()), HOLDS, question);
    Ok(Answer::decode(call.to_silo(silo).timeout(TIMEOUT).await?).ok())
}

/// Returns true if a silo says that it runs a job of the actor.
pub(crate) async fn runs_job(caller: &Caller, silo: SiloId, actor: &ActorKey) -> bool {
    let is_member = caller.view().silo(silo.as_str()).is_some();
    is_member && matches!(ask(caller, silo, actor, true).await, Ok(Some(Answer { holds: true, .. })))
}

/// `has_strangers` if a holder that the membership does not know may live all the same.
pub(crate) async fn fate(
    caller: &Caller,
    holder: &Holder,
    actor: &ActorKey,
    is_job: bool,
    has_strangers: bool,
) -> Fate {
    // A silo runs one round of an actor's messages at a time, and one of its jobs, so it has no other run.
    if holder.start == own_start(caller) {
        return Fate::HasLetGo;
    }
    let known =
        || caller.view().silo(&holder.silo).filter(|silo| silo.incarnation == holder.incarnation).cloned();
    // It may have joined while this silo was cut off.
    if known().is_none() && !host::try_refresh_view(caller).await {
        return Fate::Holds;
    }
    let Some(silo) = known().filter(|silo| silo.silo_id != *caller.id()) else {
        return if has_strangers { Fate::Holds } else { Fate::Died };
    };
    // A silo of a static list stays a member when it has ended.
    let is_listed = silo.protocol_version.is_none();
    match ask(caller, silo.silo_id.clone(), actor, is_job).await {
        Ok(Some(answer)) if answer.start != holder.start => Fate::Died,
        Ok(Some(answer)) if !answer.holds => Fate::HasLetGo,
        Err(error) if error.kind() == ErrorKind::Unreachable && is_listed => Fate::Died,
        _ => Fate::Holds,
    }
}
