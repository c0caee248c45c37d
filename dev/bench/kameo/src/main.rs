//! kameo: an actor in one process answers calls from another, over kameo's own network layer, libp2p.
//!
//! Each process uses a single-threaded runtime. A message is as long as an envelope with the same payload.

// This program calls only one actor, so it does not use `Load::ids`.
#[allow(dead_code)]
#[path = "../../src/load.rs"]
mod load;
#[path = "../../src/meter.rs"]
mod meter;
#[path = "../../src/usage.rs"]
mod usage;

use std::process::ExitCode;
use std::time::Duration;

use futures::StreamExt as _;
use kameo::prelude::*;
use libp2p::multiaddr::Protocol;
use libp2p::swarm::SwarmEvent;
use libp2p::{Multiaddr, SwarmBuilder, noise, tcp, yamux};
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;

use load::Load;
use meter::Meter;

const HEAD: usize = 117;
const NAME: &str = "echo";
const LIMIT: Duration = Duration::from_secs(30);
/// kameo opens a stream for each call, and refuses more than 100 concurrent streams by default.
const STREAMS: usize = 8192;

#[derive(Actor, RemoteActor)]
struct Echo;

#[derive(serde::Serialize, serde::Deserialize)]
struct Call(String);

#[remote_message]
impl Message<Call> for Echo {
    type Reply = String;

    async fn handle(&mut self, call: Call, _context: &mut Context<Self, Self::Reply>) -> String {
        call.0
    }
}

/// Starts a node without the multicast discovery of `remote::bootstrap`. Returns the node's address once it listens or,
/// if `server` is given, the server's address once connected.
async fn node(server: Option<&str>) -> Multiaddr {
    let limits =
        remote::messaging::Config::default().with_request_timeout(LIMIT).with_max_concurrent_streams(STREAMS);
    let mut swarm = SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default().nodelay(true), noise::Config::new, yamux::Config::default)
        .expect("a transport")
        .with_behaviour(|key| remote::Behaviour::new(key.public().to_peer_id(), limits))
        .expect("a behaviour")
        .with_swarm_config(|config| config.with_idle_connection_timeout(LIMIT))
        .build();
    swarm.behaviour().init_global();
    swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse().expect("an address")).expect("a port");
    if let Some(server) = server {
        let server: Multiaddr = server.parse().expect("an address");
        let Some(Protocol::P2p(id)) = server.iter().last() else { panic!("{server} has no peer id") };
        // Without this, lookups would not ask the server.
        swarm.add_peer_address(id, server.clone());
        swarm.dial(server).expect("a connection");
    }
    let (tell, mut told) = mpsc::unbounded_channel();
    let is_client = server.is_some();
    tokio::spawn(async move {
        loop {
            let ready = match swarm.select_next_some().await {
                SwarmEvent::NewListenAddr { address, .. } if !is_client => {
                    address.with_p2p(*swarm.local_peer_id()).ok()
                }
                SwarmEvent::ConnectionEstablished { endpoint, .. } if is_client => {
                    Some(endpoint.get_remote_address().clone())
                }
                _ => None,
            };
            if let Some(address) = ready {
                let _ = tell.send(address);
            }
        }
    });
    told.recv().await.expect("the node runs")
}

async fn serve() {
    let address = node(None).await;
    let echo = Echo::spawn(Echo);
    echo.register(NAME).await.expect("a registration");
    println!("ready {address}");
    let _ = tokio::io::stdin().read_to_end(&mut Vec::new()).await;
}

async fn call(load: Load) {
    node(Some(load.address())).await;
    let echo = loop {
        if let Ok(Some(echo)) = RemoteActorRef::<Echo>::lookup(NAME).await {
            break echo;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    // The payload is a string, because kameo would encode a `Vec<u8>` element by element.
    let text = "7".repeat(HEAD + load.payload);
    let call = move || {
        let (echo, text) = (echo.clone(), text.clone());
        async move {
            let size = text.len();
            let answer = echo.ask(&Call(text)).await.expect("an answer");
            assert_eq!(answer.len(), size);
        }
    };
    Meter::new(load).run(call).await;
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    match *words {
        ["serve", _, _] => runtime.block_on(serve()),
        ["call", _, ref words @ ..] if let Some(load) = Load::of(words) => runtime.block_on(call(load)),
        _ => return ExitCode::from(2),
    }
    std::process::exit(0);
}
