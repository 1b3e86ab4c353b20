//! What there is to tell of a request that is over: for logs and figures.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::header::{HOST, USER_AGENT};
use http::request::Parts;
use http::{HeaderValue, Method, Response, StatusCode, Uri, Version};
use tollgate_core::time::{Monotonic, Wall};
use tollgate_core::traffic::State;

use crate::client::Client;
use crate::framing::RefusedHead;
use crate::upstream::{Failed, Tried, is_error_of_grpc};
use crate::version::Served;

/// Hears of every request once its client has the answer, or has left.
pub trait Watch {
    /// One is over.
    fn ended(&self, record: &Record);
}

/// Nobody listens.
impl Watch for () {
    fn ended(&self, _record: &Record) {}
}

/// One request. What a client sent stands here as it came: whoever writes it down escapes it.
#[derive(Clone, Debug)]
pub struct Record {
    /// When it came.
    pub came: Wall,
    /// Its name.
    pub id: HeaderValue,
    /// Its method.
    pub method: Method,
    /// What it asked for. Its query may have credentials.
    pub uri: Uri,
    /// What it spoke.
    pub version: Version,
    /// What could be read of its head, if that was refused: then `method` and `uri` say nothing.
    pub refused_head: Option<Box<RefusedHead>>,
    /// The host that it asked for, if it named one beside `uri`.
    pub host: Option<HeaderValue>,
    /// What it says that it is.
    pub user_agent: Option<HeaderValue>,
    /// The other end of its connection.
    pub peer: Option<IpAddr>,
    /// Whom it comes from, behind all proxies that are believed.
    pub client: Option<IpAddr>,
    /// Who it was.
    pub who: Option<Arc<str>>,
    /// The route that it was on.
    pub route: Option<Arc<str>>,
    /// The service that was asked.
    pub service: Option<Arc<str>>,
    /// The last server of it that was.
    pub endpoint: Option<Arc<str>>,
    /// How often one was.
    pub tries: u32,
    /// Why the last server that gave no answer did not, for people.
    pub cause: Option<Box<str>>,
    /// What its client was told.
    pub status: StatusCode,
    /// The status of gRPC behind that, if its client speaks it.
    pub grpc_status: Option<u16>,
    /// Why, if that was said here and not by an upstream; else empty.
    pub reason: &'static str,
    /// Bytes of its body that came.
    pub received: u64,
    /// Bytes of the answer's body that went.
    pub sent: u64,
    /// From its head to the answer's.
    pub answered_after: Duration,
    /// From its head to the end of its answer.
    pub took: Duration,
    /// Whether the client took all of the answer.
    pub is_whole: bool,
    /// Whether a circuit breaker kept it from the service, or had it be the one request that shows whether that is
    /// well again.
    pub breaker: Option<State>,
    /// What became of its legs, in the order in which they ended.
    pub legs: Vec<LegRecord>,
    /// Whether a server may have done something for it.
    pub(crate) has_reached: bool,
    /// Whether the upstream broke off its answer.
    pub(crate) is_broken_off: bool,
    /// The version of a rollout that got it.
    pub(crate) served: Option<Box<Served>>,
    pub(crate) began: Monotonic,
}

impl Record {
    /// The rollout that it was a part of, and whether the new version got it.
    pub fn rollout(&self) -> Option<(&Arc<str>, bool)> {
        self.served.as_ref().map(|served| (&served.rollout.name, served.is_canary))
    }

    /// How its version did: its client was told something else if a fallback answered.
    pub fn status_of_version(&self) -> StatusCode {
        self.served.as_ref().and_then(|served| served.status).unwrap_or(self.status)
    }

    /// Notes who was asked.
    pub(crate) fn tried(&mut self, tried: Tried) {
        let Tried { endpoint, count, cause, is_probe, has_reached } = tried;
        (self.endpoint, self.tries, self.cause) = (endpoint, count, cause);
        self.has_reached = has_reached;
        if is_probe {
            self.breaker = Some(State::HalfOpen);
        }
    }

    /// Notes what its upstream is to blame for.
    pub(crate) fn judge<T>(
        &mut self,
        answered: &Result<Response<T>, Failed>,
        deadline: Option<Duration>,
    ) {
        if let Err(Failed::Open(_)) = answered {
            self.breaker = Some(State::Open);
        }
        self.served.iter_mut().for_each(|served| served.judge(answered, deadline));
    }

    /// Counts it for its version: once it is over, because gRPC says at the end how it went.
    pub(crate) fn count_version(&mut self, is_answered: bool) {
        let Some(served) = &mut self.served else { return };
        if served.is_error == Some(false) {
            let is_error = self.grpc_status.is_some_and(is_error_of_grpc);
            served.is_error = Some(self.is_broken_off || is_error);
        }
        served.count(is_answered.then_some(self.answered_after), self.took);
    }

    pub(crate) fn new(
        head: &Parts,
        id: HeaderValue,
        from: &Client,
        came: Wall,
        began: Monotonic,
    ) -> Self {
        Self {
            came,
            id,
            method: head.method.clone(),
            uri: head.uri.clone(),
            version: head.version,
            refused_head: None,
            host: head.headers.get(HOST).cloned(),
            user_agent: head.headers.get(USER_AGENT).cloned(),
            peer: from.peer,
            client: from.peer,
            who: None,
            route: None,
            service: None,
            endpoint: None,
            tries: 0,
            cause: None,
            status: StatusCode::OK,
            grpc_status: None,
            reason: "",
            received: 0,
            sent: 0,
            answered_after: Duration::ZERO,
            took: Duration::ZERO,
            is_whole: false,
            breaker: None,
            legs: Vec::new(),
            has_reached: false,
            is_broken_off: false,
            served: None,
            began,
        }
    }
}

/// What there is to tell of a leg.
#[derive(Clone, Debug)]
pub struct LegRecord {
    /// Its name.
    pub leg: Arc<str>,
    /// The service that was asked.
    pub service: Arc<str>,
    /// The last server of it that was.
    pub endpoint: Option<Arc<str>>,
    /// How often one was.
    pub tries: u32,
    /// What it answered; nothing, if it did not.
    pub status: Option<StatusCode>,
    /// Why it is missing in the answer; else empty.
    pub reason: &'static str,
    /// Why the last server that gave no answer did not, for people.
    pub cause: Option<Box<str>>,
    /// Whether a circuit breaker kept it from the service, or had it be a probe.
    pub breaker: Option<State>,
    /// The rollout that it was a part of, and whether the new version got it.
    pub rollout: Option<(Arc<str>, bool)>,
    /// From its beginning to its end.
    pub took: Duration,
}
