//! The HTTP server for probes, metrics and the status page. Read-only, and off unless a program sets its address.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

use super::{AddressCheck, ClusterWatch};
use crate::caller::Caller;
use crate::metrics;
use crate::process::sigpipe::NoSigpipe;
use crate::routing::exported_metrics::collect_metrics;
use crate::routing::router::Router;
use crate::types::endpoint::Endpoint;
use crate::types::error::{Error, ErrorKind, Result};
use crate::types::health::Health;

/// Connection limit. A new connection evicts the oldest, so that stalled clients cannot block probes.
const MAX_CONNECTIONS: usize = 64;
/// Timeout for reading the next request's headers, after which the connection is closed.
const HEADER_READ_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause after a failure to accept a connection.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

const PAGE: &str = include_str!("page.html");
/// Content Security Policy: the page loads nothing from other origins.
const PAGE_CSP: &str = "default-src 'none'; connect-src 'self'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; \
    form-action 'none'; frame-ancestors 'none'";
const NOT_FOUND_BODY: &str = "Quark serves /livez, /readyz, /metrics, /status and /\n";

static TOKEN: OnceLock<String> = OnceLock::new();

/// Has the servers of this process show their status and their page only to requests with this `X-Quark-Token`. Not a stable
/// interface.
pub fn require_http_token(token: String) {
    let _ = TOKEN.set(token);
}

/// A listening HTTP server.
pub(crate) struct HttpServer {
    listener: TcpListener,
    endpoint: Endpoint,
}

impl HttpServer {
    /// # Errors
    /// `ADDRESS_IN_USE`; `INVALID_ARGUMENT` naming `http` if this machine does not have the address.
    pub(crate) async fn bind(at: &Endpoint) -> Result<Self> {
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::AddrInUse => {
                Error::new(ErrorKind::AddressInUse, format!("http={at}: the address is taken"))
            }
            _ => Error::invalid("http", at, &error.to_string()),
        };
        let listener = TcpListener::bind((at.host(), at.port())).await.map_err(failed)?;
        let endpoint = at.with_port(listener.local_addr().map_err(failed)?.port());
        Ok(Self { listener, endpoint })
    }

    /// Returns the address with its actual port.
    pub(crate) fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Serves until dropped, or until the silo is gone.
    pub(crate) async fn run(self, router: Weak<Router>) {
        let Some(watch) = router.upgrade().map(|router| Arc::new(ClusterWatch::new(&Caller(router)))) else {
            return;
        };
        let (mut connections, mut open) = (JoinSet::new(), VecDeque::<AbortHandle>::new());
        loop {
            let Ok((socket, from)) = self.listener.accept().await else {
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            };
            while connections.try_join_next().is_some() {}
            open.retain(|connection| !connection.is_finished());
            if open.len() == MAX_CONNECTIONS
                && let Some(oldest) = open.pop_front()
            {
                oldest.abort();
            }
            open.push_back(connections.spawn(serve(socket, from, router.clone(), watch.clone())));
        }
    }
}

async fn serve(socket: TcpStream, from: SocketAddr, router: Weak<Router>, watch: Arc<ClusterWatch>) {
    let answer = service_fn(move |request: Request<Incoming>| {
        let (router, watch) = (router.clone(), watch.clone());
        async move {
            let answer = match router.upgrade() {
                Some(router) => answer(&router, &watch, from.ip(), &request).await,
                None => text(StatusCode::SERVICE_UNAVAILABLE, "stopped\n"),
            };
            Ok::<_, Infallible>(answer)
        }
    });
    let mut server = http1::Builder::new();
    server.timer(TokioTimer::new()).header_read_timeout(HEADER_READ_TIMEOUT).max_buf_size(16 * 1024);
    // Connection errors are caused by the client, and ignored.
    let _ = server.serve_connection(TokioIo::new(NoSigpipe(socket)), answer).await;
}

type HttpResponse = Response<Full<Bytes>>;

async fn answer(
    router: &Arc<Router>,
    watch: &ClusterWatch,
    from: IpAddr,
    request: &Request<Incoming>,
) -> HttpResponse {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        return response(StatusCode::METHOD_NOT_ALLOWED, "text/plain; charset=utf-8", "only GET is served\n");
    }
    match request.uri().path() {
        "/livez" => text(StatusCode::OK, "alive\n"),
        "/readyz" => match not_ready_reason(router) {
            None => text(StatusCode::OK, "ready\n"),
            Some(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
        },
        "/metrics" => {
            let metrics = metrics::to_text(&collect_metrics(router));
            response(StatusCode::OK, metrics::CONTENT_TYPE, metrics)
        }
        "/status" | "/" if lacks_token(request) => text(StatusCode::UNAUTHORIZED, "this needs a token\n"),
        path @ ("/status" | "/") => match denial_reason(router, from, request) {
            Some(reason) => text(StatusCode::FORBIDDEN, reason),
            None if path == "/" => response(StatusCode::OK, "text/html; charset=utf-8", PAGE),
            None => report(watch, request.uri().query(), is_on_this_machine(from, request)).await,
        },
        _ => text(StatusCode::NOT_FOUND, NOT_FOUND_BODY),
    }
}

/// Describes the cluster or, with `actor=TYPE/ID`, an actor.
async fn report(watch: &ClusterWatch, query: Option<&str>, with_values: bool) -> HttpResponse {
    let key = query.and_then(|query| query.strip_prefix("actor="));
    let report = match key.map(|key| percent_decode_str(key).decode_utf8_lossy()) {
        None => watch.cluster_json(with_values).await,
        Some(key) => match key.split_once('/') {
            Some((actor_type, actor_id)) => watch.actor_json(actor_type, actor_id, with_values).await,
            None => Err(Error::invalid("actor", key, "must be TYPE/ID, as in Cart/ann")),
        },
    };
    match report {
        Ok(report) => response(StatusCode::OK, "application/json", report),
        Err(error) if error.kind() == ErrorKind::InvalidArgument => {
            text(StatusCode::BAD_REQUEST, format!("{}\n", error.message()))
        }
        Err(error) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n")),
    }
}

/// Returns the reason why the readiness probe fails, if any. A silo waiting for `min_silos` counts as ready, because
/// Kubernetes may start the next silo only after this one is ready.
pub(crate) fn not_ready_reason(router: &Router) -> Option<String> {
    let view = router.view();
    let own = view.silo(router.engine().local().as_str());
    match router.membership().health() {
        _ if router.is_leaving() => Some("leaving".to_owned()),
        health @ Health::Isolated { .. } => Some(health.to_string()),
        Health::Degraded { part, reason, .. } if part == "advertise" => Some(format!("{part}: {reason}")),
        _ if AddressCheck::is_in_doubt(router) => Some("joining".to_owned()),
        _ if own.is_none() && !router.engine().local().is_client() => Some("joining".to_owned()),
        _ => None,
    }
}

/// Compares all bytes, so that its time does not tell how many are right.
fn lacks_token(request: &Request<Incoming>) -> bool {
    let given = request.headers().get("x-quark-token").map_or(&[][..], |given| given.as_bytes());
    TOKEN.get().is_some_and(|token| {
        let difference = token.bytes().zip(given).fold(0, |all, (one, other)| all | (one ^ other));
        given.len() != token.len() || difference != 0
    })
}

/// Returns true if the caller is on this machine, and is no proxy that says so.
fn is_on_this_machine(from: IpAddr, request: &Request<Incoming>) -> bool {
    let is_passed_on = |name: &&str| request.headers().contains_key(*name);
    from.to_canonical().is_loopback()
        && !["forwarded", "x-forwarded-for", "x-real-ip", "via"].iter().any(is_passed_on)
}

/// Returns the reason for denying access to the status, if any. Denies remote clients if the cluster uses TLS, and
/// third-party web pages in a local browser.
fn denial_reason(router: &Router, from: IpAddr, request: &Request<Incoming>) -> Option<&'static str> {
    let is_local = from.to_canonical().is_loopback();
    if !is_local {
        let has_tls = router.engine().config().tls.is_some();
        return has_tls
            .then_some("the cluster uses TLS: only callers on this machine may look; see `quark web`\n");
    }
    let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    // Prevents DNS rebinding: a page whose host name resolves to this machine could otherwise read the response.
    let name =
        host.rsplit_once(':').map_or(host, |(name, port)| if port.ends_with(']') { host } else { name });
    let is_own = name == "localhost" || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    (!is_own).then_some("use localhost or an IP address\n")
}

fn text(status: StatusCode, body: impl Into<Bytes>) -> HttpResponse {
    response(status, "text/plain; charset=utf-8", body)
}

fn response(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> HttpResponse {
    Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, content_type)
        .header(header::CACHE_CONTROL, "no-store")
        .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
        .header(header::CONTENT_SECURITY_POLICY, PAGE_CSP)
        .body(Full::new(body.into()))
        .expect("the headers are constants")
}
