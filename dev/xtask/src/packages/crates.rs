//! Packages the crates for crates.io, and checks their contents.

use std::path::Path;

use crate::process::{self, Failure, Result, cargo, root, target};
use crate::{files, install};

const PUBLISHED: [&str; 4] = ["quark-core", "quark-certs", "quark-actors-macros", "quark-actors"];
const METADATA: [&str; 6] = ["description", "license", "readme", "keywords", "categories", "rust-version"];

/// With `builds`, cargo also builds each crate from its package, which takes minutes.
pub(super) fn check(builds: bool) -> Result<()> {
    let mut package = cargo(&["package", "--quiet", "--locked", "--allow-dirty"]);
    package.args(PUBLISHED.iter().flat_map(|name| ["--package", name]));
    process::run(package.args((!builds).then_some("--no-verify")))?;
    let (version, unpacked) = (install::version()?, quark_testbed::Folder::new());
    for name in PUBLISHED {
        let mut tar = process::command("tar");
        tar.arg("-xzf").arg(target().join(format!("package/{name}-{version}.crate")));
        process::run(tar.arg("-C").arg(unpacked.path()))?;
        let folder = unpacked.path().join(format!("{name}-{version}"));
        check_contents(&root().join(name), &folder)
            .map_err(|e| e.within(&format!("in the package of {name}")))?;
    }
    Ok(())
}

fn check_contents(source: &Path, package: &Path) -> Result<()> {
    let manifest = files::text(&package.join("Cargo.toml"))?;
    if let Some(key) = METADATA.iter().find(|key| !manifest.contains(&format!("\n{key} = "))) {
        return Err(Failure::new(format!("Cargo.toml has no {key}")));
    }
    if files::read(&package.join("LICENSE"))? != files::read(&root().join("LICENSE"))? {
        return Err(Failure::new("LICENSE differs from the repository's"));
    }
    for file in files::below(&source.join("src"))? {
        let file = package.join(file.strip_prefix(source).expect("it was found there"));
        let text = files::text(&file)?;
        if let Some(missing) = included(&text).find(|path| !file.with_file_name(path).exists()) {
            return Err(Failure::new(format!("{} includes {missing}, which is not in it", file.display())));
        }
    }
    Ok(())
}

/// The literal paths of the files that code includes, except for its tests.
fn included(code: &str) -> impl Iterator<Item = &str> {
    let code = code.split("\nmod tests {").next().unwrap_or_default();
    let starts = ["include_str!(\"", "include_bytes!(\"", "include!(\"", "#[path = \""];
    starts
        .into_iter()
        .flat_map(move |start| {
            code.split("#[cfg(test)]\n#[path = ").flat_map(move |part| part.split(start).skip(1))
        })
        .filter_map(|rest| rest.split('"').next())
}

#[cfg(test)]
mod tests {
    use super::included;

    #[test]
    fn included_files_are_found_except_in_tests() {
        let code = "const A: &str = include_str!(\"../a\");\nf(include_bytes!(\"b\"));\nmod tests {\ninclude_str!(\"c\")";
        assert_eq!(included(code).collect::<Vec<_>>(), ["../a", "b"]);
        let code = "#[cfg(test)]\n#[path = \"a\"]\nmod tests;\n#[path = \"b\"]\nmod other;";
        assert_eq!(included(code).collect::<Vec<_>>(), ["b"]);
    }
}
