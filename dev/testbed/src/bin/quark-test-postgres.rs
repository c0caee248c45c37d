//! A PostgreSQL for tests in other languages.
//!
//! Prints the URL, and ends the server when its standard input is closed. With `--programs`, only prints the folder of
//! the programs. With `--pgbouncer`, the URL is that of a PgBouncer with 20 connections to the server. With `--counting`, the
//! server has `pg_stat_statements`.

use quark_testbed::{PgBouncer, Postgres};

fn main() -> std::io::Result<()> {
    if std::env::args().any(|word| word == "--programs") {
        println!("{}", Postgres::programs().display());
        return Ok(());
    }
    let is_counting = std::env::args().any(|word| word == "--counting");
    let server =
        Postgres::start(if is_counting { "shared_preload_libraries = pg_stat_statements" } else { "" })?;
    let pooler =
        std::env::args().find(|word| word == "--pgbouncer").map(|_| PgBouncer::start(&server.address(), 20));
    let pooler = pooler.transpose()?;
    println!("{}", pooler.as_ref().map_or_else(|| server.url(), PgBouncer::url));
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).map(drop)
}
