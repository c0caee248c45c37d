//! Generates the C header from quark-ffi with cbindgen. The settings are in `quark-ffi/cbindgen.toml`.

use std::path::Path;

use crate::{Generated, Result, sections};

/// Hand-written text that is inserted after the includes, within the guard and before all declarations.
const PREAMBLE: &str = "header_preamble.h";

pub(crate) fn generate(root: &Path) -> Result<Generated> {
    show_warnings();
    let folder = root.join("quark-ffi");
    let settings = folder.join("cbindgen.toml");
    let mut config =
        cbindgen::Config::from_file(&settings).map_err(|e| format!("{}: {e}", settings.display()))?;
    if let Ok(preamble) = std::fs::read_to_string(folder.join(PREAMBLE)) {
        config.after_includes = Some(format!("\n{}", with_version(preamble.trim_end(), root)?));
    }
    let bindings = cbindgen::Builder::new()
        .with_crate(&folder)
        .with_config(config)
        .generate()
        .map_err(|e| format!("cbindgen: {e}"))?;
    let mut content = Vec::new();
    bindings.write(&mut content);
    let content = String::from_utf8(content).map_err(|e| format!("cbindgen: {e}"))?;
    Ok(Generated { path: "include/quark.h", content: sections::arrange(&content, &folder)? })
}

/// Fills in the version of the workspace.
fn with_version(preamble: &str, root: &Path) -> Result<String> {
    let manifest =
        std::fs::read_to_string(root.join("Cargo.toml")).map_err(|e| format!("Cargo.toml: {e}"))?;
    let version = manifest.lines().find_map(|line| line.strip_prefix("version = \"")?.strip_suffix('"'));
    let version = version.ok_or("Cargo.toml has no version")?;
    let parts = ["@major@", "@minor@", "@patch@"].into_iter().zip(version.split(['.', '-']));
    Ok(parts.fold(preamble.replace("@version@", version), |text, (mark, part)| text.replace(mark, part)))
}

/// Prints the log of cbindgen, the only place where it reports items that it leaves out of the header.
fn show_warnings() {
    struct Stderr;
    impl log::Log for Stderr {
        fn enabled(&self, _: &log::Metadata<'_>) -> bool {
            true
        }
        fn log(&self, record: &log::Record<'_>) {
            eprintln!("cbindgen: {}", record.args());
        }
        fn flush(&self) {}
    }
    // Fails only if there is a logger already.
    let _ = log::set_logger(&Stderr);
    log::set_max_level(log::LevelFilter::Warn);
}
