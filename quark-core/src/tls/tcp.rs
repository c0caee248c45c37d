//! TLS handshakes over TCP.

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::loaded_certificates::{Credentials, SERVER_NAME, refused};
use super::{HandshakeError, Proof};
use crate::types::names::SiloId;

/// Limits, in time and bytes, for reading from a refused peer.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES: u64 = 64 * 1024;

impl Credentials {
    /// Performs the client side of the handshake. Fails unless the peer is silo `expected`.
    pub(crate) async fn connect<S>(
        self: &Arc<Self>,
        socket: S,
        expected: &SiloId,
    ) -> Result<TlsStream<S>, HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let config = self.current().await.client.http2.clone();
        let name = ServerName::try_from(SERVER_NAME).expect("a host name");
        let stream = TlsConnector::from(config).connect(name, socket).await.map_err(HandshakeError::of)?;
        let stream = TlsStream::from(stream);
        self.check_peer(stream.get_ref().1.peer_certificates(), expected)?;
        Ok(stream)
    }

    /// Performs the server side of the handshake and returns the peer's authenticated identity.
    pub(crate) async fn accept<S>(
        self: &Arc<Self>,
        socket: S,
    ) -> Result<(TlsStream<S>, Proof), HandshakeError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let current = self.current().await;
        let Some(server) = &current.server else {
            return Err(HandshakeError::Untrusted(refused("there is no certificate to present")));
        };
        let config = server.http2.clone();
        let stream = match TlsAcceptor::from(config).accept(socket).into_fallible().await {
            Ok(stream) => TlsStream::from(stream),
            Err((error, socket)) => {
                linger(socket).await;
                return Err(HandshakeError::of(error));
            }
        };
        let proof = self.proof(stream.get_ref().1.peer_certificates()).map_err(HandshakeError::Untrusted)?;
        Ok((stream, proof))
    }
}

/// Keeps reading for a while after refusing a handshake. Closing a socket with unread data would reset the connection,
/// and the peer could lose the alert that states the reason.
async fn linger<S: AsyncRead + AsyncWrite + Unpin>(mut socket: S) {
    let read_all = async {
        socket.shutdown().await?;
        tokio::io::copy(&mut socket.take(LINGER_BYTES), &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(LINGER, read_all).await;
}
