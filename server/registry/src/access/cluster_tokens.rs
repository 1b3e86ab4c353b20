//! Tokens and revocations that all members of a cluster share: records of group 0.
//!
//! A revoked token counts on no member that has applied the entry, whatever stands in its file. A
//! member whose records are too old cannot say whether a token was revoked, and refuses it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tollgate_api::role::{Permission, Role};
use tollgate_api::tokens::is_name;
use tollgate_auth::KnownKeys as _;
use tollgate_proto::records::AdminToken;
use tollgate_raft::node::NotWritten;

use super::token::Digest;
use super::token_set::{KEPT_SECONDS, TokenSet, is_forgotten};
use super::tokens::Record;
use crate::{AdminTokenWrite, Registry};

/// The records, and how old they may be.
pub struct ClusterTokens {
    registry: Arc<Registry>,
    /// As the active configuration says; none: however old.
    staleness_max: Box<dyn Fn() -> Option<Duration> + Send + Sync>,
}

/// The record of one token.
pub(super) enum Found {
    /// It counts.
    Token(Record),
    /// It was revoked, or is of a kind that only later versions know.
    Revoked,
}

impl ClusterTokens {
    /// Shares tokens through `registry`; `staleness_max` reads the active configuration.
    pub fn new(
        registry: Arc<Registry>,
        staleness_max: impl Fn() -> Option<Duration> + Send + Sync + 'static,
    ) -> Self {
        Self { registry, staleness_max: Box::new(staleness_max) }
    }

    /// What the records say of the token of this ID, if there is one of it.
    pub(super) fn find(&self, id: &str) -> Option<Found> {
        let token = self.registry.admin_token(id)?;
        Some(read(id, &token).map_or(Found::Revoked, Found::Token))
    }

    /// Whether the records are too old to rely on: a revocation may be missing.
    pub(super) fn is_stale(&self) -> bool {
        self.registry.is_older_than((self.staleness_max)(), self.registry.now())
    }

    /// Whether this node ever surely had all records. Until then, absence of one says nothing.
    pub(super) fn is_complete(&self) -> bool {
        self.registry.age(self.registry.now()).is_some()
    }

    /// Whether this node is no member any more: it receives no changes, and its own reach nobody.
    pub(super) fn is_removed(&self) -> bool {
        self.registry.is_removed()
    }

    /// Whether they outlast all nodes.
    pub(super) fn is_lasting(&self) -> bool {
        self.registry.is_lasting()
    }

    /// All tokens and revocations.
    pub(super) fn load(&self) -> TokenSet {
        let mut set = TokenSet::default();
        for (id, token) in self.registry.admin_tokens() {
            let id = Arc::<str>::from(id);
            if token.revoked {
                set.revoked.insert(id, token.expires);
            } else if let Some(record) = read(&id, &token) {
                set.tokens.insert(id, record);
            }
        }
        set
    }

    /// Writes down what is in no record yet, and removes what nobody needs any more.
    pub(super) async fn publish(&self, set: &TokenSet, now: u64) -> Result<(), NotWritten> {
        let published: BTreeMap<_, _> = self.registry.admin_tokens().into_iter().collect();
        let is_new = |id: &str| published.get(id).is_none_or(|token| !token.revoked);
        let revoked = set.revoked.iter().filter(|(id, _)| is_new(id));
        let revoked: Vec<_> = revoked
            .map(|(id, end)| {
                let revoked = AdminToken { revoked: true, expires: *end, ..AdminToken::default() };
                (id.to_string(), AdminTokenWrite::Revoked(revoked))
            })
            .collect();
        // By themselves: what is said of others may have been overtaken.
        self.registry.write_admin_tokens(&revoked).await?;
        let is_absent = |record: &&Record| !published.contains_key(&*record.id);
        let made = set.tokens.values().filter(is_absent).filter(|record| !record.has_ended(now));
        let made = made.map(|record| (record.id.to_string(), AdminTokenWrite::Made(write(record))));
        // Later than any member forgets it by itself, so that none publishes it again.
        let late = now.saturating_sub(KEPT_SECONDS);
        let over = published
            .iter()
            .filter(|(_, token)| token.revoked && is_forgotten(token.expires, late));
        let over = over.map(|(id, token)| (id.clone(), AdminTokenWrite::Forgotten(token.clone())));
        let changes: Vec<_> = made.chain(over).collect();
        self.registry.write_admin_tokens(&changes).await
    }
}

fn write(record: &Record) -> AdminToken {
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

/// The token of a record; nothing if it was revoked, or cannot be read: then it counts for nobody.
fn read(id: &str, token: &AdminToken) -> Option<Record> {
    let mut roles = [Role::Viewer, Role::Operator, Role::Admin].into_iter();
    let role = match &*token.role {
        "" => None,
        name => Some(roles.find(|role| role.name() == name)?),
    };
    let permission = |name: &String| Permission::ALL.into_iter().find(|one| one.name() == *name);
    if token.revoked || !is_name(&token.name) {
        return None;
    }
    Some(Record {
        id: id.into(),
        name: token.name.as_str().into(),
        role,
        // One that this version does not know allows nothing here.
        permissions: token.permissions.iter().filter_map(permission).collect(),
        digest: Digest::of_bytes(&token.digest)?,
        created: token.created,
        expires: token.expires,
    })
}

#[cfg(test)]
#[path = "cluster_tokens_tests.rs"]
mod tests;
