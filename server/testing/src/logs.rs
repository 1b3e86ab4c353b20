//! Catches the events of this thread.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::Value;
use tracing_subscriber::EnvFilter;

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl io::Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs `act`, and returns its result and the lines that it logged.
pub fn capture_logs<T>(act: impl FnOnce() -> T) -> (T, Vec<Value>) {
    capture_filtered(EnvFilter::new("info"), act)
}

/// Like [`capture_logs`], but only for lines that pass `filter`.
pub fn capture_filtered<T>(filter: EnvFilter, act: impl FnOnce() -> T) -> (T, Vec<Value>) {
    let lines = Lines::default();
    let writer = lines.clone();
    let subscriber = tracing_subscriber::fmt()
        .json()
        .flatten_event(true)
        .with_env_filter(filter)
        .with_writer(move || writer.clone())
        .finish();
    let output = tracing::subscriber::with_default(subscriber, act);
    let text = lines.0.lock();
    let read = |line| serde_json::from_slice(line).ok();
    (output, text.split(|byte| *byte == b'\n').filter_map(read).collect())
}
