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

/// The same for `quark-actors`.
const ACTOR_LAYERS: &[&[&str]] = &[
    &["catalog"],
    &["messages", "collections", "steps", "jobs", "tasks"],
    &["rust_actors"],
    &["actor_type"],
    &["host"],
    &["schedule", "interleave", "inspect", "key_reader"],
    &["directory", "simulated_network"],
    &["handover", "following"],
    &["actor"],
    &["operation"],
    &["type_context", "task_settings"],
    &["persist", "turn_changes", "settings"],
    &["options"],
    &["rows"],
    &["letter", "limit", "sets", "collection_rows"],
    &["reminder", "terms", "task_slots", "job_policy", "attempt_policy"],
    &["storage", "typed_calls", "refusal", "retry", "step_failed"],
    &["clock", "codec", "cron", "long_poll", "blob"],
    &["rehearsal", "dry_run", "haste"],
];

/// The same for `quark-ffi`.
const FFI_LAYERS: &[&[&str]] =
    &[&["cluster"], &["settings"], &["actors"], &["calls"], &["callbacks"], &["values"], &["base"]];

/// The same for the native module of `quark-py`.
const PYTHON_LAYERS: &[&[&str]] =
    &[&["commands"], &["silos"], &["actors"], &["bridge"], &["values"], &["base"]];

/// Returns the modules that this code imports from below a path such as `crate::`.
fn modules_used<'a>(code: &'a str, below: &str) -> Vec<&'a str> {
    let mut used = Vec::new();
    for path in code.match_indices(below).map(|(at, found)| &code[at + found.len()..]) {
        let is_name = |c: char| c.is_ascii_lowercase() || c == '_';
        match path.strip_prefix('{') {
            // `use crate::{a, b::{c, d}};`
            Some(several) => {
                let mut depth = 0;
                let end = several.find(';').unwrap_or(several.len());
                for part in several[..end].split_inclusive(['{', '}', ',']) {
                    let module = part.trim_start().split(|c| !is_name(c)).next().unwrap_or_default();
                    if depth == 0 && !module.is_empty() {
                        used.push(module);
                    }
                    depth += part.matches('{').count() as i32 - part.matches('}').count() as i32;
                }
            }
            None => used.push(path.split(|c| !is_name(c)).next().unwrap_or_default()),
        }
    }
    used.retain(|module| !module.is_empty());
    used
}

#[test]
fn imports_point_downwards() {
    let core = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert!(check_imports(&core.join("src"), LAYERS) > 200);
    assert!(check_imports(&core.join("../quark-actors/src"), ACTOR_LAYERS) > 50);
    assert!(check_imports(&core.join("../quark-ffi/src"), FFI_LAYERS) > 200);
    assert!(check_imports(&core.join("../quark-py/src"), PYTHON_LAYERS) > 100);
}

/// Returns the number of imports between modules.
fn check_imports(root: &Path, layers: &[&[&str]]) -> usize {
    let mut files = Vec::new();
    sources(root, &mut files);
    let layer = |module: &str| layers.iter().position(|layer| layer.contains(&module));
    let mut checked = 0;
    for file in files {
        let name = file.strip_prefix(root).unwrap().to_string_lossy().into_owned();
        let module = name.split(['/', '.']).next().unwrap();
        let Some(code) = product_code(&file, &name) else { continue };
        let own = layer(module).unwrap_or_else(|| panic!("{name} is in no layer"));
        for used in modules_used(&code, "crate::").into_iter().filter(|used| *used != module) {
            let below = layer(used).unwrap_or_else(|| panic!("{name} uses {used}, which is in no layer"));
            assert!(own < below, "{name} uses {used}, which is not in a lower layer");
            checked += 1;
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
    ("host", &["lending", "preludes", "runner", "task"]),
    ("rust_actors", &["actor_trait", "async_turns", "commit_and_rollback", "interleaved_methods"]),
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
        let absolute = format!("crate::{}::", folder.replace('/', "::"));
        let used = [modules_used(&code, "super::"), modules_used(&code, &absolute)].concat();
        imports.extend(used.into_iter().map(|used| [folder, own, used].map(str::to_owned)));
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
