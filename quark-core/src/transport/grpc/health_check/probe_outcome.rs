//! Probes a silo through its health service, and classifies the outcome as answered, refused or silent.

use std::io;
use std::time::Duration;

use http::uri::PathAndQuery;
use tonic::Request;
use tonic::body::Body;
use tonic::client::GrpcService;

use super::{CHECK, HealthCheckRequest, HealthCheckResponse, HealthCodec};
use crate::silo_info::SiloInfo;
use crate::silo_info::probe_result::Probe;
use crate::tls::HandshakeError;
use crate::transport::grpc::client::{BoxError, start_http2};
use crate::transport::grpc::headers_and_status::read_hello;
use crate::transport::grpc::tcp_socket::ConnectError;
use crate::transport::grpc::{GrpcSettings, tcp_socket};

/// Probes a silo: connects to its endpoint, calls `Check` and compares the hello.
pub(in crate::transport::grpc) async fn probe(
    settings: GrpcSettings,
    silo: SiloInfo,
    cluster: String,
    limit: Duration,
) -> Probe {
    let probe = probe_without_limit(&settings, &silo, &cluster);
    tokio::time::timeout(limit, probe).await.unwrap_or(Probe::Silent)
}

async fn probe_without_limit(settings: &GrpcSettings, silo: &SiloInfo, cluster: &str) -> Probe {
    let to = &silo.endpoint;
    let socket = match tcp_socket::open(settings, to, &silo.silo_id).await {
        Ok(socket) => socket,
        Err(error) => return probe_result(&error),
    };
    let Ok(grpc) = start_http2(settings, to, socket).await else { return Probe::Silent };
    check_health(grpc, silo, cluster).await
}

/// The probe result for a failed connection.
pub(in crate::transport::grpc) fn probe_result(error: &ConnectError) -> Probe {
    match error {
        ConnectError::Io(error) if error.kind() == io::ErrorKind::ConnectionRefused => Probe::Refused,
        ConnectError::Handshake(HandshakeError::WrongPeer(_)) => Probe::Refused,
        // An expired certificate does not mean that the silo is gone. Treating it as a failed probe could evict every
        // silo at once.
        ConnectError::Handshake(HandshakeError::Expired(_)) => Probe::Answered,
        ConnectError::Io(_) | ConnectError::Handshake(_) => Probe::Silent,
    }
}

/// Calls `Check` on a connection and evaluates the hello in the response.
pub(in crate::transport::grpc) async fn check_health<T>(
    mut grpc: tonic::client::Grpc<T>,
    silo: &SiloInfo,
    cluster: &str,
) -> Probe
where
    T: GrpcService<Body>,
    T::ResponseBody: http_body::Body<Error: Into<BoxError>> + Send + 'static,
{
    let response = async {
        grpc.ready().await.ok()?;
        let request = Request::new(HealthCheckRequest::default());
        let path = PathAndQuery::from_static(CHECK);
        grpc.unary::<_, HealthCheckResponse, _>(request, path, HealthCodec::new()).await.ok()
    };
    // Any reaction, even a closed connection, comes from a live process. Plain gRPC servers may lack the
    // health service, and silos of early versions send no hello.
    let hello = response.await.and_then(|response| read_hello(response.metadata()).ok().flatten());
    match hello {
        Some(hello) if hello.cluster != cluster => Probe::Refused,
        Some(hello) => Probe::answered_by(silo, &hello.silo_id, hello.incarnation),
        None => Probe::Answered,
    }
}
