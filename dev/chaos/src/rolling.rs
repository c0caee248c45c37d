//! Restarts the silos of a cluster as planned, while all its processes make calls. `restarts` checks the ledgers.

use crate::Result;
use crate::process::Process;

/// Silos that come and go, and clients that stay.
pub(crate) struct RollingCluster {
    silos: Vec<Process>,
    clients: Vec<Process>,
}

impl RollingCluster {
    pub(crate) async fn start(mut silos: Vec<Process>, mut clients: Vec<Process>) -> Result<Self> {
        for process in silos.iter_mut().chain(&mut clients) {
            process.start().await?;
        }
        Ok(Self { silos, clients })
    }

    /// Restarts every silo `rounds` times. At any time one is starting, the next is leaving, and a third is draining its
    /// calls, because a leaving program does not wait for them. Reports the number of each round at its end.
    pub(crate) async fn restart_overlapping(&mut self, rounds: usize, ended: impl Fn(usize)) -> Result<()> {
        let silos = &mut self.silos;
        let count = silos.len();
        let [first, second] = silos.get_disjoint_mut([0, 1])?;
        first.quiet().await?;
        tokio::try_join!(first.leave(), second.quiet())?;
        for number in 0..count * rounds {
            let places = [number, number + 1, number + 2].map(|place| place % count);
            let [back, away, next] = silos.get_disjoint_mut(places)?;
            if number + 1 == count * rounds {
                back.start().await?;
            } else {
                tokio::try_join!(back.start(), away.leave(), next.quiet())?;
            }
            if (number + 1) % count == 0 {
                ended((number + 1) / count);
            }
        }
        Ok(())
    }

    /// Drains all calls, lets the first client record the states of actors, and shuts down all processes. Returns what
    /// went wrong.
    pub(crate) async fn end(&mut self) -> Vec<String> {
        let mut results = Vec::new();
        let running = self.silos.iter_mut().filter(|silo| silo.pid().is_some());
        for process in running.chain(&mut self.clients) {
            results.push(process.quiet().await);
        }
        results.push(self.clients[0].read_states().await);
        for process in self.clients.iter_mut().chain(&mut self.silos) {
            results.push(process.leave().await);
        }
        results.into_iter().filter_map(Result::err).map(|error| error.to_string()).collect()
    }
}
