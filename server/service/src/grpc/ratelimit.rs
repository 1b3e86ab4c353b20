//! `envoy.service.ratelimit.v3.RateLimitService`: a thin adapter around the decider.

use std::fmt::Display;
use std::sync::Arc;

use http::HeaderMap;
use http::header::{AUTHORIZATION, USER_AGENT};
use tollgate_auth::reasons;
use tollgate_config::UnitMultiplier;
use tollgate_core::decision::{Code, Decision, Modes};
use tollgate_core::descriptor::{CallMode, Descriptor, Override, Request};
use tollgate_core::error_code::ErrorCode;
use tollgate_core::plan::Plan;
use tollgate_proto::ratelimit::{self, RequestBounds, RequestView};
use tollgate_proto::rls::rate_limit_response::Code as WireCode;
use tollgate_proto::rls::{RateLimitRequest, RateLimitResponse};
use tollgate_proto::{Encoder, message};
use tollgate_runtime::time_slice;
use tollgate_telemetry::activity::Api;
use tollgate_telemetry::metrics::DecisionMetrics;
use tollgate_telemetry::trace::Tracer;
use tonic::Status;

use crate::call_info::CallInfo;
use crate::decide::{CallOptions, CallSource, Credential, Decider, needs_permission};
use crate::decision_api::{DecisionApi, Shared};
use crate::error::CallError;
use crate::holds::{RemoteHolds, envoy};
use crate::long_values::shorten_values;

/// Answers rate-limit requests.
#[derive(Clone)]
pub struct RateLimit {
    pub(super) decider: Arc<Decider>,
    bounds: RequestBounds,
    api: Api,
    decisions: DecisionMetrics,
    /// The credential of a caller without a token. If absent, no caller has a permission.
    anonymous: Option<Credential>,
    holds: Arc<RemoteHolds>,
}

impl RateLimit {
    /// An adapter that counts its answers under `api`.
    pub fn new(decider: Arc<Decider>, bounds: RequestBounds, api: Api) -> Self {
        let holds = Arc::new(RemoteHolds::new(Arc::clone(&decider)));
        Self {
            holds,
            decider,
            bounds,
            api,
            decisions: DecisionMetrics::new(api.name()),
            anonymous: None,
        }
    }

    /// An adapter on the listener of `decision_api`, whose callers have the same permissions.
    pub fn beside(decision_api: &DecisionApi, api: Api) -> Self {
        let (Shared { decider, access, bounds }, listener) =
            (decision_api.shared.clone(), decision_api.listener);
        let anonymous = Some(Credential { access, listener, authorization: None });
        Self { anonymous, ..Self::new(decider, bounds, api) }
    }

    /// Reads callers' trace contexts.
    pub(crate) fn tracer(&self) -> &Tracer {
        self.decider.tracer()
    }

    /// Answers one message, whatever wire it came over. Where the ledger is this node's own it is
    /// ready at once; else it waits, until the call's deadline if there is one.
    ///
    /// # Errors
    /// [`CallError`] for a message that is refused or a decision that cannot be made.
    pub async fn answer(
        &self,
        message: &RateLimitRequest,
        call: CallInfo,
    ) -> Result<RateLimitResponse, CallError> {
        self.answer_caller(message, call, &HeaderMap::new()).await
    }

    /// The same for a caller whose `headers` may have a token.
    pub(crate) async fn answer_caller(
        &self,
        message: &RateLimitRequest,
        call: CallInfo,
        headers: &HeaderMap,
    ) -> Result<RateLimitResponse, CallError> {
        let mut answer = self.decide(message, call, headers).await;
        match &mut answer {
            Ok(response) => {
                response.quota_mode = message.quota_mode;
                self.decisions.count(response);
            }
            Err(error) => self.count_error(error),
        }
        answer
    }

    /// Answers an encoded message and appends the encoded response to `buffer`. `None`, at once and
    /// with nothing counted, if the message needs [`Self::answer`], a credential or a time slice.
    pub async fn answer_encoded(
        &self,
        message: &[u8],
        call: CallInfo,
        headers: &HeaderMap,
        buffer: &mut Vec<u8>,
    ) -> Option<Result<(), CallError>> {
        let active = self.decider.active();
        // Only the owned response has these.
        if active.responses.dynamic_metadata || !active.responses.extra_headers.is_empty() {
            return None;
        }
        let view = RequestView::decode(message, &self.bounds)?;
        let descriptors = view.descriptors();
        if descriptors.len() >= time_slice::SLICE_DECISIONS {
            return None;
        }
        let mode = ratelimit::call_mode(view.quota_mode(), &descriptors).ok()?;
        let request = view.request(&descriptors);
        if request.domain == envoy::DOMAIN
            || request.has_refund_or_override()
                && (self.decider.nodes().is_some() || needs_permission(&active, &request))
        {
            return None;
        }
        let checked = match self.decider.check(&active, &request, self.options(call, mode)).await {
            Ok(checked) => checked,
            Err(error) => {
                let error = error.into();
                self.count_error(&error);
                return Some(Err(error));
            }
        };
        let (response, decision) = (&mut Encoder::new(buffer), &checked.decision);
        let reads = || reads_multiplier(active.responses.unit_multiplier, headers, &descriptors);
        ratelimit::encode_response(decision, &reads, response);
        if let Some(domain) = checked.plan.domain {
            let (style, names) = (active.headers(domain), &active.responses.header_names);
            ratelimit::encode_headers(response, decision, style, names, checked.now);
        }
        ratelimit::encode_quota_mode(view.quota_mode(), response);
        self.decisions.count_verdict(decision.overall == Code::Ok);
        Some(Ok(()))
    }

    fn options(&self, call: CallInfo, mode: CallMode) -> CallOptions {
        let source = Some(CallSource { api: self.api, parent: call.parent });
        CallOptions {
            deadline: call.deadline,
            source,
            may_overdraw: true,
            mode,
            ..CallOptions::default()
        }
    }

    /// Counts a message that is refused before it is one.
    pub fn count_error(&self, error: &CallError) {
        error.count_by_reason(&self.decisions);
        error.count_by_origin(self.decider.statistics());
    }

    /// Counts a call that has failed before its message was read.
    pub(super) fn count_failure(&self, reason: ErrorCode) {
        // The budget counts its own refusals.
        if reason != reasons::NO_ROOM {
            self.decisions.count_failure(reason.name());
        }
    }

    /// The response to a call that cannot be decided. It has no statuses, since nothing was counted.
    /// Unless it repeats the call's `quota_mode`, Envoy takes it for an error.
    #[cold]
    pub(crate) fn deny(
        &self,
        reason: ErrorCode,
        error: &dyn Display,
        quota_mode: i32,
    ) -> RateLimitResponse {
        self.decider.log_refusal(self.api, reason, error);
        let is_shadow = self.decider.active().responses.modes.shadow;
        let code = if is_shadow { WireCode::Ok } else { WireCode::OverLimit };
        message!(RateLimitResponse { overall_code: code.into(), quota_mode })
    }

    /// Turns an error into a denial, unless it is Envoy's failure mode that should decide.
    #[cold]
    pub(super) fn deny_unless_outage(
        &self,
        error: CallError,
        quota_mode: i32,
    ) -> Result<RateLimitResponse, Status> {
        if error.is_denial() {
            return Ok(self.deny(error.error_code(), &error, quota_mode));
        }
        Err(error.into())
    }

    async fn decide(
        &self,
        message: &RateLimitRequest,
        call: CallInfo,
        headers: &HeaderMap,
    ) -> Result<RateLimitResponse, CallError> {
        let active = self.decider.active();
        let message = &*shorten_values(message, &self.bounds, &active.limits);
        let entries = ratelimit::entries(message, &self.bounds)?;
        let descriptors = ratelimit::descriptors(message, &entries)?;
        let mode = ratelimit::call_mode(message.quota_mode, &descriptors)?;
        let request = Request {
            domain: &message.domain,
            descriptors: &descriptors,
            hits_addend: message.hits_addend.into(),
        };
        if request.domain == envoy::DOMAIN && active.limits.domain(envoy::DOMAIN).is_none() {
            Box::pin(self.holds.apply(&request)).await?;
            let allowed =
                Decision::new(&Plan::new(&active.limits, &request), &[], Modes::default());
            return Ok(ratelimit::response(&allowed, &|| false));
        }
        let anonymous = self.anonymous.as_ref().filter(|_| request.has_refund_or_override());
        let credential = anonymous.map(|anonymous| {
            let authorization = headers.get(AUTHORIZATION).cloned();
            Box::new(Credential { authorization, ..anonymous.clone() })
        });
        let options = CallOptions { credential, ..self.options(call, mode) };
        let checked = self.decider.check(&active, &request, options).await?;
        let reads = || reads_multiplier(active.responses.unit_multiplier, headers, &descriptors);
        let mut response = ratelimit::response(&checked.decision, &reads);
        let extra_headers = &active.responses.extra_headers;
        ratelimit::add_extra_headers(&mut response, &checked.decision, extra_headers, checked.now);
        if let Some(domain) = checked.plan.domain {
            let (style, names) = (active.headers(domain), &active.responses.header_names);
            ratelimit::add_headers(&mut response, &checked.decision, style, names, checked.now);
        }
        if active.responses.dynamic_metadata {
            let metadata = ratelimit::dynamic_metadata(
                message,
                &descriptors,
                &checked.plan,
                &checked.decision,
            );
            response.dynamic_metadata = Some(metadata);
        }
        Ok(response)
    }
}

/// Whether a caller may be sent `unit_multiplier`. Envoy 1.40 sends the same calls as older
/// versions, which would report a wrong window to clients.
fn reads_multiplier(
    setting: UnitMultiplier,
    headers: &HeaderMap,
    descriptors: &[Descriptor<'_>],
) -> bool {
    let has_multiplier = |descriptor: &Descriptor<'_>| match descriptor.limit_override {
        Some(Override::PerUnit { window, .. }) => window.whole_unit().is_none(),
        _ => false,
    };
    // The headers are those of its `envoy_grpc` client, and the agent that of `google_grpc`.
    let may_be_envoy = || {
        headers.keys().any(|name| name.as_str().starts_with("x-envoy-"))
            || headers.get(USER_AGENT).is_some_and(|it| it.as_bytes().starts_with(b"grpc-c++"))
    };
    match setting {
        UnitMultiplier::Auto => !may_be_envoy() || descriptors.iter().any(has_multiplier),
        UnitMultiplier::Always => true,
        UnitMultiplier::Never => false,
    }
}

#[cfg(test)]
#[path = "mode_tests.rs"]
mod mode_tests;
#[cfg(test)]
#[path = "multiplier_tests.rs"]
mod multiplier_tests;
#[cfg(test)]
#[path = "recorded_tests.rs"]
mod recorded_tests;
#[cfg(test)]
#[path = "testing.rs"]
mod testing;
#[cfg(test)]
#[path = "vector_tests.rs"]
mod vector_tests;
