//! Parses storage URLs.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use quark_core::{Error, PostgresUrl, RedisUrl, Result};

/// The URL of a store. `Display` hides passwords.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum StorageUrl {
    /// `sqlite:PATH`: a file, for silos on one machine.
    Sqlite(PathBuf),
    /// `redis://…` in all forms of [`MembershipUrl::Redis`](quark_core::MembershipUrl::Redis).
    Redis {
        /// The URL without the options `replicas` and `allow_loss`.
        server: RedisUrl,
        /// `?replicas=N`: the number of replicas that must confirm a write before it counts as stored. Default 0.
        replicas: u16,
        /// `?allow_loss=true`: accepts a server that has neither an append-only file nor such replicas.
        allow_loss: bool,
    },
    /// `memory://name`: the memory of this process, for tests.
    Memory(String),
    /// `postgresql://…` in all forms of [`MembershipUrl::Postgres`](quark_core::MembershipUrl::Postgres).
    Postgres(PostgresUrl),
}

const FORMS: &str = "must be postgresql://user@host/database, sqlite:PATH, memory://name, or one of redis://host:port, redis+sentinel://host:port,…/service \
                     and redis+cluster://host:port,… (each also with rediss for TLS)";

impl StorageUrl {
    /// Fails for a relative path without a file. A process in another folder than its worker would create a second store there.
    /// Not a stable interface.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the whole path.
    #[doc(hidden)]
    pub fn check_relative_file(&self) -> Result<()> {
        let Self::Sqlite(path) = self else { return Ok(()) };
        // The store has a better error for a `~` that no shell has replaced.
        if path.is_absolute() || path.exists() || path.starts_with("~") && !Path::new("~").is_dir() {
            return Ok(());
        }
        let whole = std::path::absolute(path).unwrap_or_else(|_| path.clone());
        let problem = format!(
            "there is no file {}, and only a worker creates one at a relative path; start the worker in this folder first, or write the whole path",
            whole.display()
        );
        Err(Error::invalid("storage", self.to_string(), &problem))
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
            let (server, [replicas, allow_loss]) = RedisUrl::split_store_options(text);
            let server = RedisUrl::new("storage", &server)?;
            let invalid = |problem| Error::invalid("storage", server.to_string(), problem);
            let (replicas, allow_loss) =
                (replicas.map_or(Ok(0), str::parse), allow_loss.map_or(Ok(false), str::parse));
            return Ok(Self::Redis {
                replicas: replicas.map_err(|_| invalid("replicas= must be a number"))?,
                allow_loss: allow_loss.map_err(|_| invalid("allow_loss= must be true or false"))?,
                server,
            });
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
            Self::Redis { server, replicas, allow_loss } => {
                let mut url = server.to_string();
                let replicas = (*replicas > 0).then(|| format!("replicas={replicas}"));
                for option in replicas.as_deref().into_iter().chain(allow_loss.then_some("allow_loss=true")) {
                    url.push(if url.contains('?') { '&' } else { '?' });
                    url += option;
                }
                f.write_str(&url)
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
