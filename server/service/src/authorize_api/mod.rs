//! `tollgate.v1.Authorization`: lets a service's own code take the edge's place, over gRPC or JSON.
//!
//! [`AuthzService`] decides, as it does for every proxy. This module checks who asks, and converts.

mod attempt;
mod ends;
mod grpc;
pub mod json;
mod request;
mod response;

use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, HeaderValue};
use tollgate_admin_api::role::{ListenerPermissions, Permission, PermissionSet};
use tollgate_auth::DenialKind;
use tollgate_core::command::{HoldAction, HoldUpdate};
use tollgate_core::reservation::HOLD_TERM;
use tollgate_core::time::Monotonic;
use tollgate_proto::v1::{AuthorizeResponse, AuthorizeView};
use tollgate_registry::Registry;
use tollgate_registry::access::{AccessControl, Gate};
use tollgate_runtime::boxed::out_of_line;
use tollgate_telemetry::activity::Api;
use tollgate_telemetry::trace::Tracer;

use crate::authorize::{AuthzResult, AuthzService, TIMEOUT_KEY};
use crate::call_info::CallInfo;
use crate::decide::Decider;
use crate::decision_api::{DecisionApi, DecisionApiError};
use crate::holds::{RemoteHolds, Ticket};

/// The longest wait for a confirmation. The caller's first renewal makes up for one that fails.
const CONFIRMATION_WAIT_MAX: Duration = Duration::from_millis(250);

/// Answers the calls of one listener.
#[derive(Clone)]
pub struct AuthorizeApi {
    service: AuthzService,
    decider: Arc<Decider>,
    access: Arc<AccessControl>,
    listener: ListenerPermissions,
    holds: Arc<RemoteHolds>,
}

/// A caller that has the permission `authorize`.
#[derive(Clone, Copy)]
pub(crate) struct Caller<'a> {
    token: &'a [u8],
    /// The milliseconds after which a caller over HTTP gives up.
    timeout: Option<&'a str>,
}

impl<'a> Caller<'a> {
    /// The sender of these headers, whose permission has been checked.
    pub(crate) fn permitted(headers: &'a HeaderMap) -> Self {
        Self { token: Gate::token(headers).map_or(&[], HeaderValue::as_bytes), timeout: None }
    }
}

impl AuthorizeApi {
    /// An adapter on the listener of `decision_api`, whose callers have the same permissions.
    pub fn beside(decision_api: &DecisionApi, registry: Arc<Registry>) -> Self {
        let decider = Arc::clone(&decision_api.shared.decider);
        let service = AuthzService::new(Arc::clone(&decider), Api::Authorize);
        Self {
            service: service.with_registry(registry).with_brief_delay(),
            access: Arc::clone(&decision_api.shared.access),
            listener: decision_api.listener,
            holds: Arc::new(RemoteHolds::new(Arc::clone(&decider))),
            decider,
        }
    }

    /// An agent knows no tokens. It serves the callers that may use ext_authz or forward auth.
    pub(crate) fn is_agent(&self) -> bool {
        self.decider.nodes().is_some()
    }

    /// Reads callers' trace contexts.
    pub(crate) fn tracer(&self) -> &Tracer {
        self.decider.tracer()
    }

    /// Checks the permission of a call with these headers.
    pub(crate) fn admit<'a>(&self, headers: &'a HeaderMap) -> Result<Caller<'a>, DecisionApiError> {
        if !self.is_agent() {
            self.access.authorize(Permission::Authorize, Gate::token(headers), self.listener)?;
        }
        Ok(Caller::permitted(headers))
    }

    /// Whether a gate has verified a token whose permissions make [`Self::admit`] needless.
    pub(crate) fn permits(&self, verified: Option<PermissionSet>) -> bool {
        verified.is_some_and(|it| it.union(self.listener.public).contains(Permission::Authorize))
    }

    /// Decides on a request, and charges its limits.
    pub(crate) async fn decide(
        &self,
        message: &AuthorizeView<'_>,
        caller: Caller<'_>,
        call: CallInfo,
    ) -> Result<AuthorizeResponse, DecisionApiError> {
        let active = self.decider.active();
        let invalid = |_: &_| self.service.count_refused(DenialKind::Invalid);
        let values = request::context_values(message).inspect_err(invalid)?;
        let mut request =
            request::parse(message, &values, &active.authorization).inspect_err(invalid)?;
        let body = request::read_body(message, &request, &active.authorization);
        request.context.extend(body.entries());
        request.context.extend(caller.timeout.map(|millis| (TIMEOUT_KEY, millis)));
        let ids = attempt::ids(message, caller).inspect_err(invalid)?;
        let deadline = call.deadline;
        // Filled in place: every future on the way back would copy it.
        let mut response = AuthorizeResponse::default();
        let respond = |mut result: AuthzResult<'_>| {
            response = response::build(message, &request, ids.as_ref(), &mut result);
            result.ticket
        };
        let ticket = self.service.check_under(&active, &request, call, ids.as_ref(), respond).await;
        match ticket {
            Some(ticket) if response.hold.is_some() && !ticket.estimates.is_empty() => {
                let limits = active.authorization.authorizer.limits(&response.route);
                self.holds.prices.remember(&ticket, limits);
                out_of_line(|| self.confirm(&ticket, deadline)).await;
            }
            // Otherwise only the caller knows whether another attempt uses these holds.
            Some(ticket) if response.hold.is_none() && ids.is_none() => {
                let cancel = HoldUpdate { id: ticket.id, action: HoldAction::Cancel };
                self.decider.backlog().push(cancel);
            }
            _ => {}
        }
        Ok(response)
    }

    /// Only after a first renewal does the caller's death spend the estimates.
    async fn confirm(&self, ticket: &Ticket, deadline: Option<Monotonic>) {
        let soon = self.decider.clock().monotonic().plus(CONFIRMATION_WAIT_MAX);
        let renewal = HoldUpdate { id: ticket.id, action: HoldAction::Renew(HOLD_TERM) };
        self.decider.update_holds(vec![renewal], Some(deadline.unwrap_or(soon).min(soon))).await;
    }
}
