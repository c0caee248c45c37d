//! A cluster without failures, but with CPU load and delays of up to two seconds. No silo may be declared
//! dead.
//!
//! Packets are not delayed, because the kernel for which this was written has neither netem nor filters for
//! `tc`. Instead, a silo is stopped or cut off for a while. After a cut, its TCP streams continue by
//! retransmission.

use std::fmt;
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::process::{Child, Command};
use tokio::time::sleep;

use crate::Result;
use crate::detect::calls::{Call, Calls};
use crate::detect::cluster::{Departure, DetectionCluster, SILOS, callers_of_all};
use crate::detect::figures::{Figure, Measure, shown};
use crate::detect::leave::failures;
use crate::detect::watch::passed;
use crate::record::now;

/// The interval between each program's calls, which keep the links busy.
const EVERY: Duration = Duration::from_millis(100);
/// The period after the last delay in which evictions are still counted.
const AFTERWARDS: Duration = Duration::from_secs(10);
/// Delays that began at most this long before a departure are printed with it.
const RELATED: Duration = Duration::from_secs(20);

/// A period in which one silo was stopped or cut off.
struct Spike {
    kind: &'static str,
    silo: usize,
    from: u64,
    until: u64,
}

/// The events of the test.
struct Timeline {
    minutes: u64,
    began: u64,
    spikes: Vec<Spike>,
    hogged: Duration,
    calls: Vec<Call>,
    departures: Vec<Departure>,
    isolations: usize,
}

pub(crate) async fn false_evictions(
    cluster: &mut DetectionCluster,
    minutes: u64,
) -> (Vec<Figure>, Result<()>) {
    let timeline = match disturb(cluster, minutes).await {
        Ok(timeline) => timeline,
        Err(error) => return (Vec::new(), Err(error)),
    };
    timeline.print();
    let measure = Measure::Count { happened: timeline.departures.len(), among: timeline.to_string() };
    let fault = "none, but delays and load";
    (vec![Figure { fault, what: "living silos that left a view", measure }], Ok(()))
}

async fn disturb(cluster: &mut DetectionCluster, minutes: u64) -> Result<Timeline> {
    cluster.calm().await?;
    let calls = Calls::begin(callers_of_all(cluster.members())?, EVERY);
    let began = now();
    let end = Instant::now() + Duration::from_secs(minutes * 60);
    let (spikes, hogged) = tokio::try_join!(delay_until(cluster, end), hog_until(end))?;
    sleep(AFTERWARDS).await;
    cluster.check_alive()?;
    let departures = cluster.departures(began).await?;
    let isolations = cluster.ask_all("isolations").await?;
    let isolations = isolations.iter().map(|answer| answer.found.split_whitespace().count()).sum();
    Ok(Timeline { minutes, began, spikes, hogged, calls: calls.end().await, departures, isolations })
}

impl Timeline {
    fn print(&self) {
        for departure in &self.departures {
            self.print_departure(departure);
        }
        let longest = self.spikes.iter().map(Spike::lasted).max().unwrap_or_default();
        let failed: usize = failures(&self.calls).values().sum();
        println!(
            "  {} departures {self}; the longest delay was {}",
            self.departures.len(),
            shown(Some(longest))
        );
        println!(
            "  {} times a silo said isolated; {failed} of {} calls failed",
            self.isolations,
            self.calls.len()
        );
    }

    /// Prints a departure and the delays shortly before it.
    fn print_departure(&self, Departure { observer, silo, at }: &Departure) {
        let related = |spike: &&Spike| spike.from <= *at && passed(spike.from, *at) < RELATED;
        let second = |at| shown(Some(passed(self.began, at)));
        let spikes = self.spikes.iter().filter(related);
        let before: Vec<String> = spikes.map(|spike| format!("{spike} at {}", second(spike.from))).collect();
        println!("  {silo} left the view of {observer} at {}; before: {}", second(*at), before.join(", "));
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = |kind| self.spikes.iter().filter(|spike| spike.kind == kind).count();
        let (stops, cuts, hogged) = (count(STOP), count(CUT), self.hogged.as_secs());
        let minutes = self.minutes;
        write!(f, "in {minutes} min with {stops} stops and {cuts} cuts of 0.2 to 2 s, {hogged} s of CPU hogs")
    }
}

const STOP: &str = "stop";
const CUT: &str = "cut";

impl Spike {
    fn lasted(&self) -> Duration {
        passed(self.from, self.until)
    }
}

impl fmt::Display for Spike {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of silo-{} for {}", self.kind, self.silo + 1, shown(Some(self.lasted())))
    }
}

/// Delays one silo after another.
async fn delay_until(cluster: &DetectionCluster, end: Instant) -> Result<Vec<Spike>> {
    let mut spikes: Vec<Spike> = Vec::new();
    loop {
        sleep(between(2.0, 4.0)).await;
        if Instant::now() >= end {
            return Ok(spikes);
        }
        // Not the same silo twice in a row, which would be a single longer delay.
        let before = spikes.last().map(|spike| spike.silo);
        let others: Vec<usize> = (0..SILOS).filter(|silo| Some(*silo) != before).collect();
        let silo = others[fastrand::usize(0..others.len())];
        let (lasting, from) = (between(0.2, 2.0), now());
        let kind = if fastrand::bool() {
            let member = &cluster.members()[silo];
            member.signal(libc::SIGSTOP)?;
            sleep(lasting).await;
            member.signal(libc::SIGCONT)?;
            STOP
        } else {
            let _cut = cluster.cut_off(silo)?;
            sleep(lasting).await;
            CUT
        };
        spikes.push(Spike { kind, silo, from, until: now() });
    }
}

/// Keeps all cores busy from time to time. Returns the total busy time.
async fn hog_until(end: Instant) -> Result<Duration> {
    let cores = std::thread::available_parallelism()?.get();
    let mut hogged = Duration::ZERO;
    loop {
        sleep(between(2.0, 8.0)).await;
        if Instant::now() >= end {
            return Ok(hogged);
        }
        let began = Instant::now();
        let mut hogs: Vec<Child> = (0..cores).map(|_| spawn_hog()).collect::<Result<_>>()?;
        sleep(between(5.0, 15.0).min(end - began)).await;
        for hog in &mut hogs {
            hog.kill().await?;
        }
        hogged += began.elapsed();
    }
}

fn spawn_hog() -> Result<Child> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg("hog").stdin(Stdio::null()).process_group(0).kill_on_drop(true);
    quark_testbed::die_with_parent(command.as_std_mut());
    Ok(command.spawn()?)
}

/// Keeps one core busy.
pub(crate) fn hog() -> ! {
    loop {
        std::hint::spin_loop();
    }
}

fn between(least: f64, most: f64) -> Duration {
    Duration::from_secs_f64(least + fastrand::f64() * (most - least))
}
