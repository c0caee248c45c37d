//! A PostgreSQL with a synchronous standby, its restarts and its failovers. A PgBouncer may stand in front of it.

use std::time::Duration;

use quark_testbed::{HUB_ADDRESS, PgBouncer, Place, Postgres};

use crate::Result;
use crate::shards::Failure;

const PORTS: [u16; 2] = [5432, 5433];
/// Each line of the log begins with its SQLSTATE.
const SETTINGS: &str = "synchronous_standby_names = '*'\nwal_retrieve_retry_interval = 200ms\nlog_line_prefix = '%e '\n\
                        log_min_error_statement = panic";
/// The SQLSTATEs and their classes of statements that arrive in pieces, or mixed with others: a violation of the protocol, bad data,
/// an unknown statement and an unknown portal. No fault of a run explains them.
const GARBLED: [&str; 4] = ["08P01", "22", "26", "34"];
const POOLER_PORT: u16 = 6432;
/// Far fewer than the silos have connections, so that each of the server's passes from one silo to another.
const POOL_SIZE: usize = 5;

/// How the processes reach PostgreSQL.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    Direct,
    PgBouncer,
}

impl Route {
    /// The URL for the processes. The direct one names both servers.
    pub(crate) fn url(self) -> String {
        let hosts = match self {
            Self::Direct => PORTS.map(|port| format!("{HUB_ADDRESS}:{port}")).join(","),
            Self::PgBouncer => format!("{HUB_ADDRESS}:{POOLER_PORT}"),
        };
        format!("postgresql://postgres@{hosts}/postgres")
    }
}

pub(crate) struct Replicated {
    primary: Postgres,
    standby: Postgres,
    pooler: Option<PgBouncer>,
    /// The errors about garbled statements of the primaries that have ended.
    garbled: Vec<String>,
}

impl Replicated {
    pub(crate) fn start(hub: &Place, route: Route) -> Result<Self> {
        let primary = Postgres::start_at(hub, PORTS[0], SETTINGS)?;
        let pooler = match route {
            Route::Direct => None,
            Route::PgBouncer => Some(PgBouncer::start_at(hub, POOLER_PORT, &primary.address(), POOL_SIZE)?),
        };
        Ok(Self { standby: primary.standby(PORTS[1])?, primary, pooler, garbled: Vec::new() })
    }

    /// Fails if a primary has got garbled statements. The ledgers may not show these, because calls with a key are repeated.
    pub(crate) fn check_logs(&self) -> Result<()> {
        let all = [self.garbled.clone(), garbled(&self.primary.log()?)].concat();
        match all.first() {
            None => Ok(()),
            Some(first) => {
                Err(format!("PostgreSQL has got {} garbled statements; the first: {first}", all.len()).into())
            }
        }
    }

    pub(crate) async fn restart(&mut self, is_killed: bool, away: Duration) -> Result<()> {
        if is_killed {
            self.primary.kill();
        } else {
            self.primary.stop();
        }
        self.garbled.extend(garbled(&self.primary.log()?));
        tokio::time::sleep(away).await;
        Ok(self.primary.start_again()?)
    }

    pub(crate) async fn pause(&self, lasting: Duration) -> Result<()> {
        self.primary.suspend()?;
        tokio::time::sleep(lasting).await;
        Ok(self.primary.resume()?)
    }

    pub(crate) async fn lock_links(&self, lasting: Duration) -> Result<()> {
        self.run(&format!("BEGIN; LOCK quark.link; SELECT pg_sleep({}); COMMIT", lasting.as_secs_f64())).await
    }

    pub(crate) async fn lose_pieces(&self, lasting: Duration) -> Result<()> {
        let once = "DELETE FROM quark.link WHERE ctid IN (SELECT ctid FROM quark.link FOR UPDATE SKIP LOCKED); COMMIT";
        let times = lasting.as_millis() / 200;
        self.run(&format!(
            "DO $$ BEGIN FOR n IN 1..{times} LOOP {once}; PERFORM pg_sleep(0.2); END LOOP; END $$"
        ))
        .await
    }

    /// Other faults go on meanwhile.
    async fn run(&self, statements: &str) -> Result<()> {
        let mut psql = tokio::process::Command::from(self.primary.psql());
        let ended = psql.args(["--command", statements]).output().await?;
        if ended.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&ended.stderr).into()) }
    }

    /// Promotes the standby, and replaces the former primary by a new standby after `lasting`. A paused one first wakes up for a
    /// second, and still takes itself for the primary.
    pub(crate) async fn fail_over(&mut self, failure: Failure, lasting: Duration) -> Result<()> {
        match failure {
            Failure::Kill => self.primary.kill(),
            Failure::Pause => self.primary.suspend()?,
        }
        if self.standby.sql("SELECT pg_promote()")? != "t" {
            return Err("the standby was not promoted".into());
        }
        std::mem::swap(&mut self.primary, &mut self.standby);
        if let Some(pooler) = &self.pooler {
            pooler.redirect(&self.primary.address())?;
        }
        tokio::time::sleep(lasting).await;
        if failure == Failure::Pause {
            self.standby.resume()?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.standby.kill();
        }
        self.garbled.extend(garbled(&self.standby.log()?));
        self.standby = self.primary.standby(self.standby.port())?;
        Ok(())
    }
}

fn garbled(log: &str) -> Vec<String> {
    let is_garbled = |line: &&str| match line.split(' ').collect::<Vec<_>>()[..] {
        [state, "ERROR:" | "FATAL:", ..] => GARBLED.iter().any(|class| state.starts_with(class)),
        _ => false,
    };
    log.lines().filter(is_garbled).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::garbled;

    #[test]
    fn errors_that_faults_cause_are_not_taken_for_garbled_statements() {
        let log = "08P01 LOG:  incomplete message from client\n57P01 FATAL:  terminating connection\n\
                   08P01 FATAL:  invalid frontend message type 97\n26000 ERROR:  unnamed prepared statement does not exist";
        assert_eq!(garbled(log), log.lines().skip(2).collect::<Vec<_>>());
    }
}
