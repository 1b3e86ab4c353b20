//! What an identity rests on, so that its access can be checked again without the credential.
//!
//! A second authentication would not do: it would keep every secret in memory, and fail for a
//! download that merely outlasts its token.

use std::borrow::Cow;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tollgate_core::time::Wall;

use super::{CertificateProof, Identity};
use crate::Claims;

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
    /// The start of the thumbprint of a JWT's signing key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) signer: Option<u64>,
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
    #[serde(skip_serializing_if = "Option::is_none")]
    certificate: Option<Cow<'a, CertificateProof>>,
    /// An API key has none, because its record has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    attributes: Option<Attributes<'a>>,
}

/// The attributes of a credential that scope checks and policies read.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct Attributes<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    email: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tier: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    roles: Cow<'a, [Box<str>]>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    scopes: Cow<'a, [Box<str>]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    claims: Option<Cow<'a, Claims>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_anonymous: bool,
}

/// A proof that a standalone edge or an agent has sent back.
#[derive(Debug)]
pub struct DecodedProof {
    /// The identity to recheck, which must not be used to authenticate a request.
    pub identity: Identity,
    /// Whether the identity has all that a route's rules read. A node of 0.1.4 encodes less.
    pub is_complete: bool,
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

    /// The first name that a credential itself has: a token's `sub`, or a certificate's.
    pub(crate) fn subject(&self) -> Option<&str> {
        self.parts().find_map(|part| match &part.proof {
            Proof::Certificate(certificate) => Some(certificate.name_and_report().0),
            _ => part.token()?.subject.as_deref(),
        })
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

    /// Each credential's proof and attributes, as text. It may contain an opaque token.
    pub fn encode_proof(&self) -> String {
        let parts: Vec<_> = self.parts().map(EncodedCredential::new).collect();
        serde_json::to_string(&parts).unwrap_or_default()
    }

    /// Reads the text of [`Self::encode_proof`].
    pub fn decode_proof(text: &str) -> Option<DecodedProof> {
        let parts: Vec<EncodedCredential<'_>> = serde_json::from_str(text).ok()?;
        let is_complete = parts.iter().all(|part| part.key.is_some() || part.attributes.is_some());
        let parts = parts.into_iter().take(PARTS_MAX).map(|part| Arc::new(part.into_identity()));
        let identity = Self { proof: Proof::All(parts.collect()), ..Self::default() };
        Some(DecodedProof { identity, is_complete })
    }

    /// Whether a credential or a service has proved it, so that there is something to check again.
    #[inline]
    pub const fn has_proof(&self) -> bool {
        !matches!(self.proof, Proof::None)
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
            provider: Some(Cow::from(&*identity.provider)).filter(|name| !name.is_empty()),
            opaque: match &identity.proof {
                Proof::Opaque(_, opaque) => Some(Cow::Borrowed(opaque)),
                _ => None,
            },
            certificate: match &identity.proof {
                Proof::Certificate(certificate) => Some(Cow::Borrowed(certificate)),
                _ => None,
            },
            attributes: tag.is_none().then(|| Attributes::new(identity)),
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
            (None, None, _) => match self.certificate {
                Some(certificate) => Proof::Certificate(certificate.into_owned()),
                None => Proof::None,
            },
        };
        let attributes = self.attributes.unwrap_or_default();
        Identity {
            provider: self.provider.unwrap_or_default().into(),
            user: self.user.map(Into::into),
            client: self.client.map(Into::into),
            key: self.key.map(|(id, _)| id.into()),
            email: attributes.email.map(Into::into),
            tier: attributes.tier.map(Into::into),
            roles: attributes.roles.into_owned(),
            scopes: attributes.scopes.into_owned(),
            claims: attributes.claims.map(|claims| Arc::new(claims.into_owned())),
            is_anonymous: attributes.is_anonymous,
            proof,
            ..Identity::default()
        }
    }
}

impl<'a> Attributes<'a> {
    fn new(identity: &'a Identity) -> Self {
        let claims = identity.claims.as_deref().map(Cow::Borrowed);
        // The fields of a JWT are read from its claims again.
        if identity.token().is_some_and(|token| token.signer.is_some()) {
            return Self { claims, ..Self::default() };
        }
        Self {
            email: identity.email.as_deref().map(Cow::Borrowed),
            tier: identity.tier.as_deref().map(Cow::Borrowed),
            roles: Cow::Borrowed(&identity.roles),
            scopes: Cow::Borrowed(&identity.scopes),
            claims,
            is_anonymous: identity.is_anonymous,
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
            r#"{"issuers":["idp"],"id":null,"subject":"1","issued_at":2,"expires_at":3},"#,
            r#""attributes":{"roles":["admin"]}}]"#
        );
        let earlier = text.replace(r#","attributes":{"roles":["admin"]}"#, "");
        assert!(!Identity::decode_proof(&earlier).unwrap().is_complete);
        assert!(Identity::decode_proof(text).unwrap().is_complete);
        let identity = Arc::new(Identity::decode_proof(text).unwrap().identity);
        assert_eq!(Identity::merge(&[&identity]).encode_proof(), text);
        assert!(!identity.has_expired_token(Wall::from_nanos(2)));
        assert!(identity.has_expired_token(Wall::from_nanos(3)));
    }

    #[test]
    fn debug_output_omits_an_opaque_token() {
        let text = concat!(
            r#"[{"token":{"issuers":[],"id":null,"subject":null,"issued_at":null,"#,
            r#""expires_at":null},"provider":"idp","opaque":{"text":"secret","endpoint":1},"#,
            r#""attributes":{}}]"#
        );
        let identity = Identity::decode_proof(text).unwrap().identity;
        assert_eq!(identity.encode_proof(), text);
        assert!(!format!("{identity:?}").contains("secret"));
    }
}
