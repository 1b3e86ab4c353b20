//! The route table: one value, replaced atomically.

mod action;
mod composition;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderName, HeaderValue, Method};
use tollgate_core::path::PathOptions;
use tollgate_core::response::ResponseSelection;
use tollgate_core::route::Routes;
use tollgate_core::time::Monotonic;

pub use self::action::Action;
pub use self::composition::{Composition, Leg, Placement};
use crate::body_reader::BodyReader;
use crate::error_form::ErrorForm;
use crate::grpc::has_status_trailer;
use crate::traffic_split::{EdgeRollout, Sender, VersionChoice};
use crate::upstream::RouteBreaker;
use crate::{
    BodyEdits, CachePolicy, Compression, Cors, DirectResponse, ErrorFormat, HeaderEdits,
    HeaderTemplate, KeptHeaders, ProtectedHeaders, QueryEdits, Rewrite, Service, Transform,
    TrustedProxies, Versions,
};

/// All routes and their services.
#[derive(Clone, Debug, Default)]
pub struct RouteTable {
    /// The same routes that the authorizer uses, including those that the edge does not forward.
    pub routes: Routes<Route>,
    /// Tolerated path forms.
    pub tolerated: PathOptions,
    /// The header names whose other spellings must not pass.
    pub protected_headers: ProtectedHeaders,
    /// The headers that the recheck of an open request needs.
    pub kept_headers: KeptHeaders,
    /// The headers of responses to requests without a route.
    pub unrouted_headers: HeaderMap,
    /// The trusted proxies.
    pub proxies: TrustedProxies,
    /// All upstream services.
    pub services: Vec<Arc<Service>>,
    /// The decision service of a standalone edge. Not among `services` unless configured there.
    pub decided_by: Option<Arc<Service>>,
    /// The timeouts that the file sets for that service.
    pub decision_timeouts: ExplicitTimeouts,
    /// All rollouts that routes take part in.
    pub rollouts: Vec<EdgeRollout>,
    /// Whether [`Route::edits_responses`] holds for any route. A client may read an entity tag on
    /// that route and send it back on another.
    pub has_response_edits: bool,
}

/// Which timeouts of an upstream the file sets.
#[derive(Clone, Copy, Debug, Default)]
pub struct ExplicitTimeouts {
    /// `connect_timeout`.
    pub connect: bool,
    /// `timeout`.
    pub response: bool,
}

impl RouteTable {
    /// Carries over the state of services, breakers and rollouts from the previous table.
    pub fn inherit(&self, previous: &Self) {
        for service in &self.services {
            let old = previous.services.iter().find(|old| old.name == service.name);
            old.into_iter().for_each(|old| service.inherit(old));
        }
        // Cluster members are not among the services, and a service may share their name.
        if let (Some(service), Some(old)) = (&self.decided_by, &previous.decided_by) {
            service.inherit(old);
        }
        for rollout in &self.rollouts {
            let old = previous.rollouts.iter().find(|old| old.name == rollout.name);
            old.into_iter().for_each(|old| rollout.inherit(old));
        }
        let old: HashMap<_, _> = previous.breakers().map(|one| (one.key(), one)).collect();
        for breaker in self.breakers() {
            old.get(breaker.key()).into_iter().for_each(|old| breaker.inherit(old));
        }
    }

    /// Breakers of routes.
    pub fn breakers(&self) -> impl Iterator<Item = &RouteBreaker> {
        let forwards = self.routes.iter().flat_map(|(_, route)| route.action.forwards());
        forwards.flat_map(|forward| &*forward.breakers)
    }
}

/// One route.
#[derive(Clone, Debug, Default)]
pub struct Route {
    /// The route's name.
    pub id: Arc<str>,
    /// The route's position in its configuration, which is also that of its authorization rule.
    pub index: usize,
    /// A digest of its configuration, for a remote decider; empty if there is none.
    pub hash: Arc<str>,
    /// What to do with an allowed request.
    pub action: Action,
    /// Request header edits.
    pub request_headers: HeaderEdits,
    /// Edits to the response headers of allowed requests.
    pub response_headers: HeaderEdits,
    /// The response headers that denials, errors and preflights get too.
    pub always_headers: Box<[(HeaderName, HeaderTemplate)]>,
    /// Whether requests pass when no node is reachable.
    pub fails_open: bool,
    /// Whether an open request ends when its token or certificate expires. By default only a
    /// stream does.
    pub closes_on_expiry: Option<bool>,
    /// The CORS policy; `None` leaves CORS to the upstream.
    pub cors: Option<Cors>,
    /// The format of all its errors; `None` leaves them unchanged.
    pub errors: Option<Box<ErrorFormat>>,
    /// How its responses are compressed, if they are.
    pub compression: Option<Box<Compression>>,
    /// The identity attributes that its templates use.
    pub identity: Box<[Arc<str>]>,
    /// Whether its decision needs the client's whole certificate.
    pub needs_certificate: bool,
    /// What shared caches must know about its responses.
    pub caching: CachePolicy,
    /// The edge's part in its limits, if it has one.
    pub admission: Option<Box<Admission>>,
}

/// The edge's part in a route's limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Admission {
    /// Present if rules read the body.
    pub body: Option<Arc<BodyReader>>,
    /// Whether a token bucket can queue requests.
    pub queues: bool,
    /// The longest time for which a decision can wait for slots.
    pub slot_wait: Duration,
    /// Whether the access log shows how the limits applied.
    pub is_logged: bool,
    /// Whether requests hold slots or estimates until they end.
    pub holds: bool,
    /// Whether a billed limit has a fixed cost, which is refunded unless the request is served.
    pub refunds: bool,
    /// The parts of the response that costs read, if any cost reads it.
    pub response: Option<Arc<ResponseSelection>>,
}

impl Route {
    /// Whether any setting applies to all its responses, including errors.
    #[inline]
    pub(crate) fn has_response_filters(&self) -> bool {
        self.cors.is_some()
            || self.errors.is_some()
            || self.compression.is_some()
            || !self.always_headers.is_empty()
            || self.error_form().is_some()
    }

    /// The form of the API whose usage the route reads, unless the route has an `error_format`.
    #[inline]
    pub(crate) fn error_form(&self) -> Option<ErrorForm> {
        let usage = self.admission.as_ref()?.response.as_ref()?.usage?;
        if self.errors.is_some() { None } else { Some(ErrorForm::of_usage(usage)) }
    }

    /// Whether the route can replace the body of an upstream's response.
    pub fn edits_responses(&self) -> bool {
        let mut transforms = self.action.forwards().flat_map(|forward| &forward.transform);
        self.errors.is_some()
            || self.compression.is_some()
            || transforms.any(|transform| transform.response.is_some())
    }

    /// The identity attributes that its templates use, deduplicated.
    pub fn identity_attributes(&self) -> Box<[Arc<str>]> {
        let mut names = Vec::new();
        if let Action::Compose(compose) = &self.action {
            for leg in &compose.legs {
                names.extend(leg.target.identity().cloned());
                names.extend(
                    leg.request.iter().chain([&leg.response]).flat_map(BodyEdits::identity),
                );
            }
        }
        for forward in self.action.forwards() {
            names.extend(forward.query.iter().flat_map(|edits| edits.identity()).cloned());
            let transform = forward.transform.iter();
            let bodies = transform.flat_map(|all| all.request.iter().chain(&all.response));
            names.extend(bodies.flat_map(BodyEdits::identity));
        }
        names.sort_unstable();
        names.dedup();
        names.into()
    }
}

/// A route's upstream, and how requests are forwarded to it.
#[derive(Clone, Debug)]
pub struct Forward {
    /// The upstream service; with several versions, the first.
    pub service: Arc<Service>,
    /// Versions of it among which they are divided.
    pub versions: Option<Box<Versions>>,
    /// Whether a version gets no requests while it is unhealthy and another is not.
    pub skips_unhealthy: bool,
    /// Where copies of requests go, if anywhere.
    pub mirror: Option<Box<Mirror>>,
    /// The route's circuit breakers: one per service, or none.
    pub breakers: Box<[RouteBreaker]>,
    /// The fallback for requests that cannot reach the service.
    pub fallback: Option<Box<Fallback>>,
    /// The path rewrite, if any.
    pub target: Option<Rewrite>,
    /// Whether URLs and cookies in response headers get the client's path and host back.
    pub reverses_rewrite: bool,
    /// The method override, if any.
    pub method: Option<Method>,
    /// Changes to their query.
    pub query: Option<Box<QueryEdits>>,
    /// Request body and response transforms.
    pub transform: Option<Box<Transform>>,
    /// The host override, if any.
    pub host: Option<HeaderValue>,
    /// Bytes of a request's body, at most.
    pub body_bytes_max: u64,
    /// Whether that bound applies to each message of a gRPC call instead.
    pub is_bound_per_message: bool,
    /// The protocols beside WebSocket to which requests may switch.
    pub upgrades: Box<[String]>,
    /// Timeout from the end of the request to the response head.
    pub response_timeout: ResponseTimeout,
}

impl Forward {
    /// Forwards everything unchanged to this service, with a body of at most `body_bytes_max`.
    pub fn new(service: &Arc<Service>, body_bytes_max: u64) -> Self {
        Self {
            service: Arc::clone(service),
            versions: None,
            skips_unhealthy: false,
            mirror: None,
            breakers: Box::default(),
            fallback: None,
            target: None,
            reverses_rewrite: false,
            method: None,
            query: None,
            transform: None,
            host: None,
            body_bytes_max,
            is_bound_per_message: false,
            upgrades: Box::default(),
            response_timeout: ResponseTimeout::Inherit,
        }
    }

    /// Whether the size bound applies to each message of this request.
    #[inline]
    pub(crate) fn limits_messages(&self, method: &Method, headers: &HeaderMap) -> bool {
        self.is_bound_per_message && method == Method::POST && has_status_trailer(headers)
    }

    /// Whether the route leaves `include_usage` in a body. Some servers reject the member, and
    /// report their usage without it.
    pub fn may_ask_for_usage(&self) -> bool {
        let edits = self.transform.iter().flat_map(|it| &it.request);
        let mut removed = edits.flat_map(|it| &it.edits.remove);
        !removed.any(|pointer| pointer.covers(&["stream_options", "include_usage"]))
    }

    /// Every service that can respond to the route's clients.
    pub fn services(&self) -> impl Iterator<Item = &Arc<Service>> {
        let fallback = match self.fallback.as_deref() {
            Some(Fallback::Service(service)) => Some(service),
            Some(Fallback::Reply(_)) | None => None,
        };
        let versions = self.versions.iter().flat_map(|versions| versions.services());
        versions.chain([&self.service]).chain(fallback)
    }

    /// The breaker of this route for a service.
    pub fn breaker_for(&self, service: &Service) -> Option<&RouteBreaker> {
        self.breakers.iter().find(|breaker| breaker.service() == &*service.name)
    }

    /// The version of a request, if there are several; `random` is another number for each.
    pub fn choose_version(
        &self,
        sender: &Sender<'_>,
        random: u64,
        now: impl FnOnce() -> Monotonic,
    ) -> Option<VersionChoice<'_>> {
        let versions = self.versions.as_ref()?;
        let healthy = self.skips_unhealthy.then(now).and_then(|now| {
            versions.choose_among(sender, random, |service| {
                service.has_healthy(now)
                    && self.breaker_for(service).is_none_or(|it| !it.is_open(now))
            })
        });
        healthy.or_else(|| versions.choose(sender, random))
    }

    fn describe(&self) -> String {
        let name = |service: &Arc<Service>| service.name.to_string();
        match &self.versions {
            None => format!("upstream {}", self.service.name),
            Some(versions) => {
                let names: Vec<_> = versions.services().into_iter().map(name).collect();
                format!("traffic split between upstreams {}", names.join(", "))
            }
        }
    }
}

/// A service that gets copies of a route's requests.
#[derive(Clone, Debug)]
pub struct Mirror {
    /// The service.
    pub service: Arc<Service>,
    /// The part of the requests that is copied, from 0 to 1.
    pub share: f64,
    /// A request with a longer body is not copied.
    pub body_bytes_max: u64,
    /// Copies in flight to the service, at most.
    pub requests_max: u32,
}

/// The fallback for requests that reach no endpoint.
#[derive(Clone, Debug)]
pub enum Fallback {
    /// Another service.
    Service(Arc<Service>),
    /// The edge itself.
    Reply(DirectResponse),
}

impl Fallback {
    /// Whether the fallback is the service that has just failed.
    pub(crate) fn is(&self, failed: &Arc<Service>) -> bool {
        matches!(self, Self::Service(service) if Arc::ptr_eq(service, failed))
    }
}

/// A route's response timeout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ResponseTimeout {
    /// Use the service's timeout.
    #[default]
    Inherit,
    /// Use this timeout.
    After(Duration),
    /// Use this timeout, which is much shorter than another route's for the same service.
    Short(Duration),
    /// No timeout.
    Off,
}

impl Route {
    /// Describes the route's transforms other than header edits.
    pub fn changes(&self) -> Vec<String> {
        let mut changes = Vec::new();
        let mut add = |what: &str, text: String| {
            if !text.is_empty() {
                changes.push(format!("{what}: {text}"));
            }
        };
        if let Action::Forward(Forward { method, query, transform, mirror, .. }) = &self.action {
            let copies = |it: &Mirror| format!("{}% to {}", it.share * 100.0, it.service.name);
            add("mirror", mirror.as_deref().map(copies).unwrap_or_default());
            add("request method", method.as_ref().map(ToString::to_string).unwrap_or_default());
            add("request query", query.as_ref().map(|edits| edits.describe()).unwrap_or_default());
            if let Some(transform) = transform {
                let describe = |edits: &Option<BodyEdits>| edits.as_ref().map(BodyEdits::describe);
                add("request body", describe(&transform.request).unwrap_or_default());
                add("response status", transform.statuses.describe());
                add("response body", describe(&transform.response).unwrap_or_default());
            }
        }
        let form = self.errors.as_ref().and_then(|format| format.content_type.to_str().ok());
        add("errors", form.map(|kind| format!("formatted as {kind}")).unwrap_or_default());
        let codings = self.compression.iter().flat_map(|it| &it.codings).map(|it| it.name());
        add("compression", codings.collect::<Vec<_>>().join(", "));
        changes
    }
}
