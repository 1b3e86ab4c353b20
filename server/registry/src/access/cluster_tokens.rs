//! Tokens and revocations that all members of a cluster share: records of group 0. A single node
//! with a data directory stores its own there too.
//!
//! A revoked token is invalid on every member that has applied the entry, whatever its file says. A
//! member with stale records cannot rule out a revocation and refuses the token.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tollgate_admin_api::role::{Permission, Role};
use tollgate_admin_api::tokens::is_valid_name;
use tollgate_auth::ApiKeyStore as _;
use tollgate_core::time_range::TimeRange;
use tollgate_proto::records::AdminToken;
use tollgate_raft::node::WriteError;

use super::token::Digest;
use super::token_set::{TOMBSTONE_SECONDS, TokenSet, is_tombstone_expired};
use super::token_store::TokenRecord;
use crate::{AdminTokenWrite, Registry};

/// The records and their staleness bound.
pub struct ClusterTokens {
    registry: Arc<Registry>,
    /// From the active configuration; `None` for unbounded.
    staleness_max: Box<dyn Fn() -> Option<Duration> + Send + Sync>,
    /// Whether no other node reads the records.
    pub(super) is_single: bool,
}

/// The record of one token.
pub(super) enum TokenState {
    Active(TokenRecord),
    /// The token was revoked, or is of a kind that only later versions know.
    Revoked,
}

impl ClusterTokens {
    /// Shares tokens through `registry`; `staleness_max` reads the active configuration.
    pub fn new(
        registry: Arc<Registry>,
        staleness_max: impl Fn() -> Option<Duration> + Send + Sync + 'static,
    ) -> Self {
        Self { registry, staleness_max: Box::new(staleness_max), is_single: false }
    }

    /// Stores a single node's tokens in `registry`, which is never stale.
    pub fn single(registry: Arc<Registry>) -> Self {
        Self { is_single: true, ..Self::new(registry, || None) }
    }

    /// Looks up a token's record by ID.
    pub(super) fn find(&self, id: &str) -> Option<TokenState> {
        let token = self.registry.admin_token(id)?;
        Some(decode(id, &token).map_or(TokenState::Revoked, TokenState::Active))
    }

    /// Whether the records are too old to rely on: a revocation may be missing.
    pub(super) fn is_stale(&self) -> bool {
        self.registry.is_older_than((self.staleness_max)(), self.registry.now())
    }

    /// Whether this node has ever been fully caught up. Until then, a missing record proves
    /// nothing.
    pub(super) fn is_complete(&self) -> bool {
        self.registry.age(self.registry.now()).is_some()
    }

    /// Whether this node is no member any more: it receives no changes, and its own reach nobody.
    pub(super) fn is_removed(&self) -> bool {
        self.registry.is_removed()
    }

    /// Whether the records survive a restart of all nodes.
    pub(super) fn is_durable(&self) -> bool {
        self.registry.is_durable()
    }

    pub(super) fn time_range(&self) -> Option<TimeRange> {
        self.registry.store.get()?.time_range()
    }

    /// All tokens and revocations.
    pub(super) fn load(&self) -> TokenSet {
        let mut set = TokenSet::default();
        for (id, token) in self.registry.admin_tokens() {
            let id = Arc::<str>::from(id);
            if token.revoked {
                set.revoked.insert(id, token.expires);
            } else if let Some(record) = decode(&id, &token) {
                set.tokens.insert(id, record);
            }
        }
        set
    }

    /// Publishes missing records and deletes obsolete ones.
    pub(super) async fn publish(&self, set: &TokenSet, now: u64) -> Result<(), WriteError> {
        let published: BTreeMap<_, _> = self.registry.admin_tokens().into_iter().collect();
        let is_new = |id: &str| published.get(id).is_none_or(|token| !token.revoked);
        let revoked = set.revoked.iter().filter(|(id, _)| is_new(id));
        let revoked: Vec<_> = revoked
            .map(|(id, expiry)| {
                let revoked =
                    AdminToken { revoked: true, expires: *expiry, ..AdminToken::default() };
                (id.to_string(), AdminTokenWrite::Revoke(revoked))
            })
            .collect();
        // Written separately, because the other changes may be outdated.
        self.registry.write_admin_tokens(&revoked).await?;
        let is_absent = |record: &&TokenRecord| !published.contains_key(&*record.id);
        let created =
            set.tokens.values().filter(is_absent).filter(|record| !record.is_expired(now));
        let created =
            created.map(|record| (record.id.to_string(), AdminTokenWrite::Create(encode(record))));
        // Later than any member drops it locally, so that none republishes it.
        let cutoff = now.saturating_sub(TOMBSTONE_SECONDS);
        let obsolete = published
            .iter()
            .filter(|(_, token)| token.revoked && is_tombstone_expired(token.expires, cutoff));
        let obsolete =
            obsolete.map(|(id, token)| (id.clone(), AdminTokenWrite::Delete(token.clone())));
        let changes: Vec<_> = created.chain(obsolete).collect();
        self.registry.write_admin_tokens(&changes).await
    }
}

fn encode(record: &TokenRecord) -> AdminToken {
    AdminToken {
        name: record.name.to_string(),
        role: record.role.map(Role::name).unwrap_or_default().to_owned(),
        permissions: record.permissions.iter().map(|one| one.name().to_owned()).collect(),
        digest: record.digest.bytes().to_vec(),
        created: record.created,
        expires: record.expires,
        revoked: false,
    }
}

/// Decodes a record; `None` if it is revoked or unreadable, which makes the token invalid.
fn decode(id: &str, token: &AdminToken) -> Option<TokenRecord> {
    let mut roles = [Role::Billing, Role::Viewer, Role::Operator, Role::Admin].into_iter();
    let role = match &*token.role {
        "" => None,
        name => Some(roles.find(|role| role.name() == name)?),
    };
    let permission = |name: &String| Permission::ALL.into_iter().find(|one| one.name() == *name);
    if token.revoked || !is_valid_name(&token.name) {
        return None;
    }
    Some(TokenRecord {
        id: id.into(),
        name: token.name.as_str().into(),
        role,
        // Permissions unknown to this version grant nothing.
        permissions: token.permissions.iter().filter_map(permission).collect(),
        digest: Digest::from_bytes(&token.digest)?,
        created: token.created,
        expires: token.expires,
    })
}

#[cfg(test)]
#[path = "cluster_tokens_tests.rs"]
mod tests;
