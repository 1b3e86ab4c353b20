//! The verified sender of a request.

use tollgate_proto::v1;

/// The verified sender of a request. With the feature `axum`, it is an extractor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Identity {
    /// The provider that verified the credential.
    pub provider: String,
    /// The user, such as a token's subject.
    pub user: Option<String>,
    /// The user's email address.
    pub email: Option<String>,
    /// The client that owns the credential.
    pub client: Option<String>,
    /// The ID of the API key, which is no secret.
    pub key_id: Option<String>,
    /// The tier whose quotas apply.
    pub tier: Option<String>,
    /// The credential's roles.
    pub roles: Vec<String>,
    /// The credential's scopes.
    pub scopes: Vec<String>,
    /// Whether the request has no credential, on a route that allows that.
    pub is_anonymous: bool,
    /// The token's claims as JSON, with [`include_claims`](super::Request::include_claims).
    pub claims_json: Option<String>,
}

impl Identity {
    /// Creates a client's identity for a test; see [`Fake::key`](crate::testing::Fake::key).
    pub fn of_client(name: impl Into<String>) -> Self {
        Self { client: Some(name.into()), ..Self::default() }
    }

    pub(super) fn from_wire(identity: v1::Identity) -> Self {
        let present = |text: String| (!text.is_empty()).then_some(text);
        Self {
            provider: identity.provider,
            user: present(identity.user),
            email: present(identity.email),
            client: present(identity.client),
            key_id: present(identity.key_id),
            tier: present(identity.tier),
            roles: identity.roles,
            scopes: identity.scopes,
            is_anonymous: identity.anonymous,
            claims_json: present(identity.claims_json),
        }
    }
}
