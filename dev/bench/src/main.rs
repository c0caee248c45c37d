//! Measures one case in Rust, and prints its figures as a line of JSON. `cargo xtask bench` runs it for each case.
//!
//! ```text
//! quark-bench WORK URL --callers N --size N --seconds S
//! quark-bench serve STORE
//! ```
//!
//! With the URL of a store, which must be empty, or with `none`, the callers are in the silo's own process. For a silo in
//! another process, `serve` prints the URL to use instead, and ends when its standard input is closed. Backlogs and rows need
//! two stores, with a space between their URLs. Jobs need one store.

mod actors;
mod backlog;
mod calls;
mod jobs;
mod memory;
mod meter;
mod rows;
mod transfers;
#[allow(dead_code, reason = "shared with the program `scale`")]
mod usage;

use std::time::Duration;

use actors::GOSSIP;
use meter::{Figures, Load};
use quark_actors::Client;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["serve", store] => serve(store).await,
        [work, url, "--callers", callers, "--size", size, "--seconds", seconds] => {
            let time = Duration::try_from_secs_f64(seconds.parse()?)?;
            let figures =
                measure(work, url, Load { callers: callers.parse()?, size: size.parse()?, time }).await?;
            let pairs: Vec<_> = figures.iter().map(|(name, value)| format!("\"{name}\": {value}")).collect();
            println!("{{{}}}", pairs.join(", "));
            Ok(())
        }
        _ => Err("the arguments are `WORK URL --callers N --size N --seconds S`, or `serve STORE`".into()),
    }
}

async fn serve(store: &str) -> Result<()> {
    let silo = actors::silo_on(store).await?;
    let view = silo.view();
    let seed =
        view.silo("silo").and_then(|info| info.labels.get("quark.gossip")).ok_or("no address of gossip")?;
    println!("ready {GOSSIP}?seed={seed}");
    tokio::task::spawn_blocking(|| std::io::copy(&mut std::io::stdin(), &mut std::io::sink())).await??;
    silo.stop(Duration::from_secs(1)).await?;
    Ok(())
}

async fn measure(work: &str, url: &str, load: Load) -> Result<Figures> {
    // The tasks of the callers share it until the process ends.
    let caller = async || -> Result<&'static quark_actors::Caller> {
        Ok(match url.starts_with(GOSSIP) {
            true => Box::leak(Box::new(Client::builder().membership(url.parse()?).start().await?)).caller(),
            false => Box::leak(Box::new(actors::silo_on(url).await?)).caller(),
        })
    };
    let two_stores = || url.split_once(' ').map(<[_; 2]>::from).ok_or("this work needs two URLs");
    match work {
        "handler" => calls::handler(caller().await?, load).await,
        "echo" => calls::echo(caller().await?, load).await,
        "write" => calls::write(caller().await?, load, calls::Write::Plain).await,
        "keyed" => calls::write(caller().await?, load, calls::Write::Keyed).await,
        "hot" => calls::write(caller().await?, load, calls::Write::Hot).await,
        "append" => calls::write(caller().await?, load, calls::Write::Append).await,
        "transfer" => transfers::measure(caller().await?, load).await,
        "job" => jobs::five_steps(url, load).await,
        "steps" => jobs::many_steps(url, load.size).await,
        "children" => jobs::children(url, load.size).await,
        "memory" => memory::measure(caller().await?, load.size).await,
        "backlog" => backlog::measure(two_stores()?, load).await,
        "rows-beside-ten" => rows::measure(two_stores()?, 10, load.size).await,
        "rows-beside-a-tenth" => rows::measure(two_stores()?, load.size / 10, load.size).await,
        _ => Err(format!("there is no work {work:?}").into()),
    }
}
