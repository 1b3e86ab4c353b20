//! The permissions that a check needs, whichever API it came through.
//!
//! A permission guards an effect. Negative hits on a named limit are a refund, and Envoy's `limit`
//! override of one is an inline limit. Plain rules of rate-limit files need no permission for
//! either, as in envoyproxy/ratelimit. An agent leaves all this to its node.

use std::sync::Arc;

use http::HeaderValue;
use tollgate_admin_api::role::{ListenerPermissions, Permission};
use tollgate_core::decision::Code;
use tollgate_core::descriptor::{Charge, Descriptor, Override, Request};
use tollgate_core::limit::NAMED_DOMAIN;
use tollgate_core::plan::{Operation, Plan};
use tollgate_registry::access::{AccessControl, AccessError, AuthnError, Caller};
use tollgate_registry::audit::{self, Action};

use super::{CallOptions, ChargeResult, DecideError, Decider, audit_counter, charge, is_atomic};
use crate::ledger::Ledger;
use crate::snapshot::ActiveConfig;

/// What a caller has presented; verified only if its request needs a permission.
#[derive(Clone, Debug)]
pub struct Credential {
    /// Verifies it.
    pub access: Arc<AccessControl>,
    /// The listener that the call came to.
    pub listener: ListenerPermissions,
    /// The header of that name.
    pub authorization: Option<HeaderValue>,
}

impl Decider {
    /// Whether a request with negative hits or overrides may need a permission.
    #[cold]
    pub(crate) fn needs_credential(&self, active: &ActiveConfig, request: &Request<'_>) -> bool {
        self.nodes.is_some() || required(request, &Plan::new(&active.limits, request)).count() > 0
    }

    /// Charges a request that has negative hits or overrides, if its caller may, and audits the
    /// refunds of named limits.
    pub(super) async fn charge_guarded<'a>(
        &self,
        request: &Request<'_>,
        plan: &Plan<'a>,
        active: &ActiveConfig,
        options: CallOptions,
    ) -> Result<ChargeResult<'a>, DecideError> {
        let mut caller = None;
        for permission in required(request, plan) {
            caller = Some(authorize(permission, options.credential.as_deref())?);
        }
        let charge = async {
            match &self.ledger {
                Ledger::Local(ledger) => charge(ledger, plan, active, self.local_now()),
                Ledger::Replicated(ledger) => {
                    self.charge_replicated(ledger, plan, active, options).await
                }
            }
        };
        let Some(caller) = &caller else { return charge.await };
        let refunds = plan.operations.iter().filter(|operation| is_named_refund(operation));
        let unknown = || audit_counter::unknown(caller, Action::Refund, refunds);
        // Outside an atomic domain, the charges before the failed one stay.
        let is_in_doubt = |error: &DecideError| {
            error.may_be_executed() || (*error == DecideError::LedgerFull && !is_atomic(plan))
        };
        let charged = audit::track(charge, is_in_doubt, unknown).await?;
        if charged.decision.overall == Code::Ok || !is_atomic(plan) {
            let all = plan.operations.iter().zip(&charged.outcomes);
            audit_counter::refunded(
                caller,
                all.filter(|(operation, _)| is_named_refund(operation)),
            );
        }
        Ok(charged)
    }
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
    let refunds = plan.operations.iter().any(is_named_refund);
    let all =
        [refunds.then_some(Permission::Refund), overrides.then_some(Permission::InlineLimits)];
    all.into_iter().flatten()
}

/// Whether it returns hits to a named limit's counter. An override in the domain of named limits
/// reaches that counter too, if it has the same window.
pub(super) fn is_named_refund(operation: &Operation<'_>) -> bool {
    matches!(operation.charge, Charge::Refund(_))
        && (operation.label.named.is_some() || operation.label.domain == NAMED_DOMAIN)
}

fn authorize(
    permission: Permission,
    credential: Option<&Credential>,
) -> Result<Caller, AccessError> {
    let Credential { access, listener, authorization } =
        credential.ok_or(AuthnError::MissingFor(permission))?;
    access.authorize(permission, authorization.as_ref(), *listener)
}
