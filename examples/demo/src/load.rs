//! The demo's load: a thousand concurrent client sessions, each calling its counter until told to stop. Also records
//! the calls of the C silo.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use quark_actors::{Caller, Error, ErrorKind};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinHandle;

use crate::results::{self, Results};
use crate::silo::{Counted, Counter};

pub(crate) const COUNTERS: usize = 1000;
/// The pause between a reply and the next call of a session.
const THINKING: Duration = Duration::from_millis(50);
pub(crate) const TIMEOUT: Duration = Duration::from_secs(10);

/// The last silo that answered the client for a counter, and when it did.
#[derive(Clone, Default)]
pub(crate) struct Seen {
    pub(crate) silo: String,
    pub(crate) at: Option<Instant>,
}

/// The results of the calls so far.
pub(crate) struct Load {
    pub(crate) results: RefCell<Results>,
    pub(crate) seen: RefCell<Vec<Seen>>,
    stop: Cell<bool>,
}

impl Load {
    /// Starts all sessions, and records the calls that the C silo reports in `lines`.
    pub(crate) fn start(
        caller: &Caller,
        lines: UnboundedReceiver<String>,
    ) -> (Rc<Self>, Vec<JoinHandle<()>>) {
        let load = Rc::new(Self {
            results: RefCell::default(),
            seen: RefCell::new(vec![Seen::default(); COUNTERS]),
            stop: Cell::new(false),
        });
        let session =
            |counter| tokio::task::spawn_local(load.clone().call_until_stopped(caller.clone(), counter));
        let mut tasks: Vec<_> = (0..COUNTERS).map(session).collect();
        tasks.push(tokio::task::spawn_local(load.clone().listen(lines)));
        (load, tasks)
    }

    pub(crate) fn stop(&self) {
        self.stop.set(true);
    }

    /// Runs one session.
    async fn call_until_stopped(self: Rc<Self>, caller: Caller, counter: usize) {
        let actor = Counter::at(&caller, format!("counter-{counter}")).timeout(TIMEOUT);
        while !self.stop.get() {
            let ended = actor.increment().await;
            if let Ok(counted) = &ended {
                let seen = Seen { silo: counted.silo.clone(), at: Some(Instant::now()) };
                self.seen.borrow_mut()[counter] = seen;
            }
            self.results.borrow_mut().add(results::Caller::Client, counter, ended);
            tokio::time::sleep(THINKING).await;
        }
    }

    /// Reads the C silo's output until the silo exits.
    async fn listen(self: Rc<Self>, mut lines: UnboundedReceiver<String>) {
        while let Some(line) = lines.recv().await {
            let (counter, ended) = parse(&line).unwrap_or_else(|| panic!("the C silo said {line:?}"));
            self.results.borrow_mut().add(results::Caller::SiloInC, counter, ended);
        }
    }

    /// The number of counters in `among` that have answered since `since`.
    pub(crate) fn answered_since(&self, since: Instant, among: &[usize]) -> usize {
        let seen = self.seen.borrow();
        among.iter().filter(|counter| seen[**counter].at.is_some_and(|at| at >= since)).count()
    }

    /// The counters, grouped by the last silo that answered for them.
    pub(crate) fn by_silo(&self) -> BTreeMap<String, Vec<usize>> {
        let mut by_silo = BTreeMap::<String, Vec<usize>>::new();
        for (counter, seen) in self.seen.borrow().iter().enumerate() {
            by_silo.entry(seen.silo.clone()).or_default().push(counter);
        }
        by_silo
    }
}

/// Parses a line printed by `silo.c`: the counter and the result.
fn parse(line: &str) -> Option<(usize, quark_actors::Result<Counted>)> {
    let (kind, rest) = line.split_once(' ')?;
    let (counter, rest) = rest.split_once(' ')?;
    let counter = counter.parse().ok()?;
    if kind == "reply" {
        return Some((counter, Ok(serde_json::from_str(rest).ok()?)));
    }
    let (code, message) = rest.split_once(' ')?;
    Some((counter, Err(Error::new(ErrorKind::from_number(code.parse().ok()?)?, message))))
}
