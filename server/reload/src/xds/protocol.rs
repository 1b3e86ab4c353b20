//! The protocol of one subscription, as a state machine: no IO, no clock, no randomness.
//!
//! It takes events and returns what to send and when. Its extra rules come from how xDS servers
//! behave. Many number their snapshots from 1 in each process, so a version means nothing on
//! another stream. And go-control-plane compares a request's version with its snapshot's, even for
//! a NACK: a standard NACK, with the last accepted version, gets the same content again at once,
//! while one with the refused version is parked until the next snapshot. So the second NACK of a
//! content carries its version.

use std::time::Duration;

use tollgate_config::xds::Backoff;
use tollgate_core::time::Monotonic;
use tollgate_runtime::backoff;

/// Between NACKs after a [`BURST`]. Kept short because many servers cannot push a fix until the
/// next request.
const NACK_INTERVAL: Duration = Duration::from_secs(1);

/// Delay before a NACK to a server that resends refused content.
const NACK_BACKOFF: backoff::Backoff =
    backoff::Backoff { first: Duration::from_secs(1), max: Duration::from_secs(10) };

/// A stream that lasted this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(10);

/// Between processed responses after a [`BURST`]. This limits a flooding server to a part of one
/// thread and bounds the log; the excess waits in its buffers.
const RESPONSE_INTERVAL: Duration = Duration::from_millis(100);

/// Responses and NACKs allowed without delay.
const BURST: u32 = 10;

/// Most bytes of a NACK's error detail.
const DETAIL_BYTES_MAX: usize = 1024;

/// The variable fields of a discovery request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    /// The version that was last accepted on this stream, or the one that is refused again.
    pub(super) version: String,
    /// The nonce of the response that this request answers; empty for none.
    pub(super) nonce: String,
    /// The error, for a NACK.
    pub(super) error_detail: Option<String>,
}

/// Identifies a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ResponseMeta {
    pub(super) version: String,
    pub(super) nonce: String,
    /// The hash of its resources, whatever their order.
    pub(super) content: u64,
}

/// What to do about a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Already active: send this ACK without rebuilding.
    Unchanged(Request),
    /// New: build it, then call [`Subscription::on_built`].
    Build,
    /// Refused before: [`Subscription::take_due`] will yield the NACK.
    Refused,
}

/// The result of a build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BuildResult {
    /// Fully applied.
    Accepted,
    /// Applied partly or not at all.
    Refused {
        /// The description of the problem.
        detail: String,
    },
}

/// The subscription.
#[derive(Debug)]
pub(super) struct Subscription {
    backoff: Backoff,
    stream: Option<Stream>,
    /// Hash of the active content, if fully applied.
    served: Option<u64>,
    refused: Option<RefusedContent>,
    failures: u32,
    /// Throttles responses across streams.
    responses: Throttle,
    /// Throttles NACKs across streams.
    nacks: Throttle,
}

#[derive(Debug)]
struct Stream {
    opened_at: Monotonic,
    accepted: String,
    /// The last request's version, which the server assumes we have.
    sent_version: String,
    building: Option<ResponseMeta>,
    pending: Option<(Monotonic, Request)>,
}

/// The content that was refused last.
#[derive(Debug)]
struct RefusedContent {
    content: u64,
    detail: String,
    repeats: u32,
}

/// Allows a [`BURST`], then one per interval.
#[derive(Debug)]
struct Throttle {
    interval: Duration,
    /// The next event's theoretical arrival time.
    next_at: Monotonic,
}

impl Throttle {
    fn new(interval: Duration) -> Self {
        Self { interval, next_at: Monotonic::default() }
    }

    fn wait(&self, now: Monotonic) -> Duration {
        self.next_at.since(now.plus(self.interval.saturating_mul(BURST - 1)))
    }

    fn step(&mut self, now: Monotonic) {
        self.next_at = self.next_at.max(now).plus(self.interval);
    }
}

impl Subscription {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self {
            backoff,
            stream: None,
            served: None,
            refused: None,
            failures: 0,
            responses: Throttle::new(RESPONSE_INTERVAL),
            nacks: Throttle::new(NACK_INTERVAL),
        }
    }

    /// Returns a new stream's first request. It has no version, which may mean different content on
    /// another stream.
    pub(super) fn on_open(&mut self, now: Monotonic) -> Request {
        let (accepted, sent_version) = (String::new(), String::new());
        let stream =
            Stream { opened_at: now, accepted, sent_version, building: None, pending: None };
        self.stream = Some(stream);
        Request { version: String::new(), nonce: String::new(), error_detail: None }
    }

    /// The delay before processing the next response.
    pub(super) fn read_delay(&self, now: Monotonic) -> Duration {
        self.responses.wait(now)
    }

    /// Counts a processed response.
    pub(super) fn record_read(&mut self, now: Monotonic) {
        self.responses.step(now);
    }

    /// A response has come.
    pub(super) fn on_response(&mut self, head: ResponseMeta, now: Monotonic) -> Step {
        let Some(stream) = &mut self.stream else { return Step::Refused };
        if self.served == Some(head.content) {
            stream.pending = None;
            self.refused = None;
            return Step::Unchanged(stream.accept(head));
        }
        match &mut self.refused {
            Some(refused) if refused.content == head.content => {
                let at = match &stream.pending {
                    // Only version and nonce are newer.
                    Some((at, _)) => *at,
                    None => {
                        // A server that resends the version we sent does not park requests.
                        let is_loop = stream.sent_version == head.version;
                        let wait = if is_loop { refused.next_wait() } else { Duration::ZERO };
                        now.plus(wait.max(self.nacks.wait(now)))
                    }
                };
                let ResponseMeta { version, nonce, .. } = head;
                let error_detail = Some(refused.detail.clone());
                stream.pending = Some((at, Request { version, nonce, error_detail }));
                Step::Refused
            }
            _ => {
                stream.pending = None;
                stream.building = Some(head);
                Step::Build
            }
        }
    }

    /// Records a build's result; returns the request to send now, if any.
    pub(super) fn on_built(&mut self, result: BuildResult, now: Monotonic) -> Option<Request> {
        let stream = self.stream.as_mut()?;
        let head = stream.building.take()?;
        match result {
            BuildResult::Accepted => {
                self.served = Some(head.content);
                self.refused = None;
                Some(stream.accept(head))
            }
            BuildResult::Refused { detail } => {
                // Even fully refused content changes the set of domains, so the previous content
                // must be rebuilt if it returns.
                self.served = None;
                let detail = truncate(&detail);
                let (version, error_detail) = (stream.accepted.clone(), Some(detail.clone()));
                let request = Request { version, nonce: head.nonce, error_detail };
                self.refused = Some(RefusedContent { content: head.content, detail, repeats: 0 });
                // A server whose bytes differ each time must not make a loop of it either.
                stream.pending = Some((now.plus(self.nacks.wait(now)), request));
                self.take_due(now)
            }
        }
    }

    /// Takes the pending request, if it is due.
    pub(super) fn take_due(&mut self, now: Monotonic) -> Option<Request> {
        let stream = self.stream.as_mut()?;
        let (at, _) = stream.pending.as_ref()?;
        if *at > now {
            return None;
        }
        let (_, request) = stream.pending.take()?;
        stream.sent_version.clone_from(&request.version);
        self.nacks.step(now);
        Some(request)
    }

    /// How long until something is due; `None` while nothing waits.
    pub(super) fn wait(&self, now: Monotonic) -> Option<Duration> {
        let (at, _) = self.stream.as_ref()?.pending.as_ref()?;
        Some(at.since(now))
    }

    /// The stream has ended, or there is none: how long to wait before the next.
    pub(super) fn on_close(&mut self, now: Monotonic, fraction: f64) -> Duration {
        let lasted = self.stream.take().map(|stream| now.since(stream.opened_at));
        if lasted.is_some_and(|lasted| lasted >= STABLE_AFTER) {
            self.failures = 0;
        }
        let wait = self.backoff.wait(self.failures, fraction);
        self.failures = self.failures.saturating_add(1);
        wait
    }
}

impl Stream {
    fn accept(&mut self, head: ResponseMeta) -> Request {
        self.accepted.clone_from(&head.version);
        self.sent_version.clone_from(&head.version);
        Request { version: head.version, nonce: head.nonce, error_detail: None }
    }
}

impl RefusedContent {
    fn next_wait(&mut self) -> Duration {
        let wait = NACK_BACKOFF.delay(self.repeats);
        self.repeats = self.repeats.saturating_add(1);
        wait
    }
}

fn truncate(detail: &str) -> String {
    detail[..detail.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned()
}

#[cfg(test)]
#[path = "protocol_tests.rs"]
mod tests;
