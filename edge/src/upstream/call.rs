//! A request for a service: who sends it, how long it waits, and what else could serve it.

use std::cell::Cell;
use std::hash::{Hash as _, Hasher as _};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use siphasher::sip::SipHasher13;
use tollgate_runtime::share::CallerId;
use tollgate_runtime::stream::subscriber_prefix;

use super::{Logins, Service};
use crate::framing::InterimSender;

/// A request for a service.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call<'a> {
    pub(crate) service: &'a Service,
    pub(crate) caller: Caller<'a>,
    /// Timeout from the end of the request to the response head, if any.
    pub(crate) response_timeout: Option<Duration>,
    pub(crate) timeout_source: TimeoutSource,
    /// The client's deadline, if it sent one.
    pub(crate) deadline: Option<Duration>,
    /// Whether the client takes trailers.
    pub(crate) trailers: bool,
    /// Where interim responses go, if the client gets them.
    pub(crate) interim: Option<&'a InterimSender<'a>>,
    /// Whether a fallback takes the request if no endpoint passes its health checks.
    pub(crate) has_fallback: bool,
    /// The endpoint that the client's cookie names.
    pub(crate) sticky_endpoint: Option<u64>,
    /// The logins of the client's connection. Without them, a login ends with its request.
    pub(crate) logins: Option<&'a Logins>,
    /// Set once an attempt has a connection; until then, the request is free.
    pub(crate) was_connected: Option<&'a Cell<bool>>,
}

/// The sender of a request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Caller<'a> {
    /// Whose shares the request uses.
    pub(crate) id: CallerId,
    pub(crate) address: Option<IpAddr>,
    /// The authenticated user, or else the application.
    pub(crate) subject: Option<&'a Arc<str>>,
}

/// The setting that a call's response timeout comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TimeoutSource {
    /// The service's timeout, or a leg's that is not much shorter.
    Service,
    /// A route's timeout, which also replaces the timeout of each attempt.
    Route,
    /// A route's timeout that is much shorter than another route's for the same service.
    ShortRoute,
    /// A leg's timeout that is much shorter than the service's.
    ShortLeg,
}

impl<'a> Call<'a> {
    /// A call with the service's own settings.
    pub(crate) fn new(service: &'a Service) -> Self {
        Self {
            service,
            caller: Caller::default(),
            response_timeout: Some(service.response_timeout),
            timeout_source: TimeoutSource::Service,
            deadline: None,
            trailers: false,
            interim: None,
            has_fallback: false,
            sticky_endpoint: None,
            logins: None,
            was_connected: None,
        }
    }

    #[inline]
    pub(super) fn note_connected(&self) {
        if let Some(was_connected) = self.was_connected {
            was_connected.set(true);
        }
    }

    /// The timeout of each attempt, if any.
    pub(super) const fn attempt_timeout(&self) -> Option<Duration> {
        match self.timeout_source {
            TimeoutSource::Service | TimeoutSource::ShortLeg => self.service.attempt_timeout,
            TimeoutSource::Route | TimeoutSource::ShortRoute => None,
        }
    }

    /// Whether other callers would have waited much longer, so that a timeout is no failure of the
    /// endpoint.
    pub(super) const fn has_short_timeout(&self) -> bool {
        matches!(self.timeout_source, TimeoutSource::ShortRoute | TimeoutSource::ShortLeg)
    }

    /// Whether the route expects responses to take longer than the service's, as long polls do.
    pub(crate) fn may_last(&self) -> bool {
        self.response_timeout.is_none_or(|timeout| timeout > self.service.response_timeout)
    }

    /// The client whose giving up may count towards a breaker. A long poll has none, because its
    /// client is expected to leave without a response.
    pub(crate) fn witness(&self) -> Option<u64> {
        let expects_response = self.response_timeout.is_some() || self.deadline.is_some();
        expects_response.then(|| self.caller.identity())
    }
}

impl Caller<'_> {
    /// A hash that a client cannot vary at will: of its subject, or else of its address. One
    /// client owns a whole IPv6 /64.
    fn identity(&self) -> u64 {
        let mut hasher = SipHasher13::new();
        match self.subject {
            Some(subject) => subject.hash(&mut hasher),
            None => self.address.map(subscriber_prefix).hash(&mut hasher),
        }
        hasher.finish()
    }
}

/// Whether `timeout` is much shorter than `other`.
pub(crate) fn is_much_shorter(timeout: Duration, other: Duration) -> bool {
    timeout < other / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_differ_by_subject_or_network() {
        let (ann, bob) = ("ann".into(), "bob".into());
        let identity = |subject, address: &str| {
            Caller { address: address.parse().ok(), subject, ..Caller::default() }.identity()
        };
        assert_eq!(identity(None, "2001:db8::1"), identity(None, "2001:db8::2"));
        assert_ne!(identity(None, "2001:db8::1"), identity(None, "2001:db8:1::1"));
        assert_ne!(identity(None, "::ffff:192.0.2.1"), identity(None, "::ffff:192.0.2.2"));
        assert_eq!(identity(Some(&ann), "192.0.2.1"), identity(Some(&ann), "192.0.2.2"));
        assert_ne!(identity(Some(&ann), "192.0.2.1"), identity(Some(&bob), "192.0.2.1"));
    }
}
