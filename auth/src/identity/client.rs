//! A customer's record, which overrides what its keys and tokens say.

use std::sync::Arc;

use tollgate_core::time::Wall;

use super::{Identity, IdentityField, Labels, QuotaOverride};

/// A client that has a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Client {
    /// The `client` of its keys and tokens.
    pub name: Box<str>,
    /// Replaces the tier of its keys and tokens.
    pub tier: Option<Box<str>>,
    /// The client's own quotas for limits by `client`.
    pub quotas: Vec<QuotaOverride>,
    /// The day on which its months start, from 1 to 31.
    pub billing_day: Option<u8>,
    /// Notes for operators, expressions and the usage export.
    pub labels: Labels,
    /// The providers whose credentials may name it.
    pub providers: Vec<Box<str>>,
    /// Whether all its requests are denied.
    pub is_suspended: bool,
    /// Whether it was deleted. The record then only keeps the client suspended, because its tokens
    /// would pass without one.
    pub is_deleted: bool,
    /// When the record was created.
    pub created: Wall,
    /// When the record last changed.
    pub changed: Wall,
}

/// Finds the records of clients.
pub trait ClientStore: Send + Sync {
    /// The record of this name.
    fn client(&self, name: &str) -> Option<Arc<Client>>;
}

impl Client {
    /// Whether this provider's credentials may name the client.
    pub fn accepts(&self, provider: &str) -> bool {
        self.providers.iter().any(|listed| **listed == *provider)
    }

    /// `identity` with the tier and the quotas of this record. It gets the labels only if they are
    /// read, because a change copies the identity.
    pub fn apply_to(
        self: Arc<Self>,
        mut identity: Arc<Identity>,
        reads_labels: bool,
    ) -> Arc<Identity> {
        if self.tier.is_some() && self.tier != identity.tier {
            let identity = Arc::make_mut(&mut identity);
            identity.tier.clone_from(&self.tier);
            identity.unusable.retain(|claim| claim.field != IdentityField::Tier);
        }
        if !self.quotas.is_empty() || reads_labels && !self.labels.is_empty() {
            Arc::make_mut(&mut identity).record = Some(self);
        }
        identity
    }
}
