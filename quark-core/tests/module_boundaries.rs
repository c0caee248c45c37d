//! Module boundaries: which modules may use which dependency, and in which direction modules import each other.

use std::collections::BTreeSet;
use std::path::Path;

/// Finds the source files below a folder.
fn sources(folder: &Path, found: &mut Vec<std::path::PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

#[test]
fn types_of_dependencies_stay_in_their_modules() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut files = Vec::new();
    sources(&root, &mut files);
    assert!(files.len() > 40);
    let modules = [
        ("tonic::", "transport/grpc"),
        ("prost::", "transport/grpc"),
        ("quinn::", "transport/grpc/http3"),
        ("h3::", "transport/grpc/http3"),
        ("h3_quinn::", "transport/grpc/http3"),
        ("redis::", "clients/redis"),
        ("tokio_postgres::", "clients/postgres"),
        ("chitchat::", "membership/gossip"),
        ("tokio_rustls::", "tls/"),
        ("webpki::", "tls/"),
    ];
    let also = [
        // The protobuf messages for answers in parts, which are sent inside payloads.
        ("prost::", "types/parts_messages.rs"),
        // The commands for the rows of silos.
        ("redis::", "membership/redis"),
        // Servers are verified by other rules than silos.
        ("tokio_rustls::", "clients/postgres/tls/"),
        ("tokio_rustls::", "clients/redis/tls.rs"),
        ("webpki::", "clients/postgres/tls/"),
    ];
    for file in files {
        let name = file.strip_prefix(&root).unwrap().to_string_lossy().into_owned();
        let text = std::fs::read_to_string(&file).unwrap();
        let code: Vec<_> = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        for (dependency, module) in modules {
            let used = code.iter().any(|line| {
                line.match_indices(dependency).any(|(at, _)| {
                    let before = line[..at].chars().next_back();
                    !before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':')
                })
            });
            assert!(
                !used
                    || name.starts_with(module)
                    || also.iter().any(|(other, path)| *other == dependency && name.starts_with(path)),
                "{name} uses {dependency}"
            );
        }
    }
}

/// The modules by layer, from top to bottom. Modules may only import from lower layers, not from their own.
const LAYERS: &[&[&str]] = &[
    &["silo"],
    &["inspection"],
    &["caller", "silo_config"],
    &["routing", "host"],
    &["transport", "membership"],
    &["clients", "relay"],
    &["hints", "requests", "tls"],
    &["silo_info"],
    &["ring", "telemetry", "wakeups"],
    &["metrics"],
    &["process"],
    &["types"],
];

/// The floors of `quark-actors`, from top to bottom.
const FLOORS: &[&[&str]] = &[
    &["admin"],
    &["api"],
    &["host"],
    &["engine"],
    &["rules"],
    &["persist"],
    &["values"],
    &["storage"],
    &["base"],
];

/// The layers within those floors. A file belongs to the longest path that fits it. Modules that are joined by `+` import each other.
const ROOMS: &[&[&str]] = &[
    &["admin"],
    &["api/collections", "api/steps", "api/jobs", "api/tasks"],
    &["api/messages"],
    &["api/rust_actors"],
    &["host/actor_type"],
    &["host"],
    &["engine/tasks/last_runs"],
    &["engine/tasks/worker", "engine/held_jobs", "engine/job_requests", "engine/inspect"],
    &["engine/dispatcher", "engine/actors/interleave", "engine/actors/key_reader"],
    &["engine/scanner + engine/handles"],
    &["engine/limits", "engine/executor"],
    &["engine/runs + engine/reminders + engine/messages + engine/job_census"],
    &["engine/jobs", "engine/tasks/task_clash", "engine/tasks/task_queues"],
    &["engine/controls", "engine/growth", "engine/wakeup"],
    &["engine/actors/directory", "engine/actors/simulated_network"],
    &["engine/actors/handover", "engine/actors/following"],
    &["rules/actors"],
    &["rules/runs + rules/jobs + rules/workflows"],
    &["persist/type_context", "persist/task_settings"],
    &["persist", "persist/turn_changes", "persist/settings"],
    &["persist/options"],
    &["persist/rows"],
    &["values/forcing", "values/start"],
    &["values/letter", "values/limit", "values/sets", "values/collection_rows"],
    &["values/reminder", "values/start_options", "values/task_slots", "values/job_policy"],
    &["values/attempt_policy"],
    &["storage", "values/typed_calls", "values/refusal", "values/retry", "values/step_failed"],
    &["base/clock", "base/codec", "base/cron", "base/long_poll", "base/blob"],
    &["base/rehearsal", "base/dry_run", "base/haste"],
];

/// The same for `quark-ffi`.
const FFI_LAYERS: &[&[&str]] =
    &[&["cluster"], &["settings"], &["actors"], &["calls"], &["callbacks"], &["values"], &["base"]];

/// The same for the native module of `quark-py`.
const PYTHON_LAYERS: &[&[&str]] =
    &[&["commands"], &["silos"], &["actors"], &["bridge"], &["values"], &["base"]];

/// Returns the paths that this code names below a path such as `crate::`, with `/` between their parts.
fn paths_used(code: &str, below: &str) -> Vec<String> {
    let mut used = Vec::new();
    let starts = code.match_indices(below).filter(|(at, _)| !code[..*at].ends_with(':'));
    for rest in starts.map(|(at, found)| &code[at + found.len()..]) {
        // `a::{b, c::{d, e}}` names three paths. Each open brace has the path before it.
        let (mut path, mut braces) = (String::new(), Vec::new());
        for c in rest.chars() {
            match c {
                '{' => braces.push(path.clone()),
                ':' | '_' | '0'..='9' | 'a'..='z' | 'A'..='Z' => path.push(c),
                _ if braces.is_empty() => break,
                ',' | '}' => {
                    used.push(std::mem::take(&mut path));
                    if c == '}' {
                        braces.pop();
                    } else {
                        path.clone_from(&braces[braces.len() - 1]);
                    }
                }
                // The name after `as` must not become a part of the path.
                ' ' | '\n' if !path.is_empty() && !path.ends_with(':') => path.push(' '),
                _ => {}
            }
        }
        used.push(path);
    }
    let paths = used.iter().filter_map(|path| path.split(' ').next());
    paths
        .filter(|path| !path.is_empty() && !path.ends_with(':'))
        .map(|path| path.replace("::", "/"))
        .collect()
}

/// Returns the paths in its own crate that the code of a file names, from the root of the crate.
fn imports_of(module: &str, code: &str) -> Vec<String> {
    let mut used = paths_used(&code.replace("pub(in crate::", "pub(in "), "crate::");
    // The items that a crate exports at its root belong to no module.
    used.retain(|path| !path.starts_with(char::is_uppercase));
    // Within an inline module, `super` is the file itself.
    let is_inline = |line: &&str| line.starts_with(' ') && line.contains("use super::");
    let outer: Vec<_> = code.lines().filter(|line| !is_inline(line)).collect();
    for path in paths_used(&outer.join("\n"), "super::") {
        let mut parts: Vec<_> = module.split('/').collect();
        for part in ["super"].into_iter().chain(path.split('/')) {
            match part {
                "super" => drop(parts.pop()),
                _ => parts.push(part),
            }
        }
        used.push(parts.join("/"));
    }
    used
}

#[test]
fn imports_are_found_in_every_form() {
    let code =
        "use crate::a::{self, b::{C as D, E},\n f};\nuse super::super::g::H;\nfn i() { crate::j::k(1, 2) }";
    assert_eq!(imports_of("x/y/z", code), ["a/self", "a/b/C", "a/b/E", "a/f", "j/k", "x/g/H"]);
}

#[test]
fn imports_point_downwards() {
    let core = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert!(check_imports(&core.join("src"), LAYERS) > 200);
    assert!(check_imports(&core.join("../quark-actors/src"), FLOORS) > 500);
    assert!(check_imports(&core.join("../quark-actors/src"), ROOMS) > 500);
    assert!(check_imports(&core.join("../quark-ffi/src"), FFI_LAYERS) > 200);
    assert!(check_imports(&core.join("../quark-py/src"), PYTHON_LAYERS) > 100);
}

#[test]
fn only_a_start_builds_the_row_of_a_job() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../quark-actors/src");
    let (mut files, mut builders) = (Vec::new(), BTreeSet::new());
    sources(&root, &mut files);
    for file in files {
        let name = file.strip_prefix(&root).unwrap().to_string_lossy().into_owned();
        let Some(code) = product_code(&file, &name).filter(|_| !name.starts_with("storage/")) else {
            continue;
        };
        let is_row = |path: &String| {
            path.starts_with("storage/") && path.split('/').any(|part| ["NewJob", "NewStart"].contains(&part))
        };
        if imports_of(name.trim_end_matches(".rs"), &code).iter().any(is_row) {
            builders.insert(name);
        }
    }
    assert_eq!(Vec::from_iter(builders), ["values/start.rs"]);
}

/// Returns the layer of a path, and its entry in that layer.
fn place<'a>(path: &str, layers: &[&[&'a str]]) -> Option<(usize, &'a str)> {
    let entries = layers
        .iter()
        .enumerate()
        .flat_map(|(layer, entries)| entries.iter().map(move |entry| (layer, *entry)));
    let modules = entries.flat_map(|place| place.1.split(" + ").map(move |module| (module, place)));
    let fitting = modules.filter(|(module, _)| Path::new(path).starts_with(module));
    fitting.max_by_key(|(module, _)| module.len()).map(|(_, place)| place)
}

/// Returns the number of imports between modules.
fn check_imports(root: &Path, layers: &[&[&str]]) -> usize {
    let mut files = Vec::new();
    sources(root, &mut files);
    let mut checked = 0;
    for file in files {
        let name = file.strip_prefix(root).unwrap().to_string_lossy().into_owned();
        let module = name.trim_end_matches(".rs").trim_end_matches("/mod");
        let Some(code) = product_code(&file, &name) else { continue };
        if code.lines().all(|line| line.is_empty() || line.contains("mod ") && line.ends_with(';')) {
            continue;
        }
        let own = place(module, layers).unwrap_or_else(|| panic!("{name} is in no layer"));
        for used in imports_of(module, &code) {
            let other =
                place(&used, layers).unwrap_or_else(|| panic!("{name} uses {used}, which is in no layer"));
            assert!(own == other || own.0 < other.0, "{name} uses {used}, which is not in a lower layer");
            checked += usize::from(own != other);
        }
    }
    checked
}

/// Returns a file without comments and tests; `None` for one that may combine any modules.
fn product_code(file: &Path, name: &str) -> Option<String> {
    let is_test = ["fuzzing", "simulation", "tests", "suite"].iter().any(|part| name.contains(part));
    if name == "lib.rs" || is_test {
        return None;
    }
    let text = std::fs::read_to_string(file).unwrap();
    let text = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    Some(text.lines().filter(|line| !line.trim_start().starts_with("//")).collect::<Vec<_>>().join("\n"))
}

/// The files of one module in `quark-actors` that import each other, because their types hold each other.
const CIRCLES: &[(&str, &[&str])] = &[
    ("host", &["assignment", "lending", "preludes", "runner"]),
    ("api/rust_actors", &["actor_trait", "async_turns", "commit_and_rollback", "interleaved_methods"]),
    ("storage/redis", &["items", "script"]),
];

#[test]
fn the_files_of_a_module_import_each_other_only_where_that_is_listed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../quark-actors/src");
    let mut files = Vec::new();
    sources(&root, &mut files);
    // The folder, the importing file, and the imported one.
    let mut imports = BTreeSet::new();
    for file in files {
        let name = file.strip_prefix(&root).unwrap().to_string_lossy().into_owned();
        let Some(code) = product_code(&file, &name) else { continue };
        let Some((folder, own)) = name.trim_end_matches(".rs").trim_end_matches("/mod").rsplit_once('/')
        else {
            continue;
        };
        // The folders of a floor have their order in `ROOMS`.
        if name.ends_with("/mod.rs") && !folder.contains('/') && folder != "storage" {
            continue;
        }
        for path in imports_of(&format!("{folder}/{own}"), &code) {
            let used = path.strip_prefix(&format!("{folder}/")).and_then(|rest| rest.split('/').next());
            imports
                .extend(used.filter(|used| *used != own).map(|used| [folder, own, used].map(str::to_owned)));
        }
    }
    assert!(imports.len() > 200);
    let mut unseen: Vec<_> = imports.iter().cloned().collect();
    while let Some([folder, from, via]) = unseen.pop() {
        let onward = imports.iter().filter(|[other, next, _]| *other == folder && *next == via);
        let found: Vec<_> = onward.map(|[.., to]| [folder.clone(), from.clone(), to.clone()]).collect();
        unseen.extend(found.into_iter().filter(|import| imports.insert(import.clone())));
    }
    let in_circles: BTreeSet<_> = imports
        .iter()
        .filter(|[_, from, to]| from == to)
        .map(|[folder, file, _]| (&**folder, &**file))
        .collect();
    let listed = CIRCLES.iter().flat_map(|(folder, files)| files.iter().map(|file| (*folder, *file)));
    assert_eq!(in_circles, listed.collect());
}

/// Returns the concatenated text of all Rust and Python files below a folder.
fn tests_in(folder: &Path) -> String {
    let mut text = String::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let is_source = path.extension().is_some_and(|extension| extension == "rs" || extension == "py");
        if path.is_dir() {
            text += &tests_in(&path);
        } else if is_source {
            text += &std::fs::read_to_string(path).unwrap();
        }
    }
    text
}

#[test]
fn every_promise_of_security_md_names_a_test_that_exists() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let folders = ["quark-core/src", "quark-core/tests", "python-tests"];
    let tests: String = folders.iter().map(|folder| tests_in(&root.join(folder))).collect();
    let text = std::fs::read_to_string(root.join("dev/SECURITY-TESTS.md")).unwrap();
    let promises = text.split_once("## What the others cannot do").unwrap().1;
    let mut named = 0;
    for row in promises.lines().filter(|line| line.starts_with("| ")).skip(1) {
        let last = row.trim_end_matches(" |").rsplit(" | ").next().unwrap();
        assert!(last.contains('`'), "no test: {row}");
        for name in last.split('`').skip(1).step_by(2) {
            let (_, name) = name.split_once(": ").expect("file: name");
            assert!(
                tests.contains(&format!("fn {name}(")) || tests.contains(&format!("def {name}(")),
                "there is no test {name}"
            );
            named += 1;
        }
    }
    assert!(named > 20);
}
