//! Memory use with many slow readers of answers in parts. It needs a process of its own, because it measures the memory
//! of the process.
#![cfg(target_os = "linux")]

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use quark_core::{Client, PartStream, Request, Result, Silo};

const READERS: usize = 1_000;

/// Returns the resident memory of this process, in pages.
fn resident() -> usize {
    let sizes = std::fs::read_to_string("/proc/self/statm").unwrap();
    sizes.split(' ').nth(1).unwrap().parse().unwrap()
}

/// Waits until no handler sends more.
async fn settled(sent: &AtomicUsize) {
    let (mut before, mut same) = (0, 0);
    while same < 50 {
        tokio::time::sleep(Duration::from_millis(5)).await;
        let count = sent.load(Ordering::Relaxed);
        (before, same) = (count, if count == before { same + 1 } else { 0 });
    }
}

async fn read_from_each(streams: &mut [PartStream], count: usize) -> Result<()> {
    for _ in 0..count {
        for stream in &mut *streams {
            assert!(stream.next().await?.is_some());
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_thousand_slow_readers_take_no_more_memory_the_more_they_read() -> Result<()> {
    if !quark_testbed::is_alone() {
        return Ok(());
    }
    let sent = Arc::new(AtomicUsize::new(0));
    let handle = {
        let sent = sent.clone();
        move |request: Request| {
            let sent = sent.clone();
            async move {
                let parts = request.parts()?;
                loop {
                    parts.send(vec![0; 64]).await?;
                    sent.fetch_add(1, Ordering::Relaxed);
                }
                #[expect(unreachable_code, reason = "names the type of the reply")]
                Ok("")
            }
        }
    };
    let membership = "memory://slow-readers".parse()?;
    let _silo = Silo::builder("a").membership(membership).handler(handle).start().await?;
    let client = Client::builder().membership("memory://slow-readers".parse()?).start().await?;
    let mut streams: Vec<_> =
        (0..READERS).map(|number| client.call(("T", number.to_string()), "go", "").parts()).collect();
    read_from_each(&mut streams, 1).await?;
    // Heap fragmentation grows at first, so the last size is compared with the third.
    let mut sizes = Vec::new();
    for _ in 0..6 {
        read_from_each(&mut streams, 1_000).await?;
        settled(&sent).await;
        sizes.push(resident());
    }
    let total = sent.load(Ordering::Relaxed);
    println!("{total} parts were sent; resident pages after each 1,000 of each reader: {sizes:?}");
    assert!(total >= 6_000 * READERS, "{total}");
    assert!(sizes[5] < sizes[2] + sizes[2] / 10, "{sizes:?}");
    Ok(())
}
