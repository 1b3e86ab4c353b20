//! Refuses tokens that their issuer marks as something other than an access token (RFC 8725 §3.12).
//!
//! Many issuers sign all their tokens with one key, with the same `typ` header and audience, and
//! tell them apart by a claim. `nonce` and `at_hash` are no such marks: access tokens have them too.

use serde_json::Value;

use super::{JwtError, Settings};
use crate::Claims;

// The names by which a provider's `types` can accept each kind.
const ID: &str = "id_token";
const REFRESH: &str = "refresh_token";
const LOGOUT: &str = "logout+jwt";
const EVENT: &str = "secevent+jwt";

/// Claims that state a token's kind: Keycloak's, Amazon Cognito's and Simple JWT's.
const KIND_CLAIMS: [&str; 3] = ["typ", "token_use", "token_type"];

/// The values of [`KIND_CLAIMS`], each with the token kind that it marks.
const MARKS: [(&str, &str); 6] = [
    ("id", ID),
    ("id_token", ID),
    ("refresh", REFRESH),
    ("refresh_token", REFRESH),
    ("offline", REFRESH),
    ("logout", LOGOUT),
];

/// The event of a logout token (OpenID Connect Back-Channel Logout §2.4).
const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";

/// Checks that the token is an access token, or of a kind that the provider lists.
pub(super) fn validate(claims: &Claims, settings: &Settings) -> Result<(), JwtError> {
    let Some(kind) = marked_kind(claims) else { return Ok(()) };
    if settings.types.iter().any(|listed| listed.eq_ignore_ascii_case(kind)) {
        return Ok(());
    }
    Err(JwtError::Kind(kind))
}

fn marked_kind(claims: &Claims) -> Option<&'static str> {
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    for value in KIND_CLAIMS.into_iter().filter_map(text) {
        if let Some((_, kind)) = MARKS.iter().find(|(mark, _)| value.eq_ignore_ascii_case(mark)) {
            return Some(kind);
        }
    }
    // Flask-JWT-Extended's mark. Applications use this claim for other things too.
    if text("type") == Some("refresh") {
        return Some(REFRESH);
    }
    // The names of security events are URIs (RFC 8417 §2.2).
    let events = claims.get("events")?.as_object()?;
    if events.contains_key(LOGOUT_EVENT) {
        return Some(LOGOUT);
    }
    let is_event = |name: &String| name.starts_with("urn:") || name.contains("://");
    events.keys().any(is_event).then_some(EVENT)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn marked_tokens_need_their_type() {
        for (claims, kind) in [
            (json!({"typ": "Bearer", "nonce": "n", "at_hash": "h"}), None),
            (json!({"token_use": "access", "type": "id", "events": {"gala": 1}}), None),
            (json!({"typ": "ID"}), Some(ID)),
            (json!({"token_use": "id"}), Some(ID)),
            (json!({"typ": "Offline"}), Some(REFRESH)),
            (json!({"token_type": "refresh"}), Some(REFRESH)),
            (json!({"type": "refresh"}), Some(REFRESH)),
            (json!({"events": {LOGOUT_EVENT: {}}}), Some(LOGOUT)),
            (json!({"events": {"urn:ietf:params:scim:event:create": {}}}), Some(EVENT)),
        ] {
            let members = claims.as_object().unwrap();
            let refused = validate(members, &Settings::default()).err();
            assert_eq!(refused, kind.map(JwtError::Kind), "{claims}");
            let types = kind.into_iter().map(Into::into).collect();
            assert_eq!(validate(members, &Settings { types, ..Settings::default() }), Ok(()));
        }
    }
}
