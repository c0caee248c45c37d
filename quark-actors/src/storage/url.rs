//! Parses storage URLs.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use quark_core::{Error, PostgresUrl, RedisUrl, Result, Setting, settings_from_env};

/// The URL of a store. `Display` hides passwords.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageUrl {
    /// `sqlite:PATH`: a file, for silos on one machine.
    Sqlite(PathBuf),
    /// `redis://…` in all forms of [`MembershipUrl::Redis`](quark_core::MembershipUrl::Redis).
    Redis {
        /// The URL without the option `replicas`.
        server: RedisUrl,
        /// `?replicas=N`: the number of replicas that must confirm a write before it counts as stored. Default 0.
        replicas: u16,
    },
    /// `memory://name`: the memory of this process, for tests.
    Memory(String),
    /// `postgresql://…` in all forms of [`MembershipUrl::Postgres`](quark_core::MembershipUrl::Postgres).
    Postgres(PostgresUrl),
}

const FORMS: &str = "must be postgresql://user@host/database, sqlite:PATH, memory://name, or one of redis://host:port, redis+sentinel://host:port,…/service \
                     and redis+cluster://host:port,… (each also with rediss for TLS)";

impl StorageUrl {
    /// Returns the URL in `QUARK_STORAGE`; `None` if that is not set, or empty.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if the URL cannot be used.
    pub fn from_env() -> Result<Option<Self>> {
        let named = |(name, setting)| match setting {
            Setting::Text(url) if name == "storage" => Some(url),
            _ => None,
        };
        settings_from_env()?.into_iter().find_map(named).map(|url| url.parse()).transpose()
    }
}

impl FromStr for StorageUrl {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let invalid = |problem: &str| Error::invalid("storage", text, problem);
        if let Some(path) = text.strip_prefix("sqlite:") {
            return sqlite(path).map(Self::Sqlite).map_err(invalid);
        }
        if let Some(name) = text.strip_prefix("memory://") {
            if name.is_empty() || name.chars().any(|c| c.is_control() || "/?".contains(c)) {
                return Err(invalid("memory:// needs a name, as in memory://test"));
            }
            return Ok(Self::Memory(name.to_owned()));
        }
        if text.starts_with("redis") || text.starts_with("valkey") {
            let (server, replicas) = RedisUrl::split_replicas(text);
            let server = RedisUrl::new("storage", &server)?;
            let number = replicas.map_or(Ok(0), str::parse);
            let invalid = |_| Error::invalid("storage", server.to_string(), "replicas= must be a number");
            return Ok(Self::Redis { replicas: number.map_err(invalid)?, server });
        }
        if PostgresUrl::is_meant(text) {
            return PostgresUrl::new("storage", text).map(Self::Postgres);
        }
        // The URL is not echoed, because it may contain a password.
        Err(Error::invalid("storage", "…", FORMS))
    }
}

fn sqlite(path: &str) -> std::result::Result<PathBuf, &'static str> {
    if path.starts_with("//") && !path.starts_with("///") {
        return Err("has no // before the path, as in sqlite:carts.db and sqlite:/var/lib/carts.db");
    }
    if path.trim_start_matches('/') == ":memory:" {
        return Err("memory://name is the store in memory");
    }
    if path.is_empty() || path.ends_with('/') || path.chars().any(char::is_control) {
        return Err("must name a file, as in sqlite:carts.db");
    }
    if path.contains('?') {
        return Err("takes no options");
    }
    Ok(path.into())
}

impl fmt::Display for StorageUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sqlite(path) => write!(f, "sqlite:{}", path.display()),
            Self::Memory(name) => write!(f, "memory://{name}"),
            Self::Postgres(url) => url.fmt(f),
            Self::Redis { server, replicas: 0 } => server.fmt(f),
            Self::Redis { server, replicas } => {
                let server = server.to_string();
                let separator = if server.contains('?') { '&' } else { '?' };
                write!(f, "{server}{separator}replicas={replicas}")
            }
        }
    }
}

impl fmt::Debug for StorageUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

#[cfg(test)]
#[path = "../../tests/unit/storage/url.rs"]
mod tests;
