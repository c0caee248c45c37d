//! What the orders of `orders.py` have done, from the lines of a ledger that begin with `orders`.
//!
//! ```text
//! orders job ORDER                                         the job begins, or begins again
//! orders began ORDER STEP RUN ATTEMPT LIFE INCARNATION AT  the function of a step begins; no other run has the name RUN
//! orders ended ORDER STEP RUN done|failed|cut AT           it returns RUN, fails as planned, or is cancelled
//! orders got ORDER STEP RUN                                the job has got this outcome, so it is stored
//! orders incarnation LIFE INCARNATION                      a silo has joined, or has joined again after its eviction
//! orders limited RATE PER AT                                an attempt begins; no PER milliseconds may hold more than RATE
//! orders expects ORDER TEXT…                               an effect that the order must have
//! orders effect ORDER TEXT…                                an effect that is in a state at the end of the run
//! ```

use std::collections::{BTreeMap, BTreeSet, HashMap};

#[derive(Default)]
pub(crate) struct Orders {
    pub(crate) job_runs: usize,
    /// By `ORDER STEP`.
    pub(crate) steps: BTreeMap<String, Step>,
    /// The last one of each life.
    pub(crate) incarnations: HashMap<String, u64>,
    /// The time, the rate and its period.
    pub(crate) limited: Vec<(u64, usize, u64)>,
    pub(crate) effects: BTreeMap<String, Effects>,
}

#[derive(Default)]
pub(crate) struct Step {
    pub(crate) runs: Vec<FunctionRun>,
    /// The names of the runs whose outcome the job has got.
    pub(crate) got: BTreeSet<String>,
}

pub(crate) struct FunctionRun {
    pub(crate) name: String,
    pub(crate) attempt: u32,
    pub(crate) life: String,
    pub(crate) incarnation: u64,
    pub(crate) began: u64,
    /// `None` if its silo was killed first.
    pub(crate) ended: Option<u64>,
    pub(crate) has_failed: bool,
}

#[derive(Default)]
pub(crate) struct Effects {
    pub(crate) expected: Vec<String>,
    pub(crate) found: Vec<String>,
}

impl Orders {
    /// Adds a line, without its first word. Returns `None` if it is not valid.
    pub(crate) fn add(&mut self, words: &[&str]) -> Option<()> {
        match *words {
            ["job", _] => self.job_runs += 1,
            ["began", order, step, name, attempt, life, incarnation, at] => {
                self.step(order, step).runs.push(FunctionRun {
                    name: name.to_owned(),
                    attempt: attempt.parse().ok()?,
                    life: life.to_owned(),
                    incarnation: incarnation.parse().ok()?,
                    began: at.parse().ok()?,
                    ended: None,
                    has_failed: false,
                });
            }
            ["ended", order, step, name, ending @ ("done" | "failed" | "cut"), at] => {
                let run = self.step(order, step).runs.iter_mut().find(|run| run.name == name)?;
                (run.ended, run.has_failed) = (Some(at.parse().ok()?), ending == "failed");
            }
            ["got", order, step, name] => drop(self.step(order, step).got.insert(name.to_owned())),
            ["limited", rate, per, at] => {
                self.limited.push((at.parse().ok()?, rate.parse().ok()?, per.parse().ok()?));
            }
            ["incarnation", life, number] => {
                self.incarnations.insert(life.to_owned(), number.parse().ok()?);
            }
            [kind @ ("expects" | "effect"), order, ref text @ ..] => {
                let Effects { expected, found } = self.effects.entry(order.to_owned()).or_default();
                if kind == "expects" { expected } else { found }.push(text.join(" "));
            }
            _ => return None,
        }
        Some(())
    }

    fn step(&mut self, order: &str, step: &str) -> &mut Step {
        self.steps.entry(format!("{order} {step}")).or_default()
    }
}
