//! The list of fuzz targets: one function for each kind of external input, which must return normally for any input.
//!
//! Two drivers run them: the tests below, for a few seconds, with the seeds in `dev/testdata/fuzz` and mutations of them,
//! and `cargo xtask fuzz` with libFuzzer. The targets are only compiled for tests and with `--cfg quark_fuzzing`. A
//! Cargo feature could add them to other builds too, because Cargo unifies the features that dependent crates enable.
//!
//! Targets live next to the code they test.

#[cfg(test)]
mod mutations;
mod script;
mod values;

pub(crate) use self::script::Script;
use crate::{membership, tls, transport};

/// A target's name and function. Its seeds are in the folder of that name in `dev/testdata/fuzz`.
pub type Target = (&'static str, fn(&[u8]));

macro_rules! targets {
    ($($name:ident = $target:path;)*) => {
        /// All targets.
        pub const TARGETS: &[Target] = &[$((stringify!($name), $target)),*];

        #[cfg(test)]
        mod survives_its_seeds_and_mutations_of_them {
            $(#[test]
            fn $name() {
                super::mutations::run_target(stringify!($name));
            })*
        }
    };
}

targets! {
    endpoint = values::endpoint;
    envelope = values::envelope;
    frames = transport::fuzzing::frames;
    gossip_datagram = membership::fuzzing::gossip_datagram;
    gossip_values = membership::fuzzing::gossip_values;
    health = transport::fuzzing::health;
    link = transport::fuzzing::link;
    membership_url = values::membership_url;
    metadata = transport::fuzzing::metadata;
    parts = transport::fuzzing::parts;
    pem_file = tls::fuzzing::pem_file;
    redis_answers = membership::fuzzing::redis_answers;
    redis_channels = membership::fuzzing::redis_channels;
    silo_info = values::silo_info;
    traceparent = values::traceparent;
    turns = transport::fuzzing::turns;
}
