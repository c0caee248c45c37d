//! The Redis that all tests of a run share.

use std::fmt;
use std::io::{Error, Result};

use super::Redis;
use super::container::Container;

/// With this variable, a process is no substitute for the container.
const NEEDS_DOCKER: &str = "QUARK_TEST_NEEDS_DOCKER";

/// A Redis on loopback: a container where Docker answers, otherwise a process. It displays which, and ends on drop.
#[derive(Debug)]
pub struct SharedRedis(Kind);

#[derive(Debug)]
enum Kind {
    Container(Container),
    /// With the reason why it is no container.
    Process(Redis, Error),
}

impl SharedRedis {
    /// Starts the server, and waits until it answers.
    pub fn start() -> Result<Self> {
        match Container::start() {
            Ok(container) => Ok(Self(Kind::Container(container))),
            Err(reason) if std::env::var_os(NEEDS_DOCKER).is_some() => {
                Err(Error::other(format!("{NEEDS_DOCKER} is set, but {reason}")))
            }
            Err(reason) => Ok(Self(Kind::Process(Redis::start(&[])?, reason))),
        }
    }

    /// `redis://HOST:PORT`.
    pub fn url(&self) -> String {
        match &self.0 {
            Kind::Container(container) => container.url(),
            Kind::Process(redis, _) => redis.url(),
        }
    }
}

/// One line.
impl fmt::Display for SharedRedis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", Redis::program().display())?;
        match &self.0 {
            Kind::Container(container) => write!(f, "in the Docker container {}", container.name()),
            Kind::Process(_, reason) => {
                write!(f, "as a process, because {}", reason.to_string().replace('\n', " "))
            }
        }
    }
}
