//! Names a silo of an earlier release once the cluster uses what that would ignore.

use std::sync::OnceLock;

use quark_core::{Caller, SiloInfo, host};

/// The first release that knows races, and the options `queue`, `expires`, `fairness_key` and `context`.
const FIRST_RELEASE: (u32, u32) = (0, 5);

/// The first such feature that this silo has seen in use.
#[derive(Default)]
pub(crate) struct OldWorkers(OnceLock<&'static str>);

impl OldWorkers {
    /// `feature` goes on from "a job uses".
    pub(crate) fn note_use(caller: &Caller, feature: &'static str) {
        host::silo_data::<Self>(caller).0.get_or_init(|| feature);
    }

    /// Returns the problem for the silo's health, while an old silo runs this type.
    pub(crate) fn problem(caller: &Caller, actor_type: &str) -> Option<String> {
        let (feature, view) = (*host::silo_data::<Self>(caller).0.get()?, caller.view());
        let old =
            view.silos().find(|silo| is_old(silo) && silo.actors.iter().any(|name| name == actor_type))?;
        let (id, release) = (&old.silo_id, old.version.as_deref()?);
        Some(format!(
            "a job uses {feature}, but the worker {id} runs Quark {release}, which does not know that; update it"
        ))
    }
}

fn is_old(silo: &SiloInfo) -> bool {
    let mut numbers =
        silo.version.iter().flat_map(|version| version.split('.')).map_while(|part| part.parse().ok());
    numbers.next().zip(numbers.next()).is_some_and(|release| release < FIRST_RELEASE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        let mut silo = SiloInfo::new("a".parse().unwrap(), "127.0.0.1:1".parse().unwrap());
        for (version, wanted) in [("0.4.0", true), ("0.5.0", false), ("0.10.1", false), ("1.0.0-rc.1", false)]
        {
            silo.version = Some(version.to_owned());
            assert_eq!(is_old(&silo), wanted, "{version}");
        }
    }
}
