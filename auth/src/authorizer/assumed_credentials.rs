//! Finds the provider of a described credential, and the result that it would have there.

use std::sync::Arc;

use tollgate_core::time::Wall;

use super::provider::AuthnAttempt;
use super::{Authorizer, Provider, ProviderKind, RouteAccess};
use crate::introspection::ActiveToken;
use crate::jwt::{self, Settings};
use crate::{AuthnOutcome, AuthnResult, Identity, Proof};

/// How well a provider suits a described credential.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// The token names its issuer.
    Named,
    Likely,
    Possible,
    /// It only judges the request, so it is nobody's credential unless it is the only provider.
    Judge,
}

impl Authorizer {
    /// Gives a provider to each credential that names none: the best of the route's that no other
    /// has. A kind that the route does not take gets one of the file's, and so has no effect.
    pub fn assign_providers(
        &self,
        route: Option<&str>,
        credentials: &mut [Identity],
        is_no_key: bool,
    ) {
        let of_route = match route.and_then(|id| self.rule(id)).map(|rule| &rule.access) {
            Some(RouteAccess::Required { providers, .. }) => &**providers,
            _ => return,
        };
        for at in 0..credentials.len() {
            let own = &credentials[at];
            if !own.provider.is_empty() {
                continue;
            }
            let is_free = |it: &&Provider| credentials.iter().all(|one| one.provider != it.name);
            let rank = |it: &Provider| Some((it.fit(own, is_no_key)?, Arc::clone(&it.name)));
            let free = of_route.iter().filter_map(|index| self.providers.get(*index));
            let best = free.filter(is_free).filter_map(rank).min_by(|one, next| one.0.cmp(&next.0));
            if let Some((_, name)) = best.or_else(|| self.providers.iter().find_map(rank)) {
                credentials[at].provider = name;
            }
        }
    }

    /// Replaces the results of the providers that have an assumed credential.
    #[cold]
    pub(super) fn assume_credentials(
        &self,
        credentials: &[Identity],
        indexes: &[usize],
        now: Wall,
        attempts: &mut [AuthnAttempt<'_>],
    ) {
        for (index, attempt) in indexes.iter().zip(attempts) {
            let Some(provider) = self.providers.get(*index) else { continue };
            if let Some(described) = credentials.iter().find(|it| it.provider == provider.name) {
                attempt.outcome = provider.assume(described, now);
            }
        }
    }
}

impl Provider {
    /// `None` if none of its credentials can be like this one.
    fn fit(&self, described: &Identity, is_no_key: bool) -> Option<Fit> {
        let is_key = described.key.is_some()
            || described.labels.is_some()
            || !described.overrides.is_empty();
        let is_token = described.claims.is_some() || described.email.is_some();
        let likely_if = |is_likely| if is_likely { Fit::Likely } else { Fit::Possible };
        let of_token = |settings: &Settings| {
            let issuer = described.claims.as_ref().and_then(|it| it.get("iss")?.as_str());
            match issuer.is_some_and(|it| settings.issuer.matches(it)) {
                true => Fit::Named,
                false => likely_if(is_token || described.user.is_some()),
            }
        };
        match &self.kind {
            ProviderKind::ApiKey { .. } if is_token || is_no_key => None,
            ProviderKind::ApiKey { .. } => Some(likely_if(is_key || described.user.is_none())),
            _ if is_key => None,
            ProviderKind::Certificate { .. } => (!is_token).then_some(Fit::Possible),
            ProviderKind::Token { verifier, .. } => Some(of_token(verifier.settings())),
            ProviderKind::Introspection { introspector, .. } => {
                Some(of_token(&introspector.settings().claims))
            }
            ProviderKind::Http(http) if http.service.sources.is_empty() => Some(Fit::Judge),
            ProviderKind::Http(http) => Some(of_token(&http.introspector.settings().claims)),
        }
    }

    /// Its result for a genuine credential with these fields.
    fn assume(&self, described: &Identity, now: Wall) -> AuthnOutcome {
        let Identity { provider, user, client, .. } = described.clone();
        let (result, is_ambient) = match &self.kind {
            ProviderKind::ApiKey { .. } => {
                let client = client.or(user).or_else(|| described.key.clone());
                let client = client.or_else(|| Some("client".into()));
                let key = described.key.clone().or_else(|| client.clone());
                let (proof, own) = (Proof::Key(0), described.clone());
                (Ok(Identity { client, key, proof, email: None, claims: None, ..own }), false)
            }
            ProviderKind::Certificate { certificates, .. } => {
                let tier = certificates.tier().map(Box::from);
                (Ok(Identity { provider, user, client, tier, ..Identity::default() }), true)
            }
            ProviderKind::Token { verifier, .. } => (verifier.assume(described, now), false),
            ProviderKind::Introspection { introspector, revocations, .. } => {
                let settings = &introspector.settings().claims;
                (jwt::assume(settings, &**revocations, described, now), false)
            }
            ProviderKind::Http(http) => {
                let settings = &http.introspector.settings().claims;
                let has_credential = !http.service.sources.is_empty();
                let claims = settings.mapping.claims(described);
                let answer = ActiveToken::from_service(claims, 0, has_credential, settings);
                (Ok(Arc::unwrap_or_clone(answer.identity)), !has_credential)
            }
        };
        let result = match result {
            Ok(identity) => AuthnResult::Verified(Arc::new(identity)),
            Err(error) => AuthnResult::Invalid(error.into()),
        };
        AuthnOutcome { is_ambient, ..AuthnOutcome::new(result) }
    }
}
