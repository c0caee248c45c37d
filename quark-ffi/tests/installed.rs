//! Projects that use an installed Quark from outside of the repository, also after the installation was moved.

mod support;

use std::path::{Path, PathBuf};
use std::process::Command;

use support::{
    HANG_LIMIT, assert_same_symbols, check, declared_functions, defined_symbols, root, tree_under_test,
};

/// Programs built by the example projects, and whether they link the shared library.
const PROGRAMS: [(&str, bool); 4] =
    [("echo_c", true), ("echo_c_static", false), ("echo_cpp", true), ("echo_cpp_static", false)];

/// A temporary folder outside of the repository, removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn new(test: &str) -> Self {
        let folder = std::env::temp_dir().join(format!("quark-{test}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&folder);
        std::fs::create_dir_all(&folder).expect("a folder");
        Self(folder.canonicalize().expect("the folder exists"))
    }

    /// Copies the installation into the folder.
    fn install(&self) -> PathBuf {
        let tree = self.0.join("installed");
        check(Command::new("cp").arg("-a").arg(installed_tree()).arg(&tree), "cp");
        tree
    }

    /// Moves the installation to a path with a space.
    fn moved(&self, tree: &Path) -> PathBuf {
        let elsewhere = self.0.join("else where");
        std::fs::rename(tree, &elsewhere).expect("a move");
        elsewhere
    }

    /// Copies an example project and the programs that it builds.
    fn project(&self, name: &str) -> PathBuf {
        for folder in [name, "c", "cpp"] {
            let from = root().join("examples").join(folder);
            check(Command::new("cp").arg("-r").arg(from).arg(&self.0), "cp");
        }
        self.0.join(name)
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

fn installed_tree() -> PathBuf {
    tree_under_test().expect("`cargo xtask test --dist` runs these tests with the tree of `cargo xtask dist`")
}

/// A command without the variables that cargo and make set, such as the library path of the build folder.
fn clean_command(program: impl AsRef<std::ffi::OsStr>) -> Command {
    let mut command = Command::new(program);
    for name in ["LD_LIBRARY_PATH", "MAKEFLAGS", "CFLAGS", "CXXFLAGS", "CPPFLAGS", "LDFLAGS"] {
        command.env_remove(name);
    }
    command
}

/// Returns whether all programs needed by a test are installed; reports the test as skipped if not.
fn has_programs(test: &str, programs: &[&str]) -> bool {
    let missing = programs.iter().find(|program| Command::new(program).arg("--version").output().is_err());
    missing.inspect(|program| quark_testbed::skip(&format!("{test}: {program} is not installed"))).is_none()
}

/// Checks which Quark library the built programs load, then runs them.
fn run_programs(folder: &Path, tree: &Path) {
    for (name, shared) in PROGRAMS {
        let program = folder.join(name);
        let loaded = check(clean_command("ldd").arg(&program), "ldd");
        let of_quark: Vec<_> = loaded.lines().filter(|line| line.contains("libquark")).collect();
        assert_eq!(of_quark.len(), usize::from(shared), "{name}: {loaded}");
        // pkg-config gives a path relative to the .pc file, which contains `..`.
        let is_ours =
            |line: &&str| line.contains("libquark.so.0 => ") && line.contains(&tree.display().to_string());
        assert!(of_quark.iter().all(is_ours), "{name}: {loaded}");
        assert_eq!(check(clean_command("timeout").arg(HANG_LIMIT).arg(&program), name), "hello\n");
    }
}

#[test]
fn a_makefile_with_pkg_config_builds_after_the_installation_was_moved() {
    if !has_programs("a_makefile_with_pkg_config", &["make", "pkg-config"]) {
        return;
    }
    let folder = Folder::new("make");
    let project = folder.project("make");
    let tree = folder.moved(&folder.install());
    let path = format!("PKG_CONFIG_PATH={}", tree.join("lib/pkgconfig").display());
    check(clean_command("make").arg("-C").arg(&project).args(["--always-make", &path]), "make");
    run_programs(&project, &tree);
}

#[test]
fn a_cmake_project_builds_after_the_installation_was_moved() {
    if !has_programs("a_cmake_project", &["cmake"]) {
        return;
    }
    let folder = Folder::new("cmake");
    let project = folder.project("cmake");
    // The project's own target must not be confused with the system library of the same name.
    let own = "\nadd_library(util INTERFACE)\ntarget_link_libraries(util INTERFACE not_there)\n";
    let lists = project.join("CMakeLists.txt");
    let text = std::fs::read_to_string(&lists).expect("the project");
    std::fs::write(lists, text + own).expect("a file");
    let (tree, build) = (folder.moved(&folder.install()), folder.0.join("build"));
    let prefix = format!("-DCMAKE_PREFIX_PATH={}", tree.display());
    check(clean_command("cmake").arg("-S").arg(&project).arg("-B").arg(&build).arg(prefix), "cmake");
    check(clean_command("cmake").arg("--build").arg(&build), "cmake --build");
    run_programs(&build, &tree);
}

#[test]
fn fetch_content_gives_the_targets_to_a_cmake_project() {
    if !has_programs("fetch_content", &["cmake"]) {
        return;
    }
    let folder = Folder::new("fetch");
    let (tree, project) = (folder.install(), folder.project("cmake"));
    let lists = project.join("CMakeLists.txt");
    let text = std::fs::read_to_string(&lists).expect("the project");
    let fetch = format!(
        "include(FetchContent)\nFetchContent_Declare(Quark SOURCE_DIR \"{}\")\nFetchContent_MakeAvailable(Quark)\n",
        tree.display()
    );
    let fetched = text.replace("find_package(Quark 0.1 REQUIRED)\n", &fetch);
    assert_ne!(fetched, text);
    std::fs::write(lists, fetched).expect("a file");
    let build = folder.0.join("build");
    check(clean_command("cmake").arg("-S").arg(&project).arg("-B").arg(&build), "cmake");
    check(clean_command("cmake").arg("--build").arg(&build), "cmake --build");
    run_programs(&build, &tree);
}

#[test]
fn every_link_of_the_installed_pages_leads_to_a_file() {
    let pages = installed_tree().join("share/doc/quark");
    let mut links = 0;
    for page in std::fs::read_dir(&pages).expect("pages").map(|entry| entry.expect("a page").path()) {
        if page.extension().is_none_or(|extension| extension != "md") {
            continue;
        }
        let text = std::fs::read_to_string(&page).expect("a page");
        // Every second part is a code block.
        let prose: String = text.split("```").step_by(2).collect();
        let targets = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for target in targets.filter(|target| !target.contains("://") && !target.starts_with('#')) {
            let file = pages.join(target.split('#').next().expect("a first part"));
            assert!(file.is_file(), "{}: {target}", page.display());
            links += 1;
        }
    }
    assert!(links > 5, "{links}");
}

#[test]
fn certificates_are_made_without_python() {
    let folder = Folder::new("certs");
    let certs = folder.install().join("bin/quark-certs");
    let run = |words: &[&str]| check(clean_command(&certs).current_dir(&folder.0).args(words), "quark-certs");
    run(&["ca", "--dir", "made"]);
    run(&["silo", "a", "--dir", "made"]);
    for file in ["ca.pem", "a.pem", "a.key"] {
        assert!(folder.0.join("made").join(file).is_file(), "{file}");
    }
}

#[test]
fn cmake_accepts_only_compatible_versions() {
    if !has_programs("cmake_accepts_only_compatible_versions", &["cmake"]) {
        return;
    }
    let folder = Folder::new("versions");
    let prefix = format!("-DCMAKE_PREFIX_PATH={}", folder.install().display());
    let project =
        "cmake_minimum_required(VERSION 3.15)\nproject(versions LANGUAGES NONE)\nfind_package(Quark ";
    let version = env!("CARGO_PKG_VERSION");
    let (major_minor, _) = version.rsplit_once('.').expect("three numbers");
    for (wanted, found) in [
        (version, true),
        (major_minor, true),
        ("0.1", true),
        ("", true),
        (&format!("{version} EXACT"), true),
        (&format!("{major_minor}.99"), false),
        (&format!("{major_minor}.99 EXACT"), false),
        ("9", false),
        ("COMPONENTS nothing", false),
    ] {
        std::fs::write(folder.0.join("CMakeLists.txt"), format!("{project}{wanted} REQUIRED)\n"))
            .expect("a file");
        let _ = std::fs::remove_dir_all(folder.0.join("build"));
        let mut cmake = clean_command("cmake");
        let output =
            cmake.arg("-S").arg(&folder.0).arg("-B").arg(folder.0.join("build")).arg(&prefix).output();
        let output = output.expect("cmake runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), found, "{wanted:?}: {said}");
    }
}

#[test]
fn the_static_library_defines_the_functions_of_the_header_and_nothing_else() {
    let folder = Folder::new("symbols");
    assert_same_symbols(
        &defined_symbols(&folder.install().join("lib/libquark.a"), "-g"),
        &declared_functions(),
    );
}

#[test]
fn the_static_library_links_next_to_another_rust_library_and_another_zstd() {
    let folder = Folder::new("neighbours");
    let tree = folder.install();
    let neighbour = folder.0.join("neighbour.rs");
    let code = "#[unsafe(no_mangle)] pub extern \"C\" fn neighbour_catches() -> i32 {\n\
        std::panic::set_hook(Box::new(|_| ()));\n\
        i32::from(std::panic::catch_unwind(|| panic!(\"caught\")).is_err())\n}\n";
    std::fs::write(&neighbour, code).expect("a file");
    let mut rustc = clean_command("rustc");
    rustc.current_dir(&folder.0).args(["--edition", "2024", "--crate-type", "staticlib"]).arg(&neighbour);
    check(&mut rustc, "rustc");
    let libraries = std::fs::read_to_string(tree.join("lib/pkgconfig/quark.pc")).expect("quark.pc");
    let libraries =
        libraries.lines().find_map(|line| line.strip_prefix("Libs.private: ")).expect("libraries");
    for (name, order) in
        [("first", ["libquark.a", "libneighbour.a"]), ("last", ["libneighbour.a", "libquark.a"])]
    {
        let archive =
            |file| if file == "libquark.a" { tree.join("lib").join(file) } else { folder.0.join(file) };
        let mut cc = clean_command("cc");
        cc.arg("-I").arg(tree.join("include")).arg("-o").arg(folder.0.join(name));
        cc.arg(root().join("quark-ffi/tests/c/symbol_clashes.c")).args(order.map(archive));
        check(cc.args(libraries.split(' ')), "cc");
        assert_eq!(check(clean_command("timeout").arg(HANG_LIMIT).arg(folder.0.join(name)), name), "hello\n");
    }
}
