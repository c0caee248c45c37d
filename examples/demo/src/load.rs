//! The demo's load: a thousand concurrent client sessions, each calling its counter until told to stop. Also records
//! the calls of the C silo.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use quark_actors::{Caller, Delivered, Error, ErrorKind};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::JoinHandle;

use crate::rules::{self, Rules};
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
    pub(crate) rules: RefCell<Rules>,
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
            rules: RefCell::default(),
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

    /// Runs one session. Its calls never overlap, so that the counts can be checked.
    async fn call_until_stopped(self: Rc<Self>, caller: Caller, counter: usize) {
        let actor = Counter::at(&caller, format!("counter-{counter}")).timeout(TIMEOUT);
        while !self.stop.get() {
            let began = Instant::now();
            let ended = actor.increment().await;
            if let Ok(counted) = &ended {
                let seen = Seen { silo: counted.silo.clone(), at: Some(Instant::now()) };
                self.seen.borrow_mut()[counter] = seen;
            }
            self.record(rules::Caller::Client, counter, ended, began.elapsed());
            tokio::time::sleep(THINKING).await;
        }
    }

    /// Reads the C silo's output until the silo exits.
    async fn listen(self: Rc<Self>, mut lines: UnboundedReceiver<String>) {
        while let Some(line) = lines.recv().await {
            match parse(&line) {
                Some((counter, ended, took)) => self.record(rules::Caller::SiloInC, counter, ended, took),
                None => self.rules.borrow_mut().broken.push(format!("the C silo said {line:?}")),
            }
        }
    }

    fn record(
        &self,
        caller: rules::Caller,
        counter: usize,
        ended: quark_actors::Result<Counted>,
        took: Duration,
    ) {
        let mut rules = self.rules.borrow_mut();
        match ended {
            Ok(counted) => rules.replied(caller, counter, &counted),
            Err(error) => rules.failed(counter, &error, took, TIMEOUT),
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

/// Parses a line printed by `silo.c`: the counter, the result, and the duration of a failed call.
fn parse(line: &str) -> Option<(usize, quark_actors::Result<Counted>, Duration)> {
    let (kind, rest) = line.split_once(' ')?;
    let (counter, rest) = rest.split_once(' ')?;
    let counter = counter.parse().ok()?;
    if kind == "reply" {
        return Some((counter, Ok(serde_json::from_str(rest).ok()?), Duration::ZERO));
    }
    let [code, delivered, took, message] = rest.splitn(4, ' ').collect::<Vec<_>>()[..] else { return None };
    let error = Error::new(ErrorKind::from_number(code.parse().ok()?)?, message)
        .with_delivered(Delivered::from_number(delivered.parse().ok()?)?);
    Some((counter, Err(error), Duration::from_millis(took.parse().ok()?)))
}
