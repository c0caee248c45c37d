//! Chooses the gossip address to listen on and the address to advertise to other silos.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use tokio::net::{UdpSocket, lookup_host};

use super::GossipMembership;
use super::udp_socket::BoundTransport;
use crate::membership::Role;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};

/// The label with a silo's gossip address, `host:port`.
pub(super) const GOSSIP_LABEL: &str = "quark.gossip";

impl GossipMembership {
    /// Binds the address of the URL. Identical processes may all use the same address, and also name it as a seed: the
    /// first one binds it, the others use a free port and contact the first. After such a fallback the `ADDRESS_IN_USE`
    /// error is returned too, to be reported if no seed answers.
    pub(super) async fn bind_with_fallback(&self) -> Result<(Arc<BoundTransport>, Option<Error>)> {
        match self.bind(&self.bind).await {
            Err(address_in_use)
                if address_in_use.kind() == ErrorKind::AddressInUse && self.seeds.contains(&self.bind) =>
            {
                Ok((Arc::new(self.bind(&self.bind.with_port(0)).await?), Some(address_in_use)))
            }
            bound => Ok((Arc::new(bound?), None)),
        }
    }

    async fn bind(&self, to: &Endpoint) -> Result<BoundTransport> {
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::AddrInUse => {
                Error::new(ErrorKind::AddressInUse, format!("gossip address {to} is taken"))
            }
            _ => self.unavailable(&format!("cannot listen: {error}")),
        };
        let addresses = lookup_host((to.host(), to.port())).await.map_err(failed)?;
        BoundTransport::bind(addresses.collect()).await.map_err(failed)
    }
}

/// The gossip address that is published to other silos. If the socket is bound to a wildcard address, this is the
/// address in the silo's endpoint, or else the local address of the route to the seeds.
pub(super) async fn advertised_address(bound: SocketAddr, role: &Role, seeds: &[SocketAddr]) -> SocketAddr {
    if !bound.ip().is_unspecified() {
        return bound;
    }
    let of_endpoint = match role {
        Role::Member(info) => info.endpoint.host().parse::<IpAddr>().ok().filter(|ip| !ip.is_unspecified()),
        Role::Observer(_) => None,
    };
    let ip = match of_endpoint {
        Some(ip) => ip,
        None => local_address_towards(seeds).await.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST)),
    };
    SocketAddr::new(ip, bound.port())
}

/// The local address of the route to the first seed. Nothing is sent.
async fn local_address_towards(seeds: &[SocketAddr]) -> Option<IpAddr> {
    let seed = seeds.first()?;
    let any: IpAddr =
        if seed.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { std::net::Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await.ok()?;
    socket.connect(seed).await.ok()?;
    Some(socket.local_addr().ok()?.ip())
}
