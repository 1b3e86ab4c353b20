//! Parses a JSON Web Key (RFC 7517 §4, RFC 7518 §6, RFC 8037 §2).
//!
//! `jsonwebtoken` reads the key material. This layer decides which keys may be used, repairs what
//! issuers commonly get wrong, and names the member at fault.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{DecodingKey, DecodingKeyKind};
use serde_json::{Map, Value, json};

use super::key::Key;
use super::material::{KeyError, KeyMaterial};
use super::set::KeyOrigin;
use crate::{Algorithm, Issuer};

/// Bounds the key ID, which tokens carry in every request.
pub(super) const KID_BYTES_MAX: usize = 256;

/// The members of one key. `null`, empty strings and empty lists count as absent, since some
/// issuers write unused members that way.
pub(super) struct Jwk<'a>(&'a Map<String, Value>);

impl<'a> Jwk<'a> {
    /// A member of a set.
    pub(super) fn new(value: &'a Value) -> Result<Self, KeyError> {
        value.as_object().map(Self).ok_or(KeyError::Malformed("keys"))
    }

    /// The key's name, if it has one.
    pub(super) fn kid(&self) -> Result<Option<&'a str>, KeyError> {
        let kid = self.text("kid")?;
        if kid.is_some_and(|kid| kid.len() > KID_BYTES_MAX) {
            return Err(KeyError::Malformed("kid"));
        }
        Ok(kid)
    }

    /// The key itself, if signatures can be checked with it.
    pub(super) fn key(&self, origin: KeyOrigin) -> Result<Key, KeyError> {
        let kid = self.kid()?.map(Box::from);
        let family = self.text("kty")?.ok_or(KeyError::Malformed("kty"))?;
        if origin == KeyOrigin::Fetched {
            if family == "oct" {
                return Err(KeyError::Symmetric);
            }
            if self.member("d").is_some() {
                return Err(KeyError::Exposed);
            }
        }
        if !self.is_for_verify()? {
            return Err(KeyError::Purpose);
        }
        let algorithm = match self.text("alg")? {
            Some(name) => Some(Algorithm::from_name(name).ok_or(KeyError::Algorithm)?),
            None => None,
        };
        // Microsoft Entra ID uses this to restrict a key to an issuer.
        let issuer = self.text("issuer")?.map(Issuer::new);
        Ok(Key::new(kid, algorithm, &self.material(family)?)?.with_issuer(issuer))
    }

    pub(super) fn is_secret(&self) -> bool {
        self.member("kty").is_some_and(|family| family == "oct")
    }

    fn is_for_verify(&self) -> Result<bool, KeyError> {
        let is_for_signatures = self.text("use")?.is_none_or(|purpose| purpose == "sig");
        let may_verify = match self.member("key_ops") {
            None => true,
            Some(Value::Array(operations)) => operations.iter().any(|one| one == "verify"),
            Some(_) => return Err(KeyError::Malformed("key_ops")),
        };
        Ok(is_for_signatures && may_verify)
    }

    fn material(&self, family: &str) -> Result<KeyMaterial, KeyError> {
        match family {
            "RSA" => match self.read(&["n", "e"], None)?.kind() {
                DecodingKeyKind::RsaModulusExponent { n, e } => Ok(KeyMaterial::rsa(n, e)),
                DecodingKeyKind::SecretOrDer(_) => Err(KeyError::Type),
            },
            // Each coordinate is as long as the curve's field (RFC 7518 §6.2.1.2).
            "EC" => match self.text("crv")? {
                Some("P-256") => self.bytes(&["x", "y"], Some(32)).map(KeyMaterial::P256),
                Some("P-384") => self.bytes(&["x", "y"], Some(48)).map(KeyMaterial::P384),
                _ => Err(KeyError::Curve),
            },
            "OKP" if self.text("crv")? != Some("Ed25519") => Err(KeyError::Curve),
            "OKP" => {
                let point = self.bytes(&["x"], None)?.try_into();
                point.map(KeyMaterial::Ed25519).map_err(|_| KeyError::Malformed("x"))
            }
            // Without one, the secret has no bytes, which are too few.
            "oct" if self.member("k").is_none() => Ok(KeyMaterial::Secret(Vec::new())),
            "oct" => self.bytes(&["k"], None).map(KeyMaterial::Secret),
            _ => Err(KeyError::Type),
        }
    }

    /// A secret, or a point in its uncompressed form.
    fn bytes(&self, names: &[&'static str], len: Option<usize>) -> Result<Vec<u8>, KeyError> {
        self.read(names, len)?.try_get_as_bytes().map(Vec::from).map_err(|_| KeyError::Type)
    }

    /// Reads the key from its type, its curve and the named members. The library sees no others,
    /// because it refuses a key whose unused members have a form that it does not expect.
    fn read(&self, names: &[&'static str], len: Option<usize>) -> Result<DecodingKey, KeyError> {
        let mut members = json!({ "kty": self.member("kty"), "crv": self.member("crv") });
        for name in names {
            members[name] = self.base64url(name, len)?.into();
        }
        let jwk = serde_json::from_value(members).map_err(|_| KeyError::Type)?;
        DecodingKey::from_jwk(&jwk).map_err(|_| KeyError::Malformed(names[0]))
    }

    /// A member that encodes `len` bytes, without the padding that some issuers add against
    /// RFC 7515 §2.
    fn base64url(&self, name: &'static str, len: Option<usize>) -> Result<&'a str, KeyError> {
        let padded = self.text(name)?.ok_or(KeyError::Malformed(name))?;
        let text = padded.trim_end_matches('=');
        let is_valid = padded.len() <= text.len().next_multiple_of(4)
            && URL_SAFE_NO_PAD
                .decode(text)
                .is_ok_and(|bytes| len.is_none_or(|len| bytes.len() == len));
        is_valid.then_some(text).ok_or(KeyError::Malformed(name))
    }

    fn text(&self, name: &'static str) -> Result<Option<&'a str>, KeyError> {
        match self.member(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(KeyError::Malformed(name)),
        }
    }

    /// A non-empty member.
    fn member(&self, name: &str) -> Option<&'a Value> {
        self.0.get(name).filter(|value| match value {
            Value::Null => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(list) => !list.is_empty(),
            _ => true,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jwks::testing::p256;

    #[test]
    fn empty_members_are_absent() {
        let (_, key) = p256("a");
        for name in ["d", "kid", "alg", "use", "key_ops", "issuer", "k", "x5c", "oth"] {
            for empty in [json!(null), json!(""), json!([])] {
                let mut key = key.clone();
                key[name] = empty.clone();
                let parsed = Jwk::new(&key).unwrap().key(KeyOrigin::Fetched);
                let parsed = parsed.unwrap_or_else(|error| panic!("{name} {empty}: {error}"));
                assert_eq!(parsed.kid(), (name != "kid").then_some("a"), "{empty}");
            }
        }
        for name in ["kty", "x", "y"] {
            for empty in [json!(null), json!(""), json!([])] {
                let mut key = key.clone();
                key[name] = empty;
                let parsed = Jwk::new(&key).unwrap().key(KeyOrigin::Fetched);
                assert_eq!(parsed.unwrap_err(), KeyError::Malformed(name));
            }
        }
    }

    #[test]
    fn private_part_is_always_detected() {
        let (_, key) = p256("a");
        for part in [json!("AA"), json!(7), json!(["AA"]), json!({"a": 1})] {
            let mut key = key.clone();
            key["d"] = part;
            let parsed = Jwk::new(&key).unwrap().key(KeyOrigin::Fetched);
            assert_eq!(parsed.unwrap_err(), KeyError::Exposed);
        }
    }
}
