//! The targets of cargo that have tests. Their sources tell which of them a filter can match, before any is built.

use std::path::{Path, PathBuf};

use crate::files;
use crate::process::{self, Result, WORKSPACE, cargo};

/// A library, a program or a file in `tests/`.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Target {
    /// The id of its package, as `--package` takes it.
    package: String,
    /// `lib` for every kind of library, `bin` or `test`.
    kind: &'static str,
    name: String,
    root_file: PathBuf,
}

impl Target {
    pub(super) fn all() -> Result<Vec<Self>> {
        let mut metadata = cargo(&["metadata", "--locked", "--no-deps", "--format-version", "1"]);
        let mut all =
            Self::of_metadata(&String::from_utf8_lossy(&process::run_quietly(&mut metadata)?.stdout));
        let excluded = WORKSPACE.windows(2).filter(|pair| pair[0] == "--exclude").map(|pair| pair[1]);
        all.retain(|target| !excluded.clone().any(|name| target.is_of(name)));
        Ok(all)
    }

    fn of_metadata(json: &str) -> Vec<Self> {
        let of_package = |package: &str| -> Vec<Self> {
            let id = package.split('"').next().unwrap_or_default();
            let of_target = |target: &str| {
                let target = target.split('}').next().filter(|target| target.contains("\"test\":true"))?;
                let text = |name: &str| target.split_once(&format!("\"{name}\":\""))?.1.split('"').next();
                let kind = ["bin", "test"].into_iter().find(|kind| target.starts_with(kind)).unwrap_or("lib");
                let (name, root_file) = (text("name")?.to_owned(), text("src_path")?.into());
                Some(Self { package: id.to_owned(), kind, name, root_file })
            };
            package.split("{\"kind\":[\"").skip(1).filter_map(of_target).collect()
        };
        json.split("\"id\":\"").skip(1).flat_map(of_package).collect()
    }

    /// The id names a package by its folder, and after `#` by its name if that differs.
    fn is_of(&self, package: &str) -> bool {
        self.package.contains(&format!("/{package}#")) || self.package.contains(&format!("#{package}@"))
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn is_library(&self) -> bool {
        self.kind == "lib"
    }

    pub(super) fn is_of_c(&self) -> bool {
        self.is_of("quark-ffi")
    }

    /// True for the tests that use the built library for C from outside.
    pub(super) fn uses_the_library(&self) -> bool {
        self.is_of_c() && !self.is_library()
    }

    /// True for the tests of the installed layout, which only `dist` makes.
    pub(super) fn needs_the_tree(&self) -> bool {
        self.is_of_c() && self.name == "installed"
    }

    /// The arguments with which cargo selects it. For a library, `--lib` must be added.
    pub(super) fn arguments(&self) -> [String; 2] {
        match self.kind {
            "lib" => ["--package".to_owned(), self.package.clone()],
            kind => [format!("--{kind}"), self.name.clone()],
        }
    }

    /// Returns false if no test of it can have a name that contains `filter`.
    pub(super) fn may_match(&self, filter: &str) -> Result<bool> {
        let mut code = String::new();
        for file in self.files()? {
            code.extend(files::text(&file)?.lines().filter(|line| !line.trim_start().starts_with("//")));
        }
        Ok(filter.split(':').all(|word| code.contains(word)))
    }

    /// Returns true if its root file has a function of this name, or a line of a macro that makes one.
    #[cfg(test)]
    pub(super) fn has_at_its_root(&self, test: &str) -> bool {
        let starts = [format!("fn {test}("), format!("{test}: ")];
        let code = files::text(&self.root_file).unwrap();
        code.lines().any(|line| starts.iter().any(|start| line.trim_start().starts_with(start)))
    }

    fn files(&self) -> Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        add_with_modules(&self.root_file, self.root_file.with_file_name(""), &mut found)?;
        Ok(found)
    }
}

/// Adds a file and those of its modules, which are in `folder` unless they name a path.
fn add_with_modules(file: &Path, folder: PathBuf, found: &mut Vec<PathBuf>) -> Result<()> {
    found.push(file.to_owned());
    let mut path = None;
    for line in files::text(file)?.lines() {
        if let Some(given) = line.strip_prefix("#[path = \"").and_then(|rest| rest.strip_suffix("\"]")) {
            path = Some(file.with_file_name(given));
        } else if let Some(name) = declared_module(line) {
            let inner = folder.join(name);
            match path.take() {
                Some(path) => add_with_modules(&path, path.with_file_name(""), found)?,
                None if inner.join("mod.rs").exists() => {
                    add_with_modules(&inner.join("mod.rs"), inner, found)?;
                }
                None => add_with_modules(&inner.with_extension("rs"), inner, found)?,
            }
        }
    }
    Ok(())
}

/// Returns the name in a line such as `pub(crate) mod name;`.
fn declared_module(line: &str) -> Option<&str> {
    let (before, name) = line.strip_suffix(';')?.split_once("mod ")?;
    (before.is_empty() || before.starts_with("pub")).then_some(name)
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;
    use crate::process::root;

    #[test]
    fn each_file_with_tests_belongs_to_a_target() {
        let real = |file: PathBuf| file.canonicalize().unwrap();
        let targets = Target::all().unwrap();
        let known: HashSet<_> = targets.iter().flat_map(|target| target.files().unwrap()).map(real).collect();
        let folders = ["quark-core", "quark-actors", "quark-certs", "quark-ffi", "dev/chaos", "dev/xtask"];
        for file in folders.iter().flat_map(|folder| files::below(&root().join(folder)).unwrap()).map(real) {
            let is_test =
                |line: &str| ["#[test]", "#[tokio::test"].iter().any(|mark| line.trim().starts_with(mark));
            let has_tests = files::text(&file).unwrap().lines().any(is_test);
            assert!(known.contains(&file) || !has_tests, "{}", file.display());
        }
    }

    #[test]
    fn a_filter_selects_only_the_targets_whose_code_has_its_words() {
        let matching = |filter: &str| -> Vec<String> {
            let all = Target::all().unwrap().into_iter();
            all.filter(|target| target.may_match(filter).unwrap()).map(|target| target.name).collect()
        };
        // In two pieces, because this file is searched too.
        assert_eq!(matching(concat!("standstills::the_call_of_a_cl", "ient_waits")), ["core"]);
        assert_eq!(matching(concat!("sagas_in", "_cpp")), ["programs"]);
        assert!(matching(concat!("no_such", "_test")).is_empty());
    }
}
