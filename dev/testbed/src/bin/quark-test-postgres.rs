//! A PostgreSQL for tests in other languages.
//!
//! Prints the URL, and ends the server when its standard input is closed. With `--programs`, only prints the folder of
//! the programs.

use quark_testbed::Postgres;

fn main() -> std::io::Result<()> {
    if std::env::args().any(|word| word == "--programs") {
        println!("{}", Postgres::programs().display());
        return Ok(());
    }
    let server = Postgres::start("")?;
    println!("{}", server.url());
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).map(drop)
}
