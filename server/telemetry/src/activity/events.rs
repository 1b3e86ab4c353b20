//! Keeps a copy of the log's lines for operators who do not have the log: reloads, leaders,
//! breakers, rollouts and audit events.

use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crossbeam_queue::ArrayQueue;
use tollgate_core::plan::is_unprintable;
use tollgate_core::time::{Clock, Wall};
use tracing::field::{Field, Visit};
use tracing::{Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

/// Lines that wait for the collector, which comes once a second.
const QUEUE_MAX: usize = 256;

/// Bytes of a line's text.
const TEXT_BYTES_MAX: usize = 1_024;

/// The event of the decision log, whose lines would push all others out.
const DECISION: &str = "decision";

/// One line of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// When the line was written.
    pub at: Wall,
    /// The level: info, warn or error.
    pub level: Level,
    /// The value of the `event` field.
    pub name: String,
    /// The message and the other fields.
    pub text: String,
}

/// The lines that have not been collected yet. Clones share them.
#[derive(Clone)]
pub struct EventQueue(Arc<Shared>);

struct Shared {
    queue: ArrayQueue<Event>,
    dropped: AtomicU64,
    clock: Arc<dyn Clock>,
}

impl EventQueue {
    /// An empty queue whose lines get their time from `clock`.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self(Arc::new(Shared { queue: ArrayQueue::new(QUEUE_MAX), dropped: 0.into(), clock }))
    }

    /// Takes the waiting lines, but none that is added meanwhile.
    pub(super) fn drain(&self) -> impl Iterator<Item = Event> {
        (0..self.0.queue.len()).map_while(|_| self.0.queue.pop())
    }

    pub(super) fn dropped(&self) -> u64 {
        self.0.dropped.load(Ordering::Relaxed)
    }
}

tollgate_core::partial_debug!(EventQueue { .. });

impl<S: Subscriber> Layer<S> for EventQueue {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        let level = *event.metadata().level();
        if level > Level::INFO {
            return;
        }
        let mut name = EventName::default();
        event.record(&mut name);
        let Some(name) = name.0 else { return };
        let mut text = EventText::default();
        event.record(&mut text);
        let event = Event { at: self.0.clock.wall(), level, name, text: text.0 };
        if self.0.queue.force_push(event).is_some() {
            self.0.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Finds the name of an event that is worth keeping, without formatting anything.
#[derive(Default)]
struct EventName(Option<String>);

impl Visit for EventName {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "event" && value != DECISION {
            self.0 = Some(value.to_owned());
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

/// Writes `message key=value key=value`, printable and bounded.
#[derive(Default)]
struct EventText(String);

impl Visit for EventText {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let space = if self.0.is_empty() { "" } else { " " };
        // An error only says that the text is full.
        let _ = match field.name() {
            "event" => Ok(()),
            "message" => write!(self, "{space}{value:?}"),
            name => write!(self, "{space}{name}={value:?}"),
        };
    }
}

impl fmt::Write for EventText {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for c in text.chars() {
            if self.0.len() >= TEXT_BYTES_MAX {
                return Err(fmt::Error);
            }
            self.0.push(if is_unprintable(c) { char::REPLACEMENT_CHARACTER } else { c });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tollgate_core::time::ManualClock;
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    fn capture(log: impl FnOnce()) -> EventQueue {
        let queue = EventQueue::new(Arc::new(ManualClock::starting_at(Wall::default())));
        tracing::subscriber::with_default(tracing_subscriber::registry().with(queue.clone()), log);
        queue
    }

    #[test]
    fn named_lines_are_kept_as_text() {
        let queue = capture(|| {
            tracing::event!(
                tracing::Level::WARN,
                event = "breaker_open",
                service = "a\u{1b}b",
                tries = 3,
                "it failed"
            );
            tracing::event!(tracing::Level::INFO, event = "decision", result = "denied");
            tracing::event!(tracing::Level::DEBUG, event = "detail");
            tracing::event!(tracing::Level::ERROR, "a library's line");
        });
        let lines: Vec<_> = queue.drain().map(|event| (event.name, event.text)).collect();
        let text = "it failed service=a\u{fffd}b tries=3";
        assert_eq!(lines, [("breaker_open".to_owned(), text.to_owned())]);
    }

    #[test]
    fn floods_are_bounded_and_counted() {
        let long = "x".repeat(5_000);
        let queue = capture(|| {
            (0..300).for_each(|_| tracing::event!(tracing::Level::INFO, event = "flood", long));
        });
        assert_eq!(queue.dropped(), 300 - QUEUE_MAX as u64);
        assert!(queue.drain().all(|event| event.text.len() == TEXT_BYTES_MAX));
    }
}
