//! A request with all that is assumed about it, and its outcome.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, Method, Response, StatusCode};
use tollgate_auth::{Identity, LoggedRequest};
use tollgate_edge::NoResponse;
use tollgate_service::authorize::{CountedLimit, Findings};

/// A client's request.
#[derive(Debug, Default)]
pub(crate) struct Request {
    pub(crate) method: Method,
    pub(crate) is_secure: bool,
    pub(crate) host: Box<str>,
    /// The path and the query.
    pub(crate) target: Box<str>,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    /// The other end of its connection.
    pub(crate) peer: Option<IpAddr>,
    /// The caller that a log names, whatever credentials have proved it.
    pub(crate) caller: Option<Identity>,
    /// The credentials that a test describes.
    pub(crate) credentials: Vec<Identity>,
    /// The result of each upstream that `upstreams` lacks.
    pub(crate) upstream: Upstream,
    pub(crate) upstreams: BTreeMap<String, Upstream>,
    /// How long it runs, once it is allowed and due.
    pub(crate) duration: Duration,
    /// Present if it comes from an access log.
    pub(crate) log: Option<LogDetails>,
}

/// An upstream's result.
#[derive(Clone, Debug)]
pub(crate) struct Upstream(pub(crate) Result<UpstreamResponse, NoResponse>);

/// An upstream's response.
#[derive(Clone, Debug, Default)]
pub(crate) struct UpstreamResponse {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// What a log has beside the request itself.
#[derive(Debug, Default)]
pub(crate) struct LogDetails {
    pub(crate) known: LoggedRequest,
    /// The fields `route`, `limits` and `settled` of Tollgate's own log.
    pub(crate) route: Box<str>,
    pub(crate) limits: Box<str>,
    pub(crate) settled: Box<str>,
}

/// The decision on a request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outcome {
    pub(crate) is_allowed: bool,
    pub(crate) status: u16,
    /// The code of a denial or of the edge's own error; otherwise empty.
    pub(crate) reason: &'static str,
    pub(crate) route: Option<Arc<str>>,
    pub(crate) identity: Option<Arc<Identity>>,
    /// How long it has waited, or must wait.
    pub(crate) delay: Duration,
    /// Whether it has waited for a slot, so that its first try was reported before.
    pub(crate) has_waited: bool,
    pub(crate) findings: Findings,
    /// Present if the evaluator keeps responses.
    pub(crate) exchange: Option<Box<Exchange>>,
}

/// The client's response, and the requests that upstreams got.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exchange {
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
    pub(crate) forwarded: Vec<Forwarded>,
}

/// A request to an upstream.
#[derive(Clone, Debug)]
pub(crate) struct Forwarded {
    /// The upstream's name; empty if another proxy forwards.
    pub(crate) service: String,
    pub(crate) method: Method,
    pub(crate) target: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Default for Upstream {
    fn default() -> Self {
        Self(Ok(UpstreamResponse::default()))
    }
}

impl UpstreamResponse {
    pub(super) fn into_http(self) -> Response<Bytes> {
        let mut response = Response::new(self.body);
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}

impl Outcome {
    /// The enforced limits that have denied the request.
    pub(crate) fn exceeded(&self) -> impl Iterator<Item = &CountedLimit> {
        let counted = self.findings.counted.iter();
        counted.filter(|limit| limit.is_over && !limit.is_shadow && !self.is_allowed)
    }
}
