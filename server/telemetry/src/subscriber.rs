//! Installs the subscriber that writes log lines to standard error.
//!
//! Its formatters are generic, and `authorization.log: all` runs them for every request. So they
//! are compiled here, and not in the binary's crate, which is built for size.

use std::io::{IsTerminal as _, Stderr};

use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::SubscriberBuilder;
use tracing_subscriber::fmt::format::{DefaultFields, Format};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use crate::activity::EventQueue;

/// Writes the events that pass `filter` as JSON, and copies them to `events`. A second subscriber in
/// one process is ignored.
pub fn install_json(filter: EnvFilter, events: EventQueue) {
    let json = builder(filter).json().flatten_event(true).with_current_span(false);
    drop(json.finish().with(events).try_init());
}

/// Like [`install_json`], but as text, with colours on a terminal.
pub fn install_text(filter: EnvFilter, events: EventQueue) {
    let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    drop(builder(filter).with_ansi(colour).with_target(false).finish().with(events).try_init());
}

fn builder(
    filter: EnvFilter,
) -> SubscriberBuilder<DefaultFields, Format, EnvFilter, fn() -> Stderr> {
    let builder = tracing_subscriber::fmt().with_writer(std::io::stderr as fn() -> Stderr);
    // A closed log pipe must not stop the node.
    builder.with_env_filter(filter).log_internal_errors(false)
}
