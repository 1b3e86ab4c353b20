//! Tests of the tables' keys, pages, swaps and readers.

use std::sync::Arc;

use tollgate_core::time::ManualClock;
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::Registry;

fn registry() -> Arc<Registry> {
    Registry::in_memory(Arc::new(ManualClock::default()))
}

#[test]
fn pages_stay_within_their_table() {
    let registry = registry();
    let mut writes = vec![ACME_PARTS.put(b"a", &vec![9])];
    for (value, id) in (0..).zip(["", "a", "a\0", "b"]) {
        writes.push(IMPORTED_KEYS.put(id.as_bytes(), &vec![value]));
    }
    registry.write(writes).block_on().unwrap();
    let page = |after, count| IMPORTED_KEYS.page(&registry, after, count, &|it| Some(it.value[0]));
    assert_eq!(page(None, 2), (vec![0, 1], true));
    assert_eq!(page(Some(b"a"), 2), (vec![2, 3], false));
    assert_eq!(page(Some(b"aa"), 0), (vec![], true));
    assert_eq!(page(Some(b"b"), usize::MAX), (vec![], false));
    assert_eq!(IMPORTED_KEYS.count(&registry), 4);
}

#[test]
fn swap_requires_the_current_revision() {
    let registry = registry();
    let swap = |revision, value: Option<Vec<u8>>| {
        let write = ACME_PARTS.compare_and_swap(b"a", revision, value.as_ref());
        registry.try_write(vec![write]).block_on().unwrap()
    };
    assert!(swap(0, Some(vec![1])));
    assert!(!swap(0, Some(vec![2])));
    let record = ACME_PARTS.get(&registry, b"a").unwrap().record;
    assert_eq!((record.key(), record.value()), (&b"ma"[..], &[1][..]));
    assert!(!swap(record.revision() + 1, None));
    assert!(swap(record.revision(), None));
    assert!(ACME_PARTS.get(&registry, b"a").is_none());
}

#[test]
fn released_kinds_keep_their_readers() {
    for prefix in "kiqravsmbctwuU".bytes() {
        let is_shared = Kind::of(&[prefix]).unwrap().readers == Readers::Agents;
        assert_eq!(is_shared, b"kirc".contains(&prefix));
    }
}

#[test]
fn restricted_keys_have_their_own_status() {
    use prost::Message as _;

    let plain = ApiKey::default();
    let labelled = ApiKey { labels: [("a".into(), "b".into())].into(), ..plain.clone() };
    let restricted = ApiKey { allow_from: vec!["10.0.0.0/8".parse().unwrap()], ..plain.clone() };
    for (key, status) in [(plain, 0), (labelled, 0), (restricted, 3)] {
        let write = API_KEYS.put(b"a", &key);
        let value = write.value.unwrap();
        assert_eq!(message::ApiKey::decode(&*value).unwrap().status, status);
        let read = codec::decode_key("a", &value).unwrap();
        assert_eq!(
            (read.status, read.labels, read.allow_from),
            (key.status, key.labels, key.allow_from)
        );
    }
}
