//! A temporary Redis server and a connection to it.

use quark_testbed::Redis;

use crate::Result;
use crate::info::Usage;

/// The number of keys that one command writes.
const KEYS_AT_ONCE: usize = 500;

pub(crate) struct Server {
    redis: Redis,
    connection: redis::Connection,
}

impl Server {
    pub(crate) fn start() -> Result<Self> {
        let redis = Redis::start(&["--appendonly", "no", "--slowlog-log-slower-than", "5000"])?;
        Ok(Self { connection: redis::Client::open(redis.url())?.get_connection()?, redis })
    }

    pub(crate) fn url(&self) -> String {
        self.redis.url()
    }

    /// Writes this many keys that do not belong to Quark.
    pub(crate) fn fill(&mut self, keys: usize) -> Result<()> {
        for first in (0..keys).step_by(KEYS_AT_ONCE) {
            let mut write = redis::cmd("MSET");
            for key in first..keys.min(first + KEYS_AT_ONCE) {
                write.arg(format!("foreign:{key}")).arg("value");
            }
            write.exec(&mut self.connection)?;
        }
        Ok(())
    }

    /// Returns the usage since the start of Redis.
    pub(crate) fn usage(&mut self) -> Result<Usage> {
        Ok(Usage::of(&self.ask(&["INFO", "all"])?))
    }

    /// Returns the number of commands that took 5 ms or more since this method was last called. Redis keeps at
    /// most 128 of them.
    pub(crate) fn slow_commands(&mut self) -> Result<f64> {
        let slow = self.ask(&["SLOWLOG", "LEN"])?.parse()?;
        self.ask(&["SLOWLOG", "RESET"])?;
        Ok(slow)
    }

    /// Sends a command and waits for its reply.
    pub(crate) fn ask(&mut self, words: &[&str]) -> Result<String> {
        Ok(redis::Cmd::new().arg(words).query(&mut self.connection)?)
    }
}
