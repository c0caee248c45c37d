//! Makes the published static library: one object file that exports the functions of the header and nothing else.
//!
//! The library built by rustc also has global symbols of zstd, ring and Rust's standard library, such as
//! `rust_eh_personality`. A program with its own zstd or another Rust library could not be linked with it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::process::{self, Failure, Result};

/// The libraries that a program must be linked with besides the static library, as printed by
/// `rustc --print native-static-libs`. `dist` checks them.
pub(crate) const LINK_LINE: &str = "-lgcc_s -lutil -lrt -lpthread -lm -ldl -lc";

/// A linker script that joins the sections which rustc makes for each function and constant. Their names and headers would be a quarter of
/// the library. Constants that a program's linker can merge with equal ones keep their sections.
const JOINED_SECTIONS: &str = "SECTIONS {
    .text : { *(.text .text.*) }
    .rodata : { INPUT_SECTION_FLAGS(!SHF_MERGE) *(.rodata .rodata.*) }
    .data.rel.ro : { *(.data.rel.ro .data.rel.ro.*) }
    .gcc_except_table : { *(.gcc_except_table .gcc_except_table.*) }
}";

/// The functions that a header declares. Comments are skipped, because they may name functions that no longer
/// exist.
pub(crate) fn declared(header: &str) -> BTreeSet<String> {
    let code: String =
        header.split("/*").map(|part| part.split_once("*/").map_or(part, |(_, code)| code)).collect();
    let is_name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let before_parentheses = code.match_indices('(').map(|(at, _)| &code[..at]);
    let names = before_parentheses.map(|text| text.rsplit(|c| !is_name(c)).next().unwrap_or_default());
    names.filter(|name| name.starts_with("quark_")).map(str::to_owned).collect()
}

/// Writes `library` from `made`, the static library that rustc built. Only `functions` stay visible.
pub(crate) fn write(made: &Path, functions: &BTreeSet<String>, library: &Path) -> Result<()> {
    let object = library.with_extension("o");
    let names = library.with_extension("names");
    let lines: String = functions.iter().map(|name| format!("{name}\n")).collect();
    let script = library.with_extension("ld");
    for (file, text) in [(&names, lines.as_str()), (&script, JOINED_SECTIONS)] {
        fs::write(file, text).map_err(|e| Failure::new(format!("{}: {e}", file.display())))?;
    }

    // Links only the code that the functions need, as one object, and dissolves its section groups. Of several
    // groups with the same name, a program's linker keeps only one, which could be that of another Rust library.
    // Only GNU ld supports both `--gc-sections` and `--force-group-allocation`.
    let mut link = process::command(std::env::var_os("CC").unwrap_or_else(|| "cc".into()));
    link.args(["-r", "-nostdlib", "-fuse-ld=bfd", "-Wl,--gc-sections", "-Wl,--force-group-allocation", "-o"])
        .arg(&object);
    link.arg("-T").arg(&script);
    link.args(functions.iter().map(|name| format!("-Wl,-u,{name}"))).arg(made);
    process::run_quietly(&mut link)?;

    // Makes all symbols except the functions local. Removes unreferenced ones, because weak symbols whose section was
    // discarded are now undefined and would break the linking of programs. Removes the bitcode, which is only for
    // rustc and confuses other linkers.
    let mut hide = process::command("objcopy");
    hide.args(["--strip-unneeded", "--remove-section=.llvmbc", "--remove-section=.llvmcmd"]);
    hide.arg(format!("--keep-global-symbols={}", names.display())).arg(&object);
    process::run_quietly(&mut hide)?;

    let _ = fs::remove_file(library);
    process::run_quietly(process::command("ar").arg("rcsD").arg(library).arg(&object))?;
    for file in [&object, &names, &script] {
        fs::remove_file(file).map_err(|e| Failure::new(format!("{}: {e}", file.display())))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::declared;

    #[test]
    fn only_declared_functions_are_found() {
        let header = "/* quark_old(x) */\n#define QUARK_X(a) (a)\nint32_t quark_new(int a,\n    int b);\n\
            /** quark_other() */\nvoid *quark_free(void (*finalizer)(void *));";
        assert_eq!(declared(header).into_iter().collect::<Vec<_>>(), ["quark_free", "quark_new"]);
    }
}
