//! Observes a silo through calls from the other members to its actors: measures the time until another silo
//! answers them, and until the observed silo answers them again.

use std::time::Duration;

use crate::Result;
use crate::detect::calls::{Call, Caller, Calls, Ending};
use crate::detect::cluster::{DetectionCluster, Member, SILOS, until};
use crate::detect::figures::{Figure, Measure, most};
use crate::record::now;

/// The interval between each member's calls, which is the resolution of the figures.
pub(crate) const EVERY: Duration = Duration::from_millis(20);
/// The time limit for an event. After that, its duration is reported as `never`.
pub(crate) const LIMIT: Duration = Duration::from_secs(40);

/// Calls from the other members to actors that a silo owned before the fault.
pub(crate) struct Watch {
    silo: String,
    /// The indices of the silos affected by the fault. They make no calls.
    lost: Vec<usize>,
    calls: Calls,
}

/// The time until all calling silos had a reply, and the time until the client had one.
#[derive(Clone, Copy)]
pub(crate) struct Answered {
    pub(crate) silos: Option<Duration>,
    pub(crate) client: Option<Duration>,
}

impl Watch {
    /// Starts the calls and waits until the silo has answered each member. The silos in `lost`, one of which is
    /// `silo`, make no calls.
    pub(crate) async fn begin(cluster: &DetectionCluster, silo: usize, lost: &[usize]) -> Result<Self> {
        // Each member calls a different actor, so that not all called actors move to the same new owner.
        let actors = cluster.actors_of(silo, SILOS).await?;
        let caller = |(member, actor): (&Member, String)| {
            Ok(Caller { channel: member.channel()?.clone(), actors: vec![actor] })
        };
        let callers = cluster.others(lost).zip(actors).map(caller).collect::<Result<_>>()?;
        let silo = cluster.members()[silo].id().to_owned();
        let watch = Self { silo, lost: lost.to_vec(), calls: Calls::begin(callers, EVERY) };
        match watch.answered_by_it(now()).await? {
            Answered { silos: Some(_), client: Some(_) } => Ok(watch),
            _ => Err(watch.describe_unanswered(cluster).into()),
        }
    }

    /// Lists the members whose last call was not answered by the silo, with the results of these calls.
    fn describe_unanswered(&self, cluster: &DetectionCluster) -> String {
        let last = self.calls.last_endings();
        let unanswered = cluster.others(&self.lost).zip(last).filter_map(|(member, ending)| match ending {
            Some(Ending::AnsweredBy(by)) if by == self.silo => None,
            Some(ending) => Some(format!("{}: {ending:?}", member.id())),
            None => Some(format!("{}: no call ended", member.id())),
        });
        let unanswered = unanswered.collect::<Vec<_>>().join(", ");
        format!("{} does not answer all calls before the fault: {unanswered}", self.silo)
    }

    /// Waits until other silos answer calls made at `since` or later.
    pub(crate) async fn answered_elsewhere(&self, since: u64) -> Result<Answered> {
        self.answered(since, |silo| silo != self.silo).await
    }

    /// Waits until the observed silo answers calls made at `since` or later.
    pub(crate) async fn answered_by_it(&self, since: u64) -> Result<Answered> {
        self.answered(since, |silo| silo == self.silo).await
    }

    async fn answered(&self, since: u64, by: impl Fn(&str) -> bool) -> Result<Answered> {
        let look = || self.calls.first_answers(since, &by);
        until(LIMIT, async || Ok(look().iter().all(Option::is_some).then_some(()))).await?;
        let mut took: Vec<Option<Duration>> = look().into_iter().map(|at| Some(passed(since, at?))).collect();
        // The client is the last member.
        let client = took.pop().flatten();
        Ok(Answered { silos: most(&took), client })
    }

    /// Stops the calls and returns all of them.
    pub(crate) async fn end(self) -> Vec<Call> {
        self.calls.end().await
    }
}

impl Answered {
    /// Takes the longer duration for each field.
    pub(crate) fn later(self, other: Self) -> Self {
        Self { silos: most(&[self.silos, other.silos]), client: most(&[self.client, other.client]) }
    }

    /// The longer of the two durations.
    pub(crate) fn all(self) -> Option<Duration> {
        Some(self.silos?.max(self.client?))
    }
}

/// The two figures for the time until a silo's actors had new owners.
pub(crate) fn figures_of_new_owners(
    fault: &'static str,
    goal: Duration,
    answered: impl Iterator<Item = Answered>,
) -> Vec<Figure> {
    let (silos, client) = answered.map(|answered| (answered.silos, answered.client)).unzip();
    let figure = |what, times| Figure { fault, what, measure: Measure::Times { goal: Some(goal), times } };
    vec![
        figure("new owners answer the last of the other silos", silos),
        figure("new owners answer the client", client),
    ]
}

/// The duration between two millisecond timestamps.
pub(crate) fn passed(from: u64, until: u64) -> Duration {
    Duration::from_millis(until.saturating_sub(from))
}
