//! Linker options of the shared library.

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system == "macos") {
        // macOS never unloads a library that has thread-local variables.
        return println!("cargo:rustc-cdylib-link-arg=-Wl,-install_name,@rpath/libquark.dylib");
    }
    // The number is QUARK_ABI_VERSION, which a test checks.
    println!("cargo:rustc-cdylib-link-arg=-Wl,-soname,libquark.so.0");
    // Quark's threads run until the process ends, so the code must stay mapped after dlclose.
    println!("cargo:rustc-cdylib-link-arg=-Wl,-z,nodelete");
    link_soname();
}

/// Creates a symlink named after the SONAME next to the library, so that programs can be run from the build
/// tree.
fn link_soname() {
    let out = std::path::PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    // target/PROFILE/build/quark-ffi/HASH/out
    if let Some(profile) = out.ancestors().nth(4) {
        // Fails after the first build, because the link exists.
        let _ = std::os::unix::fs::symlink("libquark.so", profile.join("libquark.so.0"));
    }
}
