//! HOT PATH: the result of a local or remote decision, from which the edge's verdict is built.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use tollgate_auth::{Identity, reasons};
use tollgate_edge::{Allowed, DecisionRequest, EdgeVerdict, LoggedCaller};
use tollgate_runtime::share::CallerId;
use tollgate_service::decide::{Decider, Receipt};
use tollgate_service::holds::{Holder, Ticket};
use tollgate_service::snapshot::ActiveConfig;

use super::holds;

/// A decision on one request.
pub(super) struct DecisionResult<'a> {
    /// The edits of an allowed request, without the fields that follow from `caller`.
    pub(super) outcome: Result<Allowed, Denied>,
    pub(super) caller: Caller<'a>,
    /// Present on a route whose limits need the edge.
    pub(super) admission: Option<AdmissionResult>,
}

pub(super) struct Denied {
    pub(super) response: Response<Bytes>,
    pub(super) reason: &'static str,
}

/// The sender of a request, as far as the decision has found out.
#[derive(Clone, Copy, Default)]
pub(super) struct Caller<'a> {
    pub(super) user: Option<&'a str>,
    pub(super) client: Option<&'a str>,
    pub(super) key_id: Option<&'a str>,
    pub(super) tier: Option<&'a str>,
    /// A token can be valid and name neither a user nor a client.
    pub(super) is_authenticated: bool,
}

/// The outputs of an [`AdmissionState`](tollgate_edge::AdmissionState).
pub(super) struct AdmissionResult {
    pub(super) ticket: Option<Box<Ticket>>,
    pub(super) receipt: Option<Receipt>,
    pub(super) delay: Duration,
    pub(super) applied: Option<Box<str>>,
}

/// Turns results into verdicts.
#[derive(Clone)]
pub(super) struct VerdictBuilder {
    pub(super) holder: Arc<Holder>,
    pub(super) decider: Arc<Decider>,
    pub(super) has_access_log: bool,
}

impl VerdictBuilder {
    /// Inlined, so that the result is not copied.
    #[inline(always)]
    pub(super) fn build(
        &self,
        active: &Arc<ActiveConfig>,
        request: &DecisionRequest<'_>,
        result: DecisionResult<'_>,
    ) -> EdgeVerdict {
        let DecisionResult { outcome, caller, admission } = result;
        if let Some(result) = admission
            && let Some(state) = request.admission
        {
            if let Some(ticket) = result.ticket {
                holds::attach(&self.holder, ticket, active, request);
            }
            if let Some(receipt) = result.receipt {
                holds::attach_receipt(&self.decider, receipt, state);
            }
            if outcome.as_ref().is_err_and(|denied| denied.reason == reasons::SCREENED.name()) {
                let named = CallerId::from_names(caller.client, caller.user);
                let id = named.unwrap_or_else(|| CallerId::from_address(request.client));
                state.screened.set(Some(id));
            }
            state.delay.set(result.delay);
            state.applied.set(result.applied);
        }
        Self::verdict(outcome, caller, self.has_access_log)
    }

    #[inline(always)]
    pub(super) fn verdict(
        outcome: Result<Allowed, Denied>,
        caller: Caller<'_>,
        has_access_log: bool,
    ) -> EdgeVerdict {
        let logged = if has_access_log { caller.to_logged() } else { None };
        match outcome {
            Ok(allowed) => EdgeVerdict::Allowed(Allowed {
                user: caller.user.map(Arc::from),
                client: caller.client.map(Arc::from),
                is_private: caller.is_authenticated,
                logged,
                ..allowed
            }),
            Err(Denied { response, reason }) => {
                let subject = caller.user.or(caller.client).map(Arc::from);
                EdgeVerdict::Denied { response, reason, subject, logged }
            }
        }
    }
}

impl From<Denied> for DecisionResult<'_> {
    fn from(denied: Denied) -> Self {
        Self { outcome: Err(denied), caller: Caller::default(), admission: None }
    }
}

impl<'a> Caller<'a> {
    #[inline]
    pub(super) fn new(identity: &'a Identity) -> Self {
        Self {
            user: identity.user.as_deref(),
            client: identity.client.as_deref(),
            key_id: identity.key.as_deref(),
            tier: identity.tier.as_deref(),
            is_authenticated: !identity.is_anonymous,
        }
    }

    fn to_logged(self) -> Option<Box<LoggedCaller>> {
        self.client.or(self.key_id).or(self.tier)?;
        Some(Box::new(LoggedCaller {
            client_id: self.client.map(Box::from),
            key_id: self.key_id.map(Box::from),
            tier: self.tier.map(Box::from),
        }))
    }
}
