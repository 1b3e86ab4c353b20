//! JWT validation errors.

use std::borrow::Cow;
use std::sync::Arc;

use crate::jwks::KeyError;
use crate::{Algorithm, UnusableClaim};

tollgate_core::declare_errors! {
    /// Why a token is invalid. Displays as a reason code for logs and metrics; [`Self::detail`] has
    /// more for operators. Neither contains token data except claim names.
    #[derive(Clone, Debug, PartialEq, Eq, Hash, thiserror::Error)]
    #[error("{}", self.reason())]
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
        /// A claim marks the JWT as an ID token, a refresh token, a logout token or a security event,
        /// and `types` does not list that kind.
        Kind(&'static str) = 401 "type",
        /// A claim that the provider requires is missing or empty. See `required_claims`.
        Missing(Arc<str>) = 401 "missing_claim",
        /// The JWT's `iss` is missing or not a string.
        Issuer = 401 "issuer",
        /// The JWT's `iss` is not the `issuer` of any provider that the route accepts.
        UnknownIssuer = 401 "unknown_issuer",
        /// The JWT's tenant claim does not match its `iss` or is not in `tenants`.
        Tenant(Arc<str>) = 401 "tenant",
        /// The JWT's `aud` does not match `audiences`.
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
        /// The JWT's key is for another algorithm, or its secret is too short for the JWT's `alg`.
        KeyAlgorithm(Algorithm) = 401 "unknown_key",
        /// The JWT's key is in the JWKS, but is too weak, unsupported or not for signatures.
        UnusableKey(KeyError) = 401 "unknown_key",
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
            Self::Member(name) => return describe_member(name).into(),
            Self::Missing(name) if **name == *"aud" => {
                "the token lacks the required claim `aud`; for such tokens, set the provider's \
                 `clients` instead of `audiences`"
            }
            Self::Missing(name) => {
                return format!("the token's required claim `{name}` is missing or empty").into();
            }
            Self::Tenant(name) => {
                let problem = "does not match `iss` or is not in the provider's `tenants`";
                return format!("the JWT's tenant claim `{name}` {problem}").into();
            }
            Self::Client(name) => {
                return format!("the token's `{name}` is not in the provider's `clients`").into();
            }
            Self::Kind(kind) => {
                return format!("a claim marks the JWT as `{kind}`, which `types` lacks").into();
            }
            Self::KeyAlgorithm(algorithm) => return describe_key_algorithm(*algorithm).into(),
            Self::UnusableKey(reason) => {
                return format!("the JWT's key is in the JWKS, but is ignored: {reason}").into();
            }
            Self::NoClient => {
                "the provider sets `clients`, but the token has no `client_id`, `azp`, `cid` or \
                 `appid`"
            }
            Self::TooLong => "the JWT is larger than 16 KiB",
            Self::Malformed => "the credential is not a JWT of three segments separated by dots",
            Self::Encrypted => "the JWT is encrypted; only signed JWTs are supported",
            Self::Encoding => "a segment of the JWT is not valid base64url",
            Self::Json => "the JWT's header or payload is not a JSON object",
            Self::DuplicateMember => "a JSON object in the JWT has a duplicate field",
            Self::TooDeep => "the JWT's JSON is nested too deeply",
            Self::TooLarge => "the JWT has too many fields or array elements",
            Self::Algorithm => "the JWT's `alg` is not in the provider's `algorithms`",
            Self::Extension => "the JWT uses `crit`, `b64`, `zip` or nesting, which is unsupported",
            Self::Type => "the JWT's `typ` is not in the provider's `types`",
            Self::Untyped => "the JWT has no `typ`, but the provider sets `require_type`",
            Self::Issuer => "the JWT's `iss` is missing or not a string",
            Self::UnknownIssuer => "the JWT's `iss` is not the `issuer` of a provider of the route",
            Self::Audience => "the token's `aud` does not match the provider's `audiences`",
            Self::IdToken => {
                "the token's `aud` is its own client ID, as in an ID token; send an access token, or \
                 add the client ID to `audiences`"
            }
            Self::Expired => "the token has expired: `exp` is more than `leeway` in the past",
            Self::NotYetValid => {
                "the token is not valid yet: `nbf` or `iat` is more than `leeway` in the future"
            }
            Self::Lifetime => "the JWT's lifetime, from `iat` to `exp`, exceeds `max_lifetime`",
            Self::Revoked => {
                "the token is revoked; see `tollgate revocations list` and `authorization.revoked`"
            }
            Self::UnknownKey => "the provider's JWKS has no key for the JWT's `kid` and `alg`",
            Self::Signature => "the JWT's signature does not match any key of the provider",
            Self::UnsupportedBinding => {
                "the token's `cnf` has a binding other than `x5t#S256`, which cannot be verified; \
                 set `token_binding: ignore` to accept the token as a bearer token"
            }
            Self::NoCertificate => {
                "the token is bound to a client certificate (`cnf`), but the request has none; check \
                 that the edge has `tls.client_ca` or that the proxy forwards the certificate"
            }
            Self::OtherCertificate => "the token is bound to another client certificate (`cnf`)",
            Self::UnusableClaim(claim) => {
                return format!("{claim}; a limit of the route requires this value").into();
            }
        };
        text.into()
    }
}

fn describe_member(name: &str) -> String {
    format!("the token's `{name}` has the wrong type or is out of range")
}

fn describe_key_algorithm(algorithm: Algorithm) -> String {
    let name = algorithm.name();
    match algorithm.secret_bytes_min() {
        Some(bytes) => format!(
            "the JWT's `alg` is {name}, and the provider has no secret of at least {bytes} bytes \
             for that"
        ),
        None => format!(
            "the JWT's `alg` is {name}, but its key has another type, curve or `alg` in the \
             provider's keys"
        ),
    }
}
