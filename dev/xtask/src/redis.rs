//! Provides the program of Redis, which `quark-testbed` starts.

use quark_testbed::{Redis, SharedRedis};

use crate::conda;
use crate::process::{Failure, Result};

/// Downloads the program from conda-forge if the machine has none.
pub(crate) fn install() -> Result<()> {
    if Redis::program().exists() || std::env::var_os("QUARK_TEST_REDIS_SERVER").is_some() {
        return Ok(());
    }
    let hint =
        "install the package redis-server, or micromamba; or name the program in QUARK_TEST_REDIS_SERVER";
    conda::install(&Redis::downloads(), &["redis-server=8"]).map_err(|failure| failure.hint(hint))
}

/// Starts the Redis of a run, and says how it runs.
pub(crate) fn start() -> Result<SharedRedis> {
    install()?;
    let redis = SharedRedis::start().map_err(|error| Failure::new(error.to_string()))?;
    println!("Redis: {redis}");
    Ok(redis)
}
