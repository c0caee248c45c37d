//! Provides an empty store for each measurement. All of them bring each commit to the disk, unlike those of the tests.

use std::cell::Cell;
use std::fs::File;
use std::io::Write as _;
use std::time::Instant;

use quark_testbed::{Folder, Postgres, Redis};

use super::case::{Case, Store};
use super::results::median;
use crate::process::{self, Failure, Result};
use crate::{postgres, redis};

/// The defaults of PostgreSQL, where the testbed has other settings. Statements are counted only in a database that asks for it.
const DEFAULTS: &str = "fsync = on\nsynchronous_commit = on\nshared_buffers = 128MB\ndynamic_shared_memory_type = posix\nwal_keep_size = 0\n\
    shared_preload_libraries = pg_stat_statements\npg_stat_statements.track = none";
const DURABLE_REDIS: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

pub(super) struct Stores {
    postgres: Option<Postgres>,
    has_redis: bool,
    has_temporal: bool,
    uses_disk: bool,
    databases: Cell<u32>,
}

/// A store that is removed on drop.
pub(super) enum Fresh<'a> {
    None,
    Sqlite(Folder),
    Redis(Redis),
    Database(&'a Postgres, String),
}

fn failure(error: std::io::Error) -> Failure {
    Failure::new(error.to_string())
}

impl Stores {
    pub(super) fn start(cases: &[Case]) -> Result<Self> {
        let needs = |store| cases.iter().any(|case| case.store == store);
        let has_redis = needs(Store::Redis);
        if has_redis {
            redis::install()?;
        }
        let start = || postgres::install().and_then(|()| Postgres::start(DEFAULTS).map_err(failure));
        Ok(Self {
            postgres: needs(Store::Postgres).then(start).transpose()?,
            has_redis,
            has_temporal: cases.iter().any(Case::needs_temporal),
            uses_disk: cases.iter().any(|case| case.store != Store::None),
            databases: Cell::new(0),
        })
    }

    pub(super) fn fresh(&self, store: Store) -> Result<Fresh<'_>> {
        Ok(match store {
            Store::None => Fresh::None,
            Store::Sqlite => Fresh::Sqlite(Folder::new()),
            Store::Redis => Fresh::Redis(Redis::start(&DURABLE_REDIS).map_err(failure)?),
            Store::Postgres => {
                let server = self.postgres.as_ref().expect("started for the cases");
                let name = format!("bench_{}", self.databases.replace(self.databases.get() + 1));
                server.sql(&format!("CREATE DATABASE {name}")).map_err(failure)?;
                Fresh::Database(server, name)
            }
        })
    }

    /// Names the servers, and the time of a write to their disk.
    pub(super) fn describe(&self) -> Result<String> {
        let mut parts = Vec::new();
        if let Some(server) = &self.postgres {
            let query = "SELECT format('PostgreSQL %s with fsync %s', \
                split_part(current_setting('server_version'), ' ', 1), current_setting('fsync'))";
            parts.push(server.sql(query).map_err(failure)?);
        }
        if self.has_redis {
            let output = process::run_quietly(process::command(Redis::program()).arg("--version"))?;
            let text = String::from_utf8_lossy(&output.stdout);
            parts
                .extend(text.split(' ').find_map(|word| Some(format!("Redis {}", word.strip_prefix("v=")?))));
        }
        if self.has_temporal {
            parts.extend(temporal_version().map(|version| format!("Temporal {version}")));
        }
        if self.uses_disk {
            parts.push(format!("{:.2} ms for a write with fsync", sync_seconds().map_err(failure)? * 1e3));
        }
        Ok(parts.join(", "))
    }
}

/// The version of Temporal's development server, if it is installed. `on_temporal.py` starts it.
pub(super) fn temporal_version() -> Option<String> {
    let output = process::command("temporal").arg("--version").output().ok()?;
    let text = String::from_utf8_lossy(&output.stdout);
    Some(text.split_once("Server ")?.1.split([',', ')']).next()?.to_owned())
}

fn sync_seconds() -> std::io::Result<f64> {
    let folder = Folder::new();
    let mut file = File::create(folder.path().join("file"))?;
    let once = |_| {
        let began = Instant::now();
        file.write_all(&[7; 4096]).and_then(|()| file.sync_data()).map(|()| began.elapsed().as_secs_f64())
    };
    Ok(median((0..51).map(once).collect::<std::io::Result<_>>()?).unwrap_or_default())
}

impl Fresh<'_> {
    pub(super) fn url(&self) -> String {
        match self {
            Self::None => "none".to_owned(),
            Self::Sqlite(folder) => format!("sqlite:{}", folder.path().join("store.db").display()),
            Self::Redis(server) => server.url(),
            Self::Database(server, name) => format!("postgresql://postgres@{}/{name}", server.address()),
        }
    }
}

impl Drop for Fresh<'_> {
    fn drop(&mut self) {
        // Otherwise its vacuum would slow the next measurement down.
        if let Self::Database(server, name) = self
            && let Err(error) = server.sql(&format!("DROP DATABASE {name} WITH (FORCE)"))
        {
            eprintln!("{error}");
        }
    }
}
