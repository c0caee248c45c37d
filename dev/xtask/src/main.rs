//! The development commands of the project: `cargo xtask COMMAND`.
//!
//! Most commands have their own module. The main shared modules are `process` (running programs), `python` (the
//! environment and the wheel), `interpreter`, `json_headers`, `postgres` and `redis`.

mod args;
mod artifact_size;
mod bench;
mod builder_paths;
mod cargo_tool;
mod chaos;
mod ci_checks;
mod conda;
mod demo;
mod detection_times;
mod dist;
mod dist_sources;
mod dist_wheel;
mod files;
mod fuzz;
mod generated_files;
mod install;
mod instruction_counts;
mod interpreter;
mod json_headers;
mod markdown_links;
mod membership_scale;
mod packages;
mod platforms;
mod postgres;
mod process;
mod python;
mod readme;
mod redis;
mod reference;
mod release_build;
mod released;
mod ruff;
mod sbom;
mod simulate;
mod site;
mod static_library;
mod supply_chain;
mod test;
mod typing;

use std::process::ExitCode;

use args::Args;
use process::Result;

const USAGE: &str = "\
cargo xtask COMMAND

  demo [--release] [--membership URL]
                                 builds and runs the demo
  test [rust|c|python] [FILTER] [--quick|--all|--rest|--deep] [--dist] [--strict] [--no-run]
                                 runs the rules and a short test of each part, with temporary servers, and builds only
                                 what they need; FILTER searches all tests; --quick leaves out servers, C and C++;
                                 --all runs every test; --deep adds all stores, compilers and Pythons, valgrind, and
                                 many exits and seeds; --dist tests what `dist` has built; --rest runs what neither
                                 the short run nor --dist has; with --strict, not even a test that ran out of time
                                 runs again; --no-run only builds
  test --program NAME [--deep]   builds and runs only the Rust tests in tests/NAME.rs, without servers, and shows
                                 what they print
  gen [--check]                  writes the generated files; --check only compares them
  bench [--growth] [--quick] [--only WORD,WORD+WORD] [--list] [--publish] [--last]
        [--profile dist|release|debug] [--python PROGRAM]
                                 measures memory, and turns, keys, appends and transfers in each store, beside plain
                                 SQL, pgqueuer and DBOS, and prints the goals; --growth measures ten times the actors,
                                 callers, backlog and rows; --only selects by the words of tables, rows
                                 and cases; --list prints the cases; --publish measures and writes only the manual's tables;
                                 --last takes the results of the last whole run; --python has Quark installed already
  bench --jobs [the same options]
                                 tasks with equal slots, beside pgqueuer, Awa, Oban, Procrastinate and Celery; a job of
                                 five steps, beside plain INSERTs, DBOS and, if it is on the PATH, `temporal`
  bench --calls [the same options]
                                 an echo between two processes in C and in Python, beside ZeroMQ and one gRPC stream
  bench --features [--only …] [--list] [--profile …] [--python …]
                                 each feature through each interface, at a usual size and at ten times that, sorted by
                                 the distance from its floor
  bench --released [--quick] [--only …]
                                 the same programs on the current and the released version, in turns
  bench --copies                 the remaining copies of a large payload between two Python programs
  instructions [--update] [--runs N] [--only NAME]
                                 counts the instructions of the hot paths under valgrind and compares them with
                                 dev/bench/instructions.txt; --update writes that file, --runs shows the variation
                                 of several runs
  simulate [--seeds N] [--from S]
                                 simulates clusters with faults and checks the delivery rules; default 10000
                                 seeds
  fuzz [TARGET] [--seconds N]    runs libFuzzer on one or all parsers of untrusted bytes; default 300 s in total
  chaos [--faults N] [--seed S] [--membership redis|gossip|both|postgres] [--transport plain|http2|http3|http2+http3]
                                 causes faults in a cluster of processes and checks each call against the
                                 delivery rules
  chaos --actors [--storage postgres|sqlite|redis|none] [--faults N] …
                                 the same with actors in Rust and Python: no answered change of a state may be
                                 lost
  chaos --bank [--storage postgres|sqlite|redis|redis-cluster] [--faults N] …
                                 the same with transfers between accounts: each takes effect once and in order,
                                 and no keyed call may fail; postgres is the membership too, and fails over to a standby
  chaos --bank --pgbouncer [--faults N] …
                                 the same in PostgreSQL behind PgBouncer, with states of 50 kB
  chaos --jobs [--storage postgres|sqlite|redis|redis-cluster] [--faults N] …
                                 the same with jobs that have steps and waits: each ends, and no step runs twice
                                 unless it has failed or its silo was lost
  chaos --jobs --storage postgres --transport database …
                                 the same with silos that reach only the database, whose table of links is locked and emptied
  chaos --restarts [--silos N] [--rounds N] [--storage sqlite|redis|none]
                                 restarts silos one after another, with 2,000 actors under load, without a store
                                 and then with one: no call may fail or wait for more than 1 s beside a turn
  steady [--minutes N] [--rate R]
                                 sends R messages a second (default 100) through PostgreSQL for N minutes
                                 (default 20); fails if the size of the tables or the latency doubles
  detect [--minutes N] [--membership redis|gossip|both|postgres] [--only FIGURE]
                                 measures the reaction time of membership, and N minutes (default 20) without a
                                 false eviction; FIGURE is killed, killed-together, stopped, cut-off, leave,
                                 lost-row or false-eviction
  scale [--agents N] [--foreign-keys N] [--seconds N] [--publish]
                                 measures the cost and speed of membership in Redis with N agents (default 1000)
                                 and with a tenth of them, beside N other keys (default 5000000), and for N
                                 seconds (default 65) without changes
  scale --simulated N [--publish]
                                 operations, rows read and messages per silo, with N silos on a simulated store
  scale --gossip [--publish]     the same measurement with 100 agents by gossip, in a network namespace
  reference [rust|c|python]      builds the reference manuals of the public interfaces into target/reference
  site                           builds the manual and these references as a site with search into target/site, and
                                 checks its links
  ci-checks [--deep] [NAME]      runs one or all checks: formatting, ruff, lints, features, generated, released,
                                 site, typing, packages, readme (the examples of the README and of docs/), and with
                                 --deep or by its name, targets (the types for macOS and Arm)
  released [--write]             compares the interfaces for Python, C, C++, Rust and the shell with those of the
                                 release, in dev/released/; a break needs its line in the changelog; --write records
                                 those of HEAD as the new release
  dist [c|python] [--no-lto]     builds and checks what is published, into dist/: the library for C and C++ in its
                                 installed layout with a tarball, the portable wheel, the source distribution;
                                 --no-lto optimizes as `pip install` does, which is faster to build
  packages [--deep] [--tag TAG]  checks the packages of the crates, the third-party notices and the workflows; --deep
                                 builds each crate from its package; TAG must name the version
  platform linux-arm64|macos-arm64 [FILTER] [--profile dev|release|dist] [--no-run]
                                 builds the wheel for that machine and tests it: for Linux under qemu, for macOS
                                 only on a Mac
  platform python3.14|free-threaded [FILTER] [--no-run]
                                 runs the Python tests on CPython 3.14, or a part of them on its free-threaded build
  supply                         checks the licences, sources and bans of all dependencies with cargo-deny, which is
                                 built into target/ if missing, and known vulnerabilities if their database is
                                 available
  sbom                           writes the crates in the libraries and the wheel, as CycloneDX, to dist/; builds
                                 cargo-cyclonedx into target/ if it is missing

Variables: QUARK_PYTHON selects the Python (3.9 or later), QUARK_TEST_REDIS the URL of an existing Redis, and
QUARK_TEST_REDIS_SERVER the program of those that are started. QUARK_TEST_POSTGRES and QUARK_TEST_POSTGRES_BIN (the
folder of initdb) do the same for PostgreSQL. QUARK_TEST_PGBOUNCER names the program of PgBouncer. With
QUARK_TEST_NEEDS_DOCKER, the tests fail if their Redis cannot be a container.
";

fn main() -> ExitCode {
    let mut args = Args::from_env();
    let result = match args.command().as_deref() {
        Some("demo") => demo::run(args),
        Some("test") => test::run(args),
        Some("gen") => generated_files::run(args),
        Some("bench") => bench::run(args),
        Some("instructions") => instruction_counts::run(args),
        Some("scale") => membership_scale::run(args),
        Some("simulate") => simulate::run(args),
        Some("fuzz") => fuzz::run(args),
        Some("chaos") => chaos::chaos(args),
        Some("steady") => chaos::steady(args),
        Some("detect") => detection_times::run(args),
        Some("reference") => reference::run(args),
        Some("site") => site::run(args),
        Some("released") => released::run(args),
        Some("ci-checks") => ci_checks::run(args),
        Some("dist") => dist::run(args),
        Some("packages") => packages::run(args),
        Some("platform") => platforms::run(args),
        Some("supply") => supply_chain::run(args),
        Some("sbom") => sbom::run(args),
        None | Some("help" | "--help" | "-h") => {
            print!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        Some(other) => unknown(other),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::FAILURE
        }
    }
}

fn unknown(command: &str) -> Result<()> {
    Err(process::Failure::new(format!("unknown command {command:?}")).hint("`cargo xtask` lists them"))
}
