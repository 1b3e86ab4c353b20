//! JWT revocation.
//!
//! Tokens are identified by signed claims, never by their text: ECDSA signatures are malleable, so
//! anybody can derive a second valid text.

use std::collections::{HashMap, HashSet};

use arc_swap::ArcSwap;
use tollgate_core::time::Wall;

use crate::Issuer;

/// Revocations of a list, at most.
pub const REVOCATIONS_MAX: usize = 100_000;

/// The claims that revocations match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevocationKey<'a> {
    /// The token's `iss`.
    pub issuer: &'a str,
    /// The token's `jti`.
    pub id: Option<&'a str>,
    /// The token's `sub`.
    pub user: Option<&'a str>,
    /// The token's `iat`.
    pub at: Option<Wall>,
    /// The provider that has accepted the token, if one has.
    pub provider: Option<&'a str>,
}

/// The revocation store. Queried for every request with a token, so it serves from memory.
pub trait Revocations: Send + Sync {
    /// Whether this token is revoked.
    fn is_revoked(&self, token: RevocationKey<'_>) -> bool;

    /// Whether this node receives none, because its cluster removed it: it can verify no token.
    fn is_cut_off(&self) -> bool {
        false
    }
}

/// One revocation entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Revocation {
    /// One token.
    Token {
        /// The token's `iss`.
        issuer: Box<str>,
        /// The token's `jti`.
        id: Box<str>,
    },
    /// All of a user's tokens issued before a time, or without `iat`.
    User {
        /// The tokens' `iss`.
        issuer: Box<str>,
        /// The tokens' `sub`.
        user: Box<str>,
        /// The earliest valid `iat`.
        issued_before: Wall,
    },
}

/// The revocation list is too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("at most {REVOCATIONS_MAX} revocations are allowed, found {count}")]
pub struct RevocationLimitError {
    /// The number of revocations.
    pub count: usize,
}

/// A list of at most [`REVOCATIONS_MAX`] revocations, replaced atomically.
#[derive(Debug, Default)]
pub struct RevocationList {
    issuers: ArcSwap<HashMap<Box<str>, IssuerRevocations>>,
}

#[derive(Debug, Default)]
struct IssuerRevocations {
    tokens: HashSet<Box<str>>,
    /// The earliest valid `iat` per user.
    users: HashMap<Box<str>, Wall>,
}

impl RevocationList {
    /// Replaces the list.
    ///
    /// # Errors
    /// If it is too long; then the old one stays.
    pub fn replace(&self, list: Vec<Revocation>) -> Result<(), RevocationLimitError> {
        if list.len() > REVOCATIONS_MAX {
            return Err(RevocationLimitError { count: list.len() });
        }
        let mut issuers: HashMap<Box<str>, IssuerRevocations> = HashMap::new();
        for revocation in list {
            match revocation {
                Revocation::Token { issuer, id } => {
                    issuers.entry(issuer).or_default().tokens.insert(id);
                }
                Revocation::User { issuer, user, issued_before } => {
                    let users = &mut issuers.entry(issuer).or_default().users;
                    let cutoff = users.entry(user).or_default();
                    *cutoff = issued_before.max(*cutoff);
                }
            }
        }
        self.issuers.store(issuers.into());
        Ok(())
    }
}

impl Revocations for RevocationList {
    fn is_revoked(&self, token: RevocationKey<'_>) -> bool {
        let issuers = self.issuers.load();
        let revokes = |IssuerRevocations { tokens, users }: &IssuerRevocations| {
            let cutoff = token.user.and_then(|user| users.get(user));
            token.id.is_some_and(|id| tokens.contains(id))
                || cutoff.is_some_and(|first| token.at.is_none_or(|at| at < *first))
        };
        // A file does not show which providers once had no issuer.
        !issuers.is_empty()
            && [token.issuer, Issuer::UNNAMED]
                .into_iter()
                .filter_map(|it| issuers.get(it))
                .any(revokes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: RevocationKey<'_> = RevocationKey {
        issuer: "idp",
        id: Some("t1"),
        user: Some("u1"),
        at: Some(Wall::from_nanos(100)),
        provider: None,
    };

    fn user(issued_before: u64) -> Revocation {
        let issued_before = Wall::from_nanos(issued_before);
        Revocation::User { issuer: "idp".into(), user: "u1".into(), issued_before }
    }

    fn token(issuer: &str, id: &str) -> Revocation {
        Revocation::Token { issuer: issuer.into(), id: id.into() }
    }

    #[test]
    fn revocation_matches_id_or_user() {
        let revocations = RevocationList::default();
        assert!(!revocations.is_revoked(TOKEN));
        let is_revoked = |list: Vec<Revocation>, token| {
            revocations.replace(list).unwrap();
            revocations.is_revoked(token)
        };
        assert!(is_revoked(vec![token("idp", "t1")], TOKEN));
        assert!(!is_revoked(vec![token("other", "t1"), token("idp", "t2")], TOKEN));
        assert!(!is_revoked(vec![user(100)], TOKEN), "the moment itself counts again");
        assert!(is_revoked(vec![user(101), user(50)], TOKEN), "the latest moment counts");
        assert!(
            is_revoked(vec![user(1)], RevocationKey { at: None, ..TOKEN }),
            "nobody knows how old"
        );
        assert!(!is_revoked(vec![user(101)], RevocationKey { user: Some("u2"), ..TOKEN }));
        assert!(!is_revoked(vec![], TOKEN), "the old list is gone");
    }

    #[test]
    fn oversized_list_replaces_nothing() {
        let revocations = RevocationList::default();
        revocations.replace(vec![token("idp", "t1")]).unwrap();
        let long = vec![user(1); REVOCATIONS_MAX + 1];
        assert_eq!(
            revocations.replace(long),
            Err(RevocationLimitError { count: REVOCATIONS_MAX + 1 })
        );
        assert!(revocations.is_revoked(TOKEN));
    }
}
