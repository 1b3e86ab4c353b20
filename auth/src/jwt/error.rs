//! JWT validation errors.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// Why a token is invalid. Displays as a reason code for logs and metrics; [`Self::detail`] has
/// more for operators. Neither contains token data except claim names.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum JwtError {
    /// More than 16 KiB.
    TooLong,
    /// Not three segments: another kind of credential, maybe.
    Malformed,
    /// Five segments: it is encrypted (RFC 7516 §7.1).
    Encrypted,
    /// A segment is not canonical base64url (RFC 7515 §2).
    Encoding,
    /// A segment is not one JSON object.
    Json,
    /// This member has the wrong type or is out of range.
    Member(Arc<str>),
    /// An object has a duplicate member.
    DuplicateMember,
    /// Nested too deeply.
    TooDeep,
    /// Too many members or elements.
    TooLarge,
    /// Its algorithm is not one of the provider's.
    Algorithm,
    /// Its header uses an unsupported extension.
    Extension,
    /// Its type is not that of an access token.
    Type,
    /// It has no type, and must have one.
    Untyped,
    /// This required claim is missing or empty.
    Missing(Arc<str>),
    /// It names no issuer.
    Issuer,
    /// No provider has its issuer.
    UnknownIssuer,
    /// Its tenant does not match its issuer or the configuration.
    Tenant(Arc<str>),
    /// Its audience does not match.
    Audience,
    /// Its audience is the client itself, as in ID tokens, and no configured audience allows that.
    IdToken,
    /// This claim names an unlisted client.
    Client(&'static str),
    /// It names no client.
    NoClient,
    /// It has expired.
    Expired,
    /// It is not valid yet.
    NotYetValid,
    /// It lives longer than the provider's tokens may.
    Lifetime,
    /// It was revoked.
    Revoked,
    /// The provider has no such key.
    UnknownKey,
    /// Its key did not sign it.
    Signature,
}

impl JwtError {
    /// The reason code for logs and metrics.
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::TooLong => "long",
            Self::Malformed => "form",
            Self::Encrypted => "encrypted",
            Self::Encoding => "encoding",
            Self::Json => "json",
            Self::Member(_) => "member",
            Self::DuplicateMember => "repeated_member",
            Self::TooDeep => "deep",
            Self::TooLarge => "large",
            Self::Algorithm => "algorithm",
            Self::Extension => "extension",
            Self::Type | Self::Untyped => "type",
            Self::Missing(_) | Self::NoClient => "missing_claim",
            Self::Issuer => "issuer",
            Self::UnknownIssuer => "unknown_issuer",
            Self::Tenant(_) => "tenant",
            Self::Audience | Self::IdToken => "audience",
            Self::Client(_) => "client",
            Self::Expired => "expired",
            Self::NotYetValid => "early",
            Self::Lifetime => "lifetime",
            Self::Revoked => "revoked",
            Self::UnknownKey => "unknown_key",
            Self::Signature => "signature",
        }
    }

    /// Explains to operators which part of the token violates which setting.
    pub fn detail(&self) -> Cow<'static, str> {
        let text = match self {
            Self::Member(name) => {
                return format!("`{name}` has the wrong type or is out of range").into();
            }
            Self::Missing(name) if **name == *"aud" => {
                "`aud` is missing, and `require` has it; `clients` can take the place of `audiences`"
            }
            Self::Missing(name) => {
                return format!("`{name}` is missing or empty, and the provider wants it").into();
            }
            Self::Tenant(name) => {
                return format!("`{name}` is not the tenant of `iss`, or none of `tenants`").into();
            }
            Self::Client(name) => return format!("`{name}` is none of `clients`").into(),
            Self::NoClient => {
                "`client_id`, `azp`, `cid` and `appid` are missing, and `clients` wants one of them"
            }
            Self::TooLong => "it has more than 16 KiB",
            Self::Malformed => "it is not a JWT: expected three parts separated by dots",
            Self::Encrypted => "it is encrypted; only signed tokens are read",
            Self::Encoding => "a part of it is not base64url",
            Self::Json => "a part of it is no JSON object",
            Self::DuplicateMember => "a member appears twice in one object",
            Self::TooDeep => "its objects are nested too deeply",
            Self::TooLarge => "it has too many members",
            Self::Algorithm => "`alg` is none of `algorithms`",
            Self::Extension => "its header has `crit`, `b64`, `zip` or another token in it",
            Self::Type => "`typ` is none of `types`",
            Self::Untyped => "`typ` is missing, and `require_type` is true",
            Self::Issuer => "`iss` is missing or no text",
            Self::UnknownIssuer => "`iss` is not the `issuer` of any provider that the route takes",
            Self::Audience => "`aud` has none of `audiences`",
            Self::IdToken => "`aud` is the client itself, as in ID tokens: `audiences` can name it",
            Self::Expired => "`exp` has passed, even with the `leeway`",
            Self::NotYetValid => "`nbf` or `iat` is in the future by more than the `leeway`",
            Self::Lifetime => "from `iat` to `exp` it is longer than `max_lifetime`",
            Self::Revoked => "it was revoked: `tollgate revocations list`",
            Self::UnknownKey => "the provider's key set has no key for its `kid` and `alg`",
            Self::Signature => "no key of the provider has signed it",
        };
        text.into()
    }
}

impl fmt::Display for JwtError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.reason())
    }
}

impl std::error::Error for JwtError {}
