//! Certificates for the subjects with TLS, in the folder named by `QUARK_BENCH_CERTIFICATES`.

use quark_certs::Folder;
use quark_core::{Identity, Tls, Transports};

const VALID: time::Duration = time::Duration::days(1);

/// The network protocol of a subject.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Over {
    Plain,
    Tls,
    Http3,
}

impl Over {
    pub(crate) fn of(subject: &str) -> Self {
        match subject {
            "quark-tls" => Self::Tls,
            "quark-http3" => Self::Http3,
            _ => Self::Plain,
        }
    }

    /// Returns the TLS settings, if any, for the named silo, or for a client if `silo` is `None`.
    pub(crate) fn security(self, silo: Option<&str>) -> Option<(Transports, Tls)> {
        let transports = match self {
            Self::Plain => return None,
            Self::Tls => Transports::HTTP2,
            Self::Http3 => Transports::HTTP3,
        };
        let folder =
            Folder::new(std::env::var("QUARK_BENCH_CERTIFICATES").expect("a folder with an authority"));
        let identity = match silo {
            Some(name) => Identity::silo("quark", name),
            None => Identity::client("quark", "bench"),
        };
        let (certificate, key) = folder.issue(&identity.expect("a name"), VALID).expect("files");
        Some((transports, Tls::new(folder.authority()).certificate(certificate, key)))
    }
}

/// Creates the certificate authority in a new folder.
pub(crate) fn create(folder: &str) -> bool {
    let made = Folder::new(folder).create(VALID);
    if let Err(problem) = &made {
        eprintln!("{problem}");
    }
    made.is_ok()
}
