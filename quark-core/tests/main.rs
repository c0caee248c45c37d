//! The tests of quark-core through its public interface. They are one program, because each program costs a link.

mod bad_input;
mod descriptors;
mod driver;
mod envelope;
mod grpc_channel;
mod hostile;
mod links;
mod membership;
mod module_boundaries;
mod ownership;
mod partition;
mod parts;
mod placement;
mod redis_forms;
mod redis_rows;
mod returns;
mod ring;
mod secrets;
mod silo;
mod simulation;
mod slow_reader;
mod slow_readers;
mod spans;
mod standstills;
mod support;
mod tls;
mod transport_contract;

#[test]
fn every_file_of_tests_is_a_module() {
    for entry in std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        assert!(name == "main" || include_str!("main.rs").contains(&format!("mod {name};")), "{name}");
    }
}
