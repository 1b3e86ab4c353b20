//! Exports spans and metrics over OTLP, from a thread of its own.
//!
//! `settings.rs` reads the `OTEL_*` variables, `traces.rs` and `metrics.rs` build the messages, and
//! `client.rs` sends them over gRPC or HTTP. `response.rs` interprets the collector's responses, and
//! `channel.rs` retries. A collector that is slow or gone costs spans, which are counted, and never a
//! request's time.

mod channel;
mod client;
pub mod events;
mod exporter;
mod exposition;
mod metrics;
mod resource;
mod response;
mod settings;
mod target;
mod traces;
mod unsupported;
mod variables;

pub use self::exporter::{Exporter, Sources};
pub use self::settings::Settings;
