//! The tiers of tests, and the list of the short run.
//!
//! 1. `--quick` is the part of the short run that needs no server and no compiler for C.
//! 2. `--rest` has the tests that the short run lacks, except for the Python files that `--dist` runs. So CI runs each test once;
//!    only the programs in C and C++ run again with `--dist`, against the published library.
//! 3. A test has the same variables in both runs, so it checks as much in one as it would in the other.

use super::python;
use crate::args::Args;
use crate::process::{Failure, Result};
use Entry::{File, Program, Test};

/// The tests of the short run. Each Rust program in it costs its compilation, and its Python files run on the debug wheel, where they
/// are slower than in `--rest`.
const SHORT: &[Entry] = &[
    // The rules.
    Program("quark_core"),
    Program("quark_actors"),
    Program("quark_actors_macros"),
    Program("quark_certs"),
    Test("simulation", "the_promises_hold_in_the_first_seeds"),
    // C and C++, with the sanitizers.
    Test("programs", "actors_in_c"),
    Test("programs", "calls_in_c"),
    Test("programs", "credentials_in_c"),
    Test("programs", "steps_and_waits_in_c"),
    Test("programs", "the_c_example"),
    Test("programs", "steps_and_waits_in_cpp"),
    Test("programs", "tasks_in_cpp"),
    Test("programs", "the_cpp_example"),
    // All four languages in one cluster on Redis.
    File("interop/test_interop_actors.py"),
    // The pool and the command.
    File("command/test_worker_pool.py"),
    File("command/test_worker_behaviour.py"),
    File("command/test_command.py"),
    File("command/test_command_actors.py"),
    // Tasks and jobs, also on PostgreSQL.
    File("actors/test_tasks.py"),
    File("actors/test_jobs.py"),
    File("actors/test_limits.py"),
    File("actors/test_retries.py"),
    File("actors/test_start_options.py"),
    File("actors/test_steps.py"),
    File("actors/test_task_schedules.py"),
    File("actors/test_waits.py"),
    // Actors, handlers and values.
    File("actors/test_keys.py"),
    File("actors/test_logs_and_maps.py"),
    File("actors/test_proxies.py"),
    File("actors/test_reminders.py"),
    File("actors/test_timers.py"),
    File("actors/test_turns.py"),
    File("host/test_actor_classes.py"),
    File("host/test_around.py"),
    File("host/test_contexts.py"),
    File("host/test_lifecycle.py"),
    File("values/test_conversion.py"),
    File("values/test_encodings.py"),
    // Silos, the fixtures for users, the layers, and the Redis in Docker.
    File("silo/test_bad_input.py"),
    File("silo/test_postgres.py"),
    File("frameworks/test_fixtures.py"),
    File("package/test_layers.py"),
    File("package/test_shared_redis.py"),
];

/// The program of the short run that compiles C and C++.
const OF_C: &str = "programs";
/// The module of the unit tests that need servers.
const WITH_SERVERS: &str = "store_contract_tests::";
/// The folders whose tests say whether they need a server, by their fixtures or with the mark `slow`.
const QUICK_FOLDERS: [&str; 3] = ["actors/", "host/", "values/"];

/// The variables of `--deep`.
const DEEP: [(&str, &str); 4] = [
    ("QUARK_TEST_DEEP", "1"),
    ("QUARK_TEST_ENDS", "500"),
    ("QUARK_TEST_CLIENTS", "50000"),
    ("QUARK_SIM_SEEDS", "0..1000"),
];

#[derive(Clone, Copy, Debug)]
enum Entry {
    /// All tests of a cargo target.
    Program(&'static str),
    /// A cargo target, and the whole name of one of its tests.
    Test(&'static str, &'static str),
    /// A file in `python-tests`.
    File(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tier {
    Quick,
    Short,
    Rest,
    All,
    Deep,
}

impl Tier {
    /// Takes the flag of a tier. Returns the short run if there is none.
    pub(super) fn of(args: &mut Args) -> Result<Self> {
        let flags =
            [("--quick", Self::Quick), ("--rest", Self::Rest), ("--all", Self::All), ("--deep", Self::Deep)];
        match flags.into_iter().filter(|(flag, _)| args.flag(flag)).collect::<Vec<_>>()[..] {
            [] => Ok(Self::Short),
            [(_, tier)] => Ok(tier),
            [(one, _), (other, _), ..] => Err(Failure::new(format!("{one} and {other} exclude each other"))),
        }
    }

    /// The variables that tell the tests of it, without those that the caller has set.
    pub(super) fn variables(self) -> impl Iterator<Item = (&'static str, &'static str)> {
        DEEP.into_iter().filter(move |(name, _)| self == Self::Deep && std::env::var_os(name).is_none())
    }

    /// Returns false if it has no test of this cargo target, which then need not be built.
    pub(super) fn needs_program(self, program: &str) -> bool {
        match self {
            Self::Quick => Self::Short.needs_program(program) && program != OF_C,
            Self::Short => {
                SHORT.iter().any(|entry| matches!(*entry, Program(name) | Test(name, _) if name == program))
            }
            Self::Rest | Self::All | Self::Deep => true,
        }
    }

    /// Returns true if it has this test of a cargo target.
    pub(super) fn has_test(self, program: &str, test: &str) -> bool {
        match self {
            Self::Quick => {
                Self::Short.has_test(program, test) && program != OF_C && !test.contains(WITH_SERVERS)
            }
            Self::Short => SHORT.iter().any(|entry| match *entry {
                Program(name) => name == program,
                Test(of, name) => (of, name) == (program, test),
                File(_) => false,
            }),
            Self::Rest => !Self::Short.has_test(program, test),
            Self::All | Self::Deep => true,
        }
    }

    /// Returns true if it has this file in `python-tests`.
    pub(super) fn has_file(self, file: &str) -> bool {
        match self {
            Self::Quick => {
                Self::Short.has_file(file) && QUICK_FOLDERS.iter().any(|folder| file.starts_with(folder))
            }
            Self::Short => SHORT.iter().any(|entry| matches!(*entry, File(name) if name == file)),
            Self::Rest => !Self::Short.has_file(file) && !python::depends_on_the_build(file),
            Self::All | Self::Deep => true,
        }
    }

    pub(super) fn has_examples_in_comments(self) -> bool {
        !matches!(self, Self::Quick | Self::Short)
    }
}

#[cfg(test)]
mod tests {
    use super::super::rust_targets::Target;
    use super::*;

    /// Tests that the list names, that are in a program which it names, that only resemble a listed one, and that are in no such program.
    const RUST_TESTS: [(&str, &str, Tier); 7] = [
        ("quark_core", "ring::tests::a", Tier::Quick),
        ("simulation", "the_promises_hold_in_the_first_seeds", Tier::Quick),
        ("quark_core", "membership::shared_rows::store_contract_tests::a", Tier::Short),
        ("programs", "actors_in_c", Tier::Short),
        ("programs", "actors_in_cpp", Tier::Rest),
        ("simulation", "the_promises_hold_in_every_seed", Tier::Rest),
        ("storage", "actors_in_c", Tier::Rest),
    ];

    #[test]
    fn each_file_of_the_short_run_exists() {
        let files = python::files().unwrap();
        for entry in SHORT {
            assert!(!matches!(*entry, File(name) if !files.contains(&name.to_owned())), "{entry:?}");
        }
    }

    #[test]
    fn each_rust_program_and_test_of_the_short_run_exists() {
        let targets = Target::all().unwrap();
        for entry in SHORT {
            let (Program(program) | Test(program, _)) = *entry else { continue };
            let named: Vec<_> = targets.iter().filter(|target| target.name() == program).collect();
            assert_eq!(named.len(), 1, "{entry:?}");
            assert!(!matches!(*entry, Test(_, test) if !named[0].has_at_its_root(test)), "{entry:?}");
        }
    }

    #[test]
    fn each_rust_test_is_either_in_the_short_run_or_in_the_rest() {
        for (program, test, first) in RUST_TESTS {
            let has = |tier: Tier| tier.needs_program(program) && tier.has_test(program, test);
            let expected = [first != Tier::Rest, first == Tier::Rest, true];
            assert_eq!([Tier::Short, Tier::Rest, Tier::All].map(has), expected, "{program} {test}");
        }
    }

    #[test]
    fn the_quick_run_is_the_part_of_the_short_run_without_servers_and_c() {
        for (program, test, first) in RUST_TESTS {
            assert_eq!(Tier::Quick.has_test(program, test), first == Tier::Quick, "{program} {test}");
        }
        let quick: Vec<_> =
            python::files().unwrap().into_iter().filter(|file| Tier::Quick.has_file(file)).collect();
        assert!(quick.contains(&"actors/test_tasks.py".to_owned()));
        assert!(quick.iter().all(|file| Tier::Short.has_file(file) && !file.starts_with("command/")));
    }

    #[test]
    fn the_short_run_builds_no_program_for_the_rest() {
        assert!(["core", "actors", "storage", "xtask"].iter().all(|name| !Tier::Short.needs_program(name)));
        assert!(!Tier::Quick.needs_program("programs"));
    }
}
