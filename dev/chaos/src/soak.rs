//! `soak`: runs the programs of `chaos` on loopback with a higher load, while one silo leaves or is killed
//! from time to time, and measures the resource usage of the other processes.

use std::net::UdpSocket;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use crate::Result;
use crate::cluster::Programs;
use crate::process::{Description, Process};
use crate::trend::{Sample, Slopes};

/// The processes that run all the time. The silos come first.
const STEADY: [&str; 6] = ["rust-1", "c-1", "python-1", "rust-client", "c-client", "python-client"];
const STEADY_SILOS: usize = 3;
/// The silo that alternately leaves and is killed.
const VICTIM: &str = "rust-victim";
/// Calls per second of each process.
const RATE: u32 = 400;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
/// The victim leaves on the minute and is killed on the half minute.
const SAMPLES_BETWEEN_FAULTS: usize = 3;

pub(crate) async fn run(programs: &Programs, minutes: u64) -> Result<()> {
    let gossip = free_endpoints(STEADY_SILOS)?;
    let describe = |id: &str, own: Option<&String>| {
        let seeds: Vec<String> =
            gossip.iter().filter(|seed| Some(*seed) != own).map(|seed| format!("seed={seed}")).collect();
        let bind = own.map_or("127.0.0.1:0", String::as_str);
        Description {
            id: id.to_owned(),
            is_client: id.ends_with("client"),
            program: programs.of(id),
            place: None,
            url: format!("gossip://{bind}?{}", seeds.join("&")),
            cluster: format!("soak-{}", std::process::id()),
            folder: None,
            security: Vec::new(),
            rate: Some(RATE),
        }
    };
    let mut steady: Vec<Process> = STEADY
        .iter()
        .enumerate()
        .map(|(number, id)| Process::new(describe(id, gossip.get(number))))
        .collect();
    let mut victim = Process::new(describe(VICTIM, None));
    for process in steady.iter_mut().chain([&mut victim]) {
        process.start().await?;
    }
    println!("{} processes, {} calls/s, {minutes} min", STEADY.len() + 1, RATE * (STEADY.len() as u32 + 1));

    let series = sample_for(Duration::from_secs(minutes * 60), &mut steady, &mut victim).await?;

    // All processes stop calling before the first one leaves, so that no call goes to a cluster that is
    // shutting down.
    let mut total = (0, 0);
    for process in steady.iter_mut().chain([&mut victim]) {
        let (succeeded, failed) = process.quiet().await?;
        total = (total.0 + succeeded, total.1 + failed);
    }
    for process in steady.iter_mut().chain([&mut victim]) {
        process.leave().await?;
    }
    println!("\n{} calls succeeded, {} failed", total.0, total.1);
    check_limits(&series)
}

/// Takes samples, and stops and restarts the victim, until `lasting` has elapsed. Returns the samples of each
/// steady process.
async fn sample_for(
    lasting: Duration,
    steady: &mut [Process],
    victim: &mut Process,
) -> Result<Vec<Vec<Sample>>> {
    let began = Instant::now();
    let mut series = vec![Vec::new(); steady.len()];
    println!("MiB / threads / descriptors\n{:>7}{}", "s", STEADY.map(|id| format!("{id:>18}")).concat());
    for number in 1.. {
        sleep((SAMPLE_INTERVAL * number).saturating_sub(began.elapsed())).await;
        let mut line = format!("{:>7.0}", began.elapsed().as_secs_f64());
        for (process, samples) in steady.iter_mut().zip(&mut series) {
            if let Some(status) = process.ended() {
                return Err(format!("{} ended by itself: {status}", process.name()).into());
            }
            let pid = process.pid().ok_or_else(|| format!("{} does not run", process.name()))?;
            let sample = Sample::take(pid, began.elapsed().as_secs_f64())?;
            line += &format!("{:>10.1}{:>4}{:>4}", sample.memory, sample.threads, sample.descriptors);
            samples.push(sample);
        }
        println!("{line}");
        if began.elapsed() >= lasting {
            break;
        }
        match number as usize % (2 * SAMPLES_BETWEEN_FAULTS) {
            0 => victim.leave().await?,
            SAMPLES_BETWEEN_FAULTS => victim.kill().await?,
            _ => continue,
        }
        victim.start().await?;
    }
    Ok(series)
}

/// Prints the growth rates. Fails if a resource grows steadily.
fn check_limits(series: &[Vec<Sample>]) -> Result<()> {
    println!("growth per hour, over the second half; at most {} MiB", Slopes::MOST_MEMORY);
    println!("  {:<16}{:>12}{:>12}{:>12}", "", "MiB", "threads", "descriptors");
    let mut growing = Vec::new();
    for (id, samples) in STEADY.iter().zip(series) {
        let slopes = Slopes::of(samples);
        println!("  {id:<16}{:>12.1}{:>12.1}{:>12.1}", slopes.memory, slopes.threads, slopes.descriptors);
        growing.extend(slopes.growing(samples).into_iter().map(|what| format!("{what} of {id}")));
    }
    if growing.is_empty() {
        println!("nothing grows");
        return Ok(());
    }
    Err(format!("growing without end: {}", growing.join(", ")).into())
}

/// Finds free endpoints. All are held until the last is found, so that they differ.
pub(crate) fn free_endpoints(count: usize) -> Result<Vec<String>> {
    let sockets: Vec<UdpSocket> =
        (0..count).map(|_| UdpSocket::bind("127.0.0.1:0")).collect::<std::io::Result<_>>()?;
    sockets.iter().map(|socket| Ok(socket.local_addr()?.to_string())).collect()
}
