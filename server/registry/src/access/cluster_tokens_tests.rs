//! Tests of token replication between cluster members.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use tollgate_admin_api::role::PermissionSet;
use tollgate_core::time::{Clock, ManualClock};
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::access::token_store::{TokenChangeError, TokenSpec, TokenStore};
use crate::access::tokens_file::TokensFile;
use crate::access::{AuthnError, Token};

const NOW: u64 = 100;

fn token_spec(name: &str, ttl: Option<u64>) -> TokenSpec {
    let ttl = ttl.map(Duration::from_secs);
    let permissions = [Permission::Refund].into_iter().collect();
    TokenSpec { name: name.to_owned(), role: Some(Role::Admin), permissions, ttl }
}

/// A member with this file, whose records are those of `registry`.
fn member(dir: &Path, file: &str, registry: &Arc<Registry>) -> TokenStore {
    let tokens = TokenStore::open(Some(TokensFile::new(dir.join(file)))).unwrap();
    tokens.with_cluster(ClusterTokens::new(Arc::clone(registry), || Some(Duration::from_secs(10))))
}

fn registry() -> Arc<Registry> {
    Registry::in_memory(Arc::new(ManualClock::default()))
}

fn sync(tokens: &TokenStore, now: u64) {
    tokens.sync(now).unwrap();
    tokens.publish(now).block_on().unwrap();
}

#[test]
fn published_changes_hold_on_every_member() {
    let (dir, registry) = (tempfile::tempdir().unwrap(), registry());
    let [a, b] = ["a", "b"].map(|file| member(dir.path(), file, &registry));
    let (token, record) = a.create(&token_spec("t", None), NOW).unwrap();
    let text = token.reveal().as_bytes();
    assert_eq!(b.find(text, NOW).unwrap_err(), AuthnError::Unknown);
    a.publish(NOW).block_on().unwrap();
    let found = b.find(text, NOW).unwrap();
    assert_eq!(format!("{found:?}"), format!("{record:?}"));
    assert_eq!(b.list(NOW).len(), 1);
    b.revoke(&record.id, NOW).unwrap();
    assert!(a.find(text, NOW).is_ok());
    b.revoke(&record.id, NOW).expect("a revocation can be repeated until it is stored");
    b.publish(NOW).block_on().unwrap();
    assert_eq!(a.find(text, NOW).unwrap_err(), AuthnError::Unknown);
    assert!(matches!(b.revoke(&record.id, NOW), Err(TokenChangeError::Unknown(_))));
}

#[test]
fn old_file_restores_no_revoked_token() {
    let (dir, registry) = (tempfile::tempdir().unwrap(), registry());
    let single_node =
        |file: &str| TokenStore::open(Some(TokensFile::new(dir.path().join(file)))).unwrap();
    let (retained, _) = single_node("a").create(&token_spec("kept", None), NOW).unwrap();
    let (revoked, record) = single_node("b").create(&token_spec("gone", None), NOW).unwrap();
    let copy = std::fs::read(dir.path().join("b")).unwrap();
    let all = ["a", "b", "c"].map(|file| member(dir.path(), file, &registry));
    all.iter().for_each(|one| sync(one, NOW));
    for one in &all {
        assert!(
            [&retained, &revoked]
                .iter()
                .all(|token| one.find(token.reveal().as_bytes(), NOW).is_ok())
        );
    }
    all[0].revoke(&record.id, NOW).unwrap();
    all[0].publish(NOW).block_on().unwrap();
    // One member comes back with an old file and nothing else, and another has lost the records of
    // all.
    std::fs::write(dir.path().join("b"), copy).unwrap();
    all[2].sync(NOW).unwrap();
    let restored = member(dir.path(), "b", &registry);
    let without = single_node("c");
    for one in [&restored, &without] {
        let found = one.find(revoked.reveal().as_bytes(), NOW);
        assert_eq!(found.unwrap_err(), AuthnError::Unknown);
    }
    sync(&restored, NOW);
    assert_eq!(single_node("b").list(NOW).len(), 1);
    assert!(restored.find(retained.reveal().as_bytes(), NOW).is_ok());
}

#[test]
fn stale_records_refuse_shared_tokens() {
    let (dir, clock) = (tempfile::tempdir().unwrap(), Arc::new(ManualClock::default()));
    let registry = Registry::in_memory(Arc::clone(&clock) as Arc<dyn Clock>);
    let tokens = member(dir.path(), "a", &registry);
    let (token, _) = tokens.create(&token_spec("t", None), NOW).unwrap();
    let text = token.reveal().as_bytes();
    tokens.publish(NOW).block_on().unwrap();
    clock.advance(Duration::from_secs(10));
    assert!(tokens.find(text, NOW).is_ok());
    clock.advance(Duration::from_secs(1));
    assert_eq!(tokens.find(text, NOW).unwrap_err(), AuthnError::Stale);
    // Only a matching token gets the staleness error.
    assert_eq!(tokens.find(b"tollgate_", NOW).unwrap_err(), AuthnError::Malformed);
}

#[test]
fn unsynced_member_refuses_file_tokens() {
    let (dir, registry) = (tempfile::tempdir().unwrap(), registry());
    let (token, _) =
        member(dir.path(), "a", &registry).create(&token_spec("t", None), NOW).unwrap();
    let found = |registry: &Arc<Registry>| {
        let tokens = member(dir.path(), "a", registry);
        tokens.find(token.reveal().as_bytes(), NOW).map(drop)
    };
    // Another member may have revoked it meanwhile.
    assert_eq!(found(&Registry::none()), Err(AuthnError::Stale));
    assert_eq!(found(&registry), Ok(()));
}

#[test]
fn removed_member_refuses_tokens_and_changes() {
    let (dir, removed) = (tempfile::tempdir().unwrap(), Arc::<AtomicBool>::default());
    let tokens = member(dir.path(), "a", &Registry::for_member(&removed));
    let (shared, record) = tokens.create(&token_spec("shared", None), NOW).unwrap();
    tokens.publish(NOW).block_on().unwrap();
    let (own, _) = tokens.create(&token_spec("own", None), NOW).unwrap();
    let found = |token: &Token| tokens.find(token.reveal().as_bytes(), NOW).map(drop);
    assert_eq!([&shared, &own].map(found), [Ok(()); 2]);
    removed.store(true, Ordering::Relaxed);
    assert_eq!([&shared, &own].map(found), [Err(AuthnError::Stale); 2]);
    // What it made or revoked would count for all once it is a member again.
    assert!(matches!(tokens.plan(&token_spec("t", None), NOW), Err(TokenChangeError::Removed)));
    assert!(matches!(tokens.create(&token_spec("t", None), NOW), Err(TokenChangeError::Removed)));
    assert!(matches!(tokens.revoke(&record.id, NOW), Err(TokenChangeError::Removed)));
    assert_eq!(tokens.list(NOW).len(), 2);
}

#[test]
fn tombstone_is_deleted_after_retention() {
    let (dir, registry) = (tempfile::tempdir().unwrap(), registry());
    let tokens = member(dir.path(), "a", &registry);
    let (_, record) = tokens.create(&token_spec("t", Some(10)), NOW).unwrap();
    tokens.revoke(&record.id, NOW).unwrap();
    for (now, count) in
        [(NOW, 1), (NOW + 10 + TOMBSTONE_SECONDS, 1), (NOW + 10 + 2 * TOMBSTONE_SECONDS, 0)]
    {
        sync(&tokens, now);
        assert_eq!(registry.admin_tokens().len(), count, "at {now}");
    }
}

#[test]
fn unreadable_record_grants_nothing() {
    let record = TokenRecord {
        id: "0123456789".into(),
        name: "t".into(),
        role: Some(Role::Viewer),
        permissions: PermissionSet::ALL,
        digest: Digest::NONE,
        created: 1,
        expires: None,
    };
    let written = encode(&record);
    assert_eq!(format!("{:?}", decode("0123456789", &written).unwrap()), format!("{record:?}"));
    for invalid in [
        AdminToken { role: "god".into(), ..written.clone() },
        AdminToken { digest: vec![0; 31], ..written.clone() },
        AdminToken { name: "a\nb".into(), ..written.clone() },
        AdminToken { revoked: true, ..written },
    ] {
        assert!(decode("0123456789", &invalid).is_none(), "{invalid:?}");
    }
}

#[tokio::test]
async fn deleting_from_the_file_revokes_only_known_tokens() {
    for is_known in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("a");
        let known = dir.path().join("a.known");
        let registry = Registry::in_memory(Arc::new(tollgate_core::time::ManualClock::default()));
        let before = member(dir.path(), "a", &registry);
        before.create(&token_spec("kept", None), NOW).unwrap();
        let without = std::fs::read(&file).unwrap();
        let (token, record) = before.create(&token_spec("deleted", None), NOW).unwrap();
        before.publish(NOW).await.unwrap();
        // A lost file revokes nothing.
        std::fs::remove_file(&file).unwrap();
        before.sync(NOW).unwrap();
        assert_eq!(before.list(NOW).len(), 2);

        std::fs::write(&file, without).unwrap();
        if is_known {
            std::fs::write(&known, format!(r#"{{"{}": null}}"#, record.id)).unwrap();
        }
        let after = member(dir.path(), "a", &registry);
        assert_eq!(after.find(token.reveal().as_bytes(), NOW).is_err(), is_known);
        after.sync(NOW).unwrap();
        after.publish(NOW).await.unwrap();
        assert!(!known.exists());
        let other = member(dir.path(), "b", &registry);
        assert_eq!(other.list(NOW).len(), if is_known { 1 } else { 2 });
    }
}
