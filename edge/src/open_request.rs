//! What a recheck knows of a request that has not ended.

use std::any::Any;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::HeaderName;

/// The media types of responses that have no end of their own. gRPC's may have a suffix.
const STREAM_TYPES: [&str; 7] = [
    "application/connect+",
    "application/grpc",
    "application/json-seq",
    "application/stream+json",
    "application/x-ndjson",
    "multipart/x-mixed-replace",
    "text/event-stream",
];

/// Any other response of unknown length counts as a download for this long, and then as a stream.
const DOWNLOAD_MAX: Duration = Duration::from_secs(60 * 60);

/// An allowed request that has not ended.
#[derive(Clone, Debug)]
pub struct OpenRequest {
    /// Its [`Allowed::proof`](crate::Allowed::proof).
    pub proof: Option<Arc<dyn Any + Send + Sync>>,
    /// The client address, resolved through trusted proxies.
    pub address: Option<IpAddr>,
    /// The certificate of the client's connection, in base64.
    pub certificate: Option<Arc<str>>,
    /// The parts that routes and policies read.
    pub copy: RequestCopy,
    /// The time since it arrived.
    pub age: Duration,
    /// Whether it ends when its token or certificate expires.
    pub closes_on_expiry: bool,
    /// Whether it ends when nobody can confirm its access any more.
    pub closes_in_outage: bool,
}

/// The parts of a request that choose its route, or that a policy reads.
#[derive(Clone, Debug, Default)]
pub struct RequestCopy {
    /// The method, verbatim.
    pub method: String,
    /// The requested host, maybe with a port.
    pub host: String,
    /// Path and query.
    pub target: String,
    /// The ID of its route; empty if the proxy named none.
    pub route: String,
    /// The lines of the [`KeptHeaders`].
    pub headers: Vec<(String, Vec<u8>)>,
    /// The [`KeptHeaders::list`] by which they were chosen.
    pub header_names: Option<Arc<str>>,
    /// The values that were read of its body, and the proxy's other context.
    pub context: Vec<(String, String)>,
}

/// The headers that are kept of an open request. A copy of all would slow down every request.
#[derive(Clone, Debug, Default)]
pub struct KeptHeaders {
    names: Box<[HeaderName]>,
    /// Their names with commas between them; `None` if all are kept.
    pub list: Option<Arc<str>>,
}

/// How a response ends, as far as its head says.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ResponseKind {
    /// It has not begun, has a known length, or is an answer whose usage is charged.
    #[default]
    Finite,
    /// A response of unknown length.
    Unsized,
    /// A WebSocket, or a stream of events or messages.
    Stream,
}

impl KeptHeaders {
    /// Keeps the headers of these names in lower case; with `None`, all.
    pub fn new<'a>(names: Option<impl IntoIterator<Item = &'a str>>) -> Self {
        let Some(names) = names else { return Self::default() };
        let names = Vec::from_iter(names);
        Self {
            names: names.iter().filter_map(|name| name.parse().ok()).collect(),
            list: Some(names.join(",").into()),
        }
    }

    /// Whether no header is kept.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.list.is_some()
    }

    /// Copies the lines to keep. Clones would keep the connection's whole read buffer.
    pub fn copy<'a>(
        &self,
        lines: impl Iterator<Item = (&'a str, &'a [u8])>,
    ) -> Vec<(String, Vec<u8>)> {
        let is_kept = |name: &str| self.list.is_none() || self.names.iter().any(|it| it == name);
        let kept = lines.filter(|(name, _)| is_kept(name));
        kept.map(|(name, value)| (name.to_owned(), value.to_vec())).collect()
    }
}

impl ResponseKind {
    /// The kind of a response of unknown length with this `Content-Type`.
    pub fn of_unsized(content_type: &[u8]) -> Self {
        let is_type = |name: &&str| {
            let start = content_type.get(..name.len());
            start.is_some_and(|start| start.eq_ignore_ascii_case(name.as_bytes()))
        };
        if STREAM_TYPES.iter().any(is_type) { Self::Stream } else { Self::Unsized }
    }

    /// Whether a request of this age with such a response cannot be expected to finish.
    pub fn is_stream(self, age: Duration) -> bool {
        match self {
            Self::Finite => false,
            Self::Unsized => age > DOWNLOAD_MAX,
            Self::Stream => true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_endless_responses_are_streams() {
        for (content_type, is_stream) in [
            ("Text/Event-Stream; charset=utf-8", true),
            ("application/grpc+proto", true),
            ("application/json", false),
            ("", false),
        ] {
            let kind = ResponseKind::of_unsized(content_type.as_bytes());
            assert_eq!(kind.is_stream(DOWNLOAD_MAX), is_stream, "{content_type}");
            assert!(kind.is_stream(2 * DOWNLOAD_MAX));
        }
        assert!(!ResponseKind::Finite.is_stream(2 * DOWNLOAD_MAX));
    }
}
