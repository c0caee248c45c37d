//! A Redis for tests in other languages: `quark-test-redis [ARGUMENTS OF REDIS-SERVER]`.
//!
//! Prints the URL. Then carries out and repeats each line `kill` or `start` of its standard input, and ends the server when
//! that is closed. With `--shared` alone, starts the Redis of a whole run, takes no such lines, and says after the URL how it runs.

use std::io::{Error, Result};
use std::process::ExitCode;

use quark_testbed::{Redis, SharedRedis};

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let served = if arguments == ["--shared"] { serve_shared() } else { serve_own(&arguments) };
    served.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

fn serve_shared() -> Result<()> {
    let redis = SharedRedis::start()?;
    println!("{} {redis}", redis.url());
    std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).map(drop)
}

fn serve_own(arguments: &[&str]) -> Result<()> {
    let mut redis = Redis::start(arguments)?;
    println!("{}", redis.url());
    for line in std::io::stdin().lines() {
        let line = line?;
        match line.as_str() {
            "kill" => redis.kill(),
            "start" => redis.start_again()?,
            _ => return Err(Error::other(format!("{line:?} is neither kill nor start"))),
        }
        println!("{line}");
    }
    Ok(())
}
