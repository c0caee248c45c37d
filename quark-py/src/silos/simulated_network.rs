//! The native half of `quark.testing`.

use std::time::{Duration, SystemTime};

use pyo3::prelude::*;
use quark_actors::host::SimulatedNetwork;
use quark_actors::{Clock, messages};
use quark_core::{Error, ErrorKind, host};

use crate::base::args;
use crate::base::errors::{OrRaise as _, raise};
use crate::bridge::async_or_blocking::{ReturnValue, run};
use crate::bridge::asyncio_bridge::Bridge;
use crate::silos::silo_or_client::SiloOrClient;

/// Returns the current time in Unix seconds. Uses the clock of the simulated network `cluster`, if it exists.
#[pyfunction]
pub(crate) fn now(cluster: Option<&str>) -> f64 {
    let clock = cluster.and_then(SimulatedNetwork::named).map(|simulated| simulated.clock);
    let now = clock.unwrap_or_default().now();
    now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs_f64()
}

/// A simulated network for silos with the membership `memory://name`. Its nodes are identified by silo id.
#[pyclass(frozen)]
pub(crate) struct Network {
    name: String,
    simulated: SimulatedNetwork,
}

#[pymethods]
impl Network {
    #[new]
    fn new(name: String, patience: &Bound<'_, PyAny>, restart_jobs: &Bound<'_, PyAny>) -> PyResult<Self> {
        let patience = args::timeout("patience", patience)?.unwrap_or(Duration::from_secs(1));
        let clock = if args::flag("restart_jobs", restart_jobs)? {
            Clock::restarting_jobs()
        } else {
            Clock::for_tests()
        };
        Ok(Self { simulated: SimulatedNetwork::with_clock(&name, patience, clock), name })
    }

    /// Removes the network. Silos started later use a real one.
    fn close(&self) {
        SimulatedNetwork::remove(&self.name);
    }

    fn delay(&self, seconds: &Bound<'_, PyAny>, jitter: &Bound<'_, PyAny>) -> PyResult<()> {
        let (least, most) = delay_range(seconds, jitter)?;
        self.simulated.network.delay(least, most);
        Ok(())
    }

    fn delay_way(
        &self,
        origin: &str,
        target: &str,
        seconds: &Bound<'_, PyAny>,
        jitter: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        let (least, most) = delay_range(seconds, jitter)?;
        self.simulated.network.delay_way(origin, target, least, most);
        Ok(())
    }

    fn cut(&self, origin: &str, target: &str) {
        self.simulated.network.cut(origin, target);
    }

    fn heal(&self, origin: &str, target: &str) {
        self.simulated.network.heal(origin, target);
    }

    fn heal_all(&self) {
        self.simulated.network.heal_all();
    }

    fn reset(&self, one: &str, other: &str) {
        self.simulated.network.reset(one, other);
    }

    /// Advances the clock; see `quark.testing.Cluster.advance`.
    fn advance<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        seconds: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (clock, by) = (self.simulated.clock.clone(), args::time_span("seconds", seconds)?);
        if by > Clock::MAX_ADVANCE {
            return Err(raise(py, &Error::invalid("seconds", by.as_secs_f64(), "must be at most 100 years")));
        }
        run(py, bridge, async move {
            clock.advance(by).await;
            Ok(ReturnValue::Nothing)
        })
    }

    /// Moves the clock on, and waits for nothing.
    fn jump(&self, seconds: &Bound<'_, PyAny>) -> PyResult<()> {
        self.simulated.clock.jump(args::time_span("seconds", seconds)?);
        Ok(())
    }

    /// Sets whether schedules leave out the times that the clock reaches.
    fn skip_schedules(&self, skips: bool) {
        self.simulated.clock.skip_schedules(skips);
    }

    /// Waits for the messages and jobs in the store of one of these hosts; see `quark.testing.Cluster.settle`.
    fn settle_messages<'py>(
        &self,
        py: Python<'py>,
        bridge: Option<&Bound<'py, Bridge>>,
        hosts: Vec<Bound<'py, SiloOrClient>>,
        timeout: &Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (clock, timeout) = (self.simulated.clock.clone(), args::duration("timeout", timeout)?);
        let Some((caller, store)) = hosts.iter().find_map(|host| host.get().with_store(py)) else {
            return Err(raise(
                py,
                &Error::new(ErrorKind::NoSilo, "no silo with a store runs in this cluster"),
            ));
        };
        run(py, bridge, async move {
            let settle = || messages::settle(&caller, &*store, &clock, timeout);
            let mut settled = settle().await;
            // A job has the status `waiting` only once it is suspended.
            let is_at_rest =
                settled.as_ref().err().is_none_or(|error| error.kind() == ErrorKind::HandlerFailed);
            if is_at_rest && clock.end_rests() {
                settled = settled.and(settle().await);
            }
            settled.map(|()| ReturnValue::Nothing)
        })
    }

    /// Waits until the runtime has processed all current wake-ups, for example so that all silos notice that
    /// a peer was killed.
    fn settle(&self, py: Python<'_>) -> PyResult<()> {
        py.detach(|| {
            host::run(async {
                tokio::task::yield_now().await;
                Ok(())
            })
        })
        .or_raise(py)
    }
}

/// Converts a delay to its minimum and maximum.
fn delay_range(seconds: &Bound<'_, PyAny>, jitter: &Bound<'_, PyAny>) -> PyResult<(Duration, Duration)> {
    let least = args::duration("seconds", seconds)?;
    Ok((least, least + args::duration("jitter", jitter)?))
}
