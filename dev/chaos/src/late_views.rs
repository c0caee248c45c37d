//! A Redis proxy that delays pub/sub messages, so that a process has a stale view.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::Result;

/// Starts the proxy and returns its URL. Must be called within a `LocalSet`.
pub(crate) async fn delay_messages(redis: &str, by: Duration) -> Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let own = listener.local_addr()?.to_string();
    let server = address(redis).ok_or("only redis://HOST:PORT can be delayed")?.to_owned();
    let url = redis.replacen(&server, &own, 1);
    tokio::task::spawn_local(async move {
        while let Ok((client, _)) = listener.accept().await {
            let server = TcpStream::connect(&server).await;
            if let Ok(server) = server {
                pass_on(client, server, by);
            }
        }
    });
    Ok(url)
}

/// Returns the `HOST:PORT` in a URL.
fn address(url: &str) -> Option<&str> {
    let rest = url.strip_prefix("redis://")?;
    let authority = rest.split(['/', '?']).next()?;
    authority.rsplit('@').next().filter(|address| address.contains(':'))
}

fn pass_on(client: TcpStream, server: TcpStream, by: Duration) {
    let (from_client, to_client) = client.into_split();
    let (from_server, to_server) = server.into_split();
    let has_subscribed = Arc::new(AtomicBool::new(false));
    tokio::task::spawn_local(pass_commands(from_client, to_server, has_subscribed.clone()));
    let (sender, answers) = mpsc::unbounded_channel();
    tokio::task::spawn_local(read_answers(from_server, sender, has_subscribed, by));
    tokio::task::spawn_local(write_answers(answers, to_client));
}

async fn pass_commands(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, has_subscribed: Arc<AtomicBool>) {
    let mut buffer = vec![0; 16 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        let commands = &buffer[..length];
        if commands.windows(9).any(|word| word.eq_ignore_ascii_case(b"SUBSCRIBE")) {
            has_subscribed.store(true, Ordering::Release);
        }
        if to.write_all(commands).await.is_err() {
            return;
        }
    }
}

type Answer = (Instant, Vec<u8>);

async fn read_answers(
    mut from: OwnedReadHalf,
    to: mpsc::UnboundedSender<Answer>,
    has_subscribed: Arc<AtomicBool>,
    by: Duration,
) {
    let mut buffer = vec![0; 16 << 10];
    while let Ok(length @ 1..) = from.read(&mut buffer).await {
        let delay = if has_subscribed.load(Ordering::Acquire) { by } else { Duration::ZERO };
        if to.send((Instant::now() + delay, buffer[..length].to_vec())).is_err() {
            return;
        }
    }
}

async fn write_answers(mut answers: mpsc::UnboundedReceiver<Answer>, mut to: OwnedWriteHalf) {
    while let Some((at, answer)) = answers.recv().await {
        sleep_until(at).await;
        if to.write_all(&answer).await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_is_found_in_a_url() {
        assert_eq!(address("redis://127.0.0.1:6379"), Some("127.0.0.1:6379"));
        assert_eq!(address("redis://user:secret@host:1/0?x=y"), Some("host:1"));
        assert_eq!(address("redis://host"), None);
    }
}
