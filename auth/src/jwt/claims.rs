//! Validates registered claims: issuer, audience and validity period (RFC 7519 §4.1).

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tollgate_core::time::{NANOS_PER_SECOND, Wall};

use super::{JwtError, RevocationKey, Settings, binding, kind};
use crate::{Claims, claim};

/// Seconds since the epoch that [`Wall`] can represent: until the year 2554.
const SECONDS_MAX: u64 = u64::MAX / NANOS_PER_SECOND;

/// Claims that name the client to which a token was given: RFC 9068 and Amazon Cognito, OpenID
/// Connect, Okta, and version 1 of Microsoft's.
pub(super) const CLIENT_CLAIMS: [&str; 4] = ["client_id", "azp", "cid", "appid"];

/// How far issuers backdate tokens to allow for clock skew: Microsoft adds 5 minutes to 24-hour
/// tokens. Short lifetimes get less.
const BACKDATED_MAX: Duration = Duration::from_secs(5 * 60);

/// The registered claims. A wrong type is refused: parsers that disagree on whether
/// `["https://idp"]` is a string would see different issuers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RegisteredClaims {
    pub(crate) issuer: Box<str>,
    /// The tenant, if the issuer is multi-tenant.
    pub(crate) tenant: Option<Box<str>>,
    pub(crate) subject: Option<Box<str>>,
    pub(crate) id: Option<Box<str>>,
    pub(crate) validity: Validity,
    /// The client certificate that must accompany the token.
    pub(crate) bound_to: Option<binding::CertificateDigest>,
}

/// A token's validity period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) expires_at: Option<Wall>,
    pub(crate) not_before: Option<Wall>,
    pub(crate) issued_at: Option<Wall>,
}

impl RegisteredClaims {
    /// Parses the claims and checks that the token is for this provider.
    pub(crate) fn parse(claims: &Claims, settings: &Settings) -> Result<Self, JwtError> {
        let is_present =
            |path: &str| claim::find(claims, path).is_some_and(|value| !claim::is_absent(value));
        if let Some(name) = settings.required.iter().find(|name| !is_present(name)) {
            return Err(JwtError::Missing(Arc::clone(name)));
        }
        let claimed = text(claims, "iss")?;
        let issuer = match claimed {
            _ if !settings.issuer.is_named() => settings.issuer.as_str(),
            Some(issuer) if settings.issuer.matches(issuer) => issuer,
            _ => return Err(JwtError::Issuer),
        };
        let tenant = settings.issuer.tenant_of(issuer);
        validate_tenant(claims, tenant, settings)?;
        validate_client(claims, settings)?;
        validate_audience(claims, settings)?;
        kind::validate(claims, settings)?;
        Ok(Self {
            issuer: issuer.into(),
            tenant: tenant.map(Into::into),
            subject: identifier(claims, "sub")?.map(Into::into),
            id: identifier(claims, "jti")?.map(Into::into),
            validity: Validity {
                expires_at: time(claims, "exp")?,
                not_before: time(claims, "nbf")?,
                issued_at: time(claims, "iat")?,
            },
            bound_to: if settings.is_binding_checked { binding::parse(claims)? } else { None },
        })
    }

    /// The claims that revocations match.
    pub(crate) fn revocation_key(&self) -> RevocationKey<'_> {
        let Self { issuer, subject, id, validity, .. } = self;
        RevocationKey {
            issuer,
            id: id.as_deref(),
            user: subject.as_deref(),
            at: validity.issued_at,
            provider: None,
        }
    }
}

impl Validity {
    /// Checks validity at `now`. A token expires exactly at `exp` plus the leeway.
    pub(crate) fn validate(&self, now: Wall, settings: &Settings) -> Result<(), JwtError> {
        let &Settings { leeway, max_lifetime, .. } = settings;
        if self.expiry(leeway).is_some_and(|expiry| now >= expiry) {
            return Err(JwtError::Expired);
        }
        let is_ahead = |time: Option<Wall>| time.is_some_and(|time| time > now.plus(leeway));
        if is_ahead(self.not_before) || is_ahead(self.issued_at) {
            return Err(JwtError::NotYetValid);
        }
        match max_lifetime {
            Some(max) if self.lifetime(now) > lifetime_max(max, leeway) => Err(JwtError::Lifetime),
            _ => Ok(()),
        }
    }

    /// The expiry time including leeway.
    pub(crate) fn expiry(&self, leeway: Duration) -> Option<Wall> {
        self.expires_at.map(|time| time.plus(leeway))
    }

    /// A lower bound on the lifetime; infinite without `exp`.
    fn lifetime(&self, now: Wall) -> Duration {
        self.expires_at.map_or(Duration::MAX, |expiry| expiry.since(self.issued_at.unwrap_or(now)))
    }
}

/// The longest lifetime tolerated for a configured `max`.
fn lifetime_max(max: Duration, leeway: Duration) -> Duration {
    max.saturating_add(leeway).saturating_add((max / 12).min(BACKDATED_MAX))
}

/// With a multi-tenant issuer, the tenant claim must agree with `iss`, which alone could name any
/// tenant.
fn validate_tenant(
    claims: &Claims,
    issuer_tenant: Option<&str>,
    settings: &Settings,
) -> Result<(), JwtError> {
    let Settings { tenants, tenant_claim: name, .. } = settings;
    if issuer_tenant.is_none() && tenants.is_empty() {
        return Ok(());
    }
    let value = claim::find(claims, name).ok_or_else(|| JwtError::Missing(name.as_ref().into()))?;
    let tenant = claim::key_text(value).ok().filter(|_| !value.is_array());
    let tenant =
        &*tenant.ok_or_else(|| JwtError::Member(name.as_ref().into()))?.unwrap_or_default();
    let is_listed = tenants.is_empty() || tenants.iter().any(|one| is_same(one, tenant));
    if issuer_tenant.is_none_or(|issuer_tenant| is_same(issuer_tenant, tenant)) && is_listed {
        Ok(())
    } else {
        Err(JwtError::Tenant(name.as_ref().into()))
    }
}

/// Every client claim must name a listed client: if two differ, other consumers might use either.
fn validate_client(claims: &Claims, settings: &Settings) -> Result<(), JwtError> {
    if settings.clients.is_empty() {
        return Ok(());
    }
    let mut is_named = false;
    for name in CLIENT_CLAIMS {
        let Some(client) = identifier(claims, name)? else { continue };
        if !settings.clients.iter().any(|one| is_same(one, &client)) {
            return Err(JwtError::Client(name));
        }
        is_named = true;
    }
    if is_named { Ok(()) } else { Err(JwtError::NoClient) }
}

/// A token that names audiences must name one of ours (RFC 7519 §4.1.3). Otherwise every other API
/// of the issuer could replay its callers' tokens here.
fn validate_audience(claims: &Claims, settings: &Settings) -> Result<(), JwtError> {
    let Some(audience) = member(claims, "aud") else { return Ok(()) };
    if has_audience(audience, &settings.audiences)? {
        Ok(())
    } else if has_audience(audience, &settings.clients)? {
        // That is the audience of an ID token (OpenID Connect Core §2).
        Err(JwtError::IdToken)
    } else {
        Err(JwtError::Audience)
    }
}

/// Compares GUIDs case-insensitively (RFC 9562 §4), other names exactly.
fn is_same(one: &str, other: &str) -> bool {
    one == other || is_guid(one) && one.eq_ignore_ascii_case(other)
}

/// Whether a text is 32 hexadecimal digits in the groups of a GUID.
pub fn is_guid(text: &str) -> bool {
    text.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && text.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

/// Some issuers write `null` for what they do not know.
fn member<'c>(claims: &'c Claims, name: &str) -> Option<&'c Value> {
    claims.get(name).filter(|value| !value.is_null())
}

/// A string, or an integer as its digits: many issuers write the key of a database row.
fn identifier<'c>(claims: &'c Claims, name: &str) -> Result<Option<Cow<'c, str>>, JwtError> {
    match claims.get(name) {
        Some(value) if value.is_i64() || value.is_u64() => Ok(claim::scalar(value)),
        _ => Ok(text(claims, name)?.map(Into::into)),
    }
}

fn text<'c>(claims: &'c Claims, name: &str) -> Result<Option<&'c str>, JwtError> {
    match member(claims, name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(JwtError::Member(name.into())),
    }
}

/// A `NumericDate` (RFC 7519 §2): seconds, maybe with a fraction.
fn time(claims: &Claims, name: &str) -> Result<Option<Wall>, JwtError> {
    let Some(value) = member(claims, name) else { return Ok(None) };
    let nanos = match (value.as_u64(), value.as_f64()) {
        (Some(seconds), _) if seconds <= SECONDS_MAX => seconds * NANOS_PER_SECOND,
        // Neither sign nor size is lost: the bounds are those of the type.
        (None, Some(seconds)) if (0.0..SECONDS_MAX as f64).contains(&seconds) => {
            (seconds * NANOS_PER_SECOND as f64) as u64
        }
        _ => return Err(JwtError::Member(name.into())),
    };
    Ok(Some(Wall::from_nanos(nanos)))
}

/// Whether one of `ours` is in an audience: a text, or a list of texts.
fn has_audience(audience: &Value, ours: &[Box<str>]) -> Result<bool, JwtError> {
    let named = match audience {
        Value::Array(list) => list.as_slice(),
        one => std::slice::from_ref(one),
    };
    let mut is_ours = false;
    for name in named {
        let name = name.as_str().ok_or_else(|| JwtError::Member("aud".into()))?;
        is_ours |= ours.iter().any(|our| is_same(our, name));
    }
    Ok(is_ours)
}
