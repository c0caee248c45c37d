//! Arranges built libraries in their installed layout: a relocatable folder with files for pkg-config and
//! CMake.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;

use crate::markdown_links;
use crate::process::{Failure, Result, root};
use crate::static_library::{self, LINK_LINE};

/// Templates and their installed paths.
const TEMPLATES: [(&str, &str); 5] = [
    ("quark-ffi/quark.pc.in", "lib/pkgconfig/quark.pc"),
    ("quark-ffi/quark-static.pc.in", "lib/pkgconfig/quark-static.pc"),
    ("quark-ffi/cmake/QuarkConfig.cmake.in", "lib/cmake/Quark/QuarkConfig.cmake"),
    ("quark-ffi/cmake/QuarkConfigVersion.cmake.in", "lib/cmake/Quark/QuarkConfigVersion.cmake"),
    ("quark-ffi/cmake/QuarkTargets.cmake.in", "lib/cmake/Quark/QuarkTargets.cmake"),
];

/// Files that are installed unchanged, except for links in Markdown pages. The manual is installed with them.
const FILES: &[(&str, &str)] = &[
    ("include/quark.h", "include/quark.h"),
    ("include/quark.hpp", "include/quark.hpp"),
    ("include/quark/bytes.hpp", "include/quark/bytes.hpp"),
    ("include/quark/config.hpp", "include/quark/config.hpp"),
    ("include/quark/envelopes.hpp", "include/quark/envelopes.hpp"),
    ("include/quark/errors.hpp", "include/quark/errors.hpp"),
    ("include/quark/logging.hpp", "include/quark/logging.hpp"),
    ("include/quark/requests.hpp", "include/quark/requests.hpp"),
    ("include/quark/rings.hpp", "include/quark/rings.hpp"),
    ("include/quark/silos.hpp", "include/quark/silos.hpp"),
    ("include/quark/spans.hpp", "include/quark/spans.hpp"),
    ("include/quark/standalone.hpp", "include/quark/standalone.hpp"),
    ("include/quark/testing.hpp", "include/quark/testing.hpp"),
    ("include/quark/views.hpp", "include/quark/views.hpp"),
    ("include/quark_actors.hpp", "include/quark_actors.hpp"),
    ("include/quark_actors/actor.hpp", "include/quark_actors/actor.hpp"),
    ("include/quark_actors/actor_ref.hpp", "include/quark_actors/actor_ref.hpp"),
    ("include/quark_actors/argument_memory.hpp", "include/quark_actors/argument_memory.hpp"),
    ("include/quark_actors/blob.hpp", "include/quark_actors/blob.hpp"),
    ("include/quark_actors/collections.hpp", "include/quark_actors/collections.hpp"),
    ("include/quark_actors/failure_text.hpp", "include/quark_actors/failure_text.hpp"),
    ("include/quark_actors/following.hpp", "include/quark_actors/following.hpp"),
    ("include/quark_actors/json_builder.hpp", "include/quark_actors/json_builder.hpp"),
    ("include/quark_actors/map_keys.hpp", "include/quark_actors/map_keys.hpp"),
    ("include/quark_actors/messages.hpp", "include/quark_actors/messages.hpp"),
    ("include/quark_actors/methods.hpp", "include/quark_actors/methods.hpp"),
    ("include/quark_actors/reading.hpp", "include/quark_actors/reading.hpp"),
    ("include/quark_actors/reply.hpp", "include/quark_actors/reply.hpp"),
    ("include/quark_actors/retries.hpp", "include/quark_actors/retries.hpp"),
    ("include/quark_actors/running.hpp", "include/quark_actors/running.hpp"),
    ("include/quark_actors/jobs.hpp", "include/quark_actors/jobs.hpp"),
    ("include/quark_actors/running_steps.hpp", "include/quark_actors/running_steps.hpp"),
    ("include/quark_actors/shapes.hpp", "include/quark_actors/shapes.hpp"),
    ("include/quark_actors/step_group.hpp", "include/quark_actors/step_group.hpp"),
    ("include/quark_actors/step_plans.hpp", "include/quark_actors/step_plans.hpp"),
    ("include/quark_actors/steps.hpp", "include/quark_actors/steps.hpp"),
    ("include/quark_actors/tasks.hpp", "include/quark_actors/tasks.hpp"),
    ("include/quark_actors/terms.hpp", "include/quark_actors/terms.hpp"),
    ("include/quark_actors/time_text.hpp", "include/quark_actors/time_text.hpp"),
    ("include/quark_json.hpp", "include/quark_json.hpp"),
    ("include/quark_otel.hpp", "include/quark_otel.hpp"),
    ("include/quark_protobuf.hpp", "include/quark_protobuf.hpp"),
    ("quark-ffi/cmake/CMakeLists.txt", "CMakeLists.txt"),
    ("CHANGELOG.md", "share/doc/quark/CHANGELOG.md"),
    ("SECURITY.md", "share/doc/quark/SECURITY.md"),
    ("examples/c/echo.c", "share/doc/quark/examples/c/echo.c"),
    ("examples/c/greeter.c", "share/doc/quark/examples/c/greeter.c"),
    ("examples/c/call_greeter.py", "share/doc/quark/examples/c/call_greeter.py"),
    ("examples/cpp/echo.cpp", "share/doc/quark/examples/cpp/echo.cpp"),
    ("examples/cmake/CMakeLists.txt", "share/doc/quark/examples/cmake/CMakeLists.txt"),
    ("examples/make/Makefile", "share/doc/quark/examples/make/Makefile"),
    ("LICENSE", "share/doc/quark/LICENSE"),
    ("THIRD-PARTY-NOTICES.txt", "share/doc/quark/THIRD-PARTY-NOTICES.txt"),
];

/// Creates the folder `tree` from the libraries in `built`.
pub(crate) fn install(built: &Path, tree: &Path) -> Result<()> {
    let _ = fs::remove_dir_all(tree);
    let manual = crate::files::of_the_manual()?;
    let places: Vec<String> = manual.iter().map(|file| file.replacen("docs", "share/doc/quark", 1)).collect();
    let mut files = FILES.to_vec();
    files.extend(manual.iter().zip(&places).map(|(from, to)| (from.as_str(), to.as_str())));
    for &(from, to) in &files {
        make_folder_of(&tree.join(to))?;
        if from.ends_with(".md") {
            let text = markdown_links::moved(&read(&root().join(from))?, from, to, &files);
            fs::write(tree.join(to), text).map_err(|e| at(&tree.join(to), &e))?;
        } else {
            copy(&root().join(from), &tree.join(to))?;
        }
    }
    // `quark-certs` creates certificates on machines without Python.
    let certs = tree.join("bin/quark-certs");
    make_folder_of(&certs)?;
    copy(&built.join("quark-certs"), &certs)?;
    let version = version()?;
    let header = read(&root().join("include/quark.h"))?;
    let abi = abi(&header)?;
    for (from, to) in TEMPLATES {
        let text = filled(&read(&root().join(from))?, &version, abi)?;
        make_folder_of(&tree.join(to))?;
        fs::write(tree.join(to), text).map_err(|e| at(&tree.join(to), &e))?;
    }

    let lib = tree.join("lib");
    let library = format!("libquark.so.{version}");
    copy(&built.join("libquark.so"), &lib.join(&library))?;
    // Programs are linked with `libquark.so` and load `libquark.so.ABI`.
    for (link, to) in [
        (format!("libquark.so.{abi}"), library.clone()),
        ("libquark.so".into(), format!("libquark.so.{abi}")),
    ] {
        symlink(&to, lib.join(&link)).map_err(|e| at(&lib.join(&link), &e))?;
    }
    static_library::write(
        &built.join("libquark.a"),
        &static_library::declared(&header),
        &lib.join("libquark.a"),
    )
}

/// The common version of all crates.
pub(crate) fn version() -> Result<String> {
    let manifest = read(&root().join("Cargo.toml"))?;
    let version = manifest.lines().find_map(|line| line.strip_prefix("version = \"")?.strip_suffix('"'));
    version.map(str::to_owned).ok_or_else(|| Failure::new("Cargo.toml has no version"))
}

/// The ABI version in the library's SONAME.
fn abi(header: &str) -> Result<u32> {
    let number = header.lines().find_map(|line| line.strip_prefix("#define QUARK_ABI_VERSION "));
    number
        .and_then(|number| number.trim().parse().ok())
        .ok_or_else(|| Failure::new("include/quark.h has no QUARK_ABI_VERSION"))
}

/// Fills in a template. Fails if it contains an unknown placeholder.
fn filled(template: &str, version: &str, abi: u32) -> Result<String> {
    let manifest = read(&root().join("Cargo.toml"))?;
    let description =
        manifest.lines().find_map(|line| line.strip_prefix("description = \"")?.strip_suffix('"'));
    let text = [
        ("@VERSION@", version),
        ("@MAJOR@", version.split('.').next().unwrap_or_default()),
        ("@ABI@", &abi.to_string()),
        ("@DESCRIPTION@", description.unwrap_or_default()),
        ("@POINTER_BYTES@", &size_of::<usize>().to_string()),
        ("@LINK_LINE@", LINK_LINE),
        // The names keep their `-l`; otherwise CMake could mistake them for targets of the project.
        ("@LINK_LIBRARIES@", &LINK_LINE.replace(' ', ";")),
    ]
    .iter()
    .fold(template.to_owned(), |text, (word, value)| text.replace(word, value));
    match text.split_once('@') {
        None => Ok(text),
        Some((_, rest)) => Err(Failure::new(format!(
            "unknown placeholder in a template: @{}",
            rest.lines().next().unwrap_or_default()
        ))),
    }
}

fn make_folder_of(file: &Path) -> Result<()> {
    let folder = file.parent().expect("every file is in the tree");
    fs::create_dir_all(folder).map_err(|e| at(folder, &e))
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    fs::copy(from, to).map(drop).map_err(|e| at(from, &e))
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).map_err(|e| at(path, &e))
}

fn at(path: &Path, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::{abi, filled};

    #[test]
    fn a_template_is_filled_or_refused() {
        let text = filled("@MAJOR@ of @VERSION@, @ABI@", "4.5.6", 7).unwrap();
        assert_eq!(text, "4 of 4.5.6, 7");
        let failure = filled("x\n@NOBODY@ knows\ny", "4.5.6", 7).unwrap_err().to_string();
        assert!(failure.contains("@NOBODY@ knows"), "{failure}");
    }

    #[test]
    fn the_number_of_the_binary_interface_is_read_from_the_header() {
        assert_eq!(abi("/* x */\n#define QUARK_ABI_VERSION 12\n").unwrap(), 12);
        assert!(abi("#define QUARK_ABI_VERSION\n").is_err());
    }
}
