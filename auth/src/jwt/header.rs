//! Parses the supported parts of the JOSE header.
//!
//! The header is untrusted until the signature is verified, yet selects how to verify it. So it may
//! only choose among what the provider allows: keys and URLs in it (`jwk`, `jku`, `x5u`, `x5c`) are
//! not even read (RFC 8725 §3.1, §3.10).

use serde_json::Value;

use super::{JwtError, Settings, strict_json};
use crate::Algorithm;

/// Bytes of a key's name.
const KID_BYTES_MAX: usize = 256;

/// Members that change what a token means; none of them is understood here, whatever it says:
/// critical extensions (RFC 7515 §4.1.11), payloads that are not encoded (RFC 7797) or compressed
/// (RFC 7516).
const EXTENSIONS: [&str; 3] = ["crit", "b64", "zip"];

/// How to check a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) algorithm: Algorithm,
    /// The key ID: only compared, never used as a path or URL.
    pub(super) kid: Option<Box<str>>,
}

impl Header {
    /// Parses a header and checks it against the provider's settings.
    pub(super) fn parse(text: &[u8], settings: &Settings) -> Result<Self, JwtError> {
        let (members, _) = strict_json::parse_object(text)?;
        if EXTENSIONS.iter().any(|name| members.contains_key(*name)) {
            return Err(JwtError::Extension);
        }
        let text = |name: &str| match members.get(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.as_str())),
            Some(_) => Err(JwtError::Member(name.into())),
        };
        let algorithm = text("alg")?.and_then(Algorithm::from_name).ok_or(JwtError::Algorithm)?;
        if !settings.algorithms.contains(&algorithm) {
            return Err(JwtError::Algorithm);
        }
        // A nested token leaves open whose claims apply (RFC 7519 §5.2).
        if text("cty")?.is_some_and(|content| is_type(content, "JWT")) {
            return Err(JwtError::Extension);
        }
        match text("typ")? {
            Some(found) if !settings.types.iter().any(|expected| is_type(found, expected)) => {
                return Err(JwtError::Type);
            }
            None if settings.is_type_required => return Err(JwtError::Untyped),
            _ => {}
        }
        match text("kid")? {
            Some(kid) if kid.len() > KID_BYTES_MAX => Err(JwtError::UnknownKey),
            kid => Ok(Self { algorithm, kid: kid.map(Into::into) }),
        }
    }
}

/// Compares media types case-insensitively.
fn is_type(found: &str, expected: &str) -> bool {
    short_type(found).eq_ignore_ascii_case(short_type(expected))
}

/// A media type as it mostly stands in tokens: `application/` may be left out (RFC 7515 §4.1.9).
fn short_type(name: &str) -> &str {
    const PREFIX: &str = "application/";
    match name.split_at_checked(PREFIX.len()) {
        Some((prefix, rest)) if prefix.eq_ignore_ascii_case(PREFIX) => rest,
        _ => name,
    }
}
