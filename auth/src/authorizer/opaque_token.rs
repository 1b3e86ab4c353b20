//! Decides whether a token may go to a provider's issuer, and checks what the issuer says.

use std::sync::Arc;

use tollgate_core::time::Wall;

use super::provider::{Peers, check_binding};
use super::{Authorizer, Provider, ProviderKind};
use crate::introspection::Introspector;
use crate::jwt::{Revocations, Token};
use crate::{
    AuthRequest, AuthnResult, CredentialError, Identity, OpaqueToken, Proof, Unavailable, reasons,
};

/// Verifies a token; `None` if it is somebody else's, and was not sent.
pub(super) async fn verify(
    introspector: &Arc<Introspector>,
    revocations: &dyn Revocations,
    text: &str,
    request: &AuthRequest<'_>,
    peers: Peers<'_>,
    now: Wall,
) -> Option<AuthnResult> {
    if peers.of_route.iter().any(|provider| verifies_locally(provider, text)) {
        return None;
    }
    if revocations.is_cut_off() {
        return Some(AuthnResult::Unavailable(Unavailable(reasons::STALE_REVOCATIONS)));
    }
    let outcome = match introspector.cached(text, now) {
        Ok(outcome) => outcome,
        Err(_) if introspector.is_foreign(text) => return None,
        Err(miss) => match is_imported_key(text, peers.all) {
            Ok(true) => return None,
            Ok(false) => introspector.introspect(text, miss, request.source, now).await,
            Err(unavailable) => Err(unavailable),
        },
    };
    let token = match outcome {
        Ok(Ok(token)) => token,
        Ok(Err(invalid)) => return Some(AuthnResult::Invalid(invalid)),
        Err(unavailable) => return Some(AuthnResult::Unavailable(unavailable)),
    };
    let checked = token.check(&introspector.settings().claims, revocations, now).and_then(|()| {
        let bound_to = token.registered.as_ref().and_then(|registered| registered.bound_to);
        bound_to.map_or(Ok(()), |bound| check_binding(&bound, request, peers.all))
    });
    Some(match checked {
        Ok(()) => with_proof(&token.identity, text, introspector, request),
        Err(error) => AuthnResult::Invalid(CredentialError::Token(error)),
    })
}

/// The result for an active token. An edge gets its text too, to ask again while the request lasts.
pub(super) fn with_proof(
    identity: &Arc<Identity>,
    text: &str,
    introspector: &Introspector,
    request: &AuthRequest<'_>,
) -> AuthnResult {
    if !request.is_at_edge() {
        return AuthnResult::Verified(Arc::clone(identity));
    }
    let opaque = OpaqueToken { text: text.into(), endpoint: introspector.endpoint_id() };
    AuthnResult::Verified(Arc::new(identity.with_opaque_token(opaque)))
}

pub(super) fn is_imported_key(text: &str, providers: &[Provider]) -> Result<bool, Unavailable> {
    let keys = providers.iter().find_map(Provider::api_keys);
    keys.map_or(Ok(false), |keys| keys.is_imported(text))
}

impl Authorizer {
    /// Whether the issuer has revoked the opaque token of an open request; false in doubt.
    /// `identity` is one of [`Identity::parts`].
    pub async fn is_revoked_by_issuer(&self, identity: &Identity, now: Wall) -> bool {
        let Proof::Opaque(token, opaque) = &identity.proof else { return false };
        let mut all = self.providers.iter().filter_map(|provider| match &provider.kind {
            ProviderKind::Introspection { introspector, .. } => Some(introspector),
            ProviderKind::Http(http) => Some(&http.introspector),
            _ => None,
        });
        let is_namesake = |it: &&Arc<Introspector>| {
            let claims = &it.settings().claims;
            claims.name == identity.provider
                && identity.issuers().any(|it| claims.issuer.matches(it))
        };
        // The provider may have a new name, or a new endpoint. No other may see the token.
        let same_endpoint = all.clone().filter(|it| it.endpoint_id() == opaque.endpoint);
        match same_endpoint.max_by_key(is_namesake).or_else(|| all.find(is_namesake)) {
            Some(introspector) => introspector.is_revoked(&opaque.text, token, now).await,
            None => false,
        }
    }
}

/// Whether a JWT provider is responsible for this text.
pub(super) fn verifies_locally(provider: &Provider, text: &str) -> bool {
    let ProviderKind::Token { verifier, .. } = &provider.kind else { return false };
    let is_own = |issuer: &str| verifier.settings().issuer.matches(issuer);
    Token::new(text.as_bytes()).is_ok_and(|token| token.issuer().is_ok_and(is_own))
}
