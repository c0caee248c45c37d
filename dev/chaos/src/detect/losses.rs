//! The loss of a silo without notice: it is killed, stopped or cut off. Measures the time until other silos
//! answer for its actors and, unless it was killed, the time from the end of the fault until it is back.

use std::time::Duration;

use crate::Result;
use crate::detect::cluster::{DetectionCluster, SILOS, until, with_each};
use crate::detect::figures::{Figure, Measure, shown};
use crate::detect::watch::{Answered, LIMIT, Watch, figures_of_new_owners, passed};
use crate::record::now;

const KILLED_GOAL: Duration = Duration::from_secs(5);
/// The goal for a silo that is stopped or cut off.
const SILENT_GOAL: Duration = Duration::from_secs(15);

pub(crate) async fn killed(cluster: &mut DetectionCluster) -> (Vec<Figure>, Result<()>) {
    let (losses, ended) = with_each(cluster, async |cluster, silo| {
        let watch = Watch::begin(cluster, silo, &[silo]).await?;
        let at = now();
        cluster.silo(silo).kill().await?;
        let elsewhere = watch.answered_elsewhere(at).await?;
        watch.end().await;
        tell(cluster, silo, "killed", elsewhere, "");
        cluster.silo(silo).bring_back().await?;
        Ok(elsewhere)
    })
    .await;
    (figures_of_new_owners("killed silo", KILLED_GOAL, losses.into_iter()), ended)
}

/// Kills two, three and all but one silo at once, starting with each silo in turn.
pub(crate) async fn killed_together(cluster: &mut DetectionCluster) -> (Vec<Figure>, Result<()>) {
    let mut figures = Vec::new();
    for (count, fault) in [
        (2, "two silos killed at once"),
        (3, "three silos killed at once"),
        (SILOS - 1, "all but one silo killed at once"),
    ] {
        let (losses, ended) = with_each(cluster, async |cluster, first| {
            let killed: Vec<usize> = (first..first + count).map(|silo| silo % SILOS).collect();
            let mut watches = Vec::new();
            for silo in &killed {
                watches.push(Watch::begin(cluster, *silo, &killed).await?);
            }
            let at = now();
            for silo in &killed {
                cluster.silo(*silo).kill().await?;
            }
            let mut last = Answered { silos: Some(Duration::ZERO), client: Some(Duration::ZERO) };
            for watch in watches {
                last = last.later(watch.answered_elsewhere(at).await?);
                watch.end().await;
            }
            tell(cluster, first, &format!("killed with {} more", count - 1), last, "");
            for silo in &killed {
                cluster.silo(*silo).bring_back().await?;
            }
            Ok(last)
        })
        .await;
        figures.extend(figures_of_new_owners(fault, KILLED_GOAL, losses.into_iter()));
        if ended.is_err() {
            return (figures, ended);
        }
    }
    (figures, Ok(()))
}

pub(crate) async fn stopped(cluster: &mut DetectionCluster) -> (Vec<Figure>, Result<()>) {
    const FAULT: &str = "stopped silo";
    let (losses, ended) = with_each(cluster, async |cluster, silo| {
        let watch = Watch::begin(cluster, silo, &[silo]).await?;
        let at = now();
        cluster.silo(silo).signal(libc::SIGSTOP)?;
        let elsewhere = watch.answered_elsewhere(at).await?;
        let continued_at = now();
        cluster.silo(silo).signal(libc::SIGCONT)?;
        let back = back(cluster, &watch, continued_at).await?;
        watch.end().await;
        tell(cluster, silo, "stopped", elsewhere, &format!("; continued, back after {}", shown(back)));
        Ok((elsewhere, back))
    })
    .await;
    let (elsewhere, back): (Vec<_>, _) = losses.into_iter().unzip();
    let mut figures = figures_of_new_owners(FAULT, SILENT_GOAL, elsewhere.into_iter());
    figures.push(without_goal(FAULT, "continued: all see it, it owns and answers", back));
    (figures, ended)
}

pub(crate) async fn cut_off(cluster: &mut DetectionCluster) -> (Vec<Figure>, Result<()>) {
    const FAULT: &str = "cut-off silo";
    let (losses, ended) = with_each(cluster, async |cluster, silo| {
        let watch = Watch::begin(cluster, silo, &[silo]).await?;
        let at = now();
        let cut = cluster.cut_off(silo)?;
        let (elsewhere, isolated) = tokio::join!(watch.answered_elsewhere(at), isolated(cluster, silo, at));
        let (elsewhere, isolated) = (elsewhere?, isolated?);
        let healed_at = now();
        drop(cut);
        let back = back(cluster, &watch, healed_at).await?;
        watch.end().await;
        let rest = format!("; says isolated after {}; healed, back after {}", shown(isolated), shown(back));
        tell(cluster, silo, "cut off", elsewhere, &rest);
        Ok((elsewhere, (isolated, back)))
    })
    .await;
    let (elsewhere, rest): (Vec<_>, Vec<_>) = losses.into_iter().unzip();
    let (isolated, back) = rest.into_iter().unzip();
    let mut figures = figures_of_new_owners(FAULT, SILENT_GOAL, elsewhere.into_iter());
    figures.push(without_goal(FAULT, "says `isolated`", isolated));
    figures.push(without_goal(FAULT, "healed: all see all, it owns and answers", back));
    (figures, ended)
}

/// The time until a silo reports that it is isolated.
async fn isolated(cluster: &DetectionCluster, silo: usize, since: u64) -> Result<Option<Duration>> {
    let said = until(LIMIT, async || {
        let answer = cluster.members()[silo].ask("health")?.answer().await?;
        Ok((answer.found == "isolated").then_some(answer.at))
    });
    Ok(said.await?.map(|at| passed(since, at)))
}

/// The time until all members see all silos again and the silo answers for its actors.
async fn back(cluster: &DetectionCluster, watch: &Watch, since: u64) -> Result<Option<Duration>> {
    let whole = cluster.whole(LIMIT).await?.map(|at| passed(since, at));
    let answers = watch.answered_by_it(since).await?.all();
    Ok(whole.zip(answers).map(|(whole, answers)| whole.max(answers)))
}

fn without_goal(fault: &'static str, what: &'static str, times: Vec<Option<Duration>>) -> Figure {
    Figure { fault, what, measure: Measure::Times { goal: None, times } }
}

fn tell(cluster: &DetectionCluster, silo: usize, fault: &str, answered: Answered, rest: &str) {
    let id = cluster.members()[silo].id();
    let (silos, client) = (shown(answered.silos), shown(answered.client));
    println!("  {id} {fault}: new owners answer silos after {silos}, the client after {client}{rest}");
}
