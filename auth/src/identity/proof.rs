//! What an identity rests on, so that its access can be checked again without the credential.
//!
//! A second authentication would not do: it fails once a token has expired, its signing key is
//! retired or its provider is renamed, and none of these withdraws anything.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_core::time::Wall;

use super::Identity;

/// Credentials that are read of one encoded proof; more than any requirement combines.
const PARTS_MAX: usize = 64;

/// The credentials behind an identity. It holds no secret.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Proof {
    /// Nothing that a record revokes, such as a certificate.
    #[default]
    None,
    /// The API key [`Identity::key`], with the secret of this [tag](crate::SecretHash::tag).
    Key(u64),
    /// A JWT or an opaque token.
    Token(Arc<TokenProof>),
    /// The identities of a combined requirement, none of which is combined itself.
    All(Box<[Arc<Identity>]>),
}

/// The claims that revocations match, and a token's end. Times are nanoseconds since the epoch.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct TokenProof {
    /// The names by which revocations and blocks can refer to its issuer.
    pub(crate) issuers: Box<[Box<str>]>,
    pub(crate) id: Option<Box<str>>,
    pub(crate) subject: Option<Box<str>>,
    pub(crate) issued_at: Option<u64>,
    /// With the provider's leeway.
    pub(crate) expires_at: Option<u64>,
}

/// One credential as a standalone edge keeps it. Nodes of other versions read it, so no field may
/// be renamed.
#[derive(Deserialize, Serialize)]
struct EncodedCredential<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<(Cow<'a, str>, u64)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<Cow<'a, TokenProof>>,
}

impl Proof {
    pub(super) fn of_all(identities: &[&Arc<Identity>]) -> Self {
        let mut all = Vec::with_capacity(identities.len());
        for identity in identities {
            match &identity.proof {
                Self::All(parts) => all.extend_from_slice(parts),
                _ => all.push(Arc::clone(identity)),
            }
        }
        Self::All(all.into())
    }
}

impl Identity {
    /// The identity that each credential has proved: those that were merged, or else this one.
    pub fn parts(&self) -> impl Iterator<Item = &Self> {
        let merged = if let Proof::All(parts) = &self.proof { &**parts } else { &[] };
        merged.iter().map(Arc::as_ref).chain(merged.is_empty().then_some(self))
    }

    /// Whether its token is from this issuer.
    pub fn has_issuer(&self, issuer: &str) -> bool {
        match self.token() {
            Some(token) => token.issuers.iter().any(|own| **own == *issuer),
            None => self.claims.as_ref().and_then(|it| it.get("iss")?.as_str()) == Some(issuer),
        }
    }

    /// Whether one of its tokens has expired.
    pub fn has_expired_token(&self, now: Wall) -> bool {
        self.parts().filter_map(|part| part.token()?.expires_at).any(|end| end <= now.as_nanos())
    }

    /// The user, client and proof of each credential, as text.
    pub fn encode_proof(&self) -> String {
        let parts: Vec<_> = self.parts().map(EncodedCredential::new).collect();
        serde_json::to_string(&parts).unwrap_or_default()
    }

    /// Reads the text of [`Self::encode_proof`]. The result authenticates nobody.
    pub fn decode_proof(text: &str) -> Option<Self> {
        let parts: Vec<EncodedCredential<'_>> = serde_json::from_str(text).ok()?;
        let parts = parts.into_iter().take(PARTS_MAX).map(|part| Arc::new(part.into_identity()));
        Some(Self { proof: Proof::All(parts.collect()), ..Self::default() })
    }

    pub(crate) fn token(&self) -> Option<&TokenProof> {
        if let Proof::Token(token) = &self.proof { Some(token) } else { None }
    }
}

impl<'a> EncodedCredential<'a> {
    fn new(identity: &'a Identity) -> Self {
        let tag = if let Proof::Key(tag) = identity.proof { Some(tag) } else { None };
        Self {
            user: identity.user.as_deref().map(Cow::Borrowed),
            client: identity.client.as_deref().map(Cow::Borrowed),
            key: identity.key.as_deref().map(Cow::Borrowed).zip(tag),
            token: identity.token().map(Cow::Borrowed),
        }
    }

    fn into_identity(self) -> Identity {
        let proof = match (&self.key, self.token) {
            (Some((_, tag)), _) => Proof::Key(*tag),
            (None, Some(token)) => Proof::Token(Arc::new(token.into_owned())),
            (None, None) => Proof::None,
        };
        Identity {
            user: self.user.map(Into::into),
            client: self.client.map(Into::into),
            key: self.key.map(|(id, _)| id.into()),
            proof,
            ..Identity::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_proof_keeps_its_format() {
        let text = concat!(
            r#"[{"client":"acme","key":["id",7]},{"user":"ann","token":"#,
            r#"{"issuers":["idp"],"id":null,"subject":"1","issued_at":2,"expires_at":3}}]"#
        );
        let identity = Arc::new(Identity::decode_proof(text).unwrap());
        assert_eq!(Identity::merge(&[&identity]).encode_proof(), text);
        assert!(!identity.has_expired_token(Wall::from_nanos(2)));
        assert!(identity.has_expired_token(Wall::from_nanos(3)));
    }
}
