//! The authenticated identity.

use std::sync::Arc;
use std::time::Duration;

/// A token's claims, as JSON.
pub type Claims = serde_json::Map<String, serde_json::Value>;

/// The sender of a request, as authenticated by a provider.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Identity {
    /// The provider's name in the configuration.
    pub provider: Arc<str>,
    /// A person, or whatever acts for itself.
    pub user: Option<Box<str>>,
    /// The user's email address.
    pub email: Option<Box<str>>,
    /// The application or the customer that limits are counted for.
    pub client: Option<Box<str>>,
    /// The tier that selects the client's quotas.
    pub tier: Option<Box<str>>,
    /// In the provider's order.
    pub roles: Vec<Box<str>>,
    /// The credential's scopes.
    pub scopes: Vec<Box<str>>,
    /// Quotas that override those of named limits and of the tier.
    pub overrides: Vec<QuotaOverride>,
    /// No credential was presented, and the route allows that.
    pub is_anonymous: bool,
    /// All JWT claims; `None` for other credentials.
    pub claims: Option<Arc<Claims>>,
}

impl Identity {
    /// The identity of an allowed request without credentials.
    pub fn anonymous(tier: Option<Box<str>>) -> Self {
        Self { provider: "anonymous".into(), tier, is_anonymous: true, ..Self::default() }
    }
}

/// A quota that overrides that of a named limit and of the tier.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaOverride {
    /// The limit's name.
    pub limit: Box<str>,
    /// Hits in each window.
    pub hits: u32,
    /// The window. The override is ignored if the limit's window has changed.
    pub per: Duration,
}
