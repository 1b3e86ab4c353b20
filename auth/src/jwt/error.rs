//! JWT validation errors.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use crate::UnusableClaim;

tollgate_core::declare_errors! {
    /// Why a token is invalid. Displays as a reason code for logs and metrics; [`Self::detail`] has
    /// more for operators. Neither contains token data except claim names.
    #[derive(Clone, Debug, PartialEq, Eq, Hash)]
    pub enum JwtError {
        /// The JWT exceeds 16 KiB.
        TooLong = 401 "long",
        /// The credential is not a JWT: it does not have three segments.
        Malformed = 401 "form",
        /// The JWT is encrypted (RFC 7516 §7.1), which is not supported.
        Encrypted = 401 "encrypted",
        /// A segment of the JWT is not canonical base64url (RFC 7515 §2).
        Encoding = 401 "encoding",
        /// A segment of the JWT is not a JSON object.
        Json = 401 "json",
        /// A claim or header parameter of the JWT has the wrong type or is out of range.
        Member(Arc<str>) = 401 "member",
        /// An object in the JWT has a duplicate member.
        DuplicateMember = 401 "repeated_member",
        /// The JWT's JSON is nested too deeply.
        TooDeep = 401 "deep",
        /// The JWT has too many members or elements.
        TooLarge = 401 "large",
        /// The JWT's `alg` is not in `algorithms`.
        Algorithm = 401 "algorithm",
        /// The JWT's header uses an unsupported extension, such as `crit`, `b64` or `zip`.
        Extension = 401 "extension",
        /// The JWT's `typ` is not in `types`.
        Type = 401 "type",
        /// The JWT has no `typ`, and `require_type` is true.
        Untyped = 401 "type",
        /// A claim that the provider requires is missing or empty. See `require`.
        Missing(Arc<str>) = 401 "missing_claim",
        /// The JWT's `iss` is missing or not a string.
        Issuer = 401 "issuer",
        /// The JWT's `iss` is not the `issuer` of any provider that the route accepts.
        UnknownIssuer = 401 "unknown_issuer",
        /// The JWT's tenant claim does not match its `iss` or is not in `tenants`.
        Tenant(Arc<str>) = 401 "tenant",
        /// The JWT's `aud` has none of `audiences`.
        Audience = 401 "audience",
        /// The JWT's `aud` is the client itself, as in an ID token. Send an access token, or list
        /// the client in `audiences`.
        IdToken = 401 "audience",
        /// The JWT's client is not in `clients`.
        Client(&'static str) = 401 "client",
        /// `clients` is set, and the JWT has no `client_id`, `azp`, `cid` or `appid`.
        NoClient = 401 "missing_claim",
        /// The JWT's `exp` has passed by more than `leeway`.
        Expired = 401 "expired",
        /// The JWT's `nbf` or `iat` is more than `leeway` in the future. Check the clocks.
        NotYetValid = 401 "early",
        /// The time from the JWT's `iat` to its `exp` exceeds `max_lifetime`.
        Lifetime = 401 "lifetime",
        /// The JWT is revoked. See `tollgate revocations list` and `authorization.revoked`.
        Revoked = 401 "revoked",
        /// The provider's JWKS has no key for the JWT's `kid` and `alg`.
        UnknownKey = 401 "unknown_key",
        /// The JWT's signature does not match any key of the provider.
        Signature = 401 "signature",
        /// The JWT's `cnf` has a binding that Tollgate cannot verify, such as DPoP's `jkt`. See
        /// `token_binding`.
        UnsupportedBinding = 401 "unsupported_binding",
        /// The JWT is bound to a client certificate, and the request has none.
        NoCertificate = 401 "binding_without_certificate",
        /// The JWT is bound to another client certificate than the request's.
        OtherCertificate = 401 "binding_mismatch",
        /// A limit of the route depends on a claim whose value is unusable, such as an object.
        UnusableClaim(Arc<UnusableClaim>) = 401 "unusable_claim",
    }
}

impl JwtError {
    /// The reason code for logs and metrics.
    pub const fn reason(&self) -> &'static str {
        self.error_code().name()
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
            Self::UnsupportedBinding => {
                "`cnf` has a binding other than `x5t#S256`, which cannot be verified; \
                 `token_binding: ignore` accepts it as a bearer token"
            }
            Self::NoCertificate => {
                "`cnf` binds it to a client certificate, but the request has none; check that the \
                 edge has `tls.client_ca` or that the proxy passes the certificate on"
            }
            Self::OtherCertificate => "`cnf` binds it to another client certificate",
            Self::UnusableClaim(claim) => {
                return format!("{claim}, and a limit of the route depends on it").into();
            }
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
