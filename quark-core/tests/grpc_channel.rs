//! An HTTP/2 client for tests that speak gRPC to a silo by themselves.

use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;
use tonic::client::Grpc;

#[derive(Clone)]
pub(crate) struct Channel(SendRequest<Body>);

/// Starts HTTP/2 on a connection.
pub(crate) async fn grpc_over(socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Grpc<Channel> {
    let (requests, connection) = handshake(TokioExecutor::new(), TokioIo::new(socket)).await.unwrap();
    tokio::spawn(connection);
    Grpc::with_origin(Channel(requests), http::Uri::from_static("http://peer"))
}

impl tower_service::Service<http::Request<Body>> for Channel {
    type Response = http::Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Self::Response>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}
