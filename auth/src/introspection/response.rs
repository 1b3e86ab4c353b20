//! Validates an introspection response (RFC 7662 §2.2). Its members are checked as a JWT's claims.

use std::sync::Arc;

use serde_json::Value;
use tollgate_core::time::Wall;

use super::Answer;
use crate::jwt::{JwtError, RegisteredClaims, Revocations, Settings};
use crate::{Claims, CredentialError, Identity, Proof, SetCookies, reasons};

/// A result's memory beside its claims: the identity, the key and the cache's slot.
const ENTRY_BYTES: usize = 1_024;

/// Members that state a token's type: RFC 7662's, Ory Hydra's and Keycloak's.
const TYPE_MEMBERS: [&str; 3] = ["token_type", "token_use", "typ"];

/// Their values for an access token. `cnf` decides about one of type `DPoP`.
const ACCESS_TYPES: [&str; 7] = [
    "bearer",
    "access_token",
    "access",
    "at+jwt",
    "jwt",
    "dpop",
    "urn:ietf:params:oauth:token-type:access_token",
];

/// A token that its issuer calls active, and that is meant for this provider; or a request that a
/// service allows.
#[derive(Debug)]
pub(crate) struct ActiveToken {
    pub(crate) identity: Arc<Identity>,
    /// `None` for a service.
    pub(crate) registered: Option<RegisteredClaims>,
    /// What a service sets for the request that has started the call. A cached result has none.
    pub(crate) cookies: SetCookies,
    /// Approximate size in memory.
    pub(super) bytes: usize,
}

impl ActiveToken {
    /// `response` has the members and their size in memory.
    pub(super) fn new(response: Response, settings: &Settings) -> Result<Self, CredentialError> {
        let Response { mut claims, bytes } = response;
        if claims.remove("active") != Some(Value::Bool(true)) {
            return Err(CredentialError::Refused(reasons::INACTIVE_TOKEN));
        }
        // Some issuers write `null` for what they do not know.
        claims.retain(|_, value| !value.is_null());
        check_type(&claims, settings)?;
        claims.entry("iss").or_insert_with(|| settings.issuer.as_str().into());
        let registered =
            RegisteredClaims::parse(&claims, settings).map_err(|error| match error {
                JwtError::Issuer => CredentialError::Refused(reasons::OTHER_ISSUER),
                error => error.into(),
            })?;
        let tenant = registered.tenant.as_deref();
        let mut identity = settings.mapping.identity(&settings.name, Arc::new(claims), tenant);
        identity.set_token_proof(&registered, settings.leeway);
        let registered = Some(registered);
        let cookies = SetCookies::default();
        Ok(Self { identity: Arc::new(identity), registered, cookies, bytes: bytes + ENTRY_BYTES })
    }

    /// The caller that a service has allowed. With neither a credential nor a name, it is anonymous.
    pub(crate) fn from_service(
        claims: Claims,
        bytes: usize,
        has_credential: bool,
        settings: &Settings,
    ) -> Self {
        let mut identity = settings.mapping.identity(&settings.name, Arc::new(claims), None);
        if !has_credential && identity.user.is_none() && identity.client.is_none() {
            identity.provider = Identity::anonymous(None).provider;
            identity.is_anonymous = true;
        }
        identity.proof = Proof::of_service();
        let cookies = SetCookies::default();
        Self { identity: Arc::new(identity), registered: None, cookies, bytes: bytes + ENTRY_BYTES }
    }

    /// The result as other requests may get it.
    pub(super) fn without_cookies(self: &Arc<Self>) -> Arc<Self> {
        if self.cookies.is_empty() {
            return Arc::clone(self);
        }
        // Only a service sets cookies, and its results have no registered claims.
        Arc::new(Self {
            identity: Arc::clone(&self.identity),
            registered: None,
            cookies: SetCookies::default(),
            bytes: self.bytes,
        })
    }

    /// Whether `exp` has passed, so that only the issuer can say if the token still holds.
    pub(super) fn has_expired(&self, now: Wall) -> bool {
        self.registered.as_ref().and_then(|it| it.validity.expires_at).is_some_and(|end| now >= end)
    }

    /// Checks what can change while the result is cached.
    pub(crate) fn check(
        &self,
        settings: &Settings,
        revocations: &dyn Revocations,
        now: Wall,
    ) -> Result<(), JwtError> {
        if let Some(registered) = &self.registered {
            registered.validity.validate(now, settings)?;
        }
        if self.identity.has_revoked_token(revocations) { Err(JwtError::Revoked) } else { Ok(()) }
    }
}

/// The members of a response.
#[derive(Debug, Default)]
pub(super) struct Response {
    pub(super) claims: Claims,
    pub(super) bytes: usize,
}

impl Response {
    pub(super) fn into_answer(self, settings: &Settings) -> Answer {
        Answer { result: ActiveToken::new(self, settings), lifetime: None }
    }
}

/// Issuers also call ID tokens and refresh tokens active, which grant no access to an API.
fn check_type(claims: &Claims, settings: &Settings) -> Result<(), CredentialError> {
    let is =
        |value: &Value, name: &str| value.as_str().is_some_and(|it| it.eq_ignore_ascii_case(name));
    let stated = || TYPE_MEMBERS.iter().filter_map(|name| claims.get(*name));
    if !stated().all(|value| ACCESS_TYPES.iter().any(|name| is(value, name))) {
        Err(CredentialError::Refused(reasons::NOT_ACCESS_TOKEN))
    } else if settings.is_type_required && stated().next().is_none() {
        Err(CredentialError::Refused(reasons::UNTYPED_TOKEN))
    } else if settings.is_binding_checked && stated().any(|value| is(value, "dpop")) {
        Err(JwtError::UnsupportedBinding.into())
    } else {
        Ok(())
    }
}
