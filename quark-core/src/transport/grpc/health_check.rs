//! The standard gRPC health service (`grpc.health.v1.Health`), for load balancers and orchestrators. Reports
//! NOT_SERVING while the silo is leaving or isolated. The messages are written by hand instead of generated,
//! because each has at most one field.
//!
//! The response to `Check` carries the silo's hello in its metadata. Silos probe each other with `Check`.

mod probe_outcome;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::marker::PhantomData;

use bytes::{Buf as _, BufMut as _};
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use prost::Message;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::{ServerStreamingService, UnaryService};
use tonic::{Request, Response, Status};

pub(super) use self::probe_outcome::{check_health, probe, probe_result};
use super::headers_and_status::write_hello;
use crate::transport::carrier::{Accept, Hello};

const CHECK: &str = "/grpc.health.v1.Health/Check";
const WATCH: &str = "/grpc.health.v1.Health/Watch";
const LIST: &str = "/grpc.health.v1.Health/List";
/// The names a client may ask for: the whole server and its one service.
const SERVICES: [&str; 2] = ["", "quark.QuarkTransport"];

/// Returns `true` if the path belongs to this service.
pub(super) fn is_health(path: &str) -> bool {
    [CHECK, WATCH, LIST].contains(&path)
}

/// Answers a request whose path passes [`is_health`].
pub(super) fn answer(
    accept: &dyn Accept,
    request: http::Request<Body>,
) -> BoxFuture<'static, Result<http::Response<Body>, Infallible>> {
    let health = HealthService { serving: accept.serving(), hello: accept.hello() };
    async move {
        Ok(match request.uri().path() {
            CHECK => tonic::server::Grpc::new(HealthCodec::new()).unary(health, request).await,
            LIST => {
                tonic::server::Grpc::new(HealthCodec::new()).unary(HealthListService(health), request).await
            }
            _ => tonic::server::Grpc::new(HealthCodec::new()).server_streaming(health, request).await,
        })
    }
    .boxed()
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct HealthCheckRequest {
    #[prost(string, tag = "1")]
    service: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct HealthCheckResponse {
    /// 1 SERVING, 2 NOT_SERVING, 3 SERVICE_UNKNOWN.
    #[prost(int32, tag = "1")]
    status: i32,
}

#[derive(Clone, PartialEq, prost::Message)]
struct HealthListRequest {}

#[derive(Clone, PartialEq, prost::Message)]
struct HealthListResponse {
    #[prost(btree_map = "string, message", tag = "1")]
    statuses: BTreeMap<String, HealthCheckResponse>,
}

impl HealthCheckResponse {
    const UNKNOWN: Self = Self { status: 3 };

    fn new(is_serving: bool) -> Self {
        Self { status: if is_serving { 1 } else { 2 } }
    }
}

pub(super) struct HealthService {
    serving: watch::Receiver<bool>,
    hello: Hello,
}

impl HealthService {
    fn now(&self) -> HealthCheckResponse {
        HealthCheckResponse::new(*self.serving.borrow())
    }

    pub(super) fn check(request: &Request<HealthCheckRequest>) -> Result<(), Status> {
        let service = request.get_ref().service.as_str();
        if SERVICES.contains(&service) {
            return Ok(());
        }
        Err(Status::not_found(format!("there is no such service here, only {:?}", SERVICES[1])))
    }
}

impl UnaryService<HealthCheckRequest> for HealthService {
    type Response = HealthCheckResponse;
    type Future = Ready<Result<Response<HealthCheckResponse>, Status>>;

    fn call(&mut self, request: Request<HealthCheckRequest>) -> Self::Future {
        ready(Self::check(&request).map(|()| {
            let mut response = Response::new(self.now());
            write_hello(&self.hello, response.metadata_mut());
            response
        }))
    }
}

impl ServerStreamingService<HealthCheckRequest> for HealthService {
    type Response = HealthCheckResponse;
    type ResponseStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;
    type Future = Ready<Result<Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: Request<HealthCheckRequest>) -> Self::Future {
        if Self::check(&request).is_err() {
            // The protocol keeps this stream open, because a server may add the service later. Quark never does.
            let unknown = stream::iter([Ok(HealthCheckResponse::UNKNOWN)]).chain(stream::pending());
            return ready(Ok(Response::new(unknown.boxed())));
        }
        let mut serving = self.serving.clone();
        serving.mark_changed();
        let changes = stream::unfold(serving, |mut serving| async move {
            serving.changed().await.ok()?;
            let is_serving = *serving.borrow_and_update();
            Some((Ok(HealthCheckResponse::new(is_serving)), serving))
        });
        ready(Ok(Response::new(changes.boxed())))
    }
}

/// Answers `List` with the status of all services.
struct HealthListService(HealthService);

impl UnaryService<HealthListRequest> for HealthListService {
    type Response = HealthListResponse;
    type Future = Ready<Result<Response<HealthListResponse>, Status>>;

    fn call(&mut self, _request: Request<HealthListRequest>) -> Self::Future {
        let statuses = SERVICES.map(|service| (service.to_owned(), self.0.now())).into();
        ready(Ok(Response::new(HealthListResponse { statuses })))
    }
}

/// Encodes messages of type `E` and decodes messages of type `D`.
struct HealthCodec<E, D>(PhantomData<fn(E) -> D>);

impl<E, D> HealthCodec<E, D> {
    fn new() -> Self {
        Self(PhantomData)
    }
}

impl<E: Message + 'static, D: Message + Default + 'static> Codec for HealthCodec<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::new()
    }

    fn decoder(&mut self) -> Self {
        Self::new()
    }
}

impl<E: Message, D> Encoder for HealthCodec<E, D> {
    type Item = E;
    type Error = Status;

    fn encode(&mut self, message: E, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message.encode_to_vec().as_slice());
        Ok(())
    }
}

impl<E, D: Message + Default> Decoder for HealthCodec<E, D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        let bytes = buffer.copy_to_bytes(buffer.remaining());
        D::decode(bytes)
            .map(Some)
            .map_err(|error| Status::invalid_argument(format!("not of the health service: {error}")))
    }
}
