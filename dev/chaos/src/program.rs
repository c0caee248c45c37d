//! The Rust program of a run: a silo or a client that writes a ledger and makes calls, like `silo.c` and
//! `silo.py`. `actors.rs` is the variant that uses actors instead of handlers.
//!
//! All of them are started as `PROGRAM silo|client ID LIFE MEMBERSHIP CLUSTER HOST LEDGER RATE` and print
//! `ready ENDPOINT`. After the line `quiet` on standard input they make no more calls, and print
//! `quiet SUCCEEDED FAILED` once all calls have ended. When standard input is closed, they leave, even if they are
//! still making calls.

use std::sync::Arc;
use std::time::Duration;

use quark_core::{Caller, Error, ErrorKind, Request};

use crate::Result;
use crate::load::{ACTORS, Load, Plan, Targets, handler_call};
use crate::node::{Node, NodeConfig, commands, log_to_stderr};
use crate::record::{Record, now};

/// The time limit for calls to end after the program has left. All should have ended by the time it leaves.
const LAST_ENDINGS: Duration = Duration::from_secs(2);

/// The arguments of a program.
pub(crate) struct Arguments<'a> {
    pub(crate) is_silo: bool,
    pub(crate) id: &'a str,
    pub(crate) life: &'a str,
    pub(crate) node_config: NodeConfig<'a>,
    pub(crate) record: Arc<Record>,
    rate: f64,
}

pub(crate) async fn run(words: &[&str]) -> Result<()> {
    let given = Arguments::new(words)?;
    let node = match given.is_silo {
        true => start_silo(&given).await?,
        false => Node::client(&given.node_config).await?,
    };
    let nothing = async |_: &Caller| Err("handlers have no states".into());
    given.serve(node, Targets::All(ACTORS), Box::new(handler_call), nothing).await
}

impl<'a> Arguments<'a> {
    pub(crate) fn new(words: &[&'a str]) -> Result<Self> {
        let &[role, id, life, url, cluster, host, ledger, rate] = words else {
            return Err("usage: quark-chaos silo|client ID LIFE MEMBERSHIP CLUSTER HOST LEDGER RATE".into());
        };
        log_to_stderr()?;
        Ok(Self {
            is_silo: role == "silo",
            id,
            life,
            node_config: NodeConfig { url, cluster, host },
            record: Arc::new(Record::open(ledger)?),
            rate: rate.parse()?,
        })
    }

    /// Makes calls and follows commands until standard input is closed, then leaves. `read` records the states of
    /// the actors.
    pub(crate) async fn serve(
        self,
        node: Node,
        targets: Targets,
        plan: Plan,
        read: impl AsyncFn(&Caller) -> Result<()>,
    ) -> Result<()> {
        println!("ready {}", node.endpoint());
        let who = format!("{}:{}", self.id, self.life);
        let load = Load::new(node.caller().clone(), self.record, who, targets, plan);
        let mut calling = Some(tokio::spawn(load.clone().call_until_stopped(self.rate)));
        let mut quiet = async || {
            load.stop();
            if let Some(calling) = calling.take() {
                calling.await.expect("a load does not panic");
            }
        };
        let mut commands = commands();
        while let Some(command) = commands.recv().await {
            match command.as_str() {
                "quiet" => {
                    quiet().await;
                    load.all_ended().await;
                    println!("quiet {}", load.summary());
                }
                "read" => {
                    read(node.caller()).await?;
                    println!("read");
                }
                _ => {}
            }
        }
        node.stop().await;
        quiet().await;
        tokio::time::timeout(LAST_ENDINGS, load.all_ended())
            .await
            .map_err(|_| format!("calls had not ended {LAST_ENDINGS:?} after the stop"))?;
        Ok(())
    }
}

async fn start_silo(given: &Arguments<'_>) -> Result<Node> {
    let (record, name) = (given.record.clone(), format!("{} {}", given.id, given.life));
    let handler = move |request: Request| {
        let (payload, method) = (request.payload(), request.method_name().to_owned());
        let call = String::from_utf8_lossy(payload.split(|byte| *byte == b' ').next().unwrap_or_default());
        let view = request.view_version();
        record.write(&format!("ran {call} {} {name} {} {view}", request.actor_id(), now()));
        let reply = format!("{call}/{}", payload.len());
        async move {
            match method.as_str() {
                "fail" => return Err(Error::new(ErrorKind::HandlerFailed, "as requested")),
                "slow" => tokio::time::sleep(Duration::from_millis(200)).await,
                _ => {}
            }
            Ok(reply)
        }
    };
    Node::silo(given.id, &given.node_config, handler).await
}
