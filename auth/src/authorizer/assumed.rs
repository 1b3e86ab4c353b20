//! Lets [`Assumptions`] stand in for a request's credentials, scopes and policies.

use std::sync::Arc;

use super::reconfirm::reads_lost_value;
use super::{Authorizer, RouteAccess, Rule};
use crate::jwt::JwtError;
use crate::{
    Assumptions, AuthnOutcome, AuthnResult, CredentialError, Denial, Identity, Policy,
    PolicyContext, PolicyResult, reasons,
};

impl Authorizer {
    /// The result of the authentication on a route; `None` if the request's credentials decide.
    #[cold]
    pub(super) fn assume(
        &self,
        rule: &Rule,
        assumed: &Assumptions,
    ) -> Option<Result<Arc<Identity>, Denial>> {
        if let Some(confirmed) = &assumed.confirmed {
            return Some(self.confirmed_identity(rule, confirmed));
        }
        let needs_credential = matches!(rule.access, RouteAccess::Required { .. });
        if let Some(reason) = assumed.logged.as_ref().and_then(|logged| logged.rejection)
            && (needs_credential || reason == reasons::BLOCKED)
        {
            let is_wrong_key = reason == reasons::UNKNOWN_KEY;
            return Some(Err(rule.challenge(Denial { is_wrong_key, ..Denial::new(reason) })));
        }
        let identity = assumed.identity.as_ref().filter(|_| needs_credential)?;
        if self.excludes_provider(&rule.id, &identity.provider) {
            return None;
        }
        if let Some(logged) = &assumed.logged
            && (identity.provider.is_empty() || logged.is_unidentified && rule.allows_missing())
        {
            return None;
        }
        Some(
            rule.check_claims(identity)
                .map(|()| Arc::clone(identity))
                .map_err(|it| rule.challenge(it)),
        )
    }
}

impl Rule {
    fn allows_missing(&self) -> bool {
        let RouteAccess::Required { requirement, .. } = &self.access else { return false };
        let outcome = requirement.evaluate(&|_| AuthnOutcome::new(AuthnResult::Missing));
        matches!(outcome.result, AuthnResult::Verified(_))
    }

    /// Denies a token with an unusable claim that one of the route's limits needs.
    #[inline]
    pub(super) fn check_claims(&self, identity: &Identity) -> Result<(), Denial> {
        match self.limits.iter().find_map(|limit| limit.blocking_claim(identity)) {
            Some(claim) => {
                Err(CredentialError::Token(JwtError::UnusableClaim(Arc::new(claim.clone()))).into())
            }
            None => Ok(()),
        }
    }

    /// Denies an identity that lacks one of the route's scopes. No log has them, so its verdict
    /// counts.
    #[inline]
    pub(super) fn check_scopes(
        &self,
        identity: &Identity,
        assumed: Option<&Assumptions>,
    ) -> Result<(), Denial> {
        if self.scopes.iter().all(|scope| identity.scopes.contains(scope)) {
            return Ok(());
        }
        match assumed.and_then(|it| it.logged.as_ref()) {
            Some(logged) if !identity.is_anonymous && logged.refusal != Some(reasons::SCOPE) => {
                Ok(())
            }
            _ => Err(self.forbid(identity, reasons::SCOPE)),
        }
    }
}

impl Assumptions {
    /// The result of a policy that lacks a value; `None` if it can be evaluated.
    #[cold]
    pub(super) fn presumed_result(
        &self,
        policy: &Policy,
        context: &PolicyContext<'_>,
    ) -> Option<PolicyResult> {
        if self.confirmed.is_some() && reads_lost_value(policy, context.request) {
            // It can still deny by its other values, such as the caller's roles.
            let is_undecided = matches!(policy.evaluate(context), PolicyResult::Error(_));
            return is_undecided.then_some(PolicyResult::Allow);
        }
        let logged = self.logged.as_ref()?;
        logged.missing_for_policy(policy, context.identity)?;
        let has_held = logged.refusal.is_none_or(|reason| reason == reasons::SCOPE);
        Some(if has_held { PolicyResult::Allow } else { PolicyResult::Deny })
    }
}
