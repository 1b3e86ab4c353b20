//! The decision API (`proto/tollgate/v1`): one adapter that decides for gRPC and for JSON.
//!
//! A message is read within bounds, checked (permission, deadline, idempotency key), decided by the
//! [`Decider`] and encoded. Only operations that need a permission read credentials.

mod batch;
mod counted;
mod encoded_stream;
mod error;
mod grpc;
mod idempotency;
pub mod json;
mod leases;
mod operations;
mod relay;
mod stream;

use std::sync::Arc;
use std::time::Duration;

use arc_swap::Guard;
use http::{HeaderMap, HeaderValue};
use tollgate_admin_api::role::{ListenerPermissions, Permission};
use tollgate_core::descriptor::{Descriptor, Override, Request};
use tollgate_core::time::Monotonic;
use tollgate_proto::RequestBounds;
use tollgate_proto::v1::subject::Kind;
use tollgate_proto::v1::{
    self, CheckRequest, CheckResponse, CheckResult, ParsedSubject, PeekRequest, Subject, Verdict,
};
use tollgate_registry::access::{AccessControl, AnonymousSwitch, Caller, Gate};
use tollgate_telemetry::activity::Api;
use tollgate_telemetry::catch_panic::catch_panic_async;
use tollgate_telemetry::metrics::DecisionMetrics;
use tollgate_telemetry::trace::{ContextSource, ParentSpan};

use self::counted::Blocks;
pub(crate) use self::encoded_stream::EncodedCheckStream;
pub use self::error::DecisionApiError;
pub use self::grpc::Service;
pub(crate) use self::grpc::{STREAM_IDLE_MAX, respond};
use self::idempotency::ShardedCache;
pub use self::leases::LeaseService;
pub(crate) use self::stream::{ResponseStream, StreamCheck};
use crate::call_info::Deadline;
use crate::decide::{CallOptions, CallSource, DecideError, Decider};
use crate::error::CallError;
use crate::origin::Origin;
use crate::snapshot::ActiveConfig;

/// A call's metadata.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallContext<'a> {
    /// The header of that name.
    pub(crate) authorization: Option<&'a HeaderValue>,
    /// The transport's deadline.
    pub(crate) deadline: Option<Deadline>,
    /// The peer's address, if its connection has no other credentials.
    pub(crate) origin: Option<Origin>,
    /// The caller's span.
    pub(crate) parent: Option<&'a ParentSpan>,
}

impl CallContext<'_> {
    /// The options for the ledger call.
    fn options(&self) -> CallOptions {
        let deadline = self.deadline.map(|Deadline(end)| end);
        let source = Some(CallSource { api: Api::Decision, parent: self.parent.cloned() });
        CallOptions { deadline, source, ..CallOptions::default() }
    }
}

/// The state that the adapters of all listeners share.
#[derive(Clone)]
pub struct Shared {
    /// Decides.
    pub decider: Arc<Decider>,
    /// Access control for privileged operations.
    pub access: Arc<AccessControl>,
    /// The most that one request may hold.
    pub bounds: RequestBounds,
}

/// Answers the messages of the decision API.
#[derive(Clone)]
pub struct DecisionApi {
    pub(crate) shared: Shared,
    idempotency: Arc<ShardedCache>,
    decisions: DecisionMetrics,
    pub(crate) listener: ListenerPermissions,
}

impl DecisionApi {
    /// An adapter of one listener.
    pub fn new(shared: Shared, listener: ListenerPermissions) -> Self {
        let idempotency = Arc::new(ShardedCache::default());
        Self { shared, idempotency, decisions: DecisionMetrics::new("native"), listener }
    }

    /// An adapter for another listener that shares the idempotency cache.
    #[must_use]
    pub fn for_listener(&self, listener: ListenerPermissions) -> Self {
        Self { listener, ..self.clone() }
    }

    /// The gate that closes this adapter's listener.
    pub fn gate(&self, anonymous: AnonymousSwitch, edge_tokens: Arc<[HeaderValue]>) -> Arc<Gate> {
        Gate::new(Arc::clone(&self.shared.access), self.listener.listener, anonymous, edge_tokens)
    }

    /// `CheckRequest`.
    pub(crate) async fn check(
        &self,
        message: &CheckRequest,
        call: CallContext<'_>,
    ) -> Result<CheckResponse, DecisionApiError> {
        self.record(self.try_check(message, call).await, CheckResponse::verdict)
    }

    /// Whether an answer may have to wait for other nodes.
    fn may_wait(&self) -> bool {
        self.shared.decider.may_wait()
    }

    /// One check of a batch or stream, whose own timeout runs from the given time.
    async fn check_item(
        &self,
        message: &CheckRequest,
        call: CallContext<'_>,
        started: Monotonic,
    ) -> CheckResult {
        let timeout = v1::timeout(message.timeout.as_ref());
        let decision = async {
            let own = timeout.map_err(|malformed| self.count_error(malformed.into()))?;
            let own = own.map(|timeout| Deadline(started.plus(timeout)));
            let deadline = [call.deadline, own].into_iter().flatten().min();
            let result = self.check_idempotent(message, CallContext { deadline, ..call }).await;
            self.record(result, CheckResponse::verdict)
        };
        match catch_panic_async(decision, || Err(DecisionApiError::Internal)).await {
            Ok(response) => {
                CheckResult { outcome: Some(v1::check_result::Outcome::Response(response)) }
            }
            Err(failure) => v1::batch_error(failure.to_check_error()),
        }
    }

    async fn try_check(
        &self,
        message: &CheckRequest,
        call: CallContext<'_>,
    ) -> Result<CheckResponse, DecisionApiError> {
        let own = v1::timeout(message.timeout.as_ref())?;
        let own = own.map(|timeout| self.deadline_after(timeout));
        let deadline = [call.deadline, own].into_iter().flatten().min();
        self.check_idempotent(message, CallContext { deadline, ..call }).await
    }

    async fn check_idempotent(
        &self,
        message: &CheckRequest,
        call: CallContext<'_>,
    ) -> Result<CheckResponse, DecisionApiError> {
        if self.shared.decider.nodes().is_some()
            && self.needs_node(message)
            && let Some(relayed) = self.relay(message, call)
        {
            return relayed.await;
        }
        let subject = message.subject.as_ref();
        self.authorize_subject(subject, call)?;
        // A retry has a shorter timeout but is the same request.
        let canonical = || CheckRequest { timeout: None, ..message.clone() };
        let execute = |options| self.charge(message, call, options);
        self.idempotent(&message.idempotency_key, "check", call, canonical, execute).await
    }

    async fn charge(
        &self,
        message: &CheckRequest,
        call: CallContext<'_>,
        options: CallOptions,
    ) -> Result<CheckResponse, DecisionApiError> {
        let subject = message.subject.as_ref();
        let wait_max = v1::max_wait(message.max_wait.as_ref())?;
        let names_values =
            subject.is_some_and(|it| matches!(it.kind, Some(v1::subject::Kind::Limit(_))));
        let mut options = CallOptions { wait_max, names_values, ..for_subject(subject, options) };
        self.tag_numbered(message, call, &mut options);
        self.with_request(subject, message.hits, Blocks::Apply, call, async |active, request| {
            let checked = self.shared.decider.check(active, request, options).await;
            let checked = checked.map_err(|error| charge_error(error, active, request))?;
            Ok(v1::response(&checked.decision, subject))
        })
        .await
    }

    /// `PeekRequest`.
    pub(crate) async fn peek(
        &self,
        message: &PeekRequest,
        call: CallContext<'_>,
    ) -> Result<CheckResponse, DecisionApiError> {
        self.at_node(message, call, || async move {
            let subject = message.subject.as_ref();
            self.authorize_subject(subject, call)?;
            self.with_request(
                subject,
                message.hits,
                Blocks::Apply,
                call,
                async |active, request| {
                    if !active.can_decide(request.domain) {
                        return Err(DecideError::NotLoaded.into());
                    }
                    let previewed = self
                        .shared
                        .decider
                        .preview(active, request, for_subject(subject, call.options()))
                        .await;
                    let previewed = previewed.map_err(|error| match error.into() {
                        // A peek changes nothing.
                        DecisionApiError::Unavailable { error, .. } => {
                            DecisionApiError::Unavailable { error, executed: false }
                        }
                        failure => failure,
                    })?;
                    Ok(v1::response(&previewed.decision, subject))
                },
            )
            .await
        })
        .await
    }

    /// Converts a subject to a request and runs the handler on it, unless the deadline has passed.
    async fn with_request<T>(
        &self,
        subject: Option<&Subject>,
        hits: Option<u64>,
        blocks: Blocks,
        call: CallContext<'_>,
        handle: impl AsyncFnOnce(&ActiveConfig, &Request<'_>) -> Result<T, DecisionApiError>,
    ) -> Result<T, DecisionApiError> {
        let active = self.active()?;
        let counted = subject.and_then(|subject| self.as_counted(&active, subject, blocks));
        let subject = counted.as_ref().or(subject);
        let parsed = ParsedSubject::parse(subject, hits, &self.shared.bounds, &active.limits)?;
        let mut descriptors = parsed.descriptors();
        if let Some(subject) = subject.filter(|subject| subject.tier().is_some()) {
            apply_tier(&active, subject, &mut descriptors)?;
        }
        self.check_deadline(call)?;
        handle(&active, &parsed.request(&descriptors)).await
    }

    /// The active configuration, or an error before the first load, so that no limit is wrongly
    /// reported as unknown.
    fn active(&self) -> Result<Guard<Arc<ActiveConfig>>, DecisionApiError> {
        let active = self.shared.decider.active();
        if active.is_loaded() { Ok(active) } else { Err(DecideError::NotLoaded.into()) }
    }

    fn authorize_subject(
        &self,
        subject: Option<&Subject>,
        call: CallContext<'_>,
    ) -> Result<(), DecisionApiError> {
        match subject.and_then(|subject| subject.kind.as_ref()) {
            Some(Kind::Inline(_)) => self.authorize(Permission::InlineLimits, call).map(drop),
            _ if subject.and_then(Subject::tier).is_some() => {
                self.authorize(Permission::Tiers, call).map(drop)
            }
            _ => Ok(()),
        }
    }

    fn authorize(
        &self,
        permission: Permission,
        call: CallContext<'_>,
    ) -> Result<Caller, DecisionApiError> {
        Ok(self.shared.access.authorize(permission, call.authorization, self.listener)?)
    }

    /// The caller's span, if these headers name one and tracing is on.
    pub(crate) fn parent(&self, headers: &HeaderMap) -> Option<ParentSpan> {
        self.shared.decider.tracer().parent(headers, ContextSource::Caller)
    }

    /// Access control for privileged operations.
    pub(crate) fn access(&self) -> &AccessControl {
        &self.shared.access
    }

    fn deadline_after(&self, timeout: Duration) -> Deadline {
        Deadline(self.shared.decider.clock().monotonic().plus(timeout))
    }

    /// Refuses a call whose deadline has passed.
    fn check_deadline(&self, call: CallContext<'_>) -> Result<(), DecisionApiError> {
        match call.deadline {
            Some(Deadline(end)) if self.shared.decider.clock().monotonic() >= end => {
                Err(DecisionApiError::DeadlineExceeded)
            }
            _ => Ok(()),
        }
    }

    /// Counts a decision by its verdict, or why there is none.
    fn record<T>(
        &self,
        result: Result<T, DecisionApiError>,
        verdict: impl FnOnce(&T) -> Verdict,
    ) -> Result<T, DecisionApiError> {
        match &result {
            Ok(response) => self.decisions.count_verdict(verdict(response) == Verdict::Allowed),
            Err(failure) => self.record_error(failure),
        }
        result
    }

    /// Counts a failed call.
    pub(crate) fn count_error(&self, failure: DecisionApiError) -> DecisionApiError {
        self.record_error(&failure);
        failure
    }

    fn record_error(&self, failure: &DecisionApiError) {
        self.decisions.count_failure(failure.reason());
        if let DecisionApiError::Unavailable { error, .. } = failure {
            CallError::Unavailable(*error).count_by_origin(self.shared.decider.statistics());
        }
    }
}

/// Adds what the subject means for the ledger's call.
fn for_subject(subject: Option<&Subject>, options: CallOptions) -> CallOptions {
    let needs_all = subject.is_some_and(|it| matches!(it.kind, Some(Kind::Limits(_))));
    CallOptions { tier: subject.and_then(Subject::tier).map(Arc::from), needs_all, ..options }
}

/// Gives each of the subject's limits the quota that its tier has.
fn apply_tier(
    active: &ActiveConfig,
    subject: &Subject,
    descriptors: &mut [Descriptor<'_>],
) -> Result<(), v1::FieldError> {
    let (authorization, tier) = (&active.authorization, subject.tier());
    let current = authorization.renames.tiers.current(tier.unwrap_or_default());
    if authorization.tiers.binary_search_by_key(&current, |tier| tier).is_err() {
        let is_list = matches!(subject.kind, Some(Kind::Limits(_)));
        let field = if is_list { "subject.limits[0].tier" } else { "subject.limit.tier" };
        return Err(v1::FieldErrorKind::UnknownTier.at(field));
    }
    for (descriptor, limit) in descriptors.iter_mut().zip(subject.named_limits()) {
        let named = authorization.named_limit(&limit.name);
        let quota = named.and_then(|named| named.quota_for(&[], None, tier));
        descriptor.limit_override = quota.map(Override::Tier);
    }
    Ok(())
}

/// Why a charge has failed, and whether a part of it may have been executed.
fn charge_error(
    error: DecideError,
    active: &ActiveConfig,
    request: &Request<'_>,
) -> DecisionApiError {
    match error {
        DecideError::LedgerFull => {
            // In a non-atomic domain, some limits may have been charged already.
            let domain = active.limits.domain(request.domain);
            let executed = domain.is_some_and(|domain| !domain.options.atomic);
            DecisionApiError::Unavailable { error, executed }
        }
        error => error.into(),
    }
}

#[cfg(test)]
#[path = "equivalence_tests.rs"]
mod equivalence_tests;

#[cfg(test)]
#[path = "denial_tests.rs"]
mod denial_tests;

#[cfg(test)]
mod tests;
