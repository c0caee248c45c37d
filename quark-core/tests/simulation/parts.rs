//! Answers in parts: each part must arrive once and in order, and an answer must not end early without an error.

use std::time::Duration;

use quark_core::{Caller, Request, Result};
use tokio::task::JoinHandle;

use crate::simulation::world::{SILOS, World};

/// Sends as many numbered parts as the payload says, at irregular intervals.
pub(crate) async fn handle(request: Request) -> Result<String> {
    let count: usize = std::str::from_utf8(request.payload()).unwrap().parse().unwrap();
    let parts = request.parts()?;
    for number in 0..count {
        // The digits are followed by up to 5 KB of spaces.
        parts.send(format!("{number:<width$}", width = number * 7919 % 5_000)).await?;
        if number % 17 == 0 {
            tokio::time::sleep(Duration::from_millis(number as u64 % 40)).await;
        }
    }
    Ok(count.to_string())
}

/// Reads an answer of a random length, perhaps not to its end.
pub(crate) fn read(world: &World, random: &mut fastrand::Rng) -> Option<JoinHandle<()>> {
    let silo = world.silo(SILOS[random.usize(0..SILOS.len())])?;
    let (actor, count) = (random.usize(0..12).to_string(), random.usize(0..100));
    let most = if random.u8(0..4) == 0 { random.usize(0..50) } else { usize::MAX };
    let (caller, log) = (silo.caller().clone(), world.log.clone());
    Some(tokio::spawn(async move {
        let ended = read_parts(&caller, &actor, count, most).await;
        log.note(format_args!("parts of {actor}: {ended:?}"));
        if let Err(broken) = ended {
            log.seen.lock().unwrap().broken_answers.push(broken);
        }
    }))
}

/// Reads until the answer ends or fails, or `most` parts have arrived. Returns the number of parts received.
///
/// # Errors
/// A description of the violated rule.
async fn read_parts(caller: &Caller, actor: &str, count: usize, most: usize) -> Result<usize, String> {
    let call = caller.call(("Parts", actor), "read", count.to_string());
    let mut stream = call.timeout(Duration::from_secs(2)).parts();
    for received in 0..most {
        match stream.next().await {
            Err(_) => return Ok(received),
            Ok(None)
                if received == count && stream.reply().is_some_and(|reply| *reply == count.to_string()) =>
            {
                return Ok(received);
            }
            Ok(None) => return Err(format!("an answer of {count} parts ended after {received}")),
            Ok(Some(part)) => {
                let number = std::str::from_utf8(&part).unwrap().trim_end();
                if number != received.to_string() {
                    return Err(format!("part {number} came in the place of {received}"));
                }
            }
        }
    }
    Ok(most)
}
