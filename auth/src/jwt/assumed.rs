//! Validates a token that a test only describes. Its signature is taken for genuine.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::claims::{CLIENT_CLAIMS, RegisteredClaims};
use super::{ClaimMapping, JwtError, Revocations, Settings};
use crate::{Claims, Identity, claim};

/// The lifetime of a token without `exp`, unless its provider allows less.
const LIFETIME: Duration = Duration::from_secs(60);

/// The identity of a token with these fields, whose other registered claims are valid ones.
pub(crate) fn assume(
    settings: &Settings,
    revocations: &dyn Revocations,
    described: &Identity,
    now: Wall,
) -> Result<Identity, JwtError> {
    let mut claims = settings.mapping.claims(described);
    add_registered(&mut claims, settings, described, now);
    let registered = RegisteredClaims::parse(&claims, settings)?;
    registered.validity.validate(now, settings)?;
    let tenant = registered.tenant.as_deref();
    let mut identity = settings.mapping.identity(&settings.name, Arc::new(claims), tenant);
    identity.set_token_proof(&registered, settings.leeway);
    if identity.has_revoked_token(revocations) {
        Err(JwtError::Revoked)
    } else if registered.bound_to.is_some() {
        Err(JwtError::NoCertificate)
    } else {
        Ok(identity)
    }
}

fn add_registered(claims: &mut Claims, settings: &Settings, described: &Identity, now: Wall) {
    let first = |list: &[Box<str>], default: &str| list.first().map_or(default, |it| it).to_owned();
    let issuer = claims.get("iss").and_then(Value::as_str);
    let tenant = claim::find(claims, &settings.tenant_claim).and_then(Value::as_str);
    let tenant = tenant.or_else(|| settings.issuer.tenant_of(issuer?));
    let tenant = tenant.map_or_else(|| first(&settings.tenants, "tenant"), str::to_owned);
    let has_client = CLIENT_CLAIMS.iter().any(|name| claims.contains_key(*name));
    let mut add = |name: &str, value: Value| {
        claims.entry(name).or_insert(value);
    };
    if settings.issuer.has_tenants() || !settings.tenants.is_empty() {
        add(&settings.tenant_claim, tenant.as_str().into());
    }
    if let Some(client) = settings.clients.first().filter(|_| !has_client) {
        add(CLIENT_CLAIMS[0], (**client).into());
    }
    let issued = now.as_nanos() / NANOS_PER_SECOND;
    let lifetime = settings.max_lifetime.map_or(LIFETIME, |max| max.min(LIFETIME));
    let subject = described.user.as_deref().or(described.client.as_deref());
    add("iss", settings.issuer.for_tenant(&tenant).into());
    if let Some(audience) = settings.audiences.first() {
        add("aud", (**audience).into());
    }
    add("sub", subject.unwrap_or("user").into());
    add("iat", issued.into());
    add("exp", (issued + lifetime.as_secs()).into());
}

impl ClaimMapping {
    /// The described claims, with each described field in the first claim that is read for it.
    pub(crate) fn claims(&self, described: &Identity) -> Claims {
        let text = |field: &Option<Box<str>>| field.as_deref().map(Value::from);
        let list = |all: &[Box<str>]| Value::from_iter(all.iter().map(|it| &**it));
        let Identity { user, email, client, tier, roles, scopes, claims, .. } = described;
        let fields = [
            (&self.user, text(user)),
            (&self.email, text(email)),
            (&self.client, text(client)),
            (&self.tier, text(tier)),
            (&self.roles, (!roles.is_empty()).then(|| list(roles))),
            (&self.scopes, (!scopes.is_empty()).then(|| scopes.join(" ").into())),
        ];
        let mut claims = claims.as_deref().cloned().unwrap_or_default();
        for (paths, value) in fields {
            claims.extend(paths.first().map(|path| path.to_string()).zip(value));
        }
        claims
    }
}
