//! Request authorization for Envoy's ext_authz and forward-auth, independent of the protocol.
//!
//! `envoy.rs` and `forward_auth.rs` parse requests and encode verdicts; this module decides, counts
//! and logs. Only a [`AuthVerdict`] can allow a request.

mod admitted;
mod applied;
#[cfg(test)]
mod attacks_tests;
mod build;
mod cached_records;
mod client_address;
mod context_keys;
pub(crate) mod counted;
mod decision_log;
mod envoy;
mod envoy_body;
mod error_format;
mod failure_bans;
mod forward_auth;
mod limit_result;
mod limits;
mod logged_limits;
mod matched_limits;
mod newest_rules;
mod observe;
mod other_proxies;
mod overrule;
mod own_quotas;
mod passthrough;
#[cfg(test)]
mod path_tests;
mod preview;
mod probe;
mod queue;
mod recheck;
mod result;
mod route_version;
mod screening;
mod service_cookies;
mod shared_state;
#[cfg(test)]
mod slot_wait_tests;
mod step;
#[cfg(any(test, feature = "testing"))]
#[allow(clippy::unwrap_used, reason = "a test fixture")]
pub mod testing;
mod waiting;

use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::{AuthRequest, AuthVerdict, Denial, DenialKind};
use tollgate_core::time::Monotonic;
use tollgate_core::time_range::TimeRange;
use tollgate_proto::limit_headers::Retry;
use tollgate_registry::Registry;
use tollgate_runtime::boxed::out_of_line;
use tollgate_telemetry::activity::Api;
use tollgate_telemetry::metrics::AuthCounters;
use tollgate_telemetry::trace::{ParentSpan, Tracer};

pub(crate) use self::admitted::copy_request;
pub use self::admitted::{Admitted, copied_request};
pub use self::applied::LimitReport;
pub use self::build::authorization;
pub use self::context_keys::{
    BILL_KEY, DECISION_KEY, DELAY_METADATA, EDGE_KEY, HOLD_METADATA, IDENTITY_KEY, LIMITS_METADATA,
    LOGS_LIMITS_KEY, MAY_WAIT_KEY, PROOF_METADATA, QUOTAS_METADATA, RECEIPT_METADATA, REFUNDS_KEY,
    ROUTE_DIGEST_KEY, ROUTE_HASH_KEY, ROUTES_VERSION_KEY, SLOT_WAIT_KEY, TIMEOUT_KEY,
    TRUSTED_PEER_KEY,
};
use self::decision_log::DecisionLogger;
pub use self::envoy::{FIRST_KEY, encode_grpc_message, identity_values};
pub(crate) use self::envoy::{
    denied as envoy_denial, is_grpc, parse_request as parse_envoy_request, refusal, response,
};
pub(crate) use self::forward_auth::ProxyKind;
use self::limit_result::{Headers, LimitResult};
use self::limits::RequestLimits;
pub use self::logged_limits::logged_cost;
use self::overrule::overrule;
pub use self::passthrough::HttpAuthz;
use self::passthrough::Passthrough;
pub use self::preview::{LimitPreview, PreviewedCounter, preview_limits};
pub use self::probe::{CountedLimit, Findings, Probe, UnevaluatedLimit};
pub use self::queue::Queue;
pub use self::recheck::{WITHDRAWALS, parse_withdrawal};
pub use self::result::AuthzResult;
use self::route_version::RouteVersion;
pub(crate) use self::screening::caller_id;
pub use self::shared_state::SharedAuthState;
use self::step::Asker;
use crate::call_info::CallInfo;
use crate::call_session::CallIds;
use crate::decide::Decider;
pub use crate::decision_id::DecisionId;
pub use crate::key_throttle::KeyThrottle;
use crate::key_throttle::{Delay, DelayPolicy};
use crate::snapshot::ActiveConfig;
pub use crate::snapshot::Authorization;

/// Authorizes requests against the active configuration.
#[derive(Clone)]
pub struct AuthzService {
    decider: Arc<Decider>,
    api: Api,
    metrics: AuthCounters,
    log: DecisionLogger,
    passthrough: Passthrough,
    /// How long a denial may be delayed.
    delay_policy: DelayPolicy,
    /// In an agent, its cache of records is filled as requests need them.
    registry: Option<Arc<Registry>>,
    /// Present if queued requests wait here, and not in their proxy.
    queue: Option<Queue>,
}

impl AuthzService {
    /// Creates a service whose metrics are labelled `api`.
    pub fn new(decider: Arc<Decider>, api: Api) -> Self {
        let (metrics, log) = (AuthCounters::new(api.name()), DecisionLogger::new(api.name()));
        Self {
            decider,
            api,
            metrics,
            log,
            passthrough: Passthrough::Nothing,
            delay_policy: DelayPolicy::WithinDeadline,
            registry: None,
            queue: None,
        }
    }

    /// For an agent, which fetches records into this registry.
    pub fn with_registry(self, registry: Arc<Registry>) -> Self {
        Self { registry: Some(registry), ..self }
    }

    /// For proxies that cannot delay a request: its verdict then waits until it is due.
    pub fn with_queue(self, queue: Queue) -> Self {
        Self { queue: Some(queue), ..self }
    }

    /// For callers that wait or fail closed while there is no response.
    pub fn with_full_delay(self) -> Self {
        Self { delay_policy: DelayPolicy::Full, ..self }
    }

    /// For callers that would take a longer delay for a node's failure.
    pub(crate) fn with_brief_delay(self) -> Self {
        Self { delay_policy: DelayPolicy::Brief, ..self }
    }

    /// For proxies that cannot strip every header.
    fn with_passthrough(self, passthrough: Passthrough) -> Self {
        Self { passthrough, ..self }
    }

    /// The active configuration, for an edge of this process: see [`Self::check_with`].
    pub fn snapshot(&self) -> Arc<ActiveConfig> {
        self.decider.snapshot()
    }

    /// Replaces the address of one of `authorization.trusted_proxies` with that of its client.
    pub(crate) fn find_client(&self, request: &mut AuthRequest<'_>) {
        self.decider.active().authorization.find_client(request);
    }

    /// Reads callers' trace contexts.
    pub fn tracer(&self) -> &Tracer {
        self.decider.tracer()
    }

    /// Authorizes a request and has `respond` encode the result. Charges its limits, by the call's
    /// deadline at the latest on a cluster.
    pub(crate) async fn check<R>(
        &self,
        request: &AuthRequest<'_>,
        call: CallInfo,
        respond: impl FnOnce(AuthzResult<'_>) -> R,
    ) -> R {
        let (response, delay) = {
            let active = self.decider.active();
            let version = self.route_version(&active, request);
            let call =
                CallInfo { parent: call.parent.or_else(|| self.request_parent(request)), ..call };
            self.evaluate(version.config(&active), &version, request, call, None, respond).await
        };
        after_delay(response, delay).await
    }

    /// The same for a request that is forwarded by the routes of `active`; `parent` is the edge's
    /// span, if it has sampled the request.
    pub async fn check_with<R>(
        &self,
        active: &ActiveConfig,
        request: &AuthRequest<'_>,
        parent: Option<ParentSpan>,
        respond: impl FnOnce(AuthzResult<'_>) -> R,
    ) -> R {
        let call = CallInfo { parent, ..CallInfo::default() };
        let (response, delay) =
            self.evaluate(active, &RouteVersion::Newest, request, call, None, respond).await;
        after_delay(response, delay).await
    }

    /// The same for a call of `Authorize` or ext_proc, whose other steps use `active` too.
    pub(crate) async fn check_under<R>(
        &self,
        active: &ActiveConfig,
        request: &AuthRequest<'_>,
        call: CallInfo,
        ids: Option<&CallIds>,
        respond: impl FnOnce(AuthzResult<'_>) -> R,
    ) -> R {
        let call =
            CallInfo { parent: call.parent.or_else(|| self.request_parent(request)), ..call };
        let asker = (self.api == Api::Authorize).then_some(Asker::Code(ids));
        let (response, delay) =
            self.evaluate(active, &RouteVersion::Newest, request, call, asker, respond).await;
        after_delay(response, delay).await
    }

    async fn evaluate<R>(
        &self,
        active: &ActiveConfig,
        version: &RouteVersion,
        request: &AuthRequest<'_>,
        call: CallInfo,
        asker: Option<Asker<'_>>,
        respond: impl FnOnce(AuthzResult<'_>) -> R,
    ) -> (R, Option<Delay>) {
        let (observation, deadline) = (self.begin(call.parent), call.deadline);
        let time = self.decider.ledger().time_range();
        let (now, previous) = (time.earliest, version.previous());
        let (asker, queue) =
            (asker.unwrap_or(Asker::Proxy(call.bill.as_ref())), self.queue.as_ref());
        let plain = RequestLimits::new(&self.decider, active, request, now);
        let limits = RequestLimits { previous, deadline, asker, queue, ..plain };
        let (mut verdict, counted);
        let authorization = &*active.authorization;
        let (mut headers, tightest, denied, queued, receipt, ticket, quotas, statuses) = {
            let mut limited = LimitResult::default();
            if !matches!(version, RouteVersion::Unknown) {
                limits.before_auth(&mut limited).await;
            }
            let mut stale = None;
            if let Some(denied) = &limited.denied {
                verdict = AuthVerdict::denied(denied.to_denial());
            } else if let Some(denied) = version.denial() {
                (verdict, stale) =
                    (AuthVerdict::denied(denied), Some(Retry::After(Duration::ZERO)));
            } else {
                let authorized = if version.is_other() || self.decider.nodes().is_some() {
                    let newest = authorization;
                    out_of_line(|| self.authorize_twice(newest, version, request, deadline)).await
                } else {
                    let newest = &authorization.authorizer;
                    newest.evaluate(newest, request, asker.assumed(), time).await
                };
                verdict = self.passthrough.enforce(request, authorized);
                self.overrule(active, request, &mut verdict, time);
                limits.after_auth(&verdict, &mut limited).await;
            }
            let mut headers = limited.headers();
            if let Some(retry) = stale {
                retry.write(|name, value| headers.push((name, value)));
            }
            counted = limited.counted;
            let LimitResult { tightest, denied, delay, receipt, ticket, quotas, .. } = limited;
            (headers, tightest, denied, delay, receipt, ticket, quotas, limited.statuses)
        };
        if let Some(denied) = denied {
            verdict.outcome = Err(denied.into_response(&headers));
        }
        let delay = self.throttle(authorization, request, deadline, &mut verdict, &mut headers);
        let over = tightest.filter(|it| it.outcome.retry_after.is_some());
        let over = over.and_then(|it| it.limit_name(active));
        let mut result = AuthzResult {
            verdict,
            headers,
            tightest,
            over,
            delay: queued,
            receipt,
            ticket,
            quotas,
            statuses,
            counted,
            id: self.log.next_id(),
            authorization,
            now,
        };
        result.add_own_cookies();
        if !screening::has_passed(&result.verdict) {
            self.metrics.count(&result.verdict);
            self.log.write(request, &result);
            self.observe(observation, active, request, &result, now);
        }
        (respond(result), delay)
    }

    /// Applies the denials that depend on more than the route's credentials and policy.
    #[inline]
    fn overrule(
        &self,
        active: &ActiveConfig,
        request: &AuthRequest<'_>,
        verdict: &mut AuthVerdict<'_>,
        time: TimeRange,
    ) {
        overrule(active, request, verdict, time);
        let authorization = &active.authorization;
        if self.api != Api::Edge && !authorization.edge_rules.is_empty() {
            other_proxies::enforce(self.api, authorization, request, verdict);
        }
    }

    /// Turns the denial of an invalid API key into a rate limit denial if its address has sent too
    /// many, and returns any delay. Other verdicts are untouched.
    fn throttle(
        &self,
        authorization: &Authorization,
        request: &AuthRequest<'_>,
        deadline: Option<Monotonic>,
        verdict: &mut AuthVerdict<'_>,
        headers: &mut Headers,
    ) -> Option<Delay> {
        let denied = verdict.outcome.as_mut().err().filter(|denied| denied.is_wrong_key)?;
        let (throttle, max) = authorization.wrong_keys.as_ref()?;
        let now = self.decider.clock().monotonic();
        let wait = throttle.count(request.source, *max, now)?;
        self.metrics.count_slowed();
        denied.kind = DenialKind::Limited;
        denied.challenges.clear();
        Retry::After(wait).write(|name, value| headers.push((name, value)));
        throttle.delay(self.delay_policy, deadline, now)
    }

    /// Counts a call that gets no verdict.
    pub(crate) fn count_refused(&self, kind: DenialKind) {
        self.metrics.count_denied(kind);
    }

    /// Counts the denial of a malformed request.
    pub(crate) fn deny_malformed(&self, denial: Denial) -> Denial {
        self.count_refused(DenialKind::Invalid);
        denial
    }
}

/// Returns the response after its delay, without holding the configuration.
async fn after_delay<R>(response: R, delay: Option<Delay>) -> R {
    if let Some(delay) = delay {
        out_of_line(|| delay.wait()).await;
    }
    response
}
