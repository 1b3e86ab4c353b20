//! Periodic export of deltas to statsd and dogstatsd.
//!
//! Nothing is queued on failure: the next flush sends a larger delta. So a peer that is down or
//! does not read costs no memory, and no hit is lost.

mod deltas;
mod exporter;
mod lines;
mod mogrifier;
mod transport;

use std::time::Duration;

pub use self::exporter::Exporter;
pub use self::mogrifier::Mogrifier;

/// Settings of the statsd exporter.
#[derive(Clone, Debug, PartialEq)]
pub struct Statsd {
    /// The wire protocol.
    pub protocol: Protocol,
    /// The peer's name or address.
    pub host: String,
    /// The peer's port.
    pub port: u16,
    /// The time between two flushes; never zero.
    pub flush_interval: Duration,
    /// Tags of every line, by name.
    pub tags: Vec<(String, String)>,
    /// Rewrites names into names and tags; the first match wins. Dogstatsd only.
    pub mogrifiers: Vec<Mogrifier>,
    /// Explicitly enabled, so a missing peer is a warning.
    pub is_explicit: bool,
}

/// The statsd wire protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Lines over a TCP connection, as the reference sends them.
    StatsdTcp,
    /// Plain statsd over UDP.
    StatsdUdp,
    /// Datagrams with tags.
    Dogstatsd,
}
