//! Why a token does not count.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// Why a token does not count. Shown, it is one word for logs and metrics; [`Self::detail`] has more for
/// operators. Nothing of the token is in either, but for names of claims.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Refused {
    /// More than 16 KiB.
    Long,
    /// Not three segments: another kind of credential, maybe.
    Form,
    /// Five segments: it is encrypted (RFC 7516 §7.1).
    Encrypted,
    /// A segment is not base64url as its one encoder writes it (RFC 7515 §2).
    Encoding,
    /// A segment is not one JSON object.
    Json,
    /// The member of this name means something, and has the wrong type or is out of range.
    Member(Arc<str>),
    /// A member stands twice in one object.
    Repeated,
    /// Objects in objects, deeper than anybody writes them.
    Deep,
    /// More members and elements than anybody needs.
    Large,
    /// Its algorithm is not one of the provider's.
    Algorithm,
    /// Its header asks for something that is not understood here.
    Extension,
    /// It is of another type: made for something else than access.
    Type,
    /// It has no type, and must have one.
    Untyped,
    /// The claim of this name, which it must have, is missing or empty.
    Missing(Arc<str>),
    /// It does not say who made it.
    Issuer,
    /// Its issuer is that of no provider.
    Foreign,
    /// It is of another tenant than its issuer or the configuration says.
    Tenant(Arc<str>),
    /// It is for somebody else.
    Audience,
    /// It is for the client itself, as ID tokens are, and no audience says that those count.
    ForClient,
    /// It was given to another client: the claim of this name says so.
    Client(&'static str),
    /// It does not say to which client it was given.
    Clientless,
    /// It is over.
    Expired,
    /// It does not count yet.
    Early,
    /// It lives longer than the provider's tokens may.
    Lifetime,
    /// It was taken back.
    Revoked,
    /// The provider has no such key.
    Key,
    /// Its key did not sign it.
    Signature,
}

impl Refused {
    /// The word for logs and metrics.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Long => "long",
            Self::Form => "form",
            Self::Encrypted => "encrypted",
            Self::Encoding => "encoding",
            Self::Json => "json",
            Self::Member(_) => "member",
            Self::Repeated => "repeated_member",
            Self::Deep => "deep",
            Self::Large => "large",
            Self::Algorithm => "algorithm",
            Self::Extension => "extension",
            Self::Type | Self::Untyped => "type",
            Self::Missing(_) | Self::Clientless => "missing_claim",
            Self::Issuer => "issuer",
            Self::Foreign => "unknown_issuer",
            Self::Tenant(_) => "tenant",
            Self::Audience | Self::ForClient => "audience",
            Self::Client(_) => "client",
            Self::Expired => "expired",
            Self::Early => "early",
            Self::Lifetime => "lifetime",
            Self::Revoked => "revoked",
            Self::Key => "unknown_key",
            Self::Signature => "signature",
        }
    }

    /// Which part of the token does not fit which setting, for whoever runs this.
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
            Self::Clientless => {
                "`client_id`, `azp`, `cid` and `appid` are missing, and `clients` wants one of them"
            }
            Self::Long => "it has more than 16 KiB",
            Self::Form => "it is not a JWT: expected three parts separated by dots",
            Self::Encrypted => "it is encrypted; only signed tokens are read",
            Self::Encoding => "a part of it is not base64url",
            Self::Json => "a part of it is no JSON object",
            Self::Repeated => "a member appears twice in one object",
            Self::Deep => "its objects are nested too deeply",
            Self::Large => "it has too many members",
            Self::Algorithm => "`alg` is none of `algorithms`",
            Self::Extension => "its header has `crit`, `b64`, `zip` or another token in it",
            Self::Type => "`typ` is none of `types`",
            Self::Untyped => "`typ` is missing, and `require_type` is true",
            Self::Issuer => "`iss` is missing or no text",
            Self::Foreign => "`iss` is not the `issuer` of any provider that the route takes",
            Self::Audience => "`aud` has none of `audiences`",
            Self::ForClient => {
                "`aud` is the client itself, as in ID tokens: `audiences` can name it"
            }
            Self::Expired => "`exp` has passed, even with the `leeway`",
            Self::Early => "`nbf` or `iat` is in the future by more than the `leeway`",
            Self::Lifetime => "from `iat` to `exp` it is longer than `max_lifetime`",
            Self::Revoked => "it was revoked: `tollgate revocations list`",
            Self::Key => "the provider's key set has no key for its `kid` and `alg`",
            Self::Signature => "no key of the provider has signed it",
        };
        text.into()
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

impl std::error::Error for Refused {}
