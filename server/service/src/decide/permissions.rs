//! The permissions that a check needs, whichever API it came through.
//!
//! A permission guards an effect. Negative hits on a named limit are a refund, and Envoy's `limit`
//! override of one is an inline limit. Plain rules of rate-limit files need no permission for
//! either, as in envoyproxy/ratelimit. An agent leaves all this to its node.

use std::sync::Arc;

use http::HeaderValue;
use tollgate_admin_api::role::{ListenerPermissions, Permission};
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Descriptor, Override, Request};
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_core::plan::{Operation, Plan};
use tollgate_registry::access::{AccessControl, AccessError, AuthnError, Caller};
use tollgate_registry::audit::{self, Action};

use super::{ChargeResult, DecideError, audit_counter};
use crate::snapshot::ActiveConfig;

/// A caller's credential; verified only if its request needs a permission.
#[derive(Clone, Debug)]
pub struct Credential {
    /// Verifies it.
    pub access: Arc<AccessControl>,
    /// The listener that the call came to.
    pub listener: ListenerPermissions,
    /// The header of that name.
    pub authorization: Option<HeaderValue>,
}

/// Whether a request with negative hits or overrides needs a permission.
#[cold]
pub(crate) fn needs_permission(active: &ActiveConfig, request: &Request<'_>) -> bool {
    required(request, &Plan::new(&active.limits, request)).count() > 0
}

/// Runs the `charge` of a request that has negative hits or overrides, if its caller may, and
/// audits the refunds of named limits.
pub(super) async fn guard<'a>(
    request: &Request<'_>,
    plan: &Plan<'a>,
    credential: Option<&Credential>,
    charge: impl Future<Output = Result<ChargeResult<'a>, DecideError>>,
) -> Result<ChargeResult<'a>, DecideError> {
    let mut caller = None;
    for permission in required(request, plan) {
        caller = Some(authorize(permission, credential)?);
    }
    let Some(caller) = &caller else { return charge.await };
    let refunds = plan.operations.iter().filter(|operation| operation.is_named_refund());
    let unknown = || audit_counter::unknown(caller, Action::Refund, refunds);
    // Outside an atomic domain, the charges before the failed one stay.
    let is_in_doubt = |error: &DecideError| {
        error.may_be_executed() || (*error == DecideError::LedgerFull && !plan.is_atomic())
    };
    let charged = audit::track(charge, is_in_doubt, unknown).await?;
    if charged.decision.overall == Code::Ok || !plan.is_atomic() {
        let all = plan.operations.iter().zip(&charged.outcomes);
        audit_counter::refunded(caller, all.filter(|(operation, _)| operation.is_named_refund()));
    }
    Ok(charged)
}

/// The permissions that the request needs.
fn required(request: &Request<'_>, plan: &Plan<'_>) -> impl Iterator<Item = Permission> + use<> {
    // An override bypasses the rules, so the plan does not show which limit it replaces.
    let meets_named_limit = |descriptor: &Descriptor<'_>| {
        let rule = plan.domain.and_then(|domain| domain.rules.find(descriptor.entries, |_| ()));
        request.domain == NAMED_DOMAIN
            || rule.is_some_and(|rule| rule.node.limits.iter().any(|limit| limit.named.is_some()))
    };
    let overrides = request.descriptors.iter().any(|descriptor| {
        matches!(descriptor.limit_override, Some(Override::PerUnit { .. }))
            && plan.domain.is_some()
            && meets_named_limit(descriptor)
    });
    let refunds = plan.operations.iter().any(Operation::is_named_refund);
    let all =
        [refunds.then_some(Permission::Refund), overrides.then_some(Permission::InlineLimits)];
    all.into_iter().flatten()
}

fn authorize(
    permission: Permission,
    credential: Option<&Credential>,
) -> Result<Caller, AccessError> {
    let Credential { access, listener, authorization } =
        credential.ok_or(AuthnError::MissingFor(permission))?;
    access.authorize(permission, authorization.as_ref(), *listener)
}
