//! `sbom`: lists the crates in the libraries and the wheel as CycloneDX, with cargo-cyclonedx. The same commit gives the same
//! files.

use std::fs;
use std::path::PathBuf;

use crate::args::Args;
use crate::dist_wheel::dist;
use crate::process::{self, Result, cargo, root, step};
use crate::{cargo_tool, files};

const VERSION: &str = "0.5.10";
const PRODUCTS: [&str; 2] = ["quark-ffi", "quark-py"];

pub(crate) fn run(args: Args) -> Result<()> {
    args.finish()?;
    let mut generate = process::command(cargo_tool::installed("cargo-cyclonedx", VERSION)?);
    generate.args(["cyclonedx", "--format=json", "--spec-version=1.5", "--override-filename=sbom"]);
    // Otherwise each file has the time of day and a random serial number.
    let committed = process::run_quietly(process::command("git").args(["log", "-1", "--format=%ct"]))?.stdout;
    generate.env("SOURCE_DATE_EPOCH", String::from_utf8_lossy(&committed).trim());
    let packages = package_folders()?;
    let written = step("CycloneDX", || {
        process::run(&mut generate)?;
        PRODUCTS.into_iter().try_for_each(publish)
    });
    // The tool writes a file beside each manifest of the workspace.
    for package in packages {
        let _ = fs::remove_file(package.join("sbom.json"));
    }
    written
}

/// Copies the list of a product to `dist`. The tool names our own crates by their folders, which are those of this machine.
fn publish(product: &str) -> Result<()> {
    let list = files::text(&root().join(product).join("sbom.json"))?;
    let file = dist().join(format!("{product}.cdx.json"));
    println!("{}", file.display());
    files::write(&file, &list.replace(&format!("file://{}", root().display()), "file:///quark"))
}

fn package_folders() -> Result<Vec<PathBuf>> {
    let tree = process::run_quietly(&mut cargo(&["tree", "--locked", "--workspace", "--depth=0"]))?.stdout;
    let folder = |line: &str| Some(PathBuf::from(line.rsplit_once(" (")?.1.strip_suffix(')')?));
    Ok(String::from_utf8_lossy(&tree).lines().filter_map(folder).collect())
}
