//! Restarts the silos of a cluster as planned, while all its processes make calls. `restarts` and `mixed` say when, and
//! check the ledgers.

use std::collections::HashMap;

use crate::Result;
use crate::process::Process;
use crate::record::now;

/// The time at which each process was told to stop calling, by `id:life`.
pub(crate) type Quieted = HashMap<String, u64>;

/// Silos that come and go, and clients that stay.
pub(crate) struct RollingCluster {
    silos: Vec<Process>,
    clients: Vec<Process>,
    quieted: Quieted,
}

impl RollingCluster {
    /// Starts the first `running` silos and all clients.
    pub(crate) async fn start(
        mut silos: Vec<Process>,
        running: usize,
        mut clients: Vec<Process>,
    ) -> Result<Self> {
        for process in silos[..running].iter_mut().chain(&mut clients) {
            process.start().await?;
        }
        Ok(Self { silos, clients, quieted: Quieted::new() })
    }

    /// The ids of the silos that run.
    pub(crate) fn running(&self) -> Vec<&str> {
        self.silos.iter().filter(|silo| silo.pid().is_some()).map(Process::id).collect()
    }

    pub(crate) fn quieted(&self) -> &Quieted {
        &self.quieted
    }

    /// Starts a silo with this program. Returns its `id:life`.
    pub(crate) async fn join(&mut self, silo: usize, program: Vec<String>) -> Result<String> {
        let silo = &mut self.silos[silo];
        silo.become_program(program);
        silo.start().await?;
        Ok(silo.name())
    }

    pub(crate) async fn leave(&mut self, silo: usize) -> Result<()> {
        quiet(&mut self.silos[silo], &mut self.quieted).await?;
        self.silos[silo].leave().await
    }

    /// Restarts every silo `rounds` times. At any time one is starting, the next is leaving, and a third is draining its
    /// calls. Reports the number of each round at its end.
    pub(crate) async fn restart_overlapping(&mut self, rounds: usize, ended: impl Fn(usize)) -> Result<()> {
        let Self { silos, quieted, .. } = self;
        let count = silos.len();
        let [first, second] = silos.get_disjoint_mut([0, 1])?;
        quiet(first, quieted).await?;
        tokio::try_join!(first.leave(), quiet(second, quieted))?;
        for number in 0..count * rounds {
            let places = [number, number + 1, number + 2].map(|place| place % count);
            let [back, away, next] = silos.get_disjoint_mut(places)?;
            if number + 1 == count * rounds {
                back.start().await?;
            } else {
                tokio::try_join!(back.start(), away.leave(), quiet(next, quieted))?;
            }
            if (number + 1) % count == 0 {
                ended((number + 1) / count);
            }
        }
        Ok(())
    }

    /// Drains all calls, lets the client `reader` record the states of actors, and shuts down all processes. Returns what
    /// went wrong.
    pub(crate) async fn end(&mut self, reader: Option<usize>) -> Vec<String> {
        let mut results = Vec::new();
        let running = self.silos.iter_mut().filter(|silo| silo.pid().is_some());
        for process in running.chain(&mut self.clients) {
            results.push(quiet(process, &mut self.quieted).await);
        }
        if let Some(reader) = reader {
            results.push(self.clients[reader].read_states().await);
        }
        for process in self.clients.iter_mut().chain(&mut self.silos) {
            results.push(process.leave().await);
        }
        results.into_iter().filter_map(Result::err).map(|error| error.to_string()).collect()
    }
}

/// Drains the calls of a process, as a real server does before it leaves. A leaving program does not wait for them, so they
/// would look like failures of the cluster.
async fn quiet(process: &mut Process, quieted: &mut Quieted) -> Result<()> {
    quieted.insert(process.name(), now());
    process.quiet().await
}
