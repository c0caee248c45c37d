//! Selects the measurements of a run.

use super::subjects_and_loads::{Group, Load, Subject};
use crate::process::{Failure, Result};

pub(super) struct Selection {
    pub(super) quick: bool,
    /// The alternatives of `--only`. Each is a list of words that must all match.
    only: Option<Vec<Vec<String>>>,
}

impl Selection {
    /// `only` is `WORD,WORD+WORD`: it selects measurements whose subject and load contain the first word, or
    /// both of the others. Commas in names are ignored.
    pub(super) fn new(quick: bool, only: Option<&str>) -> Self {
        let words = |all: &str| all.split('+').map(|word| word.trim().to_lowercase()).collect();
        Self { quick, only: only.map(|only| only.split(',').map(words).collect()) }
    }

    pub(super) fn is_partial(&self) -> bool {
        self.only.is_some()
    }

    /// The subjects of a group that are measured under this load.
    pub(super) fn subjects(&self, group: &'static Group, load: &Load) -> Vec<&'static Subject> {
        let wanted = |subject: &&Subject| {
            // Measurements selected by name are included even in a quick run.
            let in_time = !self.quick || self.is_partial() || (load.quick && subject.quick);
            let names = format!("{}; {}", load.name, subject.name).to_lowercase().replace(',', "");
            let matches = |words: &Vec<String>| words.iter().all(|word| names.contains(word));
            in_time
                && load.depth <= subject.max_depth
                && self.only.as_ref().is_none_or(|only| only.iter().any(matches))
        };
        group.subjects.iter().filter(wanted).collect()
    }

    /// Returns the selected measurements. Fails if there are none.
    pub(super) fn measurements(
        &self,
        groups: &'static [Group],
    ) -> Result<Vec<(&'static Subject, &'static Load)>> {
        let mut chosen = Vec::new();
        for group in groups {
            for load in group.loads {
                chosen.extend(self.subjects(group, load).into_iter().map(|subject| (subject, load)));
            }
        }
        if chosen.is_empty() {
            return Err(
                Failure::new("nothing matches").hint("`cargo xtask bench --list` shows what there is")
            );
        }
        Ok(chosen)
    }

    /// Prints the selected measurements.
    pub(super) fn list(&self, groups: &'static [Group]) {
        let mut count = 0;
        for group in groups {
            println!("{}", group.title);
            for load in group.loads {
                for subject in self.subjects(group, load) {
                    println!("  {}; {}", load.name, subject.name);
                    count += 1;
                }
            }
        }
        println!("{count} measurements");
    }
}

#[cfg(test)]
mod tests {
    use super::super::subjects_and_loads::GROUPS;
    use super::Selection;

    fn chosen(quick: bool, only: Option<&str>) -> Vec<String> {
        let selection = Selection::new(quick, only);
        let all = GROUPS.iter().flat_map(|group| {
            let of_load = |load| selection.subjects(group, load).into_iter().map(move |one| (load, one));
            group.loads.iter().flat_map(of_load)
        });
        all.map(|(load, subject)| format!("{}: {}", load.name, subject.name)).collect()
    }

    #[test]
    fn each_alternative_chooses_the_measurements_that_contain_all_its_words() {
        let pair = chosen(false, Some("raw tonic one+depth 256,quark rust+depth 256"));
        let expected = [
            "raw tonic, one thread",
            "Quark, Rust",
            "Quark, Rust, TLS",
            "Quark, Rust, HTTP/3",
            "Quark, Rust, no future per request",
        ];
        assert_eq!(pair, expected.map(|name| format!("depth 256: {name}")));
        assert!(chosen(false, Some("no such thing")).is_empty());
    }

    #[test]
    fn a_quick_run_is_a_part_of_a_full_one() {
        let (quick, full) = (chosen(true, None), chosen(false, None));
        assert!(quick.len() < full.len() && quick.iter().all(|one| full.contains(one)));
    }

    #[test]
    fn no_two_measurements_have_the_same_names() {
        let mut all = chosen(false, None);
        let count = all.len();
        all.sort();
        all.dedup();
        assert_eq!(all.len(), count);
    }
}
