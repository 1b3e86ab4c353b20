//! Tokens that count, and tombstones of those that were revoked: a two-phase set (a CRDT).
//!
//! Members of a cluster and processes with one file have copies of it, and so may a backup that was
//! put back. Two copies are joined into all that either has, and a revocation outweighs its token,
//! so the order of joins does not matter, and no copy brings a revoked token back.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::tokens::Record;

/// Tokens that are taken over from others, and revocations that leave room for another token.
pub(super) const TOKEN_SET_MAX: usize = 10_000;

/// How long a revocation is kept after its token would have ended, in seconds: 30 days. Clocks differ, and a token
/// that comes back later is refused because it has ended.
pub(super) const KEPT_SECONDS: u64 = 30 * 24 * 60 * 60;

/// Tokens and revocations by the tokens' IDs. Times are whole seconds since the UNIX epoch.
#[derive(Clone, Debug, Default)]
pub(super) struct TokenSet {
    pub(super) tokens: BTreeMap<Arc<str>, Record>,
    /// When each of these would have ended; none: never.
    pub(super) revoked: BTreeMap<Arc<str>, Option<u64>>,
}

impl TokenSet {
    /// Takes over what `other` has.
    pub(super) fn join(&mut self, other: &Self, now: u64) {
        for (id, end) in &other.revoked {
            self.note_revoked(id, *end);
        }
        self.revoked.retain(|_, end| !is_forgotten(*end, now));
        let Self { tokens, revoked } = self;
        tokens.retain(|id, _| !revoked.contains_key(id));
        for (id, record) in &other.tokens {
            if tokens.len() < TOKEN_SET_MAX && !revoked.contains_key(id) {
                tokens.entry(Arc::clone(id)).or_insert_with(|| record.clone());
            }
        }
    }

    /// Revokes a token.
    pub(super) fn revoke(&mut self, record: &Record) {
        self.tokens.remove(&record.id);
        self.note_revoked(&record.id, record.expires);
    }

    fn note_revoked(&mut self, id: &Arc<str>, end: Option<u64>) {
        let kept = self.revoked.entry(Arc::clone(id)).or_insert(end);
        *kept = kept.zip(end).map(|(one, other)| one.max(other));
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

/// Whether nobody needs to know any more that a token with this end was revoked.
pub(super) fn is_forgotten(end: Option<u64>, now: u64) -> bool {
    end.is_some_and(|end| now >= end.saturating_add(KEPT_SECONDS))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tollgate_api::role::PermissionSet;

    use super::*;
    use crate::access::token::Digest;

    fn record(id: u8) -> Record {
        Record {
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
    fn set(made: &[u8], revoked: &[u8]) -> TokenSet {
        let mut set = TokenSet::default();
        set.tokens.extend(made.iter().map(|id| (record(*id).id, record(*id))));
        revoked.iter().for_each(|id| set.revoke(&record(*id)));
        set
    }

    fn ids(set: &TokenSet) -> (Vec<&str>, Vec<&str>) {
        let tokens = set.tokens.keys().map(|id| &**id).collect();
        (tokens, set.revoked.keys().map(|id| &**id).collect())
    }

    #[test]
    fn a_revocation_is_forgotten_long_after_its_token_ended() {
        let mut joined = TokenSet::default();
        joined.join(&set(&[], &[1]), 100 + KEPT_SECONDS - 1);
        assert_eq!(ids(&joined), (vec![], vec!["1"]));
        joined.join(&set(&[1], &[]), 100 + KEPT_SECONDS - 1);
        assert_eq!(ids(&joined), (vec![], vec!["1"]));
        joined.join(&TokenSet::default(), 100 + KEPT_SECONDS);
        assert_eq!(ids(&joined), (vec![], vec![]));
        assert!(!is_forgotten(None, u64::MAX));
    }

    proptest! {
        #[test]
        fn no_join_order_restores_a_revoked_token(
            all in prop::collection::vec(
                (prop::collection::vec(0_u8..9, 0..6), prop::collection::vec(0_u8..9, 0..3)), 1..5),
            turn in 0_usize..5,
        ) {
            let all: Vec<_> = all.iter().map(|(made, revoked)| set(made, revoked)).collect();
            let (mut one, mut other) = (TokenSet::default(), TokenSet::default());
            all.iter().for_each(|set| one.join(set, 0));
            let turned = all.iter().cycle().skip(turn).take(all.len());
            turned.for_each(|set| other.join(set, 0));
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
