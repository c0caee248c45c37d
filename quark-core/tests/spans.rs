//! Spans of calls and requests, recorded by a tracer of the program.

use std::sync::{Arc, Mutex};

use quark_core::{Client, Error, ErrorKind, Request, Result, Silo, Span, SpanStart, Tracer};

/// The spans that have ended, as `KIND TYPE/METHOD PARENT -> ID ERROR`.
#[derive(Clone, Default)]
struct Recorder(Arc<Mutex<(u64, Vec<String>)>>);

struct Recorded {
    recorder: Recorder,
    start: String,
    id: u64,
    ended: bool,
}

impl Recorder {
    fn ended(&self) -> Vec<String> {
        let mut ended = self.0.lock().unwrap().1.clone();
        ended.sort();
        ended
    }

    async fn until(&self, count: usize) -> Vec<String> {
        for _ in 0..10_000 {
            if self.ended().len() >= count {
                break;
            }
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
        self.ended()
    }
}

impl Tracer for Recorder {
    fn begin(&self, start: &SpanStart<'_>) -> Option<Box<dyn Span>> {
        if start.method == "secret" {
            return None;
        }
        let mut state = self.0.lock().unwrap();
        state.0 += 1;
        let parent = start.traceparent.get(36..52).map_or(0, |id| u64::from_str_radix(id, 16).unwrap());
        let start = format!("{:?} {}/{} {parent}", start.kind, start.actor_type, start.method);
        Some(Box::new(Recorded { recorder: self.clone(), start, id: state.0, ended: false }))
    }
}

impl Span for Recorded {
    fn traceparent(&self) -> String {
        format!("00-0af7651916cd43dd8448eb211c80319c-{:016x}-01", self.id)
    }

    fn end(mut self: Box<Self>, error: Option<&Error>) {
        self.ended = true;
        let error = error.map_or("", |error| error.kind().code());
        let line = format!("{} -> {} {error}", self.start, self.id);
        self.recorder.0.lock().unwrap().1.push(line.trim_end().to_owned());
    }
}

impl Drop for Recorded {
    fn drop(&mut self) {
        if !self.ended {
            self.recorder.0.lock().unwrap().1.push(format!("{} dropped", self.start));
        }
    }
}

#[tokio::test]
async fn calls_and_requests_have_spans_that_follow_each_other() -> Result<()> {
    let recorder = Recorder::default();
    let handle = |request: Request| async move {
        match request.method_name() {
            "fail" => Err(Error::new(ErrorKind::HandlerFailed, "as asked")),
            _ => Ok(request.traceparent().to_owned()),
        }
    };
    let silo = Silo::builder("a").membership("memory://spans".parse()?).tracer(recorder.clone());
    let silo = silo.handler(handle).start().await?;
    let client =
        Client::builder().membership("memory://spans".parse()?).tracer(recorder.clone()).start().await?;

    let seen = client.call(("Echo", "1"), "say", "").await?;
    assert_eq!(&seen[..], b"00-0af7651916cd43dd8448eb211c80319c-0000000000000002-01");
    assert_eq!(recorder.until(2).await, ["Client Echo/say 0 -> 1", "Server Echo/say 1 -> 2"]);

    recorder.0.lock().unwrap().1.clear();
    client.call(("Echo", "1"), "fail", "").await.unwrap_err();
    let failed = ["Client Echo/fail 0 -> 3 HANDLER_FAILED", "Server Echo/fail 3 -> 4 HANDLER_FAILED"];
    assert_eq!(recorder.until(2).await, failed);

    // Local calls also have a client and a server span. If the tracer skips a call, its traceparent stays unchanged.
    recorder.0.lock().unwrap().1.clear();
    silo.call(("Echo", "1"), "say", "").await?;
    assert_eq!(recorder.until(2).await, ["Client Echo/say 0 -> 5", "Server Echo/say 5 -> 6"]);
    assert_eq!(silo.call(("Echo", "1"), "secret", "").await?, "");
    assert_eq!(recorder.ended().len(), 2);

    recorder.0.lock().unwrap().1.clear();
    client.notify(("Echo", "1"), "say", "").await?;
    assert_eq!(recorder.until(2).await, ["Client Echo/say 0 -> 7", "Server Echo/say 7 -> 8"]);
    Ok(())
}
