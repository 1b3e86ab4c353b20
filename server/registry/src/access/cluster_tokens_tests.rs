//! Members of one cluster, each with tokens of its own to begin with.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use tollgate_api::role::PermissionSet;
use tollgate_core::time::{Clock, ManualClock};
use tollgate_testing::done::Done as _;

use super::*;
use crate::access::file::TokensFile;
use crate::access::tokens::{ChangeError, Tokens, Wanted};
use crate::access::{Rejected, Token};

const NOW: u64 = 100;

fn wanted(name: &str, life: Option<u64>) -> Wanted {
    let life = life.map(Duration::from_secs);
    let permissions = [Permission::Refund].into_iter().collect();
    Wanted { name: name.to_owned(), role: Some(Role::Admin), permissions, life }
}

/// A member with this file, whose records are those of `registry`.
fn member(folder: &Path, file: &str, registry: &Arc<Registry>) -> Tokens {
    let tokens = Tokens::open(Some(TokensFile::new(folder.join(file)))).unwrap();
    tokens.sharing(ClusterTokens::new(Arc::clone(registry), || Some(Duration::from_secs(10))))
}

fn registry() -> Arc<Registry> {
    Registry::in_memory(Arc::new(ManualClock::default()))
}

fn sync(tokens: &Tokens, now: u64) {
    tokens.sync(now).unwrap();
    tokens.publish(now).done().unwrap();
}

#[test]
fn published_changes_hold_on_every_member() {
    let (folder, registry) = (tempfile::tempdir().unwrap(), registry());
    let [a, b] = ["a", "b"].map(|file| member(folder.path(), file, &registry));
    let (token, record) = a.create(&wanted("t", None), NOW).unwrap();
    let text = token.reveal().as_bytes();
    assert_eq!(b.find(text, NOW).unwrap_err(), Rejected::Unknown);
    a.publish(NOW).done().unwrap();
    let found = b.find(text, NOW).unwrap();
    assert_eq!(format!("{found:?}"), format!("{record:?}"));
    assert_eq!(b.list(NOW).len(), 1);
    b.revoke(&record.id, NOW).unwrap();
    assert!(a.find(text, NOW).is_ok());
    b.publish(NOW).done().unwrap();
    assert_eq!(a.find(text, NOW).unwrap_err(), Rejected::Unknown);
}

#[test]
fn old_file_copies_restore_no_revoked_token() {
    let (folder, registry) = (tempfile::tempdir().unwrap(), registry());
    let alone = |file: &str| Tokens::open(Some(TokensFile::new(folder.path().join(file)))).unwrap();
    let (kept, _) = alone("a").create(&wanted("kept", None), NOW).unwrap();
    let (gone, record) = alone("b").create(&wanted("gone", None), NOW).unwrap();
    let copy = std::fs::read(folder.path().join("b")).unwrap();
    let all = ["a", "b", "c"].map(|file| member(folder.path(), file, &registry));
    all.iter().for_each(|one| sync(one, NOW));
    for one in &all {
        assert!(
            [&kept, &gone].iter().all(|token| one.find(token.reveal().as_bytes(), NOW).is_ok())
        );
    }
    all[0].revoke(&record.id, NOW).unwrap();
    all[0].publish(NOW).done().unwrap();
    // One member comes back with an old file and nothing else, and another has lost the records of all.
    std::fs::write(folder.path().join("b"), copy).unwrap();
    all[2].sync(NOW).unwrap();
    let back = member(folder.path(), "b", &registry);
    let without = alone("c");
    for one in [&back, &without] {
        let found = one.find(gone.reveal().as_bytes(), NOW);
        assert_eq!(found.unwrap_err(), Rejected::Unknown);
    }
    sync(&back, NOW);
    assert_eq!(alone("b").list(NOW).len(), 1);
    assert!(back.find(kept.reveal().as_bytes(), NOW).is_ok());
}

#[test]
fn stale_records_refuse_shared_tokens() {
    let (folder, clock) = (tempfile::tempdir().unwrap(), Arc::new(ManualClock::default()));
    let registry = Registry::in_memory(Arc::clone(&clock) as Arc<dyn Clock>);
    let tokens = member(folder.path(), "a", &registry);
    let (token, _) = tokens.create(&wanted("t", None), NOW).unwrap();
    let text = token.reveal().as_bytes();
    tokens.publish(NOW).done().unwrap();
    clock.advance(Duration::from_secs(10));
    assert!(tokens.find(text, NOW).is_ok());
    clock.advance(Duration::from_secs(1));
    assert_eq!(tokens.find(text, NOW).unwrap_err(), Rejected::Stale);
    // Only whoever has a token is told that it would be right.
    assert_eq!(tokens.find(b"tollgate_", NOW).unwrap_err(), Rejected::Malformed);
}

#[test]
fn a_member_without_records_yet_refuses_tokens_of_its_file() {
    let (folder, registry) = (tempfile::tempdir().unwrap(), registry());
    let (token, _) = member(folder.path(), "a", &registry).create(&wanted("t", None), NOW).unwrap();
    let found = |registry: &Arc<Registry>| {
        let tokens = member(folder.path(), "a", registry);
        tokens.find(token.reveal().as_bytes(), NOW).map(drop)
    };
    // Another member may have revoked it meanwhile.
    assert_eq!(found(&Registry::none()), Err(Rejected::Stale));
    assert_eq!(found(&registry), Ok(()));
}

#[test]
fn a_removed_member_takes_no_token_and_changes_none() {
    let (folder, removed) = (tempfile::tempdir().unwrap(), Arc::<AtomicBool>::default());
    let tokens = member(folder.path(), "a", &Registry::of_member(&removed));
    let (shared, record) = tokens.create(&wanted("shared", None), NOW).unwrap();
    tokens.publish(NOW).done().unwrap();
    let (own, _) = tokens.create(&wanted("own", None), NOW).unwrap();
    let found = |token: &Token| tokens.find(token.reveal().as_bytes(), NOW).map(drop);
    assert_eq!([&shared, &own].map(found), [Ok(()); 2]);
    removed.store(true, Ordering::Relaxed);
    assert_eq!([&shared, &own].map(found), [Err(Rejected::Stale); 2]);
    // What it made or revoked would count for all once it is a member again.
    assert!(matches!(tokens.plan(&wanted("t", None), NOW), Err(ChangeError::Removed)));
    assert!(matches!(tokens.create(&wanted("t", None), NOW), Err(ChangeError::Removed)));
    assert!(matches!(tokens.revoke(&record.id, NOW), Err(ChangeError::Removed)));
    assert_eq!(tokens.list(NOW).len(), 2);
}

#[test]
fn a_record_is_removed_long_after_the_token_would_have_ended() {
    let (folder, registry) = (tempfile::tempdir().unwrap(), registry());
    let tokens = member(folder.path(), "a", &registry);
    let (_, record) = tokens.create(&wanted("t", Some(10)), NOW).unwrap();
    tokens.revoke(&record.id, NOW).unwrap();
    for (now, count) in [(NOW, 1), (NOW + 10 + KEPT_SECONDS, 1), (NOW + 10 + 2 * KEPT_SECONDS, 0)] {
        sync(&tokens, now);
        assert_eq!(registry.admin_tokens().len(), count, "at {now}");
    }
}

#[test]
fn a_record_that_a_later_version_wrote_counts_for_nobody() {
    let record = Record {
        id: "0123456789".into(),
        name: "t".into(),
        role: Some(Role::Viewer),
        permissions: PermissionSet::ALL,
        digest: Digest::NONE,
        created: 1,
        expires: None,
    };
    let written = write(&record);
    assert_eq!(format!("{:?}", read("0123456789", &written).unwrap()), format!("{record:?}"));
    for wrong in [
        AdminToken { role: "god".into(), ..written.clone() },
        AdminToken { digest: vec![0; 31], ..written.clone() },
        AdminToken { name: "a\nb".into(), ..written.clone() },
        AdminToken { revoked: true, ..written },
    ] {
        assert!(read("0123456789", &wrong).is_none(), "{wrong:?}");
    }
}
