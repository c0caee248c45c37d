//! A temporary Redis server and a minimal client for it.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;

use quark_testbed::Redis;

use crate::Result;
use crate::info::Usage;

/// The number of keys that one command writes.
const KEYS_AT_ONCE: usize = 500;
/// The number of commands that are sent before their replies are read.
const COMMANDS_AT_ONCE: usize = 20;

pub(crate) struct Server {
    redis: Redis,
    connection: BufReader<TcpStream>,
}

impl Server {
    pub(crate) fn start() -> Result<Self> {
        let redis = Redis::start(&["--slowlog-log-slower-than", "5000"])?;
        Ok(Self { connection: BufReader::new(redis.connect()?), redis })
    }

    pub(crate) fn url(&self) -> String {
        self.redis.url()
    }

    /// Writes this many keys that do not belong to Quark.
    pub(crate) fn fill(&mut self, keys: usize) -> Result<()> {
        let mut written = 0;
        while written < keys {
            let mut sent = 0;
            while written < keys && sent < COMMANDS_AT_ONCE {
                let until = keys.min(written + KEYS_AT_ONCE);
                let mut words = vec!["MSET".to_owned()];
                (written..until).for_each(|key| words.extend([format!("foreign:{key}"), "value".to_owned()]));
                self.send(&words)?;
                (written, sent) = (until, sent + 1);
            }
            for _ in 0..sent {
                self.read()?;
            }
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
        self.send(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())?;
        self.read()
    }

    fn send(&mut self, words: &[String]) -> Result<()> {
        let mut text = format!("*{}\r\n", words.len());
        words.iter().for_each(|word| text += &format!("${}\r\n{word}\r\n", word.len()));
        Ok(self.connection.get_mut().write_all(text.as_bytes())?)
    }

    fn read(&mut self) -> Result<String> {
        let mut line = String::new();
        self.connection.read_line(&mut line)?;
        let line = line.trim_end();
        match line.split_at_checked(1) {
            Some((":" | "+", said)) => Ok(said.to_owned()),
            Some(("$", length)) => {
                let length: usize = length.parse().map_err(|_| "no such value")?;
                let mut bytes = vec![0; length + 2];
                self.connection.read_exact(&mut bytes)?;
                Ok(String::from_utf8_lossy(&bytes[..length]).into_owned())
            }
            _ => Err(format!("Redis said {line:?}").into()),
        }
    }
}
