//! Links to gRPC servers that do not know Quark.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use quark_core::{Envelope, ErrorKind, SiloInfo};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::links::hosts::Host;
use crate::links::until;

const PREFACE: usize = 24;
const DATA: u8 = 0;
const SETTINGS: u8 = 4;
const PING: u8 = 6;

/// Speaks just enough HTTP/2 to receive a request. Records the kinds of received frames and answers none.
async fn silent_server(mut socket: TcpStream, frames: Arc<Mutex<Vec<u8>>>) -> std::io::Result<()> {
    socket.write_all(&[0, 0, 0, SETTINGS, 0, 0, 0, 0, 0]).await?;
    socket.read_exact(&mut [0; PREFACE]).await?;
    loop {
        let mut header = [0; 9];
        socket.read_exact(&mut header).await?;
        let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
        socket.read_exact(&mut vec![0; length as usize]).await?;
        frames.lock().unwrap().push(header[3]);
    }
}

#[tokio::test]
async fn a_server_that_has_not_announced_itself_is_not_pinged_and_may_take_until_the_deadline() {
    let host = Host::with("a", |config| {
        config.probe_interval = Duration::from_millis(10);
        config.probe_timeout = Duration::from_millis(10);
    })
    .await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut info =
        SiloInfo::new("plain".parse().unwrap(), listener.local_addr().unwrap().to_string().parse().unwrap());
    info.protocol_version = None;
    let frames = Arc::<Mutex<Vec<u8>>>::default();
    let (asked, noted) = (frames.clone(), frames.clone());
    let serving = tokio::spawn(async move { silent_server(listener.accept().await.unwrap().0, noted).await });
    host.transport.connect(&info).await.unwrap();
    let request = Envelope::request("T", "1", "", "x");
    let error = host.send("plain", request, Duration::from_secs(2)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
    until("the request came", || asked.lock().unwrap().contains(&DATA)).await;
    assert!(!frames.lock().unwrap().contains(&PING));
    assert!(!serving.is_finished(), "the connection stays");
}
