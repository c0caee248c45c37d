//! Measures the cost and speed of membership by cluster size, for `cargo xtask scale`.
//!
//! - `scale redis AGENTS FOREIGN SECONDS` starts a Redis with FOREIGN unrelated keys, and
//!   AGENTS membership agents in this process.
//! - `scale gossip AGENTS SECONDS` needs no server, but must run in its own network namespace.
//!
//! Each prints its progress to standard error, and finally one line of JSON to standard output.

mod agents;
mod changes;
mod gossip;
mod info;
mod redis;
mod rest;
mod server;
#[path = "../../usage.rs"]
mod usage;

use std::collections::BTreeMap;
use std::process::ExitCode;

/// Errors are printed and end the program.
type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The measured figures by name. A change that was never seen has no entry.
type Figures = BTreeMap<String, f64>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    // Two workers, because most machines that run this have two cores. Redis is a separate process.
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let measured = runtime.expect("a runtime").block_on(async {
        match words[..] {
            ["redis", agents, foreign, seconds] => {
                redis::run(agents.parse()?, foreign.parse()?, seconds.parse()?).await
            }
            ["gossip", agents, seconds] => gossip::run(agents.parse()?, seconds.parse()?).await,
            _ => Err("usage: scale redis AGENTS FOREIGN SECONDS | gossip AGENTS SECONDS".into()),
        }
    });
    match measured {
        Ok(figures) => {
            let pairs: Vec<String> =
                figures.iter().map(|(name, value)| format!("\"{name}\": {value}")).collect();
            println!("{{{}}}", pairs.join(", "));
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
