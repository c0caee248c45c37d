//! Plans faults with a seeded generator, so that a seed reproduces its plan. No I/O or clocks.

use std::fmt;
use std::time::Duration;

use fastrand::Rng;

use crate::shards::{Failure, SHARDS};

/// A fault. Silos are identified by their index; the duration is the time until the fault ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// SIGKILL, and a restart after `away`.
    Kill { silo: usize, away: Duration },
    /// SIGSTOP, and SIGCONT after `lasting`.
    Stop { silo: usize, lasting: Duration },
    /// A planned leave, and a restart after `away`.
    Leave { silo: usize, away: Duration },
    /// A silo is separated from all other processes, including Redis.
    CutOff { silo: usize, lasting: Duration },
    /// Two silos receive nothing from each other.
    CutPair { silos: [usize; 2], lasting: Duration },
    /// The second silo receives nothing from the first.
    CutOneWay { silos: [usize; 2], lasting: Duration },
    /// A silo can send only slowly.
    Slow { silo: usize, lasting: Duration },
    /// Redis is killed, and restarted after `away`. It loses its data unless it stores actor state.
    RedisRestart { away: Duration },
    /// Redis is stopped by a signal, and continues after `lasting`.
    RedisPause { lasting: Duration },
    /// A primary of the Redis Cluster is killed, and restarted `away` after its replica has taken over.
    PrimaryKill { shard: usize, away: Duration },
    /// A primary is stopped by a signal, and continues `lasting` after its replica has taken over.
    PrimaryPause { shard: usize, lasting: Duration },
    /// PostgreSQL is killed or shut down, and restarted after `away`.
    PostgresRestart { is_killed: bool, away: Duration },
    /// PostgreSQL is stopped by a signal, and continues after `lasting`.
    PostgresPause { lasting: Duration },
    /// PostgreSQL fails, and its synchronous standby is promoted. That gets a standby of its own after `lasting`.
    Promotion { failure: Failure, lasting: Duration },
    /// The table of the links through the database is locked.
    LinksLocked { lasting: Duration },
    /// Its rows are deleted again and again.
    PiecesLost { lasting: Duration },
}

/// A fault, and its delay after the start of the previous fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PlannedFault {
    pub(crate) after: Duration,
    pub(crate) fault: Fault,
}

impl Fault {
    /// The name of the fault in tables.
    pub(crate) fn kind(self) -> &'static str {
        match self {
            Self::Kill { .. } => "kill",
            Self::Stop { .. } => "stop",
            Self::Leave { .. } => "leave",
            Self::CutOff { .. } => "cut off",
            Self::CutPair { .. } => "cut pair",
            Self::CutOneWay { .. } => "cut one way",
            Self::Slow { .. } => "slow link",
            Self::RedisRestart { .. } => "redis restart",
            Self::RedisPause { .. } => "redis pause",
            Self::PrimaryKill { .. } | Self::Promotion { failure: Failure::Kill, .. } => "failover by kill",
            Self::PrimaryPause { .. } | Self::Promotion { failure: Failure::Pause, .. } => {
                "failover by pause"
            }
            Self::PostgresRestart { is_killed: true, .. } => "postgres kill",
            Self::PostgresRestart { is_killed: false, .. } => "postgres restart",
            Self::PostgresPause { .. } => "postgres pause",
            Self::LinksLocked { .. } => "links locked",
            Self::PiecesLost { .. } => "pieces lost",
        }
    }

    /// The affected silos.
    pub(crate) fn silos(&self) -> &[usize] {
        match self {
            Self::Kill { silo, .. }
            | Self::Stop { silo, .. }
            | Self::Leave { silo, .. }
            | Self::CutOff { silo, .. }
            | Self::Slow { silo, .. } => std::slice::from_ref(silo),
            Self::CutPair { silos, .. } | Self::CutOneWay { silos, .. } => silos,
            Self::RedisRestart { .. }
            | Self::RedisPause { .. }
            | Self::PrimaryKill { .. }
            | Self::PostgresRestart { .. }
            | Self::PostgresPause { .. }
            | Self::Promotion { .. }
            | Self::LinksLocked { .. }
            | Self::PiecesLost { .. }
            | Self::PrimaryPause { .. } => &[],
        }
    }

    /// The duration of the fault.
    pub(crate) fn lasting(self) -> Duration {
        match self {
            Self::Kill { away, .. }
            | Self::Leave { away, .. }
            | Self::RedisRestart { away }
            | Self::PostgresRestart { away, .. }
            | Self::PrimaryKill { away, .. } => away,
            Self::Stop { lasting, .. }
            | Self::CutOff { lasting, .. }
            | Self::CutPair { lasting, .. }
            | Self::CutOneWay { lasting, .. }
            | Self::Slow { lasting, .. }
            | Self::PrimaryPause { lasting, .. }
            | Self::PostgresPause { lasting }
            | Self::Promotion { lasting, .. }
            | Self::LinksLocked { lasting }
            | Self::PiecesLost { lasting }
            | Self::RedisPause { lasting } => lasting,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {:.1} s", self.kind(), self.lasting().as_secs_f64())
    }
}

/// Plans `count` faults for this many silos. The first `leaves` faults are planned leaves.
pub(crate) fn plan(
    seed: u64,
    count: usize,
    leaves: usize,
    silos: usize,
    has_redis: bool,
) -> Vec<PlannedFault> {
    let mut random = Rng::with_seed(seed);
    let mut before: Vec<usize> = Vec::new();
    let mut planned = Vec::with_capacity(count);
    for number in 0..count {
        // The silos of the previous fault are left alone, so that faults of different silos overlap.
        let free: Vec<usize> = (0..silos).filter(|silo| !before.contains(silo)).collect();
        let fault = match number < leaves {
            true => {
                let silo = random.choice(free).expect("more silos than one fault affects");
                Fault::Leave { silo, away: between(&mut random, 0.2, 5.0) }
            }
            false => choose(&mut random, &free, has_redis),
        };
        before = fault.silos().to_vec();
        planned.push(PlannedFault { after: between(&mut random, 1.0, 3.0), fault });
    }
    planned
}

/// Replaces every fifth fault by a failover in the Redis Cluster.
pub(crate) fn mix_in_failovers(seed: u64, planned: &mut [PlannedFault]) {
    let mut random = Rng::with_seed(seed);
    for planned in planned.iter_mut().skip(2).step_by(5) {
        let (shard, lasting) = (random.usize(..SHARDS), between(&mut random, 0.0, 3.0));
        planned.fault = match random.bool() {
            true => Fault::PrimaryKill { shard, away: lasting },
            false => Fault::PrimaryPause { shard, lasting },
        };
    }
}

/// Replaces every sixth fault by one of PostgreSQL; their kinds take turns. Planned leaves at the beginning stay.
pub(crate) fn mix_in_postgres(seed: u64, planned: &mut [PlannedFault]) {
    let mut random = Rng::with_seed(seed);
    let others = planned.iter_mut().skip_while(|planned| matches!(planned.fault, Fault::Leave { .. }));
    for (number, planned) in others.skip(2).step_by(6).enumerate() {
        let lasting = between(&mut random, 0.0, 3.0);
        planned.fault = match number % 5 {
            0 => Fault::Promotion { failure: Failure::Kill, lasting },
            1 => Fault::PostgresRestart { is_killed: true, away: lasting },
            2 => Fault::Promotion { failure: Failure::Pause, lasting },
            3 => Fault::PostgresRestart { is_killed: false, away: lasting },
            _ => Fault::PostgresPause { lasting: between(&mut random, 1.0, 10.0) },
        };
    }
}

/// Replaces the cuts between two silos, which mean nothing to links through the database, by faults of their table.
pub(crate) fn aim_at_link_table(planned: &mut [PlannedFault]) {
    for planned in planned {
        planned.fault = match planned.fault {
            Fault::CutOneWay { lasting, .. } => Fault::LinksLocked { lasting },
            Fault::CutPair { lasting, .. } => Fault::PiecesLost { lasting },
            other => other,
        };
    }
}

fn choose(random: &mut Rng, free: &[usize], has_redis: bool) -> Fault {
    let two: Vec<usize> = random.choose_multiple(free.iter().copied(), 2);
    let (silo, silos) = (two[0], [two[0], two[1]]);
    match random.u32(0..if has_redis { 18 } else { 15 }) {
        0..=3 => Fault::Kill { silo, away: between(random, 0.2, 8.0) },
        4..=5 => Fault::Stop { silo, lasting: between(random, 0.2, 6.0) },
        6 => Fault::Stop { silo, lasting: Duration::from_secs(20) },
        7..=8 => Fault::Leave { silo, away: between(random, 0.2, 5.0) },
        9..=10 => Fault::CutOff { silo, lasting: between(random, 0.5, 15.0) },
        11 => Fault::CutPair { silos, lasting: between(random, 0.5, 12.0) },
        12..=13 => Fault::CutOneWay { silos, lasting: between(random, 0.5, 12.0) },
        14 => Fault::Slow { silo, lasting: between(random, 2.0, 8.0) },
        15..=16 => Fault::RedisRestart { away: between(random, 0.0, 3.0) },
        _ => Fault::RedisPause { lasting: between(random, 1.0, 8.0) },
    }
}

/// A random duration between `least` and `most` seconds, in whole milliseconds.
fn between(random: &mut Rng, least: f64, most: f64) -> Duration {
    Duration::from_millis(((least + random.f64() * (most - least)) * 1000.0) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_seed_gives_the_same_plan_and_another_seed_a_different_one() {
        assert_eq!(plan(7, 50, 0, 6, true), plan(7, 50, 0, 6, true));
        assert_ne!(plan(7, 50, 0, 6, true), plan(8, 50, 0, 6, true));
    }

    #[test]
    fn all_kinds_of_faults_are_planned_but_those_of_redis_only_for_clusters_with_redis() {
        let kinds = |has_redis| {
            let planned = plan(1, 500, 0, 6, has_redis);
            planned.iter().map(|planned| planned.fault.kind()).collect::<std::collections::BTreeSet<_>>()
        };
        assert_eq!(kinds(true).len(), 9);
        assert_eq!(kinds(false).len(), 7);
    }

    #[test]
    fn the_first_faults_are_leaves_if_that_is_wanted() {
        let kinds: Vec<&str> = plan(1, 50, 20, 4, true).iter().map(|planned| planned.fault.kind()).collect();
        assert!(kinds[..20].iter().all(|kind| *kind == "leave") && kinds[20..].contains(&"kill"));
    }

    #[test]
    fn consecutive_faults_affect_different_silos() {
        for pair in plan(3, 500, 0, 6, false).windows(2) {
            let [first, second] = [pair[0].fault, pair[1].fault];
            assert!(second.silos().iter().all(|silo| !first.silos().contains(silo)), "{pair:?}");
        }
    }
}
