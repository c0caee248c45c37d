//! A PostgreSQL with a synchronous standby, its restarts and its failovers.

use std::time::Duration;

use quark_testbed::{HUB_ADDRESS, Place, Postgres};

use crate::Result;
use crate::shards::Failure;

const PORTS: [u16; 2] = [5432, 5433];

pub(crate) struct Replicated {
    primary: Postgres,
    standby: Postgres,
}

impl Replicated {
    /// The URL for the silos, which names both servers.
    pub(crate) fn url() -> String {
        format!("postgresql://postgres@{HUB_ADDRESS}:{},{HUB_ADDRESS}:{}/postgres", PORTS[0], PORTS[1])
    }

    pub(crate) fn start(hub: &Place) -> Result<Self> {
        let primary = Postgres::start_at(
            hub,
            PORTS[0],
            "synchronous_standby_names = '*'\nwal_retrieve_retry_interval = 200ms",
        )?;
        Ok(Self { standby: primary.standby(PORTS[1])?, primary })
    }

    pub(crate) async fn restart(&mut self, is_killed: bool, away: Duration) -> Result<()> {
        if is_killed {
            self.primary.kill();
        } else {
            self.primary.stop();
        }
        tokio::time::sleep(away).await;
        Ok(self.primary.start_again()?)
    }

    pub(crate) async fn pause(&self, lasting: Duration) -> Result<()> {
        self.primary.suspend()?;
        tokio::time::sleep(lasting).await;
        Ok(self.primary.resume()?)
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
        tokio::time::sleep(lasting).await;
        if failure == Failure::Pause {
            self.standby.resume()?;
            tokio::time::sleep(Duration::from_secs(1)).await;
            self.standby.kill();
        }
        self.standby = self.primary.standby(self.standby.port())?;
        Ok(())
    }
}
