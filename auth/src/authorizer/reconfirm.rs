//! Decides again about a request that was allowed, by its proof instead of its credentials.
//!
//! Each provider says whether it would still accept each credential. The request then takes the
//! ordinary steps, with those answers in place of an authentication.

use std::sync::Arc;

use tollgate_core::error_code::ErrorCode;
use tollgate_core::time::Wall;

use super::{Authorizer, Provider, ProviderKind, ROUTE_KEY, RouteAccess, Rule};
use crate::assumptions::ConfirmedCredential;
use crate::{
    Assumptions, AuthRequest, AuthnOutcome, AuthnResult, Denial, Identity, Policy, Proof,
    Unavailable, reasons,
};

/// The context key of a request of which only some headers were kept. It lists their names, with
/// commas between them.
pub const KEPT_HEADERS_KEY: &str = "tollgate.kept_headers";

/// The denials that withdraw access. The others concern a request's form, which was judged when it
/// arrived, or values that were not kept.
const REFUSALS: [ErrorCode; 14] = [
    reasons::CLIENT_IP,
    reasons::CLIENT_PROVIDER,
    reasons::CLIENT_SUSPENDED,
    reasons::NO_CREDENTIALS,
    reasons::NO_ROUTE,
    reasons::POLICY,
    reasons::POLICY_FAILED,
    reasons::POLICY_MISSING,
    reasons::POLICY_NOT_BOOL,
    reasons::POLICY_TOO_COSTLY,
    reasons::POLICY_TYPE,
    reasons::REQUIREMENT_SCOPE,
    reasons::ROUTE,
    reasons::SCOPE,
];

impl Authorizer {
    /// Why this configuration denies a request that `caller` was allowed to make; `None` in doubt.
    /// Policies see `judged_at` as the request's time.
    pub async fn reconfirm(
        &self,
        request: &AuthRequest<'_>,
        caller: Option<&Identity>,
        judged_at: Wall,
        now: Wall,
    ) -> Option<ErrorCode> {
        let mut confirmed = Vec::new();
        for part in caller.into_iter().flat_map(proved_parts) {
            let credential = self.confirm_credential(part, now).ok()?;
            if credential.by_provider.is_empty() {
                return Some(reasons::REMOVED_PROVIDER);
            }
            confirmed.push(credential);
        }
        let is_named = request.context_value(ROUTE_KEY).is_some_and(|id| self.rule(id).is_some());
        let rerouted;
        let request = if is_named && !request.is_at_edge() {
            request
        } else {
            rerouted = self.reroute(request);
            &rerouted
        };
        let assumed = Assumptions { confirmed: Some(confirmed), ..Assumptions::default() };
        match self.evaluate(self, request, Some(&assumed), judged_at.into()).await.outcome {
            Ok(allowed) if allowed.is_rejected() => Some(reasons::ROUTE),
            Ok(_) => None,
            Err(denial) => REFUSALS.into_iter().find(|it| it.name() == denial.reason),
        }
    }

    /// The request with the route that it matches here, whichever its proxy has named. A route may
    /// have been renamed, or another added before it.
    pub fn reroute<'a>(&'a self, request: &AuthRequest<'a>) -> AuthRequest<'a> {
        let mut rerouted = AuthRequest { normalized: None, ..request.clone() };
        // An HTTP/1.0 client sent no host, so only its proxy can route the request.
        if request.host.is_empty() {
            return rerouted;
        }
        rerouted.context.retain(|(key, _)| *key != ROUTE_KEY);
        // Policies may read `context.route`.
        if let Some(id) = self.route_of(&rerouted) {
            rerouted.context.push((ROUTE_KEY, id));
        }
        rerouted
    }

    /// Whether one of the caller's credentials has no provider here. Even a public route must not
    /// tell its upstream about such a caller.
    pub fn lacks_provider_of(&self, caller: &Identity, now: Wall) -> bool {
        proved_parts(caller).any(|part| {
            self.confirm_credential(part, now).is_ok_and(|it| it.by_provider.is_empty())
        })
    }

    /// Whether the caller has credentials, and their providers all have `strict_revocation: false`.
    pub fn accepts_stale_revocations(&self, caller: &Identity) -> bool {
        caller.parts().all(|part| {
            let provider = self.provider(self.renames.providers.current(&part.provider));
            match provider.map(|it| &it.kind) {
                Some(ProviderKind::Token { verifier, .. }) => {
                    !verifier.settings().is_revocation_strict
                }
                _ => false,
            }
        })
    }

    fn confirm_credential(
        &self,
        part: &Identity,
        now: Wall,
    ) -> Result<ConfirmedCredential, Unavailable> {
        let name = self.renames.providers.current(&part.provider);
        let mut by_provider = Vec::new();
        for (index, provider) in self.providers.iter().enumerate() {
            let is_own = *provider.name == *name;
            if let Some(identity) = provider.reconfirm(part, is_own, now)? {
                let position = if is_own { 0 } else { by_provider.len() };
                by_provider.insert(position, (index, identity));
            }
        }
        Ok(ConfirmedCredential { by_provider })
    }

    /// The identity that these credentials prove on a route.
    pub(super) fn confirmed_identity(
        &self,
        rule: &Rule,
        confirmed: &[ConfirmedCredential],
    ) -> Result<Arc<Identity>, Denial> {
        let (requirement, providers) = match &rule.access {
            RouteAccess::Public => return Ok(Arc::clone(&self.anonymous)),
            RouteAccess::Deny => return Err(Denial::new(reasons::ROUTE)),
            RouteAccess::Required { requirement, providers, .. } => (requirement, providers),
        };
        // A credential counts for one provider, or `any` would take it for several.
        let mut taken: Vec<&(usize, Arc<Identity>)> = Vec::new();
        for credential in confirmed {
            let is_free = |index: &usize| taken.iter().all(|(other, _)| other != index);
            let mut candidates = credential.by_provider.iter();
            let found = candidates.find(|(index, _)| providers.contains(index) && is_free(index));
            taken.extend(found);
        }
        let outcome_of = |index: usize| match taken.iter().find(|(own, _)| *own == index) {
            Some((_, identity)) => AuthnOutcome {
                is_ambient: self.providers[index].sources().is_empty(),
                ..AuthnOutcome::new(AuthnResult::Verified(Arc::clone(identity)))
            },
            None => AuthnOutcome::new(AuthnResult::Missing),
        };
        match requirement.evaluate(&outcome_of).result {
            AuthnResult::Verified(identity) => Ok(identity),
            AuthnResult::Missing => Err(Denial::new(reasons::NO_CREDENTIALS)),
            AuthnResult::Invalid(invalid) => Err(invalid.into()),
            AuthnResult::Unavailable(unavailable) => Err(unavailable.into()),
        }
    }
}

impl Provider {
    /// The identity that one of [`Identity::parts`] has with this provider now, if it accepts that
    /// credential. `is_own` says whether it is the provider that first accepted it.
    fn reconfirm(
        &self,
        part: &Identity,
        is_own: bool,
        now: Wall,
    ) -> Result<Option<Arc<Identity>>, Unavailable> {
        let is_accepted = match &self.kind {
            ProviderKind::ApiKey { keys, .. } => return keys.reconfirm(part),
            ProviderKind::Token { verifier, .. } => {
                return Ok(verifier.reconfirm(part, is_own, now).map(Arc::new));
            }
            ProviderKind::Certificate { certificates, .. } => match &part.proof {
                Proof::Certificate(proof) => certificates.trusts(proof.name_and_report().0),
                _ => false,
            },
            ProviderKind::Introspection { introspector, .. } => {
                let settings = &introspector.settings().claims;
                part.token().is_some_and(|token| token.signer.is_none())
                    && part.issuers().any(|it| settings.issuer.matches(it))
                    && (is_own || settings.accepts_claims_of(part))
            }
            ProviderKind::Http(http) => {
                let has_answered = match &part.proof {
                    Proof::Opaque(_, opaque) => opaque.endpoint == http.introspector.endpoint_id(),
                    _ => false,
                };
                // A service that only judges requests leaves no name in the identity.
                let may_have_judged = part.is_anonymous && self.sources().is_empty();
                part.is_from_service() && (is_own || has_answered || may_have_judged)
            }
        };
        if !is_accepted {
            return Ok(None);
        }
        // The client's record is applied anew.
        let mut identity = Identity { record: None, ..part.clone() };
        if !identity.is_anonymous {
            identity.provider = Arc::clone(&self.name);
        }
        Ok(Some(Arc::new(identity)))
    }
}

fn proved_parts(caller: &Identity) -> impl Iterator<Item = &Identity> {
    caller.parts().filter(|part| part.has_proof())
}

/// Whether a policy reads a header or a member of the body that was not kept of the request.
pub(super) fn reads_lost_value(policy: &Policy, request: &AuthRequest<'_>) -> bool {
    if policy.body_keys().any(|key| request.context_value(key).is_none()) {
        return true;
    }
    let Some(kept) = request.context_value(KEPT_HEADERS_KEY) else { return false };
    let is_kept = |name: &str| kept.split(',').any(|it| it == name);
    !policy.header_names().is_some_and(|names| names.iter().all(|name| is_kept(name)))
        || policy.reads("request.cookies") && !is_kept("cookie")
}
