//! Asks a server to cancel the statement of a connection. That takes a new connection, which is encrypted if the first one is.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};
use tokio_postgres::CancelToken;

use super::login::{Socket, request_to_cancel};
use super::{address_of, has_tls};
use crate::membership::postgres::connection::Canceller;
use crate::membership::url::postgres::Server;
use crate::process::sigpipe::NoSigpipe;
use crate::tls::PostgresTls;

pub(super) fn canceller(server: &Server, tls: Option<PostgresTls>) -> Canceller {
    let server = server.clone();
    Box::new(move |token| {
        let (server, tls) = (server.clone(), tls.clone());
        // It fails only where the server is away, which the statement has reported.
        Box::pin(async move { drop(cancel(&server, tls, token).await) })
    })
}

async fn cancel(server: &Server, tls: Option<PostgresTls>, token: CancelToken) -> io::Result<()> {
    if server.is_socket() {
        return send(UnixStream::connect(server.to_string()).await?, token).await;
    }
    let mut socket = NoSigpipe(TcpStream::connect(address_of(server)).await?);
    let Some(tls) = tls else { return send(socket, token).await };
    if tls.is_direct() || has_tls(&mut socket).await.unwrap_or(false) {
        send(tls.connect(socket).await?.0, token).await?;
    }
    Ok(())
}

/// Waits until the other side closes, because a pooler drops the request of a client that has closed first.
async fn send(mut socket: impl Socket, token: CancelToken) -> io::Result<()> {
    socket.write_all(&request_to_cancel(token).await?).await?;
    socket.flush().await?;
    socket.read(&mut [0]).await.map(drop)
}
