//! The symbols and the SONAME of the shared library.

mod support;

use std::process::Command;

use support::{
    assert_same_symbols, check, declared_functions, defined_symbols, include_folder, library_folder,
};

#[test]
fn the_shared_library_exports_the_functions_of_the_header_and_nothing_else() {
    let declared_functions = declared_functions();
    assert!(declared_functions.len() > 100, "{declared_functions:?}");
    assert_same_symbols(&defined_symbols(&library_folder().join("libquark.so"), "-D"), &declared_functions);
}

#[test]
fn the_soname_has_the_abi_version_and_the_library_stays_loaded() {
    let header = std::fs::read_to_string(include_folder().join("quark.h")).expect("the header");
    let abi = header.lines().find_map(|line| line.strip_prefix("#define QUARK_ABI_VERSION "));
    let library = library_folder().join("libquark.so");
    let dynamic = check(Command::new("readelf").arg("-dW").arg(library), "readelf");
    let entry = |tag: &str| dynamic.lines().find(|line| line.contains(tag)).unwrap_or_default();
    let name = format!("[libquark.so.{}]", abi.expect("the number"));
    assert!(entry("(SONAME)").ends_with(&name), "{name} is wanted: {}", entry("(SONAME)"));
    // With the flag DF_1_NODELETE, dlclose does not unload the library.
    assert!(entry("(FLAGS_1)").contains("NODELETE"), "{}", entry("(FLAGS_1)"));
}
