//! Tells machines apart. Two processes are on one *machine* if they share their loopback addresses, so each container is one.

use std::sync::OnceLock;

use md5::{Digest as _, Md5};

use super::SiloInfo;

/// Returns the id of this process's machine.
pub(crate) fn own() -> &'static str {
    static OWN: OnceLock<String> = OnceLock::new();
    OWN.get_or_init(|| {
        let given = std::env::var_os("QUARK_MACHINE").filter(|name| !name.is_empty());
        let name = given.or_else(boot_and_network).or_else(|| nix::unistd::gethostname().ok());
        let digest = Md5::digest(name.unwrap_or_default().as_encoded_bytes());
        digest[..8].iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat()
    })
}

fn boot_and_network() -> Option<std::ffi::OsString> {
    let mut name = std::fs::read_link("/proc/self/ns/net").ok()?.into_os_string();
    name.push(std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?);
    Some(name)
}

impl SiloInfo {
    /// Returns true if the silo's address is that of the loopback of another machine than this process's.
    pub(crate) fn is_on_other_loopback(&self) -> bool {
        self.machine.as_ref().is_some_and(|machine| machine != own()) && self.endpoint.is_loopback()
    }

    /// Returns the address in the database under which this process has to reach the silo.
    pub(crate) fn needed_relay(&self) -> Option<&str> {
        self.relay.as_deref().filter(|_| self.is_on_other_loopback())
    }

    /// Returns true if whoever dials `other` reaches this silo.
    pub(crate) fn has_address_of(&self, other: &Self) -> bool {
        self.endpoint == other.endpoint && (other.relay.is_none() || self.machine == other.machine)
    }
}

/// What to do about a silo on the loopback of another machine, to which no link goes through the database.
pub(crate) const ADVICE: &str = "give each silo listen and advertise, or use PostgreSQL as the membership, and no listen, advertise or tls in any process";
