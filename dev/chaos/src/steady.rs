//! `steady`: sends messages through PostgreSQL at a steady rate, and compares the last quarter of the time with the first.
//!
//! Every message leaves dead rows. If the server's vacuum does not keep up with them, tables grow and reads get slower.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_actors::host::Options;
use quark_actors::messages::{Addressee as _, Enqueue as _};
use quark_actors::storage::open;
use quark_actors::{Turn, WithActors as _, actor};
use quark_core::Silo;
use quark_testbed::Postgres;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};

use crate::Result;
use crate::detect::until;

const ACTORS: u32 = 100;
const MOST_GROWTH: f64 = 2.0;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const SIZE: &str = "SELECT sum(pg_total_relation_size(oid)) FROM pg_class WHERE relnamespace = 'quark'::regnamespace AND relkind = 'r'";

/// When each message was sent and handled, in seconds since the start.
type Times = Arc<Mutex<Vec<(f64, f64)>>>;

struct Relay {
    began: Instant,
    times: Times,
}

#[actor(state = u64)]
impl Relay {
    async fn send(&self, turn: &mut Turn<u64>, to: u32, sent: f64) -> quark_core::Result<()> {
        **turn += 1;
        turn.enqueue(Relay::to(format!("receiver-{to}")).take(sent))
    }

    async fn take(&self, taken: &mut Turn<u64>, sent: f64) {
        **taken += 1;
        self.times.lock().expect("no panic while locked").push((sent, self.began.elapsed().as_secs_f64()));
    }
}

pub(crate) async fn run(minutes: u64, rate: u32) -> Result<()> {
    let server = Postgres::start("fsync = on")?;
    let options = Options { store: Some(open(&server.url().parse()?, "quark")?), ..Options::default() };
    let (began, times) = (Instant::now(), Times::default());
    let shared = times.clone();
    let silo = Silo::builder("steady").membership(server.url().parse()?).listen("127.0.0.1:0".parse()?);
    let silo =
        Arc::new(silo.actor_with(options, move |_| Relay { began, times: shared.clone() }).start().await?);
    println!(
        "== {rate} messages/s for {minutes} minutes, on PostgreSQL {}",
        server.sql("SHOW server_version")?
    );
    let (mut ticks, mut calls) =
        (tokio::time::interval(Duration::from_secs(1) / rate.max(1)), JoinSet::new());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    let (lasting, mut sizes, mut count) = (Duration::from_secs(60 * minutes), Vec::new(), 0);
    while began.elapsed() < lasting {
        ticks.tick().await;
        let (silo, sent) = (silo.clone(), began.elapsed().as_secs_f64());
        let (from, to) = (format!("sender-{}", fastrand::u32(..ACTORS)), fastrand::u32(..ACTORS));
        calls.spawn(async move { Relay::at(&silo, from).send(to, sent).await });
        count += 1;
        while let Some(call) = calls.try_join_next() {
            call??;
        }
        if began.elapsed() >= SAMPLE_INTERVAL * sizes.len() as u32 {
            let mut psql = tokio::process::Command::from(server.psql());
            sizes.push((sent, tokio::spawn(psql.args(["--command", SIZE]).output())));
        }
    }
    let stored = "SELECT sum(state::int8) FROM quark.states WHERE id LIKE 'receiver-%'";
    let all =
        until(Duration::from_secs(60), async || Ok((server.sql(stored)? == count.to_string()).then_some(())))
            .await?;
    all.ok_or_else(|| format!("the receivers have not stored {count} messages"))?;
    let _ = silo.stop(Duration::from_secs(10)).await;

    let quarter = |time: f64| ((4.0 * time / lasting.as_secs_f64()) as usize).min(3);
    let (mut largest, mut latencies) = ([0.0_f64; 4], [const { Vec::new() }; 4]);
    for (time, size) in sizes {
        let size: f64 = String::from_utf8(size.await??.stdout)?.trim().parse()?;
        largest[quarter(time)] = largest[quarter(time)].max(size / f64::from(1 << 20));
    }
    for (sent, handled) in times.lock().expect("no panic while locked").iter() {
        latencies[quarter(*sent)].push(1e3 * (handled - sent));
    }
    latencies.iter_mut().for_each(|all| all.sort_by(f64::total_cmp));
    let latency = |at: usize, percent: usize| {
        latencies[at].get(latencies[at].len() * percent / 100).copied().unwrap_or(f64::NAN)
    };
    for (at, size) in largest.iter().enumerate() {
        let (median, slow) = (latency(at, 50), latency(at, 99));
        println!(
            "  quarter {}: tables up to {size:.1} MiB; from call to receiver {median:.1} ms (median), {slow:.1} ms (99 %)",
            at + 1
        );
    }
    let (size, time) = (largest[3] / largest[0], latency(3, 50) / latency(0, 50));
    println!(
        "  {count} messages, each stored once; last quarter to first: size {size:.2}, median latency {time:.2}"
    );
    if size <= MOST_GROWTH && time <= MOST_GROWTH {
        Ok(())
    } else {
        Err(format!("a ratio is above {MOST_GROWTH}").into())
    }
}
