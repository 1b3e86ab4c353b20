//! The protocol of one subscription, as a state machine: no IO, no clock, no randomness.
//!
//! It is told what happened and says what to send and when. Its rules beyond the protocol's come
//! from how xDS servers behave. Many number their snapshots from 1 in each process, so a version
//! means nothing on another stream. And go-control-plane compares the version of a request with that
//! of its snapshot, whether the request refuses or not: it answers a refusal by the book, which
//! names the version accepted before, with the same content at once, and holds one that names the
//! refused version until there is another. So the second refusal of a content names its version.

use std::time::Duration;

use tollgate_config::xds::Backoff;
use tollgate_core::time::Monotonic;

/// Between two refusals, once [`BURST`] were at once. No longer, because many servers cannot push a
/// mended content before they are asked again.
const REFUSAL_PACE: Duration = Duration::from_secs(1);

/// Before a refusal to a server that sends again what it was told not to; doubles up to
/// [`REPEAT_MAX`].
const REPEAT_FIRST: Duration = Duration::from_secs(1);

/// The longest wait before such a refusal.
const REPEAT_MAX: Duration = Duration::from_secs(10);

/// A stream that lasted this long was no failure: the next connection is made at once.
const STEADY: Duration = Duration::from_secs(10);

/// Between two responses that are looked at, once [`BURST`] were at once. A server that sends without
/// end takes a part of one thread that way, and no more of the log; what it sends meanwhile waits in
/// its own buffers.
const PACE: Duration = Duration::from_millis(100);

/// Responses that are looked at as they come, and refusals that are sent at once.
const BURST: u32 = 10;

/// Bytes of what a refusal tells the server.
const DETAIL_BYTES_MAX: usize = 1024;

/// What is sent to the server, but for what is always the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    /// The version that was last accepted on this stream, or the one that is refused again.
    pub(super) version: String,
    /// Which response it answers; empty for none.
    pub(super) nonce: String,
    /// What is wrong with it, if it is refused.
    pub(super) refusal: Option<String>,
}

/// What a response is known by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Head {
    pub(super) version: String,
    pub(super) nonce: String,
    /// The hash of its resources, whatever their order.
    pub(super) content: u64,
}

/// What to do about a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// It is what serves: send this, rebuild nothing.
    Unchanged(Request),
    /// It is new: build it, and tell [`Machine::built`].
    Build,
    /// It is what was refused: [`Machine::due`] will say when to refuse it again.
    Refused,
}

/// What became of a build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// All of it serves.
    Accepted,
    /// A part of it serves, or nothing.
    Refused {
        /// What is wrong.
        detail: String,
    },
}

/// The subscription.
#[derive(Debug)]
pub(super) struct Machine {
    backoff: Backoff,
    stream: Option<Stream>,
    /// The content that serves, if all of it does.
    served: Option<u64>,
    refused: Option<Refused>,
    failures: u32,
    /// Responses that are looked at, on whichever stream.
    looks: Pace,
    /// Refusals, on whichever stream.
    refusals: Pace,
}

#[derive(Debug)]
struct Stream {
    opened_at: Monotonic,
    accepted: String,
    /// The version of the last request: what the server takes for what is known here.
    told: String,
    building: Option<Head>,
    waiting: Option<(Monotonic, Request)>,
}

/// The content that was refused last.
#[derive(Debug)]
struct Refused {
    content: u64,
    detail: String,
    repeats: u32,
}

/// [`BURST`] at once, then one each `every`.
#[derive(Debug)]
struct Pace {
    every: Duration,
    /// When the next one's turn would be if each had waited for its own.
    turn: Monotonic,
}

impl Pace {
    fn new(every: Duration) -> Self {
        Self { every, turn: Monotonic::default() }
    }

    fn wait(&self, now: Monotonic) -> Duration {
        self.turn.since(now.plus(self.every.saturating_mul(BURST - 1)))
    }

    fn step(&mut self, now: Monotonic) {
        self.turn = self.turn.max(now).plus(self.every);
    }
}

impl Machine {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self {
            backoff,
            stream: None,
            served: None,
            refused: None,
            failures: 0,
            looks: Pace::new(PACE),
            refusals: Pace::new(REFUSAL_PACE),
        }
    }

    /// A stream is open: what is said first on it. Never a version: on another stream it may have
    /// meant another content.
    pub(super) fn opened(&mut self, now: Monotonic) -> Request {
        let (accepted, told) = (String::new(), String::new());
        let stream = Stream { opened_at: now, accepted, told, building: None, waiting: None };
        self.stream = Some(stream);
        Request { version: String::new(), nonce: String::new(), refusal: None }
    }

    /// How long until the next response is to be looked at.
    pub(super) fn pause(&self, now: Monotonic) -> Duration {
        self.looks.wait(now)
    }

    /// Some response is looked at.
    pub(super) fn looked(&mut self, now: Monotonic) {
        self.looks.step(now);
    }

    /// A response has come.
    pub(super) fn received(&mut self, head: Head, now: Monotonic) -> Step {
        let Some(stream) = &mut self.stream else { return Step::Refused };
        if self.served == Some(head.content) {
            stream.waiting = None;
            self.refused = None;
            return Step::Unchanged(stream.accept(head));
        }
        match &mut self.refused {
            Some(refused) if refused.content == head.content => {
                let at = match &stream.waiting {
                    // Only version and nonce are newer.
                    Some((at, _)) => *at,
                    None => {
                        // A server that sends the version that it was told holds no request.
                        let is_loop = stream.told == head.version;
                        let wait = if is_loop { refused.next_wait() } else { Duration::ZERO };
                        now.plus(wait.max(self.refusals.wait(now)))
                    }
                };
                let Head { version, nonce, .. } = head;
                let refusal = Some(refused.detail.clone());
                stream.waiting = Some((at, Request { version, nonce, refusal }));
                Step::Refused
            }
            _ => {
                stream.waiting = None;
                stream.building = Some(head);
                Step::Build
            }
        }
    }

    /// The content that was to be built has been; gives what to send at once, if anything.
    pub(super) fn built(&mut self, verdict: Verdict, now: Monotonic) -> Option<Request> {
        let stream = self.stream.as_mut()?;
        let head = stream.building.take()?;
        match verdict {
            Verdict::Accepted => {
                self.served = Some(head.content);
                self.refused = None;
                Some(stream.accept(head))
            }
            Verdict::Refused { detail } => {
                // Even if nothing of it serves, it told which domains there are. So the one before it, too, is
                // built if it comes again.
                self.served = None;
                let detail = cut(&detail);
                let (version, refusal) = (stream.accepted.clone(), Some(detail.clone()));
                let request = Request { version, nonce: head.nonce, refusal };
                self.refused = Some(Refused { content: head.content, detail, repeats: 0 });
                // A server whose bytes differ each time must not make a loop of it either.
                stream.waiting = Some((now.plus(self.refusals.wait(now)), request));
                self.due(now)
            }
        }
    }

    /// What has waited until now and is to be sent.
    pub(super) fn due(&mut self, now: Monotonic) -> Option<Request> {
        let stream = self.stream.as_mut()?;
        let (at, _) = stream.waiting.as_ref()?;
        if *at > now {
            return None;
        }
        let (_, request) = stream.waiting.take()?;
        stream.told.clone_from(&request.version);
        self.refusals.step(now);
        Some(request)
    }

    /// How long until something is due; `None` while nothing waits.
    pub(super) fn wait(&self, now: Monotonic) -> Option<Duration> {
        let (at, _) = self.stream.as_ref()?.waiting.as_ref()?;
        Some(at.since(now))
    }

    /// The stream has ended, or there is none: how long to wait before the next.
    pub(super) fn ended(&mut self, now: Monotonic, fraction: f64) -> Duration {
        let lasted = self.stream.take().map(|stream| now.since(stream.opened_at));
        if lasted.is_some_and(|lasted| lasted >= STEADY) {
            self.failures = 0;
        }
        let wait = self.backoff.wait(self.failures, fraction);
        self.failures = self.failures.saturating_add(1);
        wait
    }
}

impl Stream {
    fn accept(&mut self, head: Head) -> Request {
        self.accepted.clone_from(&head.version);
        self.told.clone_from(&head.version);
        Request { version: head.version, nonce: head.nonce, refusal: None }
    }
}

impl Refused {
    fn next_wait(&mut self) -> Duration {
        let doubled =
            REPEAT_FIRST.saturating_mul(1_u32.checked_shl(self.repeats).unwrap_or(u32::MAX));
        self.repeats = self.repeats.saturating_add(1);
        doubled.min(REPEAT_MAX)
    }
}

fn cut(detail: &str) -> String {
    detail[..detail.floor_char_boundary(DETAIL_BYTES_MAX)].to_owned()
}

#[cfg(test)]
#[path = "machine_tests.rs"]
mod tests;
