//! The edge's interface to a local or remote decider.

use std::any::Any;
use std::cell::Cell;
use std::net::IpAddr;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::name_set::NameSet;
use tollgate_core::path::NormalizedPath;
use tollgate_runtime::share::CallerId;

use crate::access_record::LoggedCaller;
use crate::body_reader::BodyReading;
use crate::meter::Completion;
use crate::open_request::OpenRequest;
use crate::request_trace::RequestTrace;
use crate::upstream::Caller;
use crate::{Route, RouteTable};

/// Decides about requests. A clone is another handle to the same.
pub trait Decide: 'static {
    /// An immutable configuration: routes and their authorization rules.
    type Snapshot: Deref<Target = RouteTable>;

    /// The current configuration. Each request uses one snapshot throughout, so a reload cannot
    /// combine one configuration's rule with another's upstream.
    fn snapshot(&self) -> Self::Snapshot;

    /// Authorizes a request and charges its limits. Called once per client request, regardless of
    /// retries, and once more before that if the request is [screened](Stage::Screening).
    fn decide(
        &self,
        snapshot: &Self::Snapshot,
        request: &DecisionRequest<'_>,
    ) -> impl Future<Output = EdgeVerdict>;

    /// For each request in order, the reason to end it. Charges nothing. A request without a result
    /// continues.
    fn recheck(&self, _requests: &[OpenRequest]) -> impl Future<Output = Vec<Option<ErrorCode>>> {
        std::future::ready(Vec::new())
    }
}

/// A client request with its path normalized.
#[derive(Clone, Copy, Debug)]
pub struct DecisionRequest<'a> {
    /// The matched route, from the snapshot that decides the request.
    pub route: &'a Route,
    /// The method, verbatim.
    pub method: &'a str,
    /// `http` or `https`.
    pub scheme: &'a str,
    /// The requested host, maybe with a port. Empty, if a client of HTTP/1.0 named none.
    pub host: &'a str,
    /// The host as routes match it.
    pub normalized_host: &'a str,
    /// Path and query.
    pub target: &'a str,
    /// `target`, parsed.
    pub path: &'a NormalizedPath<'a>,
    /// Without hop-by-hop headers.
    pub headers: &'a HeaderMap,
    /// The client address, resolved through trusted proxies.
    pub client: Option<IpAddr>,
    /// The connection's peer, if it is a trusted proxy.
    pub trusted_peer: Option<IpAddr>,
    /// The identity in the client's certificate.
    pub principal: Option<&'a str>,
    /// The SHA-256 fingerprint of that certificate, in hexadecimal.
    pub certificate: Option<&'a str>,
    /// The request's trace, if it is sampled. `headers` then name the edge's span as the parent.
    pub trace: Option<&'a RequestTrace>,
    /// Present on a route with an [`Admission`](crate::Admission).
    pub admission: Option<&'a AdmissionState>,
}

impl DecisionRequest<'_> {
    /// Whether the request may hold slots or estimates until it ends.
    #[inline]
    pub fn holds(&self) -> bool {
        self.admission.is_some_and(|admission| admission.holds)
    }
}

/// The part of a request's decision that the edge asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// All of it.
    #[default]
    Whole,
    /// The checks that need no body: blocks, the limits before authentication, and credentials.
    Screening,
    /// All of it, for a request that screening has passed and charged to those limits.
    Screened,
}

/// The edge's input for a request's limits, and the decider's output.
#[derive(Default)]
pub struct AdmissionState {
    /// The part of the decision that is asked for.
    pub stage: Stage,
    /// The reader for the route's rules on the body.
    pub body: BodyReading,
    /// Whether the edge can hold the request back.
    pub may_wait: bool,
    /// The longest time for which the decision can wait for slots.
    pub slot_wait: Duration,
    /// Whether the edge logs [`Self::applied`].
    pub is_logged: bool,
    /// Whether the edge will report the request's end.
    pub holds: bool,
    /// Whether the edge returns the billed hits of a request that reaches no upstream.
    pub refunds: bool,
    /// Output: the caller of a request that has passed screening. The verdict then means nothing.
    pub screened: Cell<Option<CallerId>>,
    /// Output: the slots, estimates and billed hits that the allowed request holds.
    pub completion: Cell<Option<Box<dyn Completion>>>,
    /// Output: completes when the request may leave, if its holds must be confirmed first.
    pub confirmed: Cell<Option<Pin<Box<dyn Future<Output = ()> + Send>>>>,
    /// Output: how long the allowed request must wait.
    pub delay: Cell<Duration>,
    /// Output: the limits with the values, conditions and costs that applied.
    pub applied: Cell<Option<Box<str>>>,
}

// Omits the body's values, which may be secret.
tollgate_core::partial_debug!(AdmissionState { may_wait, .. });

/// The decision on a request.
#[derive(Debug)]
pub enum EdgeVerdict {
    /// The request is allowed.
    Allowed(Allowed),
    /// The request is denied.
    Denied {
        /// The response for the client.
        response: Response<Bytes>,
        /// The reason code.
        reason: &'static str,
        /// For logs: the authenticated user, or else the client.
        subject: Option<Arc<str>>,
        /// For the access log.
        logged: Option<Box<LoggedCaller>>,
    },
}

/// Mutations and identity for an allowed request and its response.
#[derive(Debug, Default)]
pub struct Allowed {
    /// Reserved headers, which the upstream sees only as set here.
    pub reserved: Arc<NameSet>,
    /// Further headers to remove.
    pub remove: Vec<HeaderName>,
    /// Identity headers, replacing existing values.
    pub set: Vec<(HeaderName, HeaderValue)>,
    /// Credential query parameters to strip, spelled as received.
    pub stripped_parameters: Vec<String>,
    /// Rate limit headers for the response, and the cookies that a provider's service has set.
    pub limit_headers: Vec<(HeaderName, HeaderValue)>,
    /// Whether the response is for this client alone.
    pub is_private: bool,
    /// The authenticated user, if any.
    pub user: Option<Arc<str>>,
    /// The application or customer that it acts for.
    pub client: Option<Arc<str>>,
    /// The service version to which the request gets early access, if the route has several.
    pub preferred_version: Option<Arc<str>>,
    /// The body for [`Action::Quotas`](crate::Action::Quotas).
    pub quotas: Option<Box<str>>,
    /// The available values of [`Route::identity`].
    pub identity: Vec<(Arc<str>, Box<str>)>,
    /// What the decider needs to check the caller's credentials again.
    pub proof: Option<Arc<dyn Any + Send + Sync>>,
    /// For the access log.
    pub logged: Option<Box<LoggedCaller>>,
}

impl Allowed {
    /// The subject for logs: the user, or else the client.
    pub(crate) fn subject(&self) -> Option<&Arc<str>> {
        self.user.as_ref().or(self.client.as_ref())
    }

    /// The sender of a request from this address, which uses the shares of `id`.
    pub(crate) fn caller(&self, address: Option<IpAddr>, id: CallerId) -> Caller<'_> {
        Caller { id, address, subject: self.subject() }
    }
}
