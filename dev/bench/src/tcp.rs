//! The baseline below gRPC: length-prefixed protobuf on one TCP connection and one thread, with and without a future
//! per request.

use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use prost::Message as _;
use tokio::io::Interest;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::load::Load;
use crate::message::Echo;
use crate::meter::Meter;
use crate::until_dismissed;
use crate::waiting::Waiting;

/// The read size, which also determines the write size. With larger reads, the two sides take turns instead of
/// working in parallel.
const CHUNK: usize = 16 * 1024;

/// Frames to be written, and a signal for the writer.
#[derive(Default)]
struct Outgoing {
    bytes: Mutex<BytesMut>,
    more: Notify,
}

impl Outgoing {
    fn push(&self, echo: &Echo) {
        let mut bytes = self.bytes.lock().expect("no panic while locked");
        bytes.put_u32_le(u32::try_from(echo.encoded_len()).expect("a frame below 4 GiB"));
        echo.encode(&mut *bytes).expect("a buffer that grows");
    }

    /// Writes as much as the socket accepts. Returns `true` if bytes remain to be written.
    fn flush(&self, stream: &TcpStream) -> bool {
        let mut bytes = self.bytes.lock().expect("no panic while locked");
        while !bytes.is_empty() {
            match stream.try_write(&bytes) {
                Ok(written) => bytes.advance(written),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return true,
                Err(_) => return false,
            }
        }
        false
    }
}

/// Moves frames in both directions until the peer closes. It never waits to write while there is something to
/// read, so that the two sides cannot block each other.
async fn pump(stream: TcpStream, outgoing: &Outgoing, mut arrived: impl FnMut(Echo)) {
    stream.set_nodelay(true).expect("a socket");
    let mut incoming = BytesMut::new();
    loop {
        let left = outgoing.flush(&stream);
        let interest = if left { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        tokio::select! {
            biased;
            ready = stream.ready(interest) => drop(ready.expect("a socket")),
            () = outgoing.more.notified() => continue,
        }
        let missing = frame_length(&incoming).map_or(0, |length| length.saturating_sub(incoming.len()));
        incoming.reserve(missing.max(CHUNK));
        match stream.try_read_buf(&mut incoming) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
            Err(_) => return,
        }
        while let Some(length) = frame_length(&incoming).filter(|length| *length <= incoming.len()) {
            let frame = incoming.split_to(length).freeze();
            arrived(Echo::decode(frame.slice(4..)).expect("a valid frame"));
        }
    }
}

/// The length of the next frame with its prefix, once the prefix has arrived.
fn frame_length(bytes: &[u8]) -> Option<usize> {
    let prefix = bytes.first_chunk()?;
    Some(u32::from_le_bytes(*prefix) as usize + 4)
}

pub(crate) async fn serve() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    println!("ready {}", listener.local_addr().expect("an address"));
    let accept = async {
        loop {
            let (stream, _) = listener.accept().await.expect("a connection");
            let outgoing = Outgoing::default();
            pump(stream, &outgoing, |echo| outgoing.push(&echo.answered())).await;
        }
    };
    tokio::select! {
        () = accept => {}
        () = until_dismissed() => {}
    }
}

/// Measures requests with a future for each.
pub(crate) async fn call_with_futures(load: Load) {
    let stream = TcpStream::connect(load.address()).await.expect("a connection");
    let (waiting, outgoing) = (Arc::new(Waiting::default()), Arc::new(Outgoing::default()));
    let (completing, flushing) = (waiting.clone(), outgoing.clone());
    tokio::spawn(async move {
        pump(stream, &flushing, |echo| completing.end(echo)).await;
        panic!("the connection ended");
    });
    let size = load.payload;
    let payload = Bytes::from(vec![7; size]);
    let call = move || {
        let (slot, answer) = waiting.begin();
        outgoing.push(&Echo::request(slot, payload.clone()));
        outgoing.more.notify_one();
        async move { assert_eq!(answer.await.expect("an answer").response_payload.len(), size) }
    };
    Meter::new(load).run(call).await;
}

/// Measures requests without futures: the loop that reads an answer also sends the next request.
pub(crate) async fn call(load: Load) {
    let stream = TcpStream::connect(load.address()).await.expect("a connection");
    let meter = Meter::new(load);
    let load = &meter.load;
    let payload = Bytes::from(vec![7; load.payload]);
    let outgoing = Outgoing::default();
    let mut began = vec![Instant::now(); load.depth];
    for slot in 0..load.depth {
        outgoing.push(&Echo::request(slot, payload.clone()));
    }
    let warm = Instant::now() + load.warm_up;
    let mut begun = None;
    let mut end = warm + Duration::from_secs(3600);
    let ended = Notify::new();
    let pumped = pump(stream, &outgoing, |echo| {
        let (slot, now) = (echo.slot(), Instant::now());
        assert_eq!(echo.response_payload.len(), load.payload);
        meter.record(now - began[slot]);
        if begun.is_none() && now >= warm {
            begun = Some(meter.begin());
            end = now + load.measured;
        }
        if now >= end
            && let Some(begun) = &begun
        {
            meter.report(begun);
            end += Duration::from_secs(3600);
            return ended.notify_one();
        }
        began[slot] = now;
        outgoing.push(&Echo::request(slot, payload.clone()));
    });
    tokio::select! {
        () = pumped => panic!("the connection ended"),
        () = ended.notified() => {}
    }
}
