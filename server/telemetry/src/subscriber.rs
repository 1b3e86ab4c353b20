//! Installs the subscriber that writes log lines to standard error.
//!
//! Its formatters are generic, and `authorization.log: all` runs them for every request. So they
//! are compiled here, and not in the binary's crate, which is built for size.

use std::fmt::{self, Write as _};
use std::io::{self, IsTerminal as _};

use tollgate_core::escape::{self, OneLine};
use tracing::Subscriber;
use tracing::field::Field;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::MakeExt as _;
use tracing_subscriber::fmt::format::{DefaultFields, Format, Writer, debug_fn};
use tracing_subscriber::fmt::{MakeWriter, SubscriberBuilder};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::activity::EventQueue;

/// Writes the events that pass `filter` as JSON, and copies them to `events`. A second subscriber in
/// one process is ignored.
pub fn install_json(filter: EnvFilter, events: EventQueue) {
    drop(json(filter, io::stderr).with(events).try_init());
}

/// Like [`install_json`], but as text, with colours on a terminal.
pub fn install_text(filter: EnvFilter, events: EventQueue) {
    let colour = io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    drop(text(filter, colour, io::stderr).with(events).try_init());
}

fn json<W: io::Write + 'static>(
    filter: EnvFilter,
    open: impl Fn() -> W + Send + Sync + 'static,
) -> impl Subscriber + Send + Sync {
    let builder = builder(filter, move || EscapedJson(open()));
    builder.json().flatten_event(true).with_current_span(false).finish()
}

fn text<W: io::Write + 'static>(
    filter: EnvFilter,
    colour: bool,
    open: impl Fn() -> W + Send + Sync + 'static,
) -> impl Subscriber + Send + Sync {
    let fields = debug_fn(write_field).delimited(" ");
    builder(filter, open).with_ansi(colour).with_target(false).fmt_fields(fields).finish()
}

fn builder<W: for<'a> MakeWriter<'a> + 'static>(
    filter: EnvFilter,
    writer: W,
) -> SubscriberBuilder<DefaultFields, Format, EnvFilter, W> {
    // A closed log pipe must not stop the node.
    tracing_subscriber::fmt().with_writer(writer).with_env_filter(filter).log_internal_errors(false)
}

/// The default formatter escapes only string fields fully. Messages, errors and `%` fields can
/// carry a client's text as well.
fn write_field(writer: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    let name = field.name();
    if name != "message" {
        writer.write_str(name.trim_start_matches("r#"))?;
        writer.write_char('=')?;
    }
    write!(OneLine(writer), "{value:?}")
}

/// Escapes JSON lines. The subscriber writes each line in one call, so no character is split.
struct EscapedJson<W>(W);

impl<W: io::Write> io::Write for EscapedJson<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(&escape::serialized(line)).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use tollgate_core::plan::is_unprintable;

    use super::*;

    const HOSTILE: &str = "é\n\u{1b}\u{7f}\u{9b}\u{202e}\u{2028}";

    /// The one line that a subscriber writes for an event with hostile text in each kind of field.
    fn line<S: Subscriber + Send + Sync>(
        subscriber: impl FnOnce(Box<dyn Fn() -> io::PipeWriter + Send + Sync>) -> S,
    ) -> String {
        let (mut reader, writer) = io::pipe().unwrap();
        let subscriber = subscriber(Box::new(move || writer.try_clone().unwrap()));
        tracing::subscriber::with_default(subscriber, || {
            let error = io::Error::other(HOSTILE);
            let error: &dyn std::error::Error = &error;
            tracing::event!(tracing::Level::WARN, event = "e", text = HOSTILE, shown = %HOSTILE, error, "see {HOSTILE}");
        });
        let mut line = String::new();
        reader.read_to_string(&mut line).unwrap();
        assert_eq!(line.pop(), Some('\n'));
        assert!(!line.contains(is_unprintable), "{line:?}");
        line
    }

    #[test]
    fn json_log_escapes_every_field() {
        let line = line(|open| json(EnvFilter::new("info"), open));
        assert_eq!(line.matches(r"é\n\u001b\u007f\u009b\u202e\u2028").count(), 4, "{line}");
    }

    #[test]
    fn text_log_escapes_every_field() {
        let line = line(|open| text(EnvFilter::new("info"), false, open));
        let it = r"é\n\u{1b}\u{7f}\u{9b}\u{202e}\u{2028}";
        let expected = format!(r#"WARN see {it} event="e" text="{it}" shown={it} error={it}"#);
        assert!(line.ends_with(&expected), "{line}");
    }
}
