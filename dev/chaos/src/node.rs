//! The common parts of all Rust programs: a silo or a client, and commands from standard input.

use std::io::BufRead as _;
use std::time::Duration;

use quark_core::{Caller, Client, Request, Silo, SiloBuilder};
use tokio::sync::mpsc;

use crate::Result;
use crate::record::now;
use crate::security;

/// The only actor type.
pub(crate) const ACTOR_TYPE: &str = "Ledger";
/// The time that a leaving program allows for requests in progress. `silo.c` and `silo.py` use the same value.
const DRAIN: Duration = Duration::from_secs(10);

/// A silo or a client.
pub(crate) enum Node {
    Silo(Silo),
    Client(Client),
}

/// The cluster settings of a program.
pub(crate) struct NodeConfig<'a> {
    pub(crate) url: &'a str,
    pub(crate) cluster: &'a str,
    /// The host on which a silo listens.
    pub(crate) host: &'a str,
}

impl Node {
    /// Starts a silo whose handler for [`ACTOR_TYPE`] is `handler`.
    pub(crate) async fn silo<F>(
        id: &str,
        node_config: &NodeConfig<'_>,
        handler: impl Fn(Request) -> F + Send + Sync + 'static,
    ) -> Result<Self>
    where
        F: Future<Output = quark_core::Result<String>> + Send + 'static,
    {
        let silo = Self::silo_builder(id, node_config)?.handler_for(ACTOR_TYPE, handler);
        Ok(Self::Silo(silo.start().await?))
    }

    /// Returns a silo builder without handlers or actors.
    pub(crate) fn silo_builder(id: &str, node_config: &NodeConfig<'_>) -> Result<SiloBuilder> {
        let silo = Silo::builder(id)
            .cluster(node_config.cluster)
            .membership(node_config.url.parse()?)
            .allow_plaintext(true);
        let silo = match node_config.host {
            "127.0.0.1" => silo,
            host => silo.listen(format!("{host}:0").parse()?),
        };
        Ok(match security::told()? {
            Some((transports, tls)) => silo.transport(transports).tls(tls),
            None => silo,
        })
    }

    pub(crate) async fn client(node_config: &NodeConfig<'_>) -> Result<Self> {
        let mut client = Client::builder()
            .cluster(node_config.cluster)
            .membership(node_config.url.parse()?)
            .allow_plaintext(true);
        if let Some((transports, tls)) = security::told()? {
            client = client.transport(transports).tls(tls);
        }
        Ok(Self::Client(client.start().await?))
    }

    pub(crate) fn caller(&self) -> &Caller {
        match self {
            Self::Silo(silo) => silo.caller(),
            Self::Client(client) => client.caller(),
        }
    }

    /// The endpoint of a silo; `-` for a client.
    pub(crate) fn endpoint(&self) -> String {
        match self {
            Self::Silo(silo) => silo.endpoint().to_string(),
            Self::Client(_) => "-".to_owned(),
        }
    }

    /// The log has the error of a stop, and the rules judge what was lost.
    pub(crate) async fn stop(&self) {
        let _ = match self {
            Self::Silo(silo) => silo.stop(DRAIN).await,
            Self::Client(client) => client.stop(DRAIN).await,
        };
    }
}

/// Writes the log of quark-core to standard error.
pub(crate) fn log_to_stderr() -> Result<()> {
    let log = |level, target: &str, message: &str| eprintln!("{} {level} {target} {message}", now());
    Ok(quark_core::host::set_log_sink(4, Some(Box::new(log)))?)
}

/// Receives the lines of standard input until it is closed.
pub(crate) fn commands() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        for line in std::io::stdin().lock().lines().map_while(std::io::Result::ok) {
            if sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    receiver
}
