//! `detect`: measures how quickly membership reacts to silo faults, with five silos and a client.
//!
//! Silos and client are processes in their own network namespaces, with the default membership settings.
//! All observations are made from outside: the programs make calls and answer queries. A duration is measured
//! from the fault to the timestamp reported by the observing program; all programs use the same clock.

mod calls;
mod calm;
mod cluster;
mod figures;
mod leave;
mod losses;
mod lost_row;
mod queries;
mod watch;

use std::fs;
use std::path::{Path, PathBuf};

use crate::Result;
use crate::process::fresh_folder;
use crate::site::MembershipKind;

pub(crate) use calm::hog;
use cluster::DetectionCluster;
pub(crate) use cluster::until;
use figures::{Figure, table};

/// The parameters of a run.
pub(crate) struct DetectConfig {
    pub(crate) folder: PathBuf,
    /// The duration of the `false-eviction` trial.
    pub(crate) minutes: u64,
    pub(crate) memberships: Vec<MembershipKind>,
    pub(crate) trials: Vec<Trial>,
}

/// A kind of measurement. Each runs in its own cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trial {
    Killed,
    KilledTogether,
    Stopped,
    CutOff,
    Leave,
    LostRow,
    FalseEviction,
}

impl Trial {
    const ALL: [Self; 7] = [
        Self::Killed,
        Self::KilledTogether,
        Self::Stopped,
        Self::CutOff,
        Self::Leave,
        Self::LostRow,
        Self::FalseEviction,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Killed => "killed",
            Self::KilledTogether => "killed-together",
            Self::Stopped => "stopped",
            Self::CutOff => "cut-off",
            Self::Leave => "leave",
            Self::LostRow => "lost-row",
            Self::FalseEviction => "false-eviction",
        }
    }

    /// Returns the trial with this name, or all of them for `all`.
    pub(crate) fn named(name: &str) -> Result<Vec<Self>> {
        let named: Vec<Self> =
            Self::ALL.into_iter().filter(|trial| name == "all" || name == trial.name()).collect();
        let names = Self::ALL.map(Self::name).join(", ");
        if named.is_empty() {
            Err(format!("a figure is one of {names}, not {name:?}").into())
        } else {
            Ok(named)
        }
    }

    fn is_possible(self, membership: MembershipKind) -> bool {
        self != Self::LostRow || membership == MembershipKind::Redis
    }
}

pub(crate) async fn run(config: &DetectConfig) -> Result<()> {
    let mut problems = Vec::new();
    let mut columns = Vec::new();
    for membership in &config.memberships {
        let mut figures = Vec::new();
        for trial in config.trials.iter().filter(|trial| trial.is_possible(*membership)) {
            println!("== {}, membership by {}", trial.name(), membership.name());
            let (measured, ended) = measure(config, *trial, *membership).await;
            figures.extend(measured);
            if let Err(error) = ended {
                println!("  {error}");
                problems.push(format!("{}, membership by {}: {error}", trial.name(), membership.name()));
            }
        }
        columns.push((membership.name(), figures));
    }
    println!("\n{}\n", table(&columns));
    println!("Times are least / median / most. Never: not within {} s.", watch::LIMIT.as_secs());
    check_limits(&columns, &problems, &config.folder)
}

/// Returns the figures, and an error if the measurement did not finish.
async fn measure(
    config: &DetectConfig,
    trial: Trial,
    membership: MembershipKind,
) -> (Vec<Figure>, Result<()>) {
    let folder = config.folder.join(membership.name()).join(trial.name());
    let started = async {
        fresh_folder(&folder)?;
        DetectionCluster::start(membership, &folder).await
    };
    let mut cluster = match started.await {
        Ok(cluster) => cluster,
        Err(error) => return (Vec::new(), Err(error)),
    };
    match trial {
        Trial::Killed => losses::killed(&mut cluster).await,
        Trial::KilledTogether => losses::killed_together(&mut cluster).await,
        Trial::Stopped => losses::stopped(&mut cluster).await,
        Trial::CutOff => losses::cut_off(&mut cluster).await,
        Trial::Leave => leave::planned_leave(&mut cluster).await,
        Trial::LostRow => lost_row::lost_row(&mut cluster).await,
        Trial::FalseEviction => calm::false_evictions(&mut cluster, config.minutes).await,
    }
}

fn check_limits(columns: &[(&str, Vec<Figure>)], problems: &[String], folder: &Path) -> Result<()> {
    let missed =
        |(_, figures): &(&str, Vec<Figure>)| figures.iter().filter(|figure| figure.is_missed()).count();
    let missed: usize = columns.iter().map(missed).sum();
    for problem in problems {
        println!("not measured to the end: {problem}");
    }
    if missed == 0 && problems.is_empty() {
        let _ = fs::remove_dir_all(folder);
        return Ok(());
    }
    let broken_off = problems.len();
    let logs = folder.display();
    Err(format!("{missed} goals missed, {broken_off} measurements incomplete; logs are in {logs}").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_is_chosen_by_its_name() {
        assert_eq!(Trial::named("cut-off").unwrap(), [Trial::CutOff]);
        assert_eq!(Trial::named("all").unwrap(), Trial::ALL);
        assert!(Trial::named("cut").unwrap_err().to_string().contains("lost-row"));
    }
}
