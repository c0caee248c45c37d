//! Row 5 of dev/FAULTS.md: a caller that sends requests as fast as it can and does not read the responses. It needs
//! a process of its own, because it measures the memory of the process.
//!
//! `QUARK_STALL_SECONDS` is the time during which nothing is read, 5 by default.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::{Buf as _, BufMut as _};
use quark_core::{Client, Envelope, ErrorKind, Request, Silo};
use quark_testbed::InTime as _;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use crate::grpc_channel::grpc_over;

const LIMIT: Duration = Duration::from_secs(60);
/// Allowance for memory other than queued responses: windows and buffers of both ends, which share this process.
const MARGIN: usize = 48 << 20;
const ANSWERS: usize = 8 << 20;

/// The codec of a plain gRPC client.
#[derive(Clone, Copy, Default)]
struct Raw;

impl Codec for Raw {
    type Encode = Envelope;
    type Decode = Envelope;
    type Encoder = Self;
    type Decoder = Self;
    fn encoder(&mut self) -> Self {
        Self
    }
    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Envelope;
    type Error = Status;
    fn encode(&mut self, envelope: Envelope, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(envelope.encode());
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Envelope;
    type Error = Status;
    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Envelope>, Status> {
        let bytes = from.copy_to_bytes(from.remaining());
        Envelope::decode(bytes).map(Some).map_err(|error| Status::internal(error.message()))
    }
}

/// Returns the resident memory of this process, in bytes.
fn memory() -> usize {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    pages.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4096
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn row_5_a_caller_that_does_not_read_costs_bounded_memory_and_nobody_else_notices() {
    if !quark_testbed::is_alone() {
        return;
    }
    let stall = std::env::var("QUARK_STALL_SECONDS").map_or(5, |text| text.parse().expect("a number"));
    let url = "memory://slow-reader";
    let silo = Silo::builder("a")
        .membership(url.parse().unwrap())
        .handler(|request: Request| async move { Ok(request.payload().clone()) })
        .configure(|config| config.transport.answer_capacity = ANSWERS)
        .start()
        .await
        .unwrap();
    let client = Client::builder().membership(url.parse().unwrap()).start().await.unwrap();
    client.call(("T", "1"), "", "warm").timeout(LIMIT).await.unwrap();

    let socket = TcpStream::connect(silo.endpoint().to_string()).await.unwrap();
    socket.set_nodelay(true).unwrap();
    let mut grpc = grpc_over(socket).await;
    grpc.ready().await.unwrap();
    let (sender, mut receiver) = mpsc::channel::<Envelope>(64);
    let requests = futures_util::stream::poll_fn(move |cx| receiver.poll_recv(cx));
    let path = "/quark.QuarkTransport/ActorStream".parse().unwrap();
    let mut answers = grpc.streaming(tonic::Request::new(requests), path, Raw).await.unwrap().into_inner();
    let sent = Arc::new(AtomicUsize::new(0));
    let flood = {
        let sent = sent.clone();
        tokio::spawn(async move {
            for i in 0.. {
                let request = Envelope::request("T", "1", "", vec![7; 64]).with_message_id(i.to_string());
                if sender.send(request).await.is_err() {
                    return;
                }
                sent.fetch_add(1, Ordering::Relaxed);
            }
        })
    };
    let before = memory();
    let (mut most, mut calls, began) = (0, 0, Instant::now());
    while began.elapsed() < Duration::from_secs(stall) {
        // Another caller on a separate link.
        let reply = client.call(("T", "2"), "", "x").timeout(LIMIT).await;
        assert_eq!(reply.expect("other callers are not affected"), "x");
        calls += 1;
        most = most.max(memory().saturating_sub(before));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let asked = sent.load(Ordering::Relaxed);
    println!(
        "{asked} requests without reading for {stall} s: {} MiB at most; {calls} other calls",
        most >> 20
    );
    assert!(asked > 1000, "only {asked}");
    assert!(most < ANSWERS + MARGIN, "{most} bytes");

    // The link must have survived: now the caller reads, and every request sent gets a response.
    flood.abort();
    let _ = flood.await;
    let (mut replies, mut refusals) = (0, 0);
    let reading = async {
        while replies + refusals < sent.load(Ordering::Relaxed) {
            match answers.message().await.expect("the link survives").expect("more to come").into_result() {
                Ok(reply) => {
                    assert_eq!(reply.len(), 64);
                    replies += 1;
                }
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Overloaded, "{error}");
                    refusals += 1;
                }
            }
        }
    };
    tokio::time::timeout(LIMIT, reading).await.in_time("all requests are answered");
    println!("{replies} replies, {refusals} refusals");
    silo.stop(LIMIT).await.unwrap();
}
