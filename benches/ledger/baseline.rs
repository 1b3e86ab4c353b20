//! The baseline: a `DashMap` from the same key to the same count and text.

use dashmap::DashMap;
use tollgate_core::key::Key;
use tollgate_core::limit::Algorithm;
use tollgate_core::store::ShardBounds;

use super::CaseStats;
use super::cases::{Charger, measure, name};

/// The state of a fixed window and its key, without any bound or order of eviction.
struct Counter {
    _expires_at: u64,
    hits: u32,
    _domain: u32,
    _text: Box<str>,
}

pub(crate) fn run(keys: u32) -> anyhow::Result<CaseStats> {
    let names = Charger::new(Algorithm::FixedWindow, ShardBounds { keys_max: 1, bytes_max: 1 });
    let map: DashMap<Key, Counter> = DashMap::new();
    let stats = measure(keys, |number| {
        let name = name(number);
        let fresh = || Counter {
            _expires_at: u64::MAX,
            hits: 0,
            _domain: 1,
            _text: format!("bench user={name}").into(),
        };
        let mut counter = map.entry(names.key("bench", &name)).or_insert_with(fresh);
        counter.hits = counter.hits.saturating_add(1);
    })?;
    Ok(CaseStats { keys: map.len(), ..stats })
}
