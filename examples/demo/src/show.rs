//! The steps of the demo.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quark_actors::{Client, MembershipUrl};

use crate::Result;
use crate::cluster::{Meeting, SiloProcess};
use crate::load::{COUNTERS, Load};
use crate::results::Caller;
use crate::screen::Screen;

/// The time limit for each step.
const LIMIT: Duration = Duration::from_secs(60);

pub(crate) async fn run(c_silo: &str, python: &str, python_silo: &str, url: Option<&str>) -> Result<()> {
    tokio::task::LocalSet::new().run_until(course(c_silo, python, python_silo, url)).await
}

async fn course(c_silo: &str, python: &str, python_silo: &str, url: Option<&str>) -> Result<()> {
    let began = Instant::now();
    let screen = Screen::new();
    let mut meeting = Meeting::new(url);
    if let Some(url) = url {
        let url: MembershipUrl = url.parse()?;
        screen.heading(&format!("1  Four silos in three languages, meeting on {url}"));
    } else {
        screen.heading("1  Four silos in three languages, meeting by gossip on loopback");
    }
    let this = std::env::current_exe()?;
    let rust = [this.to_str().ok_or("a path that is no UTF-8")?, "silo"];
    let py = [python, python_silo];
    let mut silos = BTreeMap::new();
    for (id, program) in
        [("silo-rust", &rust[..]), ("silo-py-1", &py), ("silo-py-2", &py), ("silo-c", &[c_silo])]
    {
        let silo = SiloProcess::start(id, program, &mut meeting).await?;
        screen.line(&format!("{id:<11} {:<7} pid {:<8} {}", language(id), silo.pid(), silo.endpoint));
        silos.insert(id, silo);
    }
    let client =
        Client::builder().cluster(&meeting.cluster).membership(meeting.url().parse()?).start().await?;
    until("the client sees four silos", || client.silos().len() == silos.len()).await?;
    let mut silo = |id: &str| silos.remove(id).ok_or("a silo is missing");
    let (mut c, mut killed, mut leaving) = (silo("silo-c")?, silo("silo-py-2")?, silo("silo-py-1")?);

    screen.heading(&format!("2  A client and the C silo call {COUNTERS} counters, wherever they live"));
    let (load, calls) = Load::start(client.caller(), c.take_lines().ok_or("the C silo prints nothing")?);
    until("every counter answers", || {
        let answered = load.answered_since(began, &all());
        screen.progress("counters answer", answered, COUNTERS);
        answered == COUNTERS
    })
    .await?;
    shares(&screen, &load);

    screen.heading("3  A Python silo is killed with SIGKILL; the calls go on");
    let orphans = load.by_silo().remove("silo-py-2").unwrap_or_default();
    let killed_at = Instant::now();
    killed.kill()?;
    let away = watch_return(&screen, &load, &orphans, "silo-py-2", killed_at).await?;

    screen.heading("4  A new silo joins");
    // On a busy machine, the C silo's reports of calls lost in the kill may still be unread.
    let other_failures = || load.results.borrow().failures_beside("silo-py-2");
    let failures = other_failures();
    let joining_at = Instant::now();
    let _joined = SiloProcess::start("silo-new", &py, &mut meeting).await?;
    let started = joining_at.elapsed();
    until("the client sees the new silo", || client.view().silo("silo-new").is_some()).await?;
    let is_owned_there = |counter: &usize| {
        let owner = client.owner("Counter", &format!("counter-{counter}"));
        owner.is_ok_and(|owner| owner.is_some_and(|owner| owner.as_str() == "silo-new"))
    };
    let ring_moves: Vec<usize> = all().into_iter().filter(is_owned_there).collect();
    until("its counters answer there", || {
        let seen = load.seen.borrow();
        ring_moves.iter().all(|counter| seen[*counter].silo == "silo-new")
    })
    .await?;
    screen.line(&format!(
        "started in {}, {} of {COUNTERS} counters moved to it, all answering there after {}",
        ms(started),
        ring_moves.len(),
        ms(joining_at.elapsed())
    ));
    shares(&screen, &load);

    screen.heading("5  A Python silo leaves");
    let moving = load.by_silo().remove("silo-py-1").unwrap_or_default();
    let leaving_at = Instant::now();
    leaving.dismiss();
    watch_return(&screen, &load, &moving, "silo-py-1", leaving_at).await?;
    until("its process ends", || leaving.has_ended()).await?;
    let failures = other_failures() - failures;

    load.stop();
    c.dismiss();
    for call in calls {
        call.await?;
    }
    client.stop(Duration::from_secs(2)).await;
    silos.values_mut().for_each(SiloProcess::dismiss);
    drop(silos);
    summary(&screen, &load, orphans.len(), &away, began);
    if failures > 0 {
        return Err(format!("{failures} calls failed while silos joined and left").into());
    }
    screen.good("every counter answers again, and no call failed while silos joined and left");
    Ok(())
}

fn all() -> Vec<usize> {
    (0..COUNTERS).collect()
}

/// Shows the number of counters on each silo.
fn shares(screen: &Screen, load: &Load) {
    let by_silo = load.by_silo();
    let most = by_silo.values().map(Vec::len).max().unwrap_or(1);
    for (silo, counters) in &by_silo {
        screen.share(silo, language(silo), counters.len(), most);
    }
}

fn language(silo: &str) -> &'static str {
    match silo {
        "silo-rust" => "Rust",
        "silo-c" => "C",
        _ => "Python",
    }
}

/// Waits until every counter of a silo that ended at `since` has answered elsewhere, and shows where. Returns each
/// counter's downtime, sorted.
async fn watch_return(
    screen: &Screen,
    load: &Load,
    counters: &[usize],
    silo: &str,
    since: Instant,
) -> Result<Vec<Duration>> {
    let mut away = BTreeMap::new();
    while away.len() < counters.len() {
        if since.elapsed() > LIMIT {
            let missing = counters.len() - away.len();
            return Err(format!("{missing} of its counters did not answer within {LIMIT:?}").into());
        }
        for counter in counters {
            let seen = &load.seen.borrow()[*counter];
            if let Some(at) = seen.at.filter(|at| *at > since && seen.silo != silo) {
                away.entry(*counter).or_insert(at - since);
            }
        }
        screen.progress("of its counters answer elsewhere", away.len(), counters.len());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let mut away: Vec<_> = away.into_values().collect();
    away.sort();
    if let [shortest, .., longest] = away[..] {
        let median = ms(away[away.len() / 2]);
        screen.line(&format!("away: shortest {}, median {median}, longest {}", ms(shortest), ms(longest)));
    }
    screen.line("its counters went to:");
    for (silo, there) in load.by_silo() {
        let count = there.iter().filter(|counter| counters.contains(counter)).count();
        if count > 0 {
            screen.share(&silo, language(&silo), count, counters.len());
        }
    }
    Ok(away)
}

fn summary(screen: &Screen, load: &Load, orphans: usize, away: &[Duration], began: Instant) {
    let results = load.results.borrow();
    screen.heading("Summary");
    let seconds = began.elapsed().as_secs_f64();
    let replies = [Caller::Client, Caller::SiloInC].map(|caller| results.replies(caller));
    let calls = replies.iter().sum::<u64>() + results.errors().values().sum::<u64>();
    screen.line(&format!("{calls} calls in {seconds:.1} s:"));
    screen.line(&format!("{:>9} replies to the client", replies[0]));
    screen.line(&format!("{:>9} replies to the C silo", replies[1]));
    for (code, count) in results.errors() {
        screen.line(&format!("{count:>9} {code}"));
    }
    screen.line(&format!(
        "{orphans} counters lost their silo to SIGKILL; the last was back after {}",
        ms(away.last().copied().unwrap_or_default())
    ));
    let moved = results.states().saturating_sub(COUNTERS + orphans);
    screen.line(&format!("{moved} times a counter began at 1 again because it moved"));
}

fn ms(duration: Duration) -> String {
    format!("{} ms", duration.as_millis())
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) -> Result<()> {
    let began = Instant::now();
    while !holds() {
        if began.elapsed() > LIMIT {
            return Err(format!("not within {LIMIT:?}: {what}").into());
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Ok(())
}
