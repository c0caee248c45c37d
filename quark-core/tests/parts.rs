//! Answers in parts: order, slow readers, cancellation, faults and errors.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use quark_core::{Client, Error, ErrorKind, LoopbackNetwork, PartStream, Request, Result, Silo, SiloBuilder};

/// Sends `count` parts, each its number padded with leading zeros to `size` bytes; then replies with the count.
#[derive(Clone, Default)]
struct Counter {
    sent: Arc<AtomicUsize>,
    /// Number of handlers whose callers stopped reading.
    cut_off: Arc<AtomicUsize>,
}

impl Counter {
    async fn handle(self, request: Request) -> Result<String> {
        let words: Vec<usize> = std::str::from_utf8(request.payload())
            .unwrap()
            .split(' ')
            .map(|word| word.parse().unwrap())
            .collect();
        let [count, size] = words[..] else { return Err("two numbers".into()) };
        if request.method_name() == "whole" {
            return Ok("whole".to_owned());
        }
        let parts = request.parts()?;
        for number in 0..count {
            let digits = number.to_string();
            let part = "0".repeat(size.saturating_sub(digits.len())) + &digits;
            if let Err(error) = parts.send(part).await {
                self.cut_off.fetch_add(1, Ordering::SeqCst);
                return Err(error);
            }
            self.sent.fetch_add(1, Ordering::SeqCst);
            if request.method_name() == "slowly" {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
        match request.method_name() {
            "break" => Err(Error::new(ErrorKind::HandlerFailed, "broken")),
            _ => Ok(count.to_string()),
        }
    }

    fn silo(&self, id: &str, cluster: &str) -> SiloBuilder {
        let this = self.clone();
        let silo = Silo::builder(id).membership(format!("memory://{cluster}").parse().unwrap());
        silo.handler(move |request| this.clone().handle(request))
    }
}

async fn read_all(mut stream: PartStream) -> Result<(usize, PartStream)> {
    let mut count = 0;
    while let Some(part) = stream.next().await? {
        assert_eq!(std::str::from_utf8(&part).unwrap().parse::<usize>().unwrap(), count);
        count += 1;
    }
    Ok((count, stream))
}

async fn until(is_so: impl Fn() -> bool) {
    for _ in 0..20_000 {
        if is_so() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    quark_testbed::out_of_time("the condition holds");
}

#[tokio::test]
async fn parts_arrive_in_order_from_another_silo_and_the_own_one() -> Result<()> {
    let counter = Counter::default();
    let silo = counter.silo("a", "parts-order").start().await?;
    let client = Client::builder().membership("memory://parts-order".parse()?).start().await?;
    for caller in [silo.caller(), client.caller()] {
        for (count, size) in [(0, 1), (1, 10), (5_000, 10), (300, 10_000), (3, 3_000_000)] {
            let stream = caller.call(("Counter", "1"), "count", format!("{count} {size}")).parts();
            let (received, stream) = read_all(stream).await?;
            assert_eq!(received, count);
            assert_eq!(stream.reply().unwrap(), &count.to_string());
        }
        let failed = read_all(caller.call(("Counter", "1"), "break", "3 1").parts()).await.err().unwrap();
        assert_eq!(failed.to_string(), "HANDLER_FAILED: broken (after 3 parts)");
        let failed = read_all(caller.call(("Counter", "1"), "break", "0 1").parts()).await.err().unwrap();
        assert_eq!(failed.to_string(), "HANDLER_FAILED: broken");
        let (count, stream) = read_all(caller.call(("Counter", "1"), "whole", "1 1").parts()).await?;
        assert_eq!((count, stream.reply().unwrap().as_ref()), (0, b"whole".as_slice()));
        let stream = caller.call(("Counter", "1"), "break", "3 1").parts().into_stream();
        let received: Vec<_> = stream.map(|part| part.map_err(|error| error.kind())).collect().await;
        assert_eq!(received.len(), 4);
        assert_eq!(received[2..], [Ok("2".into()), Err(ErrorKind::HandlerFailed)]);
        let refused = caller.call(("Counter", "1"), "count", "1 1").await.unwrap_err();
        assert!(refused.message().contains("Counter.count answers in parts"), "{refused}");
    }
    Ok(())
}

#[tokio::test]
async fn a_slow_reader_makes_the_handler_wait_and_one_that_leaves_ends_it() -> Result<()> {
    let counter = Counter::default();
    let _silo = counter.silo("a", "parts-slow").start().await?;
    let client = Client::builder().membership("memory://parts-slow".parse()?).start().await?;
    let mut stream = client.call(("Counter", "1"), "count", "1000000 1000").parts();
    assert!(stream.next().await?.is_some());
    // The handler stalls once the silo's send window, the prefetching poll and the reader's buffer are full.
    let (mut before, mut same) = (0, 0);
    while same < 50 {
        tokio::time::sleep(Duration::from_millis(2)).await;
        let sent = counter.sent.load(Ordering::SeqCst);
        (before, same) = (sent, if sent == before { same + 1 } else { 0 });
    }
    assert!((200..1_000).contains(&before), "{before}");
    // Other calls are not blocked.
    assert_eq!(client.call(("Counter", "1"), "whole", "1 1").await?, "whole");
    drop(stream);
    until(|| counter.cut_off.load(Ordering::SeqCst) == 1).await;
    Ok(())
}

#[tokio::test]
async fn a_handler_learns_that_nobody_waits_before_and_after_the_first_part() -> Result<()> {
    let (told, mut tell) = tokio::sync::mpsc::unbounded_channel();
    let handle = move |request: Request| {
        let told = told.clone();
        async move {
            let parts = request.parts()?;
            if request.method_name() == "late" {
                request.abandoned().await;
                parts.closed().await;
                let refused = parts.push("x").unwrap_err();
                assert!(request.is_abandoned() && refused.kind() == ErrorKind::Cancelled);
                let _ = told.send(());
                // Never replies, because a reply could reach the caller before its timeout fires.
                return std::future::pending().await;
            } else {
                let abandoned = request.abandoned();
                tokio::pin!(abandoned);
                parts.push("x")?;
                for _ in 1..10 {
                    let more = tokio::time::timeout(Duration::from_millis(1), &mut abandoned);
                    assert!(more.await.is_err(), "the first part does not end the wait");
                    parts.push("x")?;
                }
                abandoned.await;
            }
            let _ = told.send(());
            Ok("")
        }
    };
    let silo = Silo::builder("a").membership("memory://parts-late".parse()?).handler(handle).start().await?;
    let mut stream = silo.call(("T", "1"), "late", "").timeout(Duration::from_millis(50)).parts();
    assert_eq!(stream.next().await.unwrap_err().kind(), ErrorKind::Timeout);
    tell.recv().await.unwrap();
    let mut stream = silo.call(("T", "1"), "early", "").parts();
    for _ in 0..10 {
        assert!(stream.next().await?.is_some());
    }
    drop(stream);
    tell.recv().await.unwrap();
    Ok(())
}

#[tokio::test]
async fn parts_survive_broken_links_and_lost_messages() -> Result<()> {
    let network = LoopbackNetwork::new();
    let counter = Counter::default();
    let _silo = counter.silo("a", "parts-faults").network(&network).start().await?;
    let builder = Client::builder().membership("memory://parts-faults".parse()?).network(&network);
    let client = builder.start().await?;
    let faults = tokio::spawn({
        let (network, client) = (network.clone(), client.id().to_string());
        async move {
            loop {
                tokio::time::sleep(Duration::from_millis(7)).await;
                network.reset("a", &client);
            }
        }
    });
    // The first call of each stream may fail as any call does.
    let mut whole = 0;
    for _ in 0..20 {
        match read_all(client.call(("Counter", "1"), "slowly", "100 10").parts()).await {
            Ok((count, _)) => {
                assert_eq!(count, 100);
                whole += 1;
            }
            Err(error) => assert!(!error.message().contains("(after "), "{error}"),
        }
    }
    faults.abort();
    assert!(whole > 5, "{whole}");
    Ok(())
}

#[tokio::test]
async fn a_silo_that_ends_says_how_many_parts_came_and_one_that_stops_delivers_all() -> Result<()> {
    let counter = Counter::default();
    let client = Client::builder().membership("memory://parts-ends".parse()?).start().await?;
    let silo = counter.silo("a", "parts-ends").start().await?;
    until(|| client.silos().len() == 1).await;
    let reading = tokio::spawn(read_all(client.call(("Counter", "1"), "slowly", "200 10").parts()));
    until(|| counter.sent.load(Ordering::SeqCst) > 5).await;
    silo.stop(Duration::from_secs(20)).await.unwrap();
    assert_eq!(reading.await.unwrap()?.0, 200);

    let silo = counter.silo("b", "parts-ends").start().await?;
    until(|| client.silos().iter().any(|silo| silo.silo_id.as_str() == "b")).await;
    let mut stream = client.call(("Counter", "1"), "slowly", "100000 10").parts();
    assert!(stream.next().await?.is_some());
    drop(silo);
    let error = loop {
        match stream.next().await {
            Ok(Some(_)) => {}
            Ok(None) => panic!("the end of a killed silo is no end of its answer"),
            Err(error) => break error,
        }
    };
    assert!(error.message().contains("(after "), "{error}");
    assert_eq!((error.delivered(), error.is_retryable()), (quark_core::Delivered::Yes, false), "{error}");
    Ok(())
}

#[tokio::test]
async fn parts_that_are_never_read_end_their_handler() -> Result<()> {
    let counter = Counter::default();
    let _silo = counter.silo("a", "parts-unread").start().await?;
    let client = Client::builder().membership("memory://parts-unread".parse()?).start().await?;
    let unread = client.call(("Counter", "1"), "count", "1000000 1000").parts().begin()?;
    until(|| counter.sent.load(Ordering::SeqCst) > 100).await;
    // The first part has arrived, and the caller does not poll for more.
    assert_eq!(client.call(("Counter", "1"), "whole", "1 1").await?, "whole");
    drop(unread);
    until(|| counter.cut_off.load(Ordering::SeqCst) == 1).await;
    client.stop(Duration::ZERO).await.unwrap();
    let error = client.call(("Counter", "1"), "count", "1 1").parts().begin().err().unwrap();
    assert_eq!(error.kind(), ErrorKind::NotRunning);
    Ok(())
}

#[tokio::test]
async fn a_silo_that_stops_ends_endless_answers() -> Result<()> {
    let follow = async |request: Request| {
        let parts = request.parts()?;
        parts.push("x")?;
        parts.closed().await;
        Ok("")
    };
    let silo =
        Silo::builder("a").membership("memory://parts-endless".parse()?).handler(follow).start().await?;
    let client = Client::builder().membership("memory://parts-endless".parse()?).start().await?;
    let mut stream = client.call(("T", "1"), "follow", "").parts();
    assert!(stream.next().await?.is_some());
    let (error, stopped) = tokio::join!(stream.next(), silo.stop(Duration::from_secs(2)));
    stopped.unwrap();
    let error = error.unwrap_err();
    assert_eq!(
        error.to_string(),
        "CONNECTION_LOST: silo a stopped before the answer had ended (after 1 part)"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_quiet_stream_survives_a_broken_link() -> Result<()> {
    let network = LoopbackNetwork::new();
    let pause_between_parts = |request: Request| async move {
        let parts = request.parts()?;
        parts.send("0").await?;
        tokio::time::sleep(Duration::from_secs(50)).await;
        parts.send("1").await.map(|()| "")
    };
    let silo = Silo::builder("a").membership("memory://parts-quiet".parse()?).network(&network);
    let _silo = silo.handler(pause_between_parts).start().await?;
    let client =
        Client::builder().membership("memory://parts-quiet".parse()?).network(&network).start().await?;
    let break_link = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        network.reset("a", client.id().as_str());
    };
    let (read, ()) = tokio::join!(read_all(client.call(("T", "1"), "", "").parts()), break_link);
    assert_eq!(read?.0, 2);
    Ok(())
}
