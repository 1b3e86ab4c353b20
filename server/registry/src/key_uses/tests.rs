//! Tests that uses are saved in bounded batches, and change nothing else.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use tollgate_auth::{ApiKey, ApiKeyStore as _, AuthnResult, KeyStatus, minted};
use tollgate_core::time::ManualClock;
use tollgate_proto::agent::ReadRecordsRequest;
use tollgate_raft::meta::WRITES_MAX;
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::tests::{NOW, issuing, key_spec, verify};
use crate::{IssuedKey, KeyUpdate};

const MINUTE: Duration = Duration::from_secs(60);
const DAY: Duration = Duration::from_secs(24 * 60 * 60);

fn registry() -> Arc<Registry> {
    Registry::in_memory(Arc::new(ManualClock::default()))
}

fn create(registry: &Registry) -> IssuedKey {
    registry.create_key(&issuing(), key_spec("acme"), NOW).block_on().unwrap()
}

/// Stores keys as an earlier version has left them.
fn store(registry: &Registry, ids: &[String]) {
    let key = ApiKey { created: NOW, ..ApiKey::default() };
    for ids in ids.chunks(WRITES_MAX) {
        let writes = ids.iter().map(|id| API_KEYS.put(id.as_bytes(), &key)).collect();
        registry.write(writes).block_on().unwrap();
    }
}

/// Saves all uses, and returns the number of log entries.
fn save(registry: &Registry, now: Wall) -> u64 {
    let before = registry.records().revision();
    while registry.save_key_uses(now).block_on() {}
    registry.records().revision() - before
}

fn saved(registry: &Registry, id: &str) -> Option<Minute> {
    let page = KEY_USES.read(&registry.records(), &page_of(id).to_be_bytes())?;
    page.value.minutes.get(id).copied().map(Minute)
}

#[test]
fn busy_key_is_saved_once_a_minute() {
    let registry = registry();
    let IssuedKey { key, text } = create(&registry);
    for now in [NOW, NOW.plus(MINUTE)] {
        for entries in [1, 0] {
            for _ in 0..20 {
                assert!(matches!(verify(&registry, &text, now), AuthnResult::Verified(_)));
            }
            assert_eq!(save(&registry, now), entries);
            assert_eq!(saved(&registry, &key.id), Some(Minute::of(now)));
        }
    }
    // Another process reports an earlier use late, after this one has forgotten its own.
    save(&registry, NOW.plus(DAY));
    assert_eq!(registry.key_uses.recent.last(&key.id), None);
    registry.note_use(&key.id, Minute::of(NOW));
    assert_eq!(save(&registry, NOW.plus(DAY)), 0);
    assert_eq!(registry.key_uses().of(&key).last, Some(Minute::of(NOW.plus(MINUTE))));
}

#[test]
fn many_keys_take_few_entries() {
    let registry = registry();
    let ids: Vec<_> = (0..100_000).map(|_| minted::new_id().unwrap()).collect();
    store(&registry, &ids);
    let of_agents = || registry.read_records(&ReadRecordsRequest::default()).unwrap().revision;
    let (revision, bytes) = (of_agents(), registry.records().bytes());
    for id in &ids {
        registry.note_use(id, Minute::of(NOW));
    }
    let entries = save(&registry, NOW);
    assert!((2..=16).contains(&entries), "{entries}");
    assert!(registry.records().bytes() - bytes < 2_000_000);
    assert!(ids.iter().all(|id| saved(&registry, id) == Some(Minute::of(NOW))));
    assert_eq!((of_agents(), registry.revision()), (revision, revision));
    create(&registry);
    assert!(of_agents() > revision);
}

#[test]
fn late_use_restores_no_key() {
    let registry = registry();
    let [revoked, deleted] = [(); 2].map(|()| create(&registry).key.id);
    for id in [&revoked, &deleted] {
        registry.note_use(id, Minute::of(NOW));
    }
    let change = KeyUpdate { status: Some(KeyStatus::Revoked), ..KeyUpdate::default() };
    registry.change_key(&revoked, change).block_on().unwrap();
    registry.delete_key(&deleted).block_on().unwrap();
    let keys = || API_KEYS.records(&registry.records(), &[]).cloned().collect::<Vec<_>>();
    let before = keys();
    save(&registry, NOW);
    assert_eq!(keys(), before);
    assert_eq!(saved(&registry, &revoked), Some(Minute::of(NOW)));
    assert_eq!(saved(&registry, &deleted), None);
}

#[test]
fn growing_page_drops_deleted_keys() {
    let registry = registry();
    let page = page_of("AAAAAAAAAA");
    assert_eq!(page, 13_362, "the hash is stored");
    let mut others = (0..).map(|number| format!("{number:010}"));
    let [old, new] = [(); 2].map(|()| others.find(|id| page_of(id) == page).unwrap());
    store(&registry, &[old.clone(), new.clone()]);
    registry.note_use(&old, Minute(1));
    save(&registry, NOW);
    registry.delete_key(&old).block_on().unwrap();
    assert_eq!(saved(&registry, &old), Some(Minute(1)));
    registry.note_use(&new, Minute(2));
    save(&registry, NOW);
    assert_eq!((saved(&registry, &old), saved(&registry, &new)), (None, Some(Minute(2))));
}

#[test]
fn unrecorded_time_is_not_unused() {
    let registry = registry();
    store(&registry, &["old".to_owned()]);
    let key = registry.get_key("old").unwrap();
    let is_unused = |now| registry.key_uses().of(&key).is_unused_for(DAY, now);
    let upgraded = NOW.plus(100 * DAY);
    assert!(!is_unused(upgraded));
    assert_eq!(save(&registry, upgraded), 1);
    assert!(!is_unused(upgraded.plus(DAY - MINUTE)));
    assert!(is_unused(upgraded.plus(DAY)));

    // The key may have been used at the end of its minute.
    let used = Minute::of(upgraded.plus(DAY));
    registry.note_use("old", used);
    assert!(!is_unused(used.start().plus(DAY)));
    assert!(is_unused(used.end().plus(DAY)));
}

#[test]
fn node_without_keys_writes_nothing() {
    assert_eq!(save(&registry(), NOW), 0);
}

#[test]
fn agent_reports_until_a_node_accepts() {
    let (agent, node) = (Registry::none(), registry());
    let ids: Vec<_> = (0..RECORDS_MAX + 1).map(|number| format!("{number:010}")).collect();
    store(&node, &ids);
    for id in &ids {
        // Its clock is ahead.
        agent.note_use(id, Minute::of(NOW.plus(DAY)));
    }
    for (is_up, expected) in [(false, 1), (true, 2), (true, 0)] {
        let calls = Cell::new(0);
        let send = async |report| {
            calls.set(calls.get() + 1);
            is_up && node.accept_key_uses(&report, NOW)
        };
        agent.report_key_uses(NOW, send).block_on();
        assert_eq!(calls.get(), expected);
    }
    save(&node, NOW);
    assert!(ids.iter().all(|id| saved(&node, id) == Some(Minute::of(NOW))));
    for minutes in [ids.into_iter().map(|id| (id, 1)).collect(), [("x".repeat(17), 1)].into()] {
        assert!(!node.accept_key_uses(&ReportKeyUsesRequest { minutes }, NOW));
    }
}
