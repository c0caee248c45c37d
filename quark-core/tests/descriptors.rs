//! Row 30 of dev/FAULTS.md: the process runs out of file descriptors and recovers. The test runs in a child process
//! with a low limit.

use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use quark_core::{Client, Request, Silo};

const LIMIT: Duration = Duration::from_secs(30);
const CHILD: &str = "QUARK_TEST_FEW_DESCRIPTORS";

#[test]
fn row_30_accepting_pauses_without_descriptors_and_resumes() {
    if std::env::var_os(CHILD).is_some() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        return runtime.block_on(with_few_descriptors());
    }
    let this = std::env::current_exe().unwrap();
    let script = "ulimit -n 64 && exec \"$0\" descriptors::row_30 --nocapture";
    let ended = Command::new("sh").args(["-c", script]).arg(this).env(CHILD, "1").output().unwrap();
    let said = [ended.stdout, ended.stderr].concat();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&said));
}

async fn with_few_descriptors() {
    let url = "memory://descriptors";
    let echo = |request: Request| async move { Ok(request.payload().clone()) };
    let silo = Silo::builder("a").membership(url.parse().unwrap()).handler(echo).start().await.unwrap();
    let early = Client::builder().membership(url.parse().unwrap()).start().await.unwrap();
    early.call(("T", "1"), "", "").timeout(LIMIT).await.unwrap();

    // Unrelated connections use up all descriptors.
    let address = (silo.endpoint().host().to_owned(), silo.endpoint().port());
    let mut strangers = Vec::new();
    while let Ok(stranger) = TcpStream::connect((address.0.as_str(), address.1)) {
        strangers.push(stranger);
        tokio::task::yield_now().await;
    }
    assert!(strangers.len() > 10, "{}", strangers.len());
    // The silo cannot accept connections. Existing links keep working.
    for _ in 0..20 {
        early.call(("T", "1"), "", "").timeout(LIMIT).await.expect("existing links keep working");
    }
    let late = Client::builder().membership(url.parse().unwrap()).start().await.unwrap();
    let call = late.call(("T", "1"), "", "").timeout(Duration::from_millis(300)).await;
    let error = call.expect_err("there are no descriptors for a link");
    assert!(error.is_retryable(), "{error}");

    drop(strangers);
    late.call(("T", "1"), "", "").timeout(LIMIT).await.expect("accepting resumes");
    silo.stop(LIMIT).await.unwrap();
}
