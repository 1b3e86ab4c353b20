//! Records compared with a map model, and through snapshots.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;

use super::super::tests::{assemble, three_members};
use super::super::{
    KEY_BYTES_MAX, LEVEL_OF_RECORDS, LEVEL_OF_SPARE_RECORDS, MetaChunks, MetaState, Precondition,
    VALUE_BYTES_MAX, WRITES_BYTES_MAX, decode_result,
};
use super::*;

/// Key to revision and value.
type Model = BTreeMap<Vec<u8>, (u64, Vec<u8>)>;

fn write(key: impl Into<Vec<u8>>, value: Option<&[u8]>, expects: Precondition) -> RecordWrite {
    let (key, value) = (key.into().into(), value.map(Bytes::copy_from_slice));
    RecordWrite { key, value, precondition: expects }
}

fn put(key: impl Into<Vec<u8>>, value: &[u8]) -> RecordWrite {
    write(key, Some(value), Precondition::Any)
}

/// Applies the same writes to the model.
fn write_to(
    model: &mut Model,
    revision: u64,
    writes: &[RecordWrite],
) -> Result<u64, WriteRejection> {
    for (which, write) in writes.iter().enumerate() {
        let current = model.get(&write.key[..]).map_or(0, |(revision, _)| *revision);
        let is_expected = match write.precondition {
            Precondition::Any => true,
            Precondition::Absent => current == 0,
            Precondition::Revision(revision) => current == revision,
        };
        if !is_expected {
            return Err(WriteRejection::Conflict { which, revision: current });
        }
    }
    let next = revision + u64::from(!writes.is_empty());
    for write in writes {
        match &write.value {
            Some(value) => drop(model.insert(write.key.to_vec(), (next, value.to_vec()))),
            None => drop(model.remove(&write.key[..])),
        }
    }
    Ok(next)
}

fn assert_matches_model(records: &Records, model: &Model) {
    let to_pair =
        |record: &Record| (record.key().to_vec(), (record.revision(), record.value().to_vec()));
    let found: Vec<_> = records.iter().map(to_pair).collect();
    let expected: Vec<_> = model.clone().into_iter().collect();
    assert_eq!(found, expected);
    assert_eq!(records.len(), model.len());
    let bytes = |(key, (_, value)): (&Vec<u8>, &(u64, Vec<u8>))| key.len() + value.len();
    assert_eq!(records.bytes(), model.iter().map(bytes).sum::<usize>());
    let chunks = records.chunks.len();
    assert!(chunks <= 1 + 4 * model.len() / CHUNK_MAX, "{chunks} chunks of {}", model.len());
    assert!(records.chunks.iter().all(|chunk| (1..=CHUNK_MAX).contains(&chunk.records.len())));
}

fn some_write() -> impl Strategy<Value = RecordWrite> {
    // So few keys that most repeat.
    let key = (0..8_u8, 0..12_u8).prop_map(|(first, second)| vec![first, second]);
    let expects = prop_oneof![
        6 => Just(Precondition::Any),
        1 => Just(Precondition::Absent),
        1 => (1..40_u64).prop_map(Precondition::Revision),
    ];
    let value = prop::option::weighted(0.6, vec(any::<u8>(), 0..4));
    (key, value, expects).prop_map(|(key, value, expects)| write(key, value.as_deref(), expects))
}

proptest! {
    #[test]
    fn records_and_views_match_the_model(
        batches in vec(vec(some_write(), 0..12), 1..60),
        viewed in 0..60_usize,
        prefix in 0..8_u8,
    ) {
        let (mut records, mut model) = (Records::default(), Model::new());
        let mut view = (records.clone(), model.clone());
        for (at, mut writes) in batches.into_iter().enumerate() {
            writes.sort_by(|one, other| one.key.cmp(&other.key));
            writes.dedup_by(|one, other| one.key == other.key);
            let expected = write_to(&mut model, records.revision(), &writes);
            prop_assert_eq!(records.write(&writes, true), expected);
            assert_matches_model(&records, &model);
            if at == viewed {
                view = (records.clone(), model.clone());
            }
        }
        assert_matches_model(&view.0, &view.1);
        let prefix = [prefix];
        let found: Vec<_> = records.with_prefix(&prefix).map(|record| record.key().to_vec()).collect();
        let expected: Vec<_> = model.keys().filter(|key| key.starts_with(&prefix)).cloned().collect();
        prop_assert_eq!(found, expected);
        for (key, (revision, _)) in &model {
            prop_assert_eq!(records.get(key).map(Record::revision), Some(*revision));
        }
    }
}

fn state_with(entries: &[Vec<RecordWrite>]) -> MetaState {
    let mut meta = MetaState::new();
    meta.apply(&MetaState::bootstrap_entry(
        &three_members(1).with_level(LEVEL_OF_RECORDS).unwrap(),
    ));
    for writes in entries {
        let response = meta.apply(&MetaState::write_entry(writes)).response;
        assert!(matches!(decode_result(&response), Some(Ok(_))), "{writes:?}");
    }
    meta
}

#[test]
fn missing_or_duplicate_chunks_are_rejected() {
    let batch = |at: u16| {
        let writes = (0..250_u16).map(|key| put((at * 250 + key).to_be_bytes(), &[7; 4_000]));
        writes.collect::<Vec<_>>()
    };
    let meta = state_with(&(0..4).map(batch).collect::<Vec<_>>());
    let parts: Vec<_> = MetaChunks::new(&meta).collect();
    assert_eq!(parts.len(), 5, "the cluster, and 4 MB of records");
    assert!(parts.iter().all(|part| part.len() < 1_100_000));
    assert_eq!(assemble(parts.iter().cloned()).unwrap(), meta);
    for at in 0..parts.len() {
        let mut missing = parts.clone();
        missing.remove(at);
        assert!(assemble(missing.into_iter()).is_err());
        let mut doubled = parts.clone();
        doubled.insert(at, parts[at].clone());
        assert!(assemble(doubled.into_iter()).is_err());
    }
}

#[test]
fn encoding_is_independent_of_history() {
    let all: Vec<_> = (0..200_u8).map(|key| put([key], b"v")).collect();
    let mut one = state_with(&[Vec::new(), all.clone()]);
    // The other one had more, and got these one by one and backwards.
    let more = (0..1_000_u16).map(|key| put([&[9], &key.to_be_bytes()[..]].concat(), b"w"));
    let gone = (0..1_000_u16)
        .map(|key| write([&[9], &key.to_be_bytes()[..]].concat(), None, Precondition::Revision(1)));
    let mut other = state_with(&[more.collect(), gone.collect()]);
    all.iter()
        .rev()
        .for_each(|write| drop(other.apply(&MetaState::write_entry(std::slice::from_ref(write)))));
    for meta in [&mut one, &mut other] {
        while meta.records().revision() < 300 {
            meta.apply(&MetaState::write_entry(&all));
        }
        while meta.applied() < 1_000 {
            meta.apply(b"");
        }
    }
    assert_eq!(one, other);
    assert!(MetaChunks::new(&one).eq(MetaChunks::new(&other)));
}

#[test]
fn out_of_bounds_writes_are_ignored() {
    let key = |len: usize| vec![1; len];
    let value = |len: usize| vec![1; len];
    for (writes, fits) in [
        (vec![put(key(KEY_BYTES_MAX), &value(VALUE_BYTES_MAX))], true),
        (vec![put(key(KEY_BYTES_MAX + 1), b"")], false),
        (vec![put(key(0), b"")], false),
        (vec![put(key(1), &value(VALUE_BYTES_MAX + 1))], false),
        (vec![put(key(1), b""), put(key(1), b"")], false),
        ((0..=255_u8).map(|at| put([at], &value(WRITES_BYTES_MAX / 256 - 1))).collect(), true),
        ((0..=255_u8).map(|at| put([at, 0], &value(WRITES_BYTES_MAX / 256 - 1))).collect(), false),
    ] {
        assert_eq!(RecordWrite::are_valid(&writes), fits, "{writes:?}");
        assert_eq!(MetaState::is_write_entry(MetaState::write_entry(&writes)), fits);
        let mut meta = state_with(&[]);
        assert_eq!(meta.apply(&MetaState::write_entry(&writes)).written.is_some(), fits);
        assert_eq!(meta.records().is_empty(), !fits);
    }
}

#[test]
fn spare_capacity_requires_its_feature_level() {
    let some = |first: usize, count: usize| {
        let keys = (first..first + count).map(|key| put(key.to_be_bytes(), b""));
        keys.collect::<Vec<_>>()
    };
    let mut meta = state_with(&[some(0, RECORDS_MAX)]);
    assert!(meta.records().is_full_with(1) && !meta.records().is_full_with(0));
    let more = MetaState::write_entry(&some(RECORDS_MAX, RECORDS_SPARE));
    assert_eq!(decode_result(&meta.apply(&more).response), Some(Err(WriteRejection::Full)));
    meta.apply(&MetaState::raise_level_entry(LEVEL_OF_SPARE_RECORDS));
    assert!(matches!(decode_result(&meta.apply(&more).response), Some(Ok(_))));
    assert_eq!(assemble(MetaChunks::new(&meta)).unwrap(), meta);
    let beyond = MetaState::write_entry(&some(RECORDS_MAX + RECORDS_SPARE, 1));
    assert_eq!(decode_result(&meta.apply(&beyond).response), Some(Err(WriteRejection::Full)));
}

#[test]
fn debug_hides_keys_and_values() {
    let writes = vec![put("the key", b"the value")];
    let text = format!(
        "{writes:?} {:?} {:?}",
        state_with(std::slice::from_ref(&writes)),
        MetaState::write_entry(&writes).len()
    );
    assert!(!text.contains("the ") && !text.contains("116, 104"), "{text}");
}
