//! Live tokens and tombstones of revoked ones: a two-phase set (a CRDT).
//!
//! Cluster members, processes that share a file, and restored backups hold copies. Merging takes
//! the union and a tombstone wins, so order does not matter and no copy resurrects a revoked token.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::token_store::TokenRecord;

/// The bound on merged tokens, and on tokens plus tombstones when creating one.
pub(super) const TOKEN_SET_MAX: usize = 10_000;

/// How long a tombstone outlives its token's expiry: 30 days, since clocks differ. A token that
/// reappears later is refused as expired.
pub(super) const TOMBSTONE_SECONDS: u64 = 30 * 24 * 60 * 60;

/// Tokens and revocations by the tokens' IDs. Times are whole seconds since the UNIX epoch.
#[derive(Clone, Debug, Default)]
pub(super) struct TokenSet {
    pub(super) tokens: BTreeMap<Arc<str>, TokenRecord>,
    /// The original expiry of each; `None` for never.
    pub(super) revoked: BTreeMap<Arc<str>, Option<u64>>,
}

impl TokenSet {
    /// Merges `other` into this set.
    pub(super) fn merge(&mut self, other: &Self, now: u64) {
        for (id, expiry) in &other.revoked {
            self.add_tombstone(id, *expiry);
        }
        self.revoked.retain(|_, expiry| !is_tombstone_expired(*expiry, now));
        let Self { tokens, revoked } = self;
        tokens.retain(|id, _| !revoked.contains_key(id));
        for (id, record) in &other.tokens {
            if tokens.len() < TOKEN_SET_MAX && !revoked.contains_key(id) {
                tokens.entry(Arc::clone(id)).or_insert_with(|| record.clone());
            }
        }
    }

    /// Revokes a token.
    pub(super) fn revoke(&mut self, record: &TokenRecord) {
        self.tokens.remove(&record.id);
        self.add_tombstone(&record.id, record.expires);
    }

    fn add_tombstone(&mut self, id: &Arc<str>, expiry: Option<u64>) {
        let retained = self.revoked.entry(Arc::clone(id)).or_insert(expiry);
        *retained = retained.zip(expiry).map(|(one, other)| one.max(other));
    }

    /// Whether both have the same tokens: a token's record never changes.
    pub(super) fn has_same_tokens(&self, other: &Self) -> bool {
        self.tokens.keys().eq(other.tokens.keys())
    }

    /// Whether both have the same revocations.
    pub(super) fn has_same_revoked(&self, other: &Self) -> bool {
        self.revoked.keys().eq(other.revoked.keys())
    }
}

/// Whether the tombstone of a token with this expiry can be dropped.
pub(super) fn is_tombstone_expired(expiry: Option<u64>, now: u64) -> bool {
    expiry.is_some_and(|expiry| now >= expiry.saturating_add(TOMBSTONE_SECONDS))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tollgate_admin_api::role::PermissionSet;

    use super::*;
    use crate::access::token::Digest;

    fn record(id: u8) -> TokenRecord {
        TokenRecord {
            id: id.to_string().into(),
            name: "t".into(),
            role: None,
            permissions: PermissionSet::NONE,
            digest: Digest::NONE,
            created: 0,
            expires: Some(100),
        }
    }

    /// A copy with some tokens and some revocations.
    fn set(created: &[u8], revoked: &[u8]) -> TokenSet {
        let mut set = TokenSet::default();
        set.tokens.extend(created.iter().map(|id| (record(*id).id, record(*id))));
        revoked.iter().for_each(|id| set.revoke(&record(*id)));
        set
    }

    fn ids(set: &TokenSet) -> (Vec<&str>, Vec<&str>) {
        let tokens = set.tokens.keys().map(|id| &**id).collect();
        (tokens, set.revoked.keys().map(|id| &**id).collect())
    }

    #[test]
    fn tombstone_expires_after_retention() {
        let mut merged = TokenSet::default();
        merged.merge(&set(&[], &[1]), 100 + TOMBSTONE_SECONDS - 1);
        assert_eq!(ids(&merged), (vec![], vec!["1"]));
        merged.merge(&set(&[1], &[]), 100 + TOMBSTONE_SECONDS - 1);
        assert_eq!(ids(&merged), (vec![], vec!["1"]));
        merged.merge(&TokenSet::default(), 100 + TOMBSTONE_SECONDS);
        assert_eq!(ids(&merged), (vec![], vec![]));
        assert!(!is_tombstone_expired(None, u64::MAX));
    }

    proptest! {
        #[test]
        fn no_merge_order_resurrects_tokens(
            all in prop::collection::vec(
                (prop::collection::vec(0_u8..9, 0..6), prop::collection::vec(0_u8..9, 0..3)), 1..5),
            shift in 0_usize..5,
        ) {
            let all: Vec<_> = all.iter().map(|(created, revoked)| set(created, revoked)).collect();
            let (mut one, mut other) = (TokenSet::default(), TokenSet::default());
            all.iter().for_each(|set| one.merge(set, 0));
            let rotated = all.iter().cycle().skip(shift).take(all.len());
            rotated.for_each(|set| other.merge(set, 0));
            prop_assert_eq!(ids(&one), ids(&other));
            for set in &all {
                prop_assert!(set.revoked.keys().all(|id| !one.tokens.contains_key(id)));
                let still = |id: &Arc<str>| {
                    one.tokens.contains_key(id) || all.iter().any(|any| any.revoked.contains_key(id))
                };
                prop_assert!(set.tokens.keys().all(still));
            }
        }
    }
}
