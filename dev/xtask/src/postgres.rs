//! Provides the programs of PostgreSQL, which `quark-testbed` starts.

use quark_testbed::Postgres;

use crate::process::{self, Failure, Result, step};

/// Downloads the programs from conda-forge if the machine has none.
pub(crate) fn install() -> Result<()> {
    if Postgres::programs().join("initdb").exists() || std::env::var_os("QUARK_TEST_POSTGRES_BIN").is_some() {
        return Ok(());
    }
    let hint = "install the package postgresql, or micromamba; or name the folder of initdb in QUARK_TEST_POSTGRES_BIN";
    let is_installed = |name: &&str| process::command(name).arg("--version").output().is_ok();
    let conda = ["micromamba", "mamba", "conda"].into_iter().find(is_installed);
    let mut create =
        process::command(conda.ok_or_else(|| Failure::new("the tests need PostgreSQL").hint(hint))?);
    create.args([
        "create",
        "--yes",
        "--quiet",
        "--override-channels",
        "--channel",
        "conda-forge",
        "--prefix",
    ]);
    create.arg(Postgres::downloads()).arg("postgresql=18");
    step("PostgreSQL, from conda-forge", || {
        process::run_quietly(&mut create).map(drop).map_err(|failure| failure.hint(hint))
    })
}

/// Starts a PostgreSQL on loopback.
pub(crate) fn start() -> Result<Postgres> {
    install()?;
    Postgres::start("max_connections = 300").map_err(|error| Failure::new(error.to_string()))
}
