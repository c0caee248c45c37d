//! Benchmarks Quark and its baselines, mostly with echo calls between two processes. A subject is one thing to measure.
//! `cargo xtask bench` starts this program once for each side.
//!
//! `quark-bench serve SUBJECT NAME` prints `ready ADDRESS` and ends when its standard input is closed.
//! `quark-bench call SUBJECT …` takes the arguments described in `load.rs` and prints one line of JSON.
//! `quark-bench certificates FOLDER` creates the certificate authority for the subjects with TLS.
//! `quark-bench memory …` is used by `cargo xtask bench --memory`.

mod actors;
mod load;
mod memory;
mod message;
mod meter;
mod moves_and_reminders;
mod quark;
mod raw_tonic;
mod ring;
mod security;
mod stores;
mod tcp;
mod usage;
mod waiting;

use std::process::ExitCode;

use actors::Method;
use load::Load;
use quark::Way;
use security::Over;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let understood = match words[..] {
        ["serve", subject, name] => runtime(subject).block_on(serve(subject, name)),
        ["call", subject, ref load @ ..] => match Load::of(load) {
            Some(load) => runtime(subject).block_on(call(subject, load)),
            None => false,
        },
        ["certificates", folder] => security::create(folder),
        ["memory", ref words @ ..] => runtime("").block_on(memory::run(words)),
        _ => false,
    };
    if understood {
        return ExitCode::SUCCESS;
    }
    eprintln!("invalid arguments: {}", words.join(" "));
    ExitCode::FAILURE
}

/// Creates a runtime with one thread, which is fastest, or with two for `tonic-two`.
fn runtime(subject: &str) -> tokio::runtime::Runtime {
    let mut builder = match subject {
        "tonic-two" => tokio::runtime::Builder::new_multi_thread(),
        _ => tokio::runtime::Builder::new_current_thread(),
    };
    builder.worker_threads(2).enable_all().build().expect("a runtime")
}

async fn serve(subject: &str, name: &str) -> bool {
    match subject {
        "quark" | "quark-tls" | "quark-http3" => quark::serve(name, Over::of(subject)).await,
        "tonic" | "tonic-two" | "tonic-frames" => raw_tonic::serve(raw_tonic::frame_of(subject)).await,
        "tcp" => tcp::serve().await,
        "actors" | "actors-sqlite" | "actors-redis" => actors::serve(subject, name).await,
        _ => return false,
    }
    true
}

async fn call(subject: &str, load: Load) -> bool {
    match subject {
        "quark" | "quark-tls" | "quark-http3" => quark::call(load, Way::Futures, Over::of(subject)).await,
        "quark-with" => quark::call(load, Way::Functions, Over::Plain).await,
        "one-way" => quark::call(load, Way::Notifications, Over::Plain).await,
        "beside-large" => quark::call(load, Way::BesideLarge, Over::Plain).await,
        "parts" => quark::read_parts(load).await,
        "local" => quark::call_itself(load).await,
        "tonic" | "tonic-two" | "tonic-frames" => raw_tonic::call(load, raw_tonic::frame_of(subject)).await,
        "tonic-parts" => raw_tonic::read(load).await,
        "tcp" => tcp::call(load).await,
        "tcp-futures" => tcp::call_with_futures(load).await,
        "actors-echo" => actors::call(load, Method::Echo).await,
        "actors-count" => actors::call(load, Method::Count).await,
        "actors-write" => actors::call(load, Method::Write).await,
        "actors-first" => actors::call(load, Method::First).await,
        "redis-moves" => moves_and_reminders::move_all(load).await,
        "redis-reminders-sqlite" | "redis-reminders-redis" => {
            moves_and_reminders::remind_all(load, subject).await;
        }
        "redis-one" => stores::set_keys(Load { depth: 1, ..load }, 1).await,
        // Two pipelines in flight, so that Redis has work while the client prepares more.
        "redis-many" => stores::set_keys(Load { depth: 2, ..load.clone() }, load.depth / 2).await,
        "sqlite-one" => stores::write_rows(load, 1),
        "sqlite-many" => stores::write_rows(load.clone(), load.depth),
        _ => return subject.strip_prefix("ring-").is_some_and(|what| ring::call(what, load)),
    }
    true
}

/// Waits, on another thread, until the parent process closes standard input.
async fn until_dismissed() {
    let _ = tokio::task::spawn_blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink())).await;
}
