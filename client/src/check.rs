//! Rate limit checks: named limits, descriptors of a domain, or an inline limit.

use std::time::Duration;

use tollgate_proto::large::split;
use tollgate_proto::v1;
use tollgate_proto::v1::subject::Kind;

/// One rate limit check.
///
/// ```
/// use std::time::Duration;
/// use tollgate_client::Check;
///
/// let check = Check::limit("login").value("client", "alice").hits(2);
/// let keyed = Check::limit("login").value("client", "alice").idempotency_key("order-4711");
/// let hurried = Check::limit("login").timeout(Duration::from_millis(20));
/// # let _ = (check, keyed, hurried);
/// ```
///
/// This type validates nothing. A node or a [`Fake`](crate::testing::Fake) rejects a malformed
/// check with [`Reason::BadRequest`](crate::Reason::BadRequest) and names the field.
///
/// | bound of a node | default |
/// |---|---|
/// | length of a value | 8 KiB |
/// | length of a key or domain | 256 bytes |
/// | descriptors per check | 100 |
/// | entries per descriptor | 32 |
#[derive(Clone, Debug, PartialEq)]
pub struct Check {
    pub(crate) request: v1::CheckRequest,
    pub(crate) timeout: Option<Duration>,
    pub(crate) hold_for: Option<Duration>,
}

impl Check {
    /// Checks a named limit of `tollgate.yaml`. An unknown name is an error.
    pub fn limit(name: impl Into<String>) -> Self {
        Self::from_kind(Kind::Limit(v1::NamedLimit {
            name: name.into(),
            ..v1::NamedLimit::default()
        }))
    }

    /// Checks several named limits, of which a denial charges none. The decision has one status for
    /// each, in this order.
    ///
    /// ```
    /// # use std::time::Duration;
    /// use tollgate_client::{Check, Decide as _, NamedLimit};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), tollgate_client::Error> {
    /// # let day = Duration::from_secs(86_400);
    /// # let client = tollgate_client::testing::Fake::new();
    /// # let client = client.limit("calls", 10, day).limit("tokens", 1000, day);
    ///
    /// let calls = NamedLimit::new("calls").value("user", "alice").hits(1);
    /// let tokens = NamedLimit::new("tokens").value("client", "acme");
    /// let check = Check::limits([calls, tokens]).hits(600);
    /// client.reserve(&check).await?.commit(500).await?;
    /// assert!(!client.check(&check).await?.allowed());
    ///
    /// let decision = client.check(&check.hits(100)).await?;
    /// assert_eq!(decision.statuses()[0].remaining, 8);
    /// assert_eq!(decision.statuses()[1].remaining, 400);
    /// # Ok(())
    /// # }
    /// ```
    pub fn limits(limits: impl IntoIterator<Item = NamedLimit>) -> Self {
        let wire = |NamedLimit { limit, hits }| v1::LimitUse { limit: Some(limit), hits };
        let mut limits: Vec<_> = limits.into_iter().map(wire).collect();
        Self::from_kind(match &mut *limits {
            // Only this form can be decided from a lease.
            [v1::LimitUse { limit: Some(limit), hits: None }] => Kind::Limit(std::mem::take(limit)),
            _ => Kind::Limits(v1::NamedLimits { limits }),
        })
    }

    /// Checks one or more descriptors against the rate-limit file of a domain.
    pub fn descriptors(
        domain: impl Into<String>,
        descriptors: impl IntoIterator<Item = Descriptor>,
    ) -> Self {
        let descriptors = descriptors.into_iter().map(|Descriptor(wire)| wire).collect();
        Self::from_kind(Kind::Descriptors(v1::Descriptors { domain: domain.into(), descriptors }))
    }

    /// Checks an inline limit. The caller needs the permission `inline_limits`.
    pub fn inline(limit: Inline) -> Self {
        Self::from_kind(Kind::Inline(limit.0))
    }

    fn from_kind(kind: Kind) -> Self {
        let subject = Some(v1::Subject { kind: Some(kind) });
        let request = v1::CheckRequest { subject, ..v1::CheckRequest::default() };
        Self { request, timeout: None, hold_for: None }
    }

    /// Sets the value of a key that the limit counts by. Each key of the limit needs a value, and
    /// other keys are rejected. For a descriptor check, this appends an entry to the last
    /// descriptor. For several named limits, it sets the value for each.
    #[must_use]
    pub fn value(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        let (key, value) = (key.into(), value.into());
        match self.request.subject.as_mut().and_then(|subject| subject.kind.as_mut()) {
            Some(Kind::Limit(limit)) => drop(limit.values.insert(key, value)),
            Some(Kind::Inline(limit)) => drop(limit.values.insert(key, value)),
            Some(Kind::Descriptors(all)) => match all.descriptors.last_mut() {
                Some(last) => last.entries.push(v1::Entry { key, value }),
                None => all.descriptors.push(Descriptor::new([(key, value)]).0),
            },
            Some(Kind::Limits(all)) => {
                for limit in all.limits.iter_mut().filter_map(|it| it.limit.as_mut()) {
                    limit.values.insert(key.clone(), value.clone());
                }
            }
            None => {}
        }
        self
    }

    /// Sets the number of hits. Default 1; range 0 to 2^53. A check of 0 hits is a peek.
    #[must_use]
    pub fn hits(mut self, hits: u64) -> Self {
        self.request.hits = Some(hits);
        self
    }

    /// Sets an idempotency key: 1 to 128 printable ASCII characters, unique for each operation.
    ///
    /// Nodes keep a key for 10 s. In that time, a repeated check counts once and gets the same
    /// response. The client can therefore retry an attempt that may have been executed. It returns
    /// an error 9 s after the start of the first such attempt.
    #[must_use]
    pub fn idempotency_key(mut self, key: impl Into<String>) -> Self {
        self.request.idempotency_key = key.into();
        self
    }

    /// Sets the timeout, including retries. Default: the client's timeout; at most 1 h. For a
    /// reservation it covers only reserving; see
    /// [`Reservation::timeout`](crate::Reservation::timeout) for commit and cancel.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    /// Sets the time until a reservation expires. Default 60 s, or 25 s for a slot; range 1 s to
    /// 1 h. Only [`Decide::reserve`](crate::Decide::reserve) and [`Slots`](crate::Slots) use it.
    #[must_use]
    pub fn hold_for(mut self, hold_for: Duration) -> Self {
        self.hold_for = Some(hold_for);
        self
    }

    /// Applies the quota that this tier has for each named limit. The node requires the permission
    /// `tiers`, and rejects an unknown tier. Other kinds of check have no tiers, and ignore it.
    #[must_use]
    pub fn tier(mut self, tier: impl Into<String>) -> Self {
        let kind = self.request.subject.as_mut().and_then(|subject| subject.kind.as_mut());
        let tier = tier.into();
        match kind {
            Some(Kind::Limit(limit)) => limit.tier = tier,
            Some(Kind::Limits(all)) => {
                for limit in all.limits.iter_mut().filter_map(|it| it.limit.as_mut()) {
                    limit.tier.clone_from(&tier);
                }
            }
            _ => {}
        }
        self
    }

    /// Accepts a delay of at most `max` instead of a denial, on a limit that has `wait`. Wait for
    /// [`Decision::delay`](crate::Decision::delay) before you do the work; the tower layer does so.
    #[must_use]
    pub fn max_wait(mut self, max: Duration) -> Self {
        self.request.max_wait = Some(v1::to_duration(max));
        self
    }

    pub(crate) fn has_key(&self) -> bool {
        !self.request.idempotency_key.is_empty()
    }
}

/// One limit of [`Check::limits`].
#[derive(Clone, Debug, PartialEq)]
pub struct NamedLimit {
    limit: v1::NamedLimit,
    hits: Option<u64>,
}

impl NamedLimit {
    /// Names a limit of `tollgate.yaml`. An unknown name fails the whole check.
    pub fn new(name: impl Into<String>) -> Self {
        Self { limit: v1::NamedLimit { name: name.into(), ..Default::default() }, hits: None }
    }

    /// Sets the value of a key that this limit counts by.
    #[must_use]
    pub fn value(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.limit.values.insert(key.into(), value.into());
        self
    }

    /// Sets the hits of this limit. Default: the check's hits. In a reservation they are a fixed
    /// cost, which every commit spends.
    #[must_use]
    pub fn hits(mut self, hits: u64) -> Self {
        self.hits = Some(hits);
        self
    }
}

/// An ordered list of entries that is matched as a whole.
#[derive(Clone, Debug, PartialEq)]
pub struct Descriptor(v1::Descriptor);

impl Descriptor {
    /// Creates a descriptor from keys and values, outermost first.
    pub fn new<K: Into<String>, V: Into<String>>(
        entries: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        let entry = |(key, value): (K, V)| v1::Entry { key: key.into(), value: value.into() };
        Self(v1::Descriptor { entries: entries.into_iter().map(entry).collect(), hits: None })
    }

    /// Sets the hits of this descriptor. Default: the check's hits.
    #[must_use]
    pub fn hits(mut self, hits: u64) -> Self {
        self.0.hits = Some(hits);
        self
    }
}

/// A limit defined by the caller.
///
/// The name, values, algorithm and window identify a counter. The limit and the burst may change
/// between calls.
#[derive(Clone, Debug, PartialEq)]
pub struct Inline(v1::InlineLimit);

impl Inline {
    /// Creates a fixed-window limit of `limit` hits (at most 2^53) per `window` (1 ms to 365 days).
    /// The name has 1 to 64 characters of a-z, 0-9, _ and -. An inline limit never shares a named
    /// limit's counters.
    pub fn new(name: impl Into<String>, limit: u64, window: Duration) -> Self {
        let (limit, limit_64) = split(limit);
        Self(v1::InlineLimit {
            name: name.into(),
            limit,
            limit_64,
            window: Some(wire_duration(window)),
            ..v1::InlineLimit::default()
        })
    }

    /// Creates a limit of `limit` requests in flight; see [`Slots`](crate::Slots).
    pub fn concurrent(name: impl Into<String>, limit: u64) -> Self {
        Self::new(name, limit, Duration::ZERO).algorithm(Algorithm::Concurrent)
    }

    /// Sets the algorithm. Default: [`Algorithm::FixedWindow`]. [`Algorithm::Concurrent`] removes
    /// the window.
    #[must_use]
    pub fn algorithm(mut self, algorithm: Algorithm) -> Self {
        self.0.set_algorithm(algorithm.into());
        if algorithm == Algorithm::Concurrent {
            self.0.window = None;
        }
        self
    }

    /// Sets the capacity of a token bucket, at most 2^53. Default: the limit.
    #[must_use]
    pub fn burst(self, burst: u64) -> Self {
        let (burst, burst_64) = split(burst);
        Self(v1::InlineLimit { burst: Some(burst), burst_64, ..self.0 })
    }

    /// Adds a value to count by. Each combination of values has its own counter.
    #[must_use]
    pub fn value(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.values.insert(key.into(), value.into());
        self
    }
}

/// A rate-limiting algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Algorithm {
    /// Windows aligned with the UNIX epoch.
    FixedWindow,
    /// At most the limit in any window, wherever it starts.
    SlidingWindow,
    /// A bucket that refills at the limit's rate.
    TokenBucket,
    /// At most the limit in flight, without a window; see [`Slots`](crate::Slots).
    Concurrent,
}

impl From<Algorithm> for v1::Algorithm {
    fn from(algorithm: Algorithm) -> Self {
        match algorithm {
            Algorithm::FixedWindow => Self::FixedWindow,
            Algorithm::SlidingWindow => Self::SlidingWindow,
            Algorithm::TokenBucket => Self::TokenBucket,
            Algorithm::Concurrent => Self::Concurrent,
        }
    }
}

/// The longest duration that the wire has (about 10 000 years); whatever is longer means the same.
const WIRE_SECONDS_MAX: u64 = 315_576_000_000;

pub(crate) fn wire_duration(duration: Duration) -> prost_types::Duration {
    prost_types::Duration {
        seconds: i64::try_from(duration.as_secs().min(WIRE_SECONDS_MAX)).unwrap_or(i64::MAX),
        nanos: i32::try_from(duration.subsec_nanos()).unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_added_to_subject() {
        let kind = |check: Check| check.request.subject.unwrap().kind.unwrap();
        let Kind::Limit(limit) = kind(Check::limit("l").value("a", "b")) else { panic!() };
        assert_eq!(limit.values["a"], "b");
        let inline = Inline::new("i", 1, Duration::from_secs(1));
        let Kind::Inline(inline) = kind(Check::inline(inline).value("a", "b")) else { panic!() };
        assert_eq!(inline.values["a"], "b");
        let check = Check::descriptors("d", [Descriptor::new([("a", "b")])]).value("c", "d");
        let Kind::Descriptors(all) = kind(check) else { panic!() };
        assert_eq!(all.descriptors[0].entries.len(), 2);
    }

    #[test]
    fn large_inline_numbers_fill_both_fields() {
        let second = Duration::from_secs(1);
        let Inline(small) = Inline::new("i", u32::MAX.into(), second).burst(7);
        assert_eq!((small.limit, small.limit_64), (u32::MAX, 0));
        assert_eq!((small.burst, small.burst_64), (Some(7), 0));
        let Inline(large) = Inline::new("i", 1 << 32, second).burst(1 << 53);
        assert_eq!((large.limit, large.limit_64), (u32::MAX, 1 << 32));
        assert_eq!((large.burst, large.burst_64), (Some(u32::MAX), 1 << 53));
        let Inline(slots) = Inline::concurrent("i", 1 << 32);
        assert_eq!((slots.limit, slots.limit_64, slots.window), (u32::MAX, 1 << 32, None));
    }

    #[test]
    fn huge_duration_is_clamped() {
        let cut = wire_duration(Duration::MAX);
        assert_eq!(cut.seconds, WIRE_SECONDS_MAX as i64);
        assert_eq!(wire_duration(Duration::from_millis(1500)).nanos, 500_000_000);
    }
}
