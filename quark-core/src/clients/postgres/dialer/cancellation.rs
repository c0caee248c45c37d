//! Asks a server to cancel the statement of a connection. That takes a new connection, which is encrypted if the first one is.
//!
//! A pooler is never asked: PgBouncer 1.18 crashes if the asker goes away while the server is slow to take the request.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::CancelToken;

use super::login::{Socket, request_to_cancel};
use super::{address_of, has_tls};
use crate::clients::postgres::connection::Canceller;
use crate::clients::postgres::tls::PostgresTls;
use crate::clients::url::postgres::Server;
use crate::process::sigpipe::NoSigpipe;

pub(super) fn canceller(server: &Server, tls: Option<PostgresTls>) -> Canceller {
    let server = server.clone();
    Box::new(move |token, process| {
        let (server, tls) = (server.clone(), tls.clone());
        // It fails only where the server is away, which the statement has reported.
        Box::pin(async move { drop(cancel(&server, tls, token, process).await) })
    })
}

/// Returns true if a connection leads straight to the server process with this id. A pooler makes up another.
pub(in crate::clients::postgres) async fn leads_to(token: CancelToken, process: i32) -> bool {
    request_to_cancel(token).await.is_ok_and(|request| request.get(8..12) == Some(&process.to_be_bytes()))
}

async fn cancel(
    server: &Server,
    tls: Option<PostgresTls>,
    token: CancelToken,
    process: i32,
) -> io::Result<()> {
    if !leads_to(token.clone(), process).await {
        return Ok(());
    }
    let request = request_to_cancel(token).await?;
    if server.is_socket() {
        return send(UnixStream::connect(server.to_string()).await?, &request).await;
    }
    let mut socket = NoSigpipe(TcpStream::connect(address_of(server)).await?);
    let Some(tls) = tls else { return send(socket, &request).await };
    if tls.is_direct() || has_tls(&mut socket).await.unwrap_or(false) {
        send(tls.connect(socket).await?.0, &request).await?;
    }
    Ok(())
}

/// Waits until the server closes, which shows that it has read the request.
async fn send(mut socket: impl Socket, request: &[u8]) -> io::Result<()> {
    socket.write_all(request).await?;
    socket.flush().await?;
    socket.read(&mut [0]).await.map(drop)
}
