//! Logs on standard error, as text for people or as one JSON document a line.
//!
//! A separate thread writes them, as standard error may be slow or blocked, and the node must still answer the other
//! nodes. If the thread's queue is full, lines are dropped, and their number is logged.

use std::{
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    },
    thread,
    time::Duration,
};

use tracing::level_filters::LevelFilter;
use tracing_subscriber::{filter::Targets, fmt, layer::SubscriberExt, util::SubscriberInitExt};

use crate::config::{LogFormat, LogLevel, LoggingSettings};

/// The capacity of the queue of lines.
const LINES_QUEUED_MAX: usize = 4_096;

/// How long the process waits at its end until all lines are written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// Passes lines to the thread that writes them.
#[derive(Clone)]
struct LineWriter {
    queue: SyncSender<QueueItem>,
    dropped_lines: Arc<AtomicU64>,
}

enum QueueItem {
    Line(Vec<u8>),
    /// Signal that everything before this item is written.
    Flush(SyncSender<()>),
}

/// Waits until all lines are written when it is dropped, so that the process does not end before.
pub(crate) struct FlushGuard(Option<LineWriter>);

impl Write for LineWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        match self.queue.try_send(QueueItem::Line(line.to_vec())) {
            Ok(()) => {}
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {
                self.dropped_lines.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for FlushGuard {
    fn drop(&mut self) {
        let Some(line_writer) = self.0.take() else { return };
        let (done, done_receiver) = sync_channel(1);
        if line_writer.queue.send(QueueItem::Flush(done)).is_ok() {
            // Lines that take longer are lost without a report.
            let _ = done_receiver.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

/// Writes this process's logs to standard error. Libraries log only warnings and errors, unless the level is `trace`.
/// Does nothing if the process has a logger already.
pub(crate) fn start(logging: &LoggingSettings) -> FlushGuard {
    let (fizz_level, library_level) = match logging.level {
        LogLevel::Error => (LevelFilter::ERROR, LevelFilter::ERROR),
        LogLevel::Warn => (LevelFilter::WARN, LevelFilter::WARN),
        LogLevel::Info => (LevelFilter::INFO, LevelFilter::WARN),
        LogLevel::Debug => (LevelFilter::DEBUG, LevelFilter::WARN),
        LogLevel::Trace => (LevelFilter::TRACE, LevelFilter::DEBUG),
    };
    let filter = Targets::new().with_default(library_level).with_target("fizz", fizz_level);
    let registry = tracing_subscriber::registry().with(filter);
    let (queue, receiver) = sync_channel(LINES_QUEUED_MAX);
    let line_writer = LineWriter { queue, dropped_lines: Arc::default() };
    let writer = line_writer.clone();
    let dropped_lines = Arc::clone(&line_writer.dropped_lines);
    let layer = fmt::layer().with_writer(move || writer.clone()).with_target(false);
    let initialized = match logging.format {
        LogFormat::Text => {
            let use_colour = std::io::IsTerminal::is_terminal(&std::io::stderr())
                && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
            registry.with(layer.with_ansi(use_colour)).try_init()
        }
        LogFormat::Json => registry.with(layer.json().flatten_event(true)).try_init(),
    };
    // In tests, a second daemon of the same process uses the logger of the first.
    let thread = thread::Builder::new().name("log".to_owned());
    let is_running =
        initialized.is_ok() && thread.spawn(move || write_all(&receiver, &dropped_lines)).is_ok();
    FlushGuard(is_running.then_some(line_writer))
}

fn write_all(queue: &Receiver<QueueItem>, dropped_lines: &AtomicU64) {
    let mut out = io::stderr();
    while let Ok(item) = queue.recv() {
        // Standard error may be closed, and then the error cannot be reported.
        let _ = match item {
            QueueItem::Line(line) => out.write_all(&line),
            QueueItem::Flush(done) => {
                let _ = done.try_send(());
                Ok(())
            }
        };
        let dropped_lines = dropped_lines.swap(0, Ordering::Relaxed);
        if dropped_lines > 0 {
            let _ = writeln!(out, "dropped {dropped_lines} log lines: the log output is too slow");
        }
    }
}
