//! Who somebody is.

use std::sync::Arc;
use std::time::Duration;

/// What a token says, as JSON.
pub type Claims = serde_json::Map<String, serde_json::Value>;

/// Who a request comes from, as far as a provider vouches for it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Identity {
    /// The provider's name in the configuration.
    pub provider: Arc<str>,
    /// A person, or whatever acts for itself.
    pub user: Option<Box<str>>,
    /// Where that person is written to.
    pub email: Option<Box<str>>,
    /// The application or the customer that limits are counted for.
    pub client: Option<Box<str>>,
    /// What decides how much that client may.
    pub tier: Option<Box<str>>,
    /// In the provider's order.
    pub roles: Vec<Box<str>>,
    /// What the credential was given for.
    pub scopes: Vec<Box<str>>,
    /// What named limits allow this one, in place of their own numbers and of its tier's.
    pub numbers: Vec<Number>,
    /// Nobody showed anything, and that is allowed here.
    pub is_anonymous: bool,
    /// All that a token says; none for others.
    pub claims: Option<Arc<Claims>>,
}

impl Identity {
    /// Whoever shows nothing where that is allowed.
    pub fn anonymous(tier: Option<Box<str>>) -> Self {
        Self { provider: "anonymous".into(), tier, is_anonymous: true, ..Self::default() }
    }
}

/// What one named limit allows somebody, in place of its own number and of the tier's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Number {
    /// The limit's name.
    pub limit: Box<str>,
    /// Hits in each window.
    pub hits: u32,
    /// The window. Where the limit has got another one since, the number does not count.
    pub per: Duration,
}
