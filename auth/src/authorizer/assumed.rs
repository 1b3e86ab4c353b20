//! Lets [`Assumptions`] stand in for a request's credentials, scopes and policies.

use std::sync::Arc;

use super::{Authorizer, RouteAccess, Rule};
use crate::jwt::JwtError;
use crate::{
    Assumptions, AuthnOutcome, AuthnResult, CredentialError, Denial, Identity, Policy, reasons,
};

impl Authorizer {
    /// The result of the authentication on a route; `None` if the request's credentials decide.
    #[cold]
    pub(super) fn assume(
        &self,
        rule: &Rule,
        assumed: &Assumptions,
    ) -> Option<Result<Arc<Identity>, Denial>> {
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
    /// Whether a policy has held, by the log; `None` if it can be evaluated.
    #[cold]
    pub(super) fn logged_result(&self, policy: &Policy, identity: &Identity) -> Option<bool> {
        let logged = self.logged.as_ref()?;
        logged.missing_for_policy(policy, identity)?;
        Some(logged.refusal.is_none_or(|reason| reason == reasons::SCOPE))
    }
}
