//! Settings of silos and clients, with defaults and validation. Those of the transport and the membership are in
//! `transport::config` and `membership::config`.

mod environment;
pub(crate) mod store_choice;

use std::collections::{BTreeMap, HashMap};

pub use self::environment::{Setting, settings_from_env, variable_text};

use self::store_choice::{Source, StoreChoice};
use crate::membership::{MembershipConfig, MembershipUrl};
use crate::routing::placement::Placement;
use crate::silo_info::DEFAULT_VIRTUAL_NODES;
use crate::transport::TransportConfig;
use crate::types::argument_checks::check_range;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, Result};
use crate::types::names::{MAX_ACTOR_NAME_BYTES, SiloId, check_name, check_zone_and_labels};

/// The configuration of a silo or client. Usually created by the builders; public for programs that store it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SiloConfig {
    /// The id. Clients generate their own.
    pub silo_id: SiloId,
    /// The membership provider and its address.
    pub membership: Option<MembershipUrl>,
    /// The address to listen on. Default `127.0.0.1:0`, with a port chosen by the system. With PostgreSQL as the
    /// membership and without `advertise` and `tls`, other machines then reach the silo through the database.
    pub listen: Endpoint,
    /// Also true if it was set to the default.
    is_listen_set: bool,
    /// The address that other silos connect to, if it differs from `listen`. Required for wildcard addresses.
    pub advertise: Option<Endpoint>,
    /// The address of the HTTP server for probes (`/livez`, `/readyz`), metrics (`/metrics`) and the status page (`/`).
    /// It has no TLS. If the cluster uses TLS, only callers on this machine get the page. Default none.
    pub http: Option<Endpoint>,
    /// Number of points on the ring, which determines the silo's share of actors. Default 150.
    pub virtual_nodes: u32,
    /// The zone of the silo or client: `stateless-worker` prefers silos in the caller's zone, and successors are spread
    /// over zones.
    pub zone: Option<String>,
    /// Arbitrary labels.
    pub labels: BTreeMap<String, String>,
    /// Maximum number of queued and running requests per handler. Default 65,536.
    pub inbox_capacity: usize,
    /// Maximum payload bytes of queued and running requests per handler. A single request is admitted whatever its
    /// size. Default 256 MiB.
    pub inbox_bytes: usize,
    /// Placement by actor type. Default for types not listed: consistent hash.
    pub placement: HashMap<String, Placement>,
    /// Settings of the transport.
    pub transport: TransportConfig,
    /// Settings of the membership.
    pub timing: MembershipConfig,
}

impl SiloConfig {
    /// Creates a configuration with all defaults.
    #[must_use]
    pub fn new(silo_id: SiloId) -> Self {
        Self {
            silo_id,
            membership: None,
            listen: Endpoint::loopback(),
            is_listen_set: false,
            advertise: None,
            http: None,
            virtual_nodes: DEFAULT_VIRTUAL_NODES,
            zone: None,
            labels: BTreeMap::new(),
            inbox_capacity: 64 * 1024,
            inbox_bytes: 256 * 1024 * 1024,
            placement: HashMap::new(),
            transport: TransportConfig::default(),
            timing: MembershipConfig::default(),
        }
    }

    /// Allows transport and membership to communicate without TLS beyond this machine. Default false.
    pub fn set_allow_plaintext(&mut self, allow: bool) {
        self.transport.allow_plaintext = allow;
        self.timing.allow_plaintext = allow;
    }

    /// Names the cluster, for the transport and the membership.
    pub fn set_cluster(&mut self, name: impl Into<String>) {
        self.transport.cluster = name.into();
        self.timing.cluster.clone_from(&self.transport.cluster);
        self.timing.is_cluster_set = true;
    }

    /// Returns the name of the cluster, unless that is only the default. Not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn named_cluster(&self) -> Option<&str> {
        self.timing.names_cluster().then_some(&self.transport.cluster)
    }

    /// Takes the cluster, the membership and the store of the process, as far as this object has none, and returns the store.
    /// `storage` is the object's own. One that the program has given a membership within the process takes no other, because
    /// it would not see the silos of that store, and run their actors a second time. Not a stable interface.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` naming the variable that cannot be used.
    #[doc(hidden)]
    pub fn take_defaults(&mut self, storage: Option<&str>) -> Result<Option<String>> {
        let mut choice = store_choice::choose_store(&[self.source(storage)], &[], None)?;
        let of_process = choice.membership.as_ref().and_then(|url| url.value.parse::<MembershipUrl>().ok());
        let ends_at_process = match &self.membership {
            Some(MembershipUrl::Memory { .. }) => true,
            Some(MembershipUrl::Static(others)) => others.is_empty(),
            _ => false,
        };
        if storage.is_none() && ends_at_process && self.membership != of_process {
            choice.storage = None;
        }
        let storage = self.adopt(choice)?;
        if let (None, Some(url)) = (&self.membership, &storage) {
            self.membership = Some(store_choice::lone_membership(url).parse()?);
        }
        Ok(storage)
    }

    fn source(&self, storage: Option<&str>) -> Source {
        let (storage, cluster) = (storage.map(str::to_owned), self.named_cluster().map(str::to_owned));
        Source { name: "the program".to_owned(), storage, cluster, membership: None }
    }

    /// Keeps a membership that it has. Returns the store.
    fn adopt(&mut self, choice: StoreChoice) -> Result<Option<String>> {
        if let Some(cluster) = choice.cluster {
            self.set_cluster(cluster.value);
        }
        if let (None, Some(url)) = (&self.membership, choice.membership) {
            let named =
                |error: Error| Error::new(error.kind(), format!("{}: {}", url.source, error.message()));
            self.membership = Some(url.value.parse().map_err(named)?);
        }
        Ok(choice.storage.map(|url| url.value))
    }

    /// Sets [`listen`](Self::listen). The silo then takes no calls through the database, even if that is the default address.
    pub fn set_listen(&mut self, endpoint: Endpoint) {
        (self.listen, self.is_listen_set) = (endpoint, true);
    }

    /// Returns true if neither `listen` nor `advertise` is set.
    pub(crate) fn has_default_address(&self) -> bool {
        !self.is_listen_set && self.listen == Endpoint::loopback() && self.advertise.is_none()
    }

    /// Returns the membership URL.
    ///
    /// # Errors
    /// `INVALID_ARGUMENT` if it is not set.
    pub(crate) fn membership_url(&self) -> Result<&MembershipUrl> {
        self.membership.as_ref().ok_or_else(|| {
            Error::invalid("membership", "", "is required, as in redis://localhost or gossip://127.0.0.1:0")
        })
    }

    pub(crate) fn validate(&self) -> Result<()> {
        self.membership_url()?;
        self.transport.validate()?;
        crate::ring::check_virtual_nodes(self.virtual_nodes)?;
        for actor_type in self.placement.keys() {
            check_name("actor_type", actor_type, MAX_ACTOR_NAME_BYTES)
                .map_err(|error| Error::new(error.kind(), format!("placement: {}", error.message())))?;
        }
        check_zone_and_labels(self.zone.as_deref(), &self.labels)?;
        check_range("inbox_capacity", self.inbox_capacity, 1, 1 << 24)?;
        check_range("inbox_bytes", self.inbox_bytes, 1, isize::MAX as usize)?;
        if self.listen.is_wildcard() && self.advertise.is_none() {
            return Err(Error::invalid(
                "listen",
                &self.listen,
                "listens on every address; set advertise to the one that others dial",
            ));
        }
        if let Some(advertise) = &self.advertise
            && advertise.is_wildcard()
        {
            return Err(Error::invalid("advertise", advertise, "nobody can dial a wildcard"));
        }
        if let Some(MembershipUrl::Gossip { bind, .. }) = &self.membership
            && self.transport.transport.has_http3()
            && bind.port() != 0
            && bind.port() == self.listen.port()
        {
            let problem = format!(
                "HTTP/3 listens on UDP port {} too (listen={}); give gossip another",
                bind.port(),
                self.listen
            );
            return Err(Error::invalid("membership", format!("gossip://{bind}"), &problem));
        }
        let TransportConfig { tls, allow_plaintext, .. } = &self.transport;
        if !self.listen.is_loopback() && tls.is_none() && !allow_plaintext {
            let problem = "is reachable beyond this machine and there is no TLS; set tls, or allow_plaintext to accept that";
            return Err(Error::invalid("listen", &self.listen, problem));
        }
        if let Some(tls) = tls
            && tls.own.is_none()
            && !self.silo_id.is_client()
        {
            return Err(Error::invalid("tls.certificate", "", "is required: only clients may do without"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::silo_info::common_transport::Transports;
    use crate::tls::Tls;

    #[test]
    fn listening_beyond_loopback_requires_explicit_settings() {
        let mut config = SiloConfig::new("a".parse().unwrap());
        config.membership = Some("memory://x".parse().unwrap());
        assert!(config.validate().is_ok());
        config.listen = "0.0.0.0:0".parse().unwrap();
        assert!(config.validate().unwrap_err().message().contains("advertise"));
        config.advertise = Some("10.0.0.1:1".parse().unwrap());
        assert!(config.validate().unwrap_err().message().contains("allow_plaintext"));
        config.set_allow_plaintext(true);
        assert!(config.validate().is_ok());
    }

    #[test]
    fn placement_is_only_accepted_for_valid_actor_types() {
        let mut config = SiloConfig::new("a".parse().unwrap());
        config.membership = Some("memory://x".parse().unwrap());
        config.placement.insert("tab\t".to_owned(), Placement::Random);
        let error = config.validate().unwrap_err();
        assert!(error.message().starts_with("placement: actor_type=\"tab\\t\": must not contain"), "{error}");
    }

    #[test]
    fn http3_needs_tls_and_a_udp_port_of_its_own() {
        let mut config = SiloConfig::new("a".parse().unwrap());
        config.membership = Some("gossip://127.0.0.1:7946".parse().unwrap());
        config.listen = "127.0.0.1:7946".parse().unwrap();
        assert!(config.validate().is_ok());
        config.transport.transport = Transports::BOTH;
        let error = config.validate().unwrap_err();
        assert!(error.message().starts_with("transport=\"http2+http3\": needs tls"), "{error}");
        config.transport.tls = Some(Tls::new("ca.pem").certificate("a.pem", "a.key"));
        let error = config.validate().unwrap_err();
        assert!(error.message().contains("HTTP/3 listens on UDP port 7946 too"), "{error}");
        config.listen = "127.0.0.1:7947".parse().unwrap();
        assert!(config.validate().is_ok());
    }
}
