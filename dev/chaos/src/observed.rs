//! The observed program: a silo or a client that only answers queries.
//!
//! Started as `quark-chaos observed silo|client ID LIFE MEMBERSHIP CLUSTER HOST`, it prints `ready ENDPOINT`.
//! Each line of standard input is a tag and a query. The answer is a line with the tag, a timestamp in milliseconds
//! on the monotonic clock, and the result. Answers come in any order. The program leaves when standard input is
//! closed.
//!
//! ```text
//! silos                       SILO/INCARNATION …             the active silos in its view
//! health                      healthy | degraded | isolated
//! owner TYPE ID               SILO | -                       the owner of an actor according to its view
//! call TYPE ID TIMEOUT_MS     ok SILO | CODE DELIVERED       the silo that replied, or the error
//! departures                  SILO@TIME …                    the silos that have left its view since the start
//! isolations                  TIME …                         the times at which it became isolated since the start
//! ```

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_core::{Caller, MembershipEvent, Request, SiloStatus};

use crate::Result;
use crate::node::{Node, NodeConfig, commands, log_to_stderr};
use crate::record::now;

pub(crate) async fn run(words: &[&str]) -> Result<()> {
    let &[role, id, _life, url, cluster, host] = words else {
        return Err("usage: quark-chaos observed silo|client ID LIFE MEMBERSHIP CLUSTER HOST".into());
    };
    log_to_stderr()?;
    let node_config = NodeConfig { url, cluster, host };
    let node = if role == "silo" {
        let name = id.to_owned();
        Node::silo(id, &node_config, move |_: Request| std::future::ready(Ok(name.clone()))).await?
    } else {
        Node::client(&node_config).await?
    };
    let memory = Arc::new(Memory::default());
    tokio::spawn(memory.clone().follow_views(node.caller().clone()));
    tokio::spawn(memory.clone().follow_health(node.caller().clone()));
    println!("ready {}", node.endpoint());

    let mut commands = commands();
    while let Some(line) = commands.recv().await {
        answer(&line, node.caller(), &memory)?;
    }
    node.stop().await;
    Ok(())
}

/// The events since the start.
#[derive(Default)]
struct Memory {
    departures: Mutex<Vec<String>>,
    isolations: Mutex<Vec<String>>,
}

impl Memory {
    async fn follow_views(self: Arc<Self>, caller: Caller) {
        let mut views = caller.watch();
        let mut before = views.borrow_and_update().clone();
        while views.changed().await.is_ok() {
            let view = views.borrow_and_update().clone();
            for event in view.events_since(&before) {
                if let MembershipEvent::Left(silo) = event {
                    remember(&self.departures, format!("{}@{}", silo.silo_id, now()));
                }
            }
            before = view;
        }
    }

    async fn follow_health(self: Arc<Self>, caller: Caller) {
        let mut health = caller.watch_health();
        while health.changed().await.is_ok() {
            if health.borrow_and_update().is_isolated() {
                remember(&self.isolations, now().to_string());
            }
        }
    }
}

fn remember(list: &Mutex<Vec<String>>, what: String) {
    list.lock().expect("no panic while locked").push(what);
}

fn recall(list: &Mutex<Vec<String>>) -> String {
    list.lock().expect("no panic while locked").join(" ")
}

/// Answers immediately, except for calls, which are answered when they have ended.
fn answer(line: &str, caller: &Caller, memory: &Memory) -> Result<()> {
    let (tag, question) = line.split_once(' ').unwrap_or((line, ""));
    let found = match question.split(' ').collect::<Vec<_>>()[..] {
        ["silos"] => silos(caller),
        ["health"] => caller.health().as_str().to_owned(),
        ["owner", actor_type, actor_id] => {
            caller.owner(actor_type, actor_id)?.map_or_else(|| "-".to_owned(), |silo| silo.to_string())
        }
        ["departures"] => recall(&memory.departures),
        ["isolations"] => recall(&memory.isolations),
        ["call", actor_type, actor_id, timeout] => {
            let timeout = Duration::from_millis(timeout.parse()?);
            let call = caller.call((actor_type, actor_id), "who", "").timeout(timeout);
            let tag = tag.to_owned();
            tokio::spawn(async move {
                let found = match call.await {
                    Ok(by) => format!("ok {}", String::from_utf8_lossy(&by)),
                    Err(error) => format!("{} {}", error.kind(), error.delivered()),
                };
                say(&tag, &found);
            });
            return Ok(());
        }
        _ => return Err(format!("unknown question: {line:?}").into()),
    };
    say(tag, &found);
    Ok(())
}

fn silos(caller: &Caller) -> String {
    let active = caller.silos().into_iter().filter(|silo| silo.status == SiloStatus::Active);
    active.map(|silo| format!("{}/{}", silo.silo_id, silo.incarnation)).collect::<Vec<_>>().join(" ")
}

fn say(tag: &str, found: &str) {
    println!("{tag} {} {found}", now());
}
