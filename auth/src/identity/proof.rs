//! What an identity rests on, so that its access can be checked again without the credential.
//!
//! A second authentication would not do: it fails once a token has expired, its signing key is
//! retired or its provider is renamed, and none of these withdraws anything.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_core::time::Wall;

use super::{CertificateProof, Identity};

/// Credentials that are read of one encoded proof; more than any requirement combines.
const PARTS_MAX: usize = 64;

/// The credentials behind an identity.
#[derive(Clone, Debug, Default)]
pub enum Proof {
    /// Nothing that a record revokes.
    #[default]
    None,
    /// A client certificate, which no record revokes either.
    Certificate(CertificateProof),
    /// The API key [`Identity::key`], with the secret of this [tag](crate::SecretHash::tag).
    Key(u64),
    /// A JWT, an opaque token, or the answer of a service.
    Token(Arc<TokenProof>),
    /// The opaque token of one request at an edge, whose issuer is asked again while that lasts.
    Opaque(Arc<TokenProof>, Arc<OpaqueToken>),
    /// The identities of a combined requirement, none of which is combined itself.
    All(Box<[Arc<Identity>]>),
}

/// The claims that revocations match, and a token's end. Times are nanoseconds since the epoch.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct TokenProof {
    /// The names by which revocations and blocks can refer to its issuer.
    pub(crate) issuers: Box<[Box<str>]>,
    pub(crate) id: Option<Box<str>>,
    pub(crate) subject: Option<Box<str>>,
    pub(crate) issued_at: Option<u64>,
    /// With the provider's leeway.
    pub(crate) expires_at: Option<u64>,
}

/// An opaque token, which debug output omits.
#[derive(Clone, Deserialize, Serialize)]
pub struct OpaqueToken {
    pub(crate) text: Box<str>,
    /// The ID of the endpoint that has called it active.
    pub(crate) endpoint: u64,
}

tollgate_core::partial_debug!(OpaqueToken, "OpaqueToken");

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
    #[serde(skip_serializing_if = "Option::is_none")]
    provider: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    opaque: Option<Cow<'a, OpaqueToken>>,
}

/// A token proves the same with and without its text.
impl PartialEq for Proof {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::None, Self::None) => true,
            (Self::Certificate(own), Self::Certificate(other)) => own == other,
            (Self::Key(own), Self::Key(other)) => own == other,
            (
                Self::Token(own) | Self::Opaque(own, _),
                Self::Token(other) | Self::Opaque(other, _),
            ) => own == other,
            (Self::All(own), Self::All(other)) => own == other,
            _ => false,
        }
    }
}

impl Proof {
    /// A service has no issuer, so no revocation matches its answers.
    pub(crate) fn of_service() -> Self {
        Self::Token(Arc::default())
    }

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

    /// The names of its token's issuer. An identity that `explain` assumes has only claims.
    pub fn issuers(&self) -> impl Iterator<Item = &str> {
        let claims = self.claims.as_ref().filter(|_| self.token().is_none());
        let proved = self.token().into_iter().flat_map(|token| &token.issuers);
        proved.map(Box::as_ref).chain(claims.and_then(|it| it.get("iss")?.as_str()))
    }

    /// Whether an `http` provider alone has proved it.
    pub(crate) fn is_from_service(&self) -> bool {
        self.token().is_some_and(|token| token.issuers.is_empty())
    }

    /// A copy whose proof has the text of its opaque token. No cache may keep it.
    pub(crate) fn with_opaque_token(&self, opaque: OpaqueToken) -> Self {
        let mut identity = self.clone();
        if let Proof::Token(token) = &self.proof {
            identity.proof = Proof::Opaque(Arc::clone(token), Arc::new(opaque));
        }
        identity
    }

    /// Whether one of its tokens has expired.
    pub fn has_expired_token(&self, now: Wall) -> bool {
        self.parts().filter_map(|part| part.token()?.expires_at).any(|end| end <= now.as_nanos())
    }

    /// The user, client and proof of each credential, as text. It may contain an opaque token.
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
        if let Proof::Token(token) | Proof::Opaque(token, _) = &self.proof {
            Some(token)
        } else {
            None
        }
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
            provider: (identity.token().is_some() && !identity.provider.is_empty())
                .then(|| Cow::from(&*identity.provider)),
            opaque: match &identity.proof {
                Proof::Opaque(_, opaque) => Some(Cow::Borrowed(opaque)),
                _ => None,
            },
        }
    }

    fn into_identity(self) -> Identity {
        let token = self.token.map(|token| Arc::new(token.into_owned()));
        let proof = match (&self.key, token, self.opaque) {
            (Some((_, tag)), ..) => Proof::Key(*tag),
            (None, Some(token), Some(opaque)) => {
                Proof::Opaque(token, Arc::new(opaque.into_owned()))
            }
            (None, Some(token), None) => Proof::Token(token),
            (None, None, _) => Proof::None,
        };
        Identity {
            provider: self.provider.unwrap_or_default().into(),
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

    #[test]
    fn debug_output_omits_an_opaque_token() {
        let text = concat!(
            r#"[{"token":{"issuers":[],"id":null,"subject":null,"issued_at":null,"#,
            r#""expires_at":null},"provider":"idp","opaque":{"text":"secret","endpoint":1}}]"#
        );
        let identity = Identity::decode_proof(text).unwrap();
        assert_eq!(identity.encode_proof(), text);
        assert!(!format!("{identity:?}").contains("secret"));
    }
}
