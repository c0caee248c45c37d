//! Delivers Quark's log to hosts that do not use `tracing`: a subscriber, a bounded queue, and a delivery thread, so
//! that a slow log does not delay the runtime. Costs nothing without a receiver.

use std::collections::VecDeque;
use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, mpsc};
use std::thread::ThreadId;
use std::time::Duration;

use once_cell::sync::OnceCell;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata, Subscriber};

use crate::process::fork::{PerProcess, ProcessGeneration, is_forked};
use crate::process::signal_masks::SignalMask;
use crate::process::threads;
use crate::types::error::{Error, ErrorKind, Result, one_line};

/// A log message.
pub struct LogRecord {
    /// 1 error, 2 warning, 3 info, 4 debug, 5 trace.
    pub level: i32,
    /// The source, `quark::link` for example.
    pub target: &'static str,
    /// The text, followed by the fields as ` key=value`. One line: control characters are escaped.
    pub message: String,
    /// The fields alone.
    pub fields: Vec<(&'static str, LogValue)>,
}

/// The value of a field.
pub enum LogValue {
    /// Text, and everything that is neither an integer nor a boolean.
    Text(String),
    /// An integer.
    Number(i64),
    /// A boolean.
    Flag(bool),
}

/// Receives log messages.
pub type LogReceiver = Arc<dyn Fn(&LogRecord) + Send + Sync>;

/// Receives level, target and message; see [`LogRecord`].
pub type LogSink = Box<dyn FnMut(i32, &str, &str) + Send>;

/// Maximum number of queued messages.
const CAPACITY: usize = 4096;
const WARN: i32 = 2;
/// The fields that a message leaves out: it has the id in its own words, and a traceback is no part of one line.
const ONLY_FIELDS: [&str; 2] = ["job_id", "traceback"];
/// The longest wait for a receiver that is to get the queued messages.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

enum LogItem {
    Message(LogRecord),
    Change { to: Option<LogReceiver>, done: mpsc::Sender<()> },
    Flush { done: mpsc::Sender<()> },
}

#[derive(Default)]
struct LogQueue {
    items: VecDeque<LogItem>,
    dropped: u64,
}

/// The queue and its delivery thread.
#[derive(Default)]
struct Log {
    queue: Mutex<LogQueue>,
    items_available: Condvar,
    thread: OnceCell<ThreadId>,
}

static LOG: PerProcess<Log> = PerProcess::new();
/// The current receiver. The delivery thread of a forked child starts with it.
static RECEIVER: Mutex<Option<LogReceiver>> = Mutex::new(None);
/// The most detailed level to deliver; 0 without a receiver.
static MAX_LEVEL: AtomicI32 = AtomicI32::new(0);

/// Same as [`set_log_receiver`], for receivers that take only text.
///
/// # Errors
/// Those of [`set_log_receiver`].
pub fn set_log_sink(max_level: i32, sink: Option<LogSink>) -> Result<()> {
    let receiver = sink.map(|sink| {
        let sink = Mutex::new(sink);
        Arc::new(move |record: &LogRecord| {
            let mut sink = sink.lock().expect("one thread delivers");
            sink(record.level, record.target, &record.message);
        }) as LogReceiver
    });
    set_log_receiver(max_level, receiver)
}

/// Delivers log messages of `max_level` and more severe ones to `receiver`, one at a time, on a dedicated thread;
/// `None` ends the delivery. The previous receiver gets all earlier messages and is dropped before this returns, unless
/// this is called from inside a receiver. While 4,096 messages are queued, further ones are dropped, and their number
/// is logged. A forked child continues with the same receiver.
///
/// # Errors
/// `INVALID_ARGUMENT` naming `max_level`; `NOT_RUNNING` in a child that was forked while Quark was running;
/// `OVERLOADED` if the system refuses the thread; `INTERNAL` if the program has its own `tracing` subscriber, which
/// then gets the messages.
pub fn set_log_receiver(max_level: i32, receiver: Option<LogReceiver>) -> Result<()> {
    super::check_fork()?;
    if receiver.is_some() && !(1..=5).contains(&max_level) {
        return Err(Error::invalid("max_level", max_level, "must be 1 to 5"));
    }
    let log = LOG.get();
    if receiver.is_none() && log.thread.get().is_none() {
        set_log_level(0);
        *current_receiver() = None;
        return Ok(());
    }
    let level = if receiver.is_some() { max_level } else { 0 };
    let signals = SignalMask::of_current_thread();
    let receiver = receiver
        .map(|receive| Arc::new(move |record: &LogRecord| signals.run(|| receive(record))) as LogReceiver);
    log.start()?;
    current_receiver().clone_from(&receiver);
    let (done, changed) = mpsc::channel();
    log.push(LogItem::Change { to: receiver, done });
    set_log_level(level);
    if log.thread.get() != Some(&std::thread::current().id()) {
        let _ = changed.recv();
    }
    Ok(())
}

/// Has warnings and errors written to standard error, unless the log has a receiver, or the program has a `tracing` subscriber. Not a
/// stable interface.
pub fn log_to_stderr() {
    let write = |record: &LogRecord| {
        let level = if record.level == WARN { "WARNING" } else { "ERROR" };
        let line = format!("{level} {}: {}\n", record.target, record.message);
        let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
    };
    if current_receiver().is_none() {
        // A silo works without a log too.
        let _ = set_log_receiver(WARN, Some(Arc::new(write)));
    }
}

/// Waits for a short time at most until the receiver has got all messages so far. Not a stable interface.
pub fn flush_log() {
    let (log, (done, flushed)) = (LOG.get(), mpsc::channel());
    if log.thread.get().is_some() {
        log.push(LogItem::Flush { done });
        let _ = flushed.recv_timeout(FLUSH_LIMIT);
    }
}

/// Changes the level of the current receiver; 0 turns the log off. Never blocks.
pub fn set_log_level(max_level: i32) {
    MAX_LEVEL.store(max_level, Ordering::Release);
    tracing::callsite::rebuild_interest_cache();
}

fn current_receiver() -> MutexGuard<'static, Option<LogReceiver>> {
    RECEIVER.lock().expect("no panic while locked")
}

impl Log {
    fn lock(&self) -> MutexGuard<'_, LogQueue> {
        self.queue.lock().expect("no panic while locked")
    }

    fn push(&self, item: LogItem) {
        let mut queue = self.lock();
        if matches!(item, LogItem::Message(_)) && queue.items.len() >= CAPACITY {
            queue.dropped += 1;
            return;
        }
        queue.items.push_back(item);
        if queue.items.len() == 1 {
            drop(queue);
            self.items_available.notify_one();
        }
    }

    /// Installs the subscriber and starts the thread on first use.
    fn start(&'static self) -> Result<()> {
        static INSTALLED: OnceLock<bool> = OnceLock::new();
        if !INSTALLED.get_or_init(|| tracing::subscriber::set_global_default(QueueSubscriber).is_ok()) {
            return Err(Error::new(ErrorKind::Internal, "this program has a tracing subscriber already"));
        }
        let start = || {
            let receiver = current_receiver().clone();
            threads::start_for_program("quark-log", || self.deliver(receiver)).map(|thread| thread.id())
        };
        self.thread.get_or_try_init(start).map(drop)
    }

    fn deliver(&self, mut receiver: Option<LogReceiver>) {
        let origin = ProcessGeneration::current();
        loop {
            let (items, dropped) = {
                let mut queue = self.lock();
                while queue.items.is_empty() {
                    queue = self.items_available.wait(queue).expect("no panic while locked");
                }
                (std::mem::take(&mut queue.items), std::mem::take(&mut queue.dropped))
            };
            for item in items {
                match (item, &receiver) {
                    (LogItem::Message(record), Some(receive)) => receive(&record),
                    (LogItem::Message(_), None) => {}
                    (LogItem::Change { to, done }, _) => {
                        receiver = to;
                        let _ = done.send(());
                    }
                    (LogItem::Flush { done }, _) => _ = done.send(()),
                }
                if !origin.is_current() {
                    // The receiver forked and returned in the child, where this is the only thread.
                    return;
                }
            }
            if let Some(receive) = receiver.as_ref().filter(|_| dropped > 0) {
                let message = format!("{dropped} log messages were dropped, the sink is too slow");
                receive(&LogRecord {
                    level: WARN,
                    target: crate::telemetry::SILO,
                    message,
                    fields: Vec::new(),
                });
            }
        }
    }
}

/// The subscriber: queues Quark's events and ignores all others.
struct QueueSubscriber;

fn number(level: &Level) -> i32 {
    match *level {
        Level::ERROR => 1,
        Level::WARN => 2,
        Level::INFO => 3,
        Level::DEBUG => 4,
        Level::TRACE => 5,
    }
}

impl Subscriber for QueueSubscriber {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        // `set_log_level` rebuilds the cache of interests.
        if self.enabled(metadata) { Interest::always() } else { Interest::never() }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event()
            && metadata.target().starts_with("quark")
            && number(metadata.level()) <= MAX_LEVEL.load(Ordering::Acquire)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(match MAX_LEVEL.load(Ordering::Acquire) {
            1 => LevelFilter::ERROR,
            2 => LevelFilter::WARN,
            3 => LevelFilter::INFO,
            4 => LevelFilter::DEBUG,
            5 => LevelFilter::TRACE,
            _ => LevelFilter::OFF,
        })
    }

    fn event(&self, event: &Event<'_>) {
        let log = LOG.get();
        // A forked child starts the thread again, unless it may not run Quark.
        if is_forked() || log.start().is_err() {
            return;
        }
        let mut text = EventText::default();
        event.record(&mut text);
        let EventText { mut message, fields } = text;
        for (name, value) in fields.iter().filter(|(name, _)| !ONLY_FIELDS.contains(name)) {
            // Writing to a String cannot fail.
            let _ = write!(message, " {name}={value}");
        }
        let message = one_line(&message);
        let fields = fields.into_iter().map(|(name, FieldValue { value, .. })| (name, value)).collect();
        let (level, target) = (number(event.metadata().level()), event.metadata().target());
        log.push(LogItem::Message(LogRecord { level, target, message, fields }));
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

/// The message and fields of an event.
#[derive(Default)]
struct EventText {
    message: String,
    fields: Vec<(&'static str, FieldValue)>,
}

/// A value, and whether it is quoted within the message.
struct FieldValue {
    value: LogValue,
    is_quoted: bool,
}

impl fmt::Display for FieldValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            LogValue::Text(text) if self.is_quoted => write!(f, "{text:?}"),
            LogValue::Text(text) => f.write_str(text),
            LogValue::Number(number) => number.fmt(f),
            LogValue::Flag(flag) => flag.fmt(f),
        }
    }
}

impl EventText {
    fn add(&mut self, field: &Field, value: LogValue, is_quoted: bool) {
        match (field.name(), value) {
            ("message", LogValue::Text(text)) => self.message = text,
            (name, value) => self.fields.push((name, FieldValue { value, is_quoted })),
        }
    }
}

impl Visit for EventText {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field, LogValue::Text(format!("{value:?}")), false);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, LogValue::Text(value.to_owned()), true);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, LogValue::Number(value), false);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        match i64::try_from(value) {
            Ok(value) => self.record_i64(field, value),
            Err(_) => self.record_debug(field, &value),
        }
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, LogValue::Flag(value), false);
    }
}
