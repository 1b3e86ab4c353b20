//! Tests of API keys and revocations, from operator writes to request lookups.

use std::sync::atomic::AtomicBool;

use futures_util::future::BoxFuture;
use tollgate_auth::KeyQuota;
use tollgate_auth::jwt::{RevocationKey as Token, Revocations as _};
use tollgate_auth::minted::MintedToken;
use tollgate_auth::{
    ApiKeySettings, ApiKeys, AuthRequest, AuthnResult, CredentialError, ExternalSecret, KeyStatus,
    Peppers, QuotaOverride, SecretOrigin, Unavailable, reasons,
};
use tollgate_config::IssueSettings;
use tollgate_core::time::{ManualClock, Wall};
use tollgate_testing::block_on::BlockOn as _;

use super::*;

pub(super) const NOW: Wall = Wall::from_nanos(1_700_000_000_000_000_000);

pub(super) fn issuing() -> IssueSettings {
    let peppers = Arc::new(Peppers::new(&[vec![7; 32]]));
    IssueSettings { prefix: "acme_live".into(), peppers }
}

pub(super) fn key_spec(client: &str) -> KeySpec {
    let numbers = vec![QuotaOverride {
        limit: "plan".into(),
        quota: KeyQuota::rate(5, Duration::from_secs(60)),
    }];
    KeySpec { client: client.into(), tier: Some("pro".into()), numbers, ..KeySpec::default() }
}

fn registry() -> Arc<Registry> {
    Registry::in_memory(Arc::new(ManualClock::default()))
}

pub(super) fn verify(registry: &Arc<Registry>, text: &str, now: Wall) -> AuthnResult {
    let settings = ApiKeySettings {
        provider: "keys".into(),
        prefix: "tg".into(),
        peppers: issuing().peppers,
        staleness_max: Some(Duration::from_secs(10)),
        is_revoked_unknown: false,
    };
    ApiKeys::new(settings, Arc::clone(registry) as _)
        .identify(text, &AuthRequest::default(), now)
        .result
}

fn status(registry: &Registry, id: &str, status: KeyStatus) -> Result<(), KeyError> {
    let change = KeyUpdate { status: Some(status), ..KeyUpdate::default() };
    registry.change_key(id, change).block_on().map(drop)
}

#[test]
fn key_is_valid_until_revoked() {
    let registry = registry();
    let IssuedKey { key, text } =
        registry.create_key(&issuing(), key_spec("acme"), NOW).block_on().unwrap();
    assert!(text.starts_with("acme_live_") && MintedToken::parse(&text).unwrap().id == &*key.id);
    let AuthnResult::Verified(identity) = verify(&registry, &text, NOW) else {
        panic!("it is right")
    };
    assert_eq!(identity.client.as_deref(), Some("acme"));
    assert_eq!(identity.overrides, key.overrides);
    for (next, expected) in [
        (KeyStatus::Suspended, Some(reasons::SUSPENDED_KEY)),
        (KeyStatus::Active, None),
        (KeyStatus::Revoked, Some(reasons::REVOKED_KEY)),
    ] {
        status(&registry, &key.id, next).unwrap();
        let outcome = verify(&registry, &text, NOW);
        match expected {
            Some(reason) => {
                assert_eq!(outcome, AuthnResult::Invalid(CredentialError::Suspended(reason)));
            }
            None => assert!(matches!(outcome, AuthnResult::Verified(_))),
        }
    }
    let back = status(&registry, &key.id, KeyStatus::Active);
    assert!(matches!(back, Err(KeyError::Revoked(_))), "{back:?}");
    registry.delete_key(&key.id).block_on().unwrap();
    let unknown = AuthnResult::Invalid(CredentialError::Key(reasons::UNKNOWN_KEY));
    assert_eq!(verify(&registry, &text, NOW), unknown);
    assert!(matches!(registry.delete_key(&key.id).block_on(), Err(KeyError::Unknown(_))));
    assert_eq!(registry.key_count(), 0);
}

#[test]
fn rotated_secret_expires_after_overlap() {
    let registry = registry();
    let issuing = issuing();
    let IssuedKey { key, text: first } =
        registry.create_key(&issuing, key_spec("acme"), NOW).block_on().unwrap();
    let hour = Duration::from_secs(3_600);
    let rotate = |overlap, now| {
        registry.rotate_key(&issuing, &key.id, overlap, None, now).block_on().unwrap().text
    };
    let second = rotate(hour, NOW);
    let is_valid =
        |text: &str, now| matches!(verify(&registry, text, now), AuthnResult::Verified(_));
    assert!(is_valid(&first, NOW) && is_valid(&second, NOW));
    assert!(!is_valid(&first, NOW.plus(hour)) && is_valid(&second, NOW.plus(hour)));
    // The owner may still use either secret, so another rotation must not expire one.
    let again = registry.rotate_key(&issuing, &key.id, hour / 2, None, NOW).block_on();
    assert!(matches!(again, Err(KeyError::Rotating(_, until)) if until == NOW.plus(hour)));
    let third = rotate(hour, NOW.plus(hour));
    assert!(is_valid(&second, NOW.plus(hour)) && is_valid(&third, NOW.plus(hour)));
    let last = rotate(Duration::ZERO, NOW.plus(hour));
    let later = NOW.plus(hour);
    assert!(!is_valid(&second, later) && !is_valid(&third, later) && is_valid(&last, later));
}

#[test]
fn imported_keys_deduplicate_and_rotate() {
    let registry = registry();
    let issuing = issuing();
    let foreign = |text: &str| ExternalKey {
        secret: ExternalSecret::Text(text.into()),
        spec: key_spec("acme"),
    };
    let keys = [foreign("sk-first-key"), foreign("sk-second-key"), foreign("sk-first-key")];
    let unsafe_one = registry.import_keys(&IssueSettings::default(), &keys, NOW).block_on();
    assert!(matches!(unsafe_one, Err(KeyError::NoPepper)));
    let imported = |created: &[usize], existing| {
        let created = created.iter().map(|count| ("acme".into(), *count)).collect();
        ImportSummary { created, existing }
    };
    assert_eq!(registry.preview_import(&issuing, &keys).unwrap(), imported(&[2], 1));
    let import = || registry.import_keys(&issuing, &keys, NOW).block_on().unwrap();
    assert_eq!(import(), imported(&[2], 1));
    assert_eq!(import(), imported(&[], 3));
    let AuthnResult::Verified(_) = verify(&registry, "sk-first-key", NOW) else {
        panic!("it is right")
    };
    let (all, _) = registry.list_keys(None, 10, |_| true);
    for key in &all {
        let rotated =
            registry.rotate_key(&issuing, &key.id, Duration::ZERO, None, NOW).block_on().unwrap();
        assert!(matches!(verify(&registry, &rotated.text, NOW), AuthnResult::Verified(_)));
    }
    let gone = verify(&registry, "sk-first-key", NOW);
    assert_eq!(gone, AuthnResult::Invalid(CredentialError::Key(reasons::UNKNOWN_KEY)));
    assert!(!registry.has_imported(SecretOrigin::ImportedText));
}

#[test]
fn key_listing_is_filtered_and_paginated() {
    let registry = registry();
    for number in 0..10 {
        let client = if number % 2 == 0 { "even" } else { "odd" };
        registry.create_key(&issuing(), key_spec(client), NOW).block_on().unwrap();
    }
    let (mut after, mut seen) = (None, Vec::new());
    loop {
        let (page, has_more) =
            registry.list_keys(after.as_deref(), 2, |key| &*key.client == "even");
        seen.extend(page.iter().map(|key| key.id.clone()));
        after = page.last().map(|key| key.id.to_string());
        if !has_more {
            break;
        }
    }
    let mut expected = seen.clone();
    expected.sort();
    expected.dedup();
    assert_eq!((seen.len(), &seen), (5, &expected));
}

/// J21: a token is identified by its signed claims, not by its text.
#[test]
fn revokes_tokens_by_id_or_user() {
    let registry = registry();
    let token =
        Token { provider: None, issuer: "idp", id: Some("t1"), user: Some("ann"), at: Some(NOW) };
    let other = Token { id: Some("t2"), ..token };
    let revoke = |subject| {
        registry
            .revoke(RevocationRecord::new("idp".into(), subject, NOW, None), NOW)
            .block_on()
            .unwrap()
    };
    assert!(!registry.is_revoked(token));
    let one = revoke(Subject::Token("t1".into()));
    assert!(registry.is_revoked(token) && !registry.is_revoked(other));
    assert!(!registry.is_revoked(Token { issuer: "other", ..token }));
    let later = NOW.plus(Duration::from_secs(1));
    let of_ann = |issued_before| Subject::User { user: "ann".into(), issued_before };
    revoke(of_ann(later));
    assert!(registry.is_revoked(other) && !registry.is_revoked(Token { at: Some(later), ..other }));
    assert!(registry.is_revoked(Token { at: None, ..other }), "nobody knows how old it is");
    let stored = revoke(of_ann(NOW));
    assert_eq!(stored.subject, of_ann(later), "the latest moment counts");
    let soon = Some(later);
    let again = RevocationRecord::new("idp".into(), of_ann(NOW), NOW, soon);
    let again = registry.revoke(again, NOW).block_on().unwrap();
    assert_eq!((again.subject, again.until), (of_ann(later), None), "and the longest time");
    assert_eq!(registry.unrevoke(&stored.id).block_on(), Ok(Some(stored)));
    registry.unrevoke(&one.id).block_on().unwrap().unwrap();
    assert!(!registry.is_revoked(token));
    for gone in [&*one.id, "", "0", "ä", "zz", &"0".repeat(64)] {
        assert_eq!(registry.unrevoke(gone).block_on(), Ok(None), "{gone}");
    }
}

#[test]
fn expired_revocations_are_pruned() {
    let clock = Arc::new(ManualClock::starting_at(NOW));
    let registry = Registry::in_memory(Arc::clone(&clock) as _);
    let revoke = |number: u32, now| {
        let subject = Subject::Token(number.to_string());
        let until = Some(NOW.plus(Duration::from_secs(60)));
        let revoked = RevocationRecord::new("idp".into(), subject, now, until);
        registry.revoke(revoked, now).block_on().unwrap();
    };
    (0..500).for_each(|number| revoke(number, NOW));
    assert_eq!(registry.revocations(None, 1_000, |_| true).len(), 500);
    // Providers may accept a token a few minutes longer.
    let lifetime = Duration::from_secs(61 + 600);
    let left = || registry.revocations(None, 1_000, |revoked| revoked.created == NOW).len();
    revoke(500, NOW.plus(lifetime));
    assert_eq!(left(), 500, "only the wall clock has moved");
    clock.advance(lifetime);
    (500..600).for_each(|number| revoke(number, NOW.plus(lifetime * 2)));
    assert!(left() < 100, "{} are left", left());
}

#[test]
fn corrupt_key_record_is_unknown() {
    let registry = registry();
    let IssuedKey { key, text } =
        registry.create_key(&issuing(), key_spec("a"), NOW).block_on().unwrap();
    let write = RecordWrite {
        key: API_KEYS.key(key.id.as_bytes()),
        value: Some(vec![0xff; 9].into()),
        precondition: tollgate_raft::meta::Precondition::Any,
    };
    registry.write(vec![write]).block_on().unwrap();
    let unknown = AuthnResult::Invalid(CredentialError::Key(reasons::UNKNOWN_KEY));
    assert_eq!(verify(&registry, &text, NOW), unknown);
}

#[test]
fn registry_without_group_is_unavailable() {
    let none = Registry::none();
    let text = tollgate_auth::minted::mint("tg").unwrap();
    assert_eq!(
        verify(&none, &text, NOW),
        AuthnResult::Unavailable(Unavailable(reasons::STALE_KEYS))
    );
    let created = none.create_key(&issuing(), key_spec("acme"), NOW).block_on();
    assert!(matches!(created, Err(KeyError::NotWritten(WriteError::NoResponse))));
}

/// Record store of a node that can be removed from its cluster.
struct RemovableStore(MemoryStore, Arc<AtomicBool>);

impl RecordStore for RemovableStore {
    fn records(&self) -> Records {
        self.0.records()
    }

    fn age(&self) -> Option<Duration> {
        self.0.age()
    }

    fn is_removed(&self) -> bool {
        self.1.load(Ordering::Relaxed)
    }

    fn write(&self, writes: Vec<RecordWrite>) -> BoxFuture<'_, Result<u64, WriteError>> {
        self.0.write(writes)
    }
}

impl Registry {
    /// An in-memory registry whose node is a member until `removed` is set.
    pub(crate) fn for_member(removed: &Arc<AtomicBool>) -> Arc<Self> {
        let registry = Self::new(Arc::new(ManualClock::default()), false);
        registry.set_store(RemovableStore(
            MemoryStore::new(registry.watcher_factory()()),
            Arc::clone(removed),
        ));
        registry.update_age();
        Arc::new(registry)
    }
}

#[test]
fn removed_node_accepts_no_keys() {
    let removed = Arc::<AtomicBool>::default();
    let registry = Registry::for_member(&removed);
    let IssuedKey { text, .. } =
        registry.create_key(&issuing(), key_spec("acme"), NOW).block_on().unwrap();
    let settings = ApiKeySettings {
        provider: "keys".into(),
        prefix: "tg".into(),
        peppers: issuing().peppers,
        staleness_max: None,
        is_revoked_unknown: false,
    };
    let keys = ApiKeys::new(settings, Arc::clone(&registry) as _);
    assert!(matches!(
        keys.identify(&text, &AuthRequest::default(), NOW).result,
        AuthnResult::Verified(_)
    ));
    removed.store(true, Ordering::Relaxed);
    assert_eq!(
        keys.identify(&text, &AuthRequest::default(), NOW).result,
        AuthnResult::Unavailable(Unavailable(reasons::STALE_KEYS))
    );
}

/// A record store at its key capacity.
struct FullStore(MemoryStore);

impl RecordStore for FullStore {
    fn records(&self) -> Records {
        self.0.records()
    }

    fn is_full_with(&self, _more: usize) -> bool {
        true
    }

    fn age(&self) -> Option<Duration> {
        self.0.age()
    }

    fn write(&self, writes: Vec<RecordWrite>) -> BoxFuture<'_, Result<u64, WriteError>> {
        self.0.write(writes)
    }
}

#[test]
fn full_store_accepts_only_revocations() {
    let registry = Registry::new(Arc::new(ManualClock::default()), false);
    registry.set_store(FullStore(MemoryStore::new(registry.watcher_factory()())));
    let created = registry.create_key(&issuing(), key_spec("acme"), NOW).block_on();
    assert!(matches!(created, Err(KeyError::NotWritten(WriteError::Full))), "{created:?}");
    let secret = ExternalSecret::Text("somebody else's key".into());
    let foreign = ExternalKey { secret, spec: key_spec("acme") };
    let taken = registry.import_keys(&issuing(), &[foreign], NOW).block_on();
    assert!(matches!(taken, Err(KeyError::NotWritten(WriteError::Full))), "{taken:?}");
    let revoked =
        RevocationRecord::new("https://idp".into(), Subject::Token("one".into()), NOW, None);
    registry.revoke(revoked, NOW).block_on().unwrap();
    let token =
        Token { provider: None, issuer: "https://idp", id: Some("one"), user: None, at: None };
    assert!(registry.is_revoked(token));
}
