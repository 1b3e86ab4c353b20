//! Round-trip and corruption tests for snapshots.

use std::time::Duration;

use proptest::prelude::*;
use prost::Message as _;
use prost::bytes::{Bytes, BytesMut};
use tollgate_core::command::Command;
use tollgate_core::limit::{Algorithm, Penalty, Quota, Unit};
use tollgate_core::replica::{Batch, Replica, Session};

use super::super::fixtures::*;
use super::super::generated as wire;
use super::*;
use wire::record::Record as Kind;

fn bounded() -> Replica {
    let mut replica = Replica::new();
    replica.apply(&batch(0, vec![call(Command::SetBounds(BOUNDS))]));
    replica
}

fn encode(replica: &Replica) -> Vec<Bytes> {
    chunks(replica.view()).collect()
}

fn decode(chunks: impl IntoIterator<Item = Bytes>) -> Result<Replica, SnapshotError> {
    let mut builder = Builder::new();
    chunks.into_iter().try_for_each(|chunk| builder.push(chunk))?;
    builder.finish()
}

/// A replica with every kind of record.
fn populated() -> Replica {
    let mut replica = bounded();
    let quotas =
        [Algorithm::FixedWindow, Algorithm::SlidingWindow, Algorithm::TokenBucket { burst: 9 }]
            .map(|algorithm| Quota { algorithm, ..Quota::per_unit(5, Unit::Minute) });
    let penalised =
        Quota { penalty: Some(Penalty::back_off(Duration::from_secs(60))), ..quotas[0] };
    let calls = quotas.into_iter().chain([penalised]).zip(1..);
    let mut calls: Vec<_> = calls.map(|(quota, number)| hit(charge_op(number, quota))).collect();
    let fingerprint = tollgate_core::key::Fingerprint::from_halves(1, 2);
    calls[1].idempotency =
        Some(tollgate_core::command::Idempotency { key: "word".into(), fingerprint });
    let hold = tollgate_core::command::HoldOp {
        op: charge_op(3, quotas[2]),
        is_fixed: false,
        name: Some("name".into()),
    };
    calls.push(call(Command::Hold {
        id: tollgate_core::key::ReservationId::from_halves(7, 8),
        hold_for: Duration::from_secs(60),
        holds: vec![hold],
        accepts_late_commit: true,
        combiner: tollgate_core::command::Combiner {
            items: vec![tollgate_core::command::DescriptorMatch::Counted(0..1)],
            modes: tollgate_core::decision::Modes::default(),
            quota_groups: Vec::new(),
        },
    }));
    let session = Some(Session { node: 5, seq: 6 });
    replica.apply(&Batch { session, ..batch(SECOND, calls) });
    // Leave a free cell.
    let key = charge_op(1, quotas[0]).key;
    replica
        .apply(&batch(SECOND, vec![call(Command::Reset { keys: vec![key], keeps_refunds: true })]));
    replica
}

fn records(chunks: &[Bytes]) -> Vec<wire::Record> {
    let decoded = chunks.iter().map(|chunk| wire::Chunk::decode(chunk.clone()).unwrap());
    decoded.flat_map(|chunk| chunk.records).collect()
}

fn to_chunks(records: Vec<wire::Record>) -> Vec<Bytes> {
    vec![wire::Chunk { records }.encode_to_vec().into()]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    /// Compared with a replica that was never serialized: same replies, same bytes.
    #[test]
    fn restored_replica_behaves_like_the_original(
        steps in proptest::collection::vec((0..SECOND, any_batch(), any::<bool>()), 1..20),
    ) {
        let (mut plain, mut moved) = (bounded(), bounded());
        let mut nanos = 0;
        for (pause, mut batch, is_moved) in steps {
            nanos += pause;
            batch.at = at(nanos);
            batch.session = batch.session.map(|session| Session { seq: session.seq % 8, ..session });
            if is_moved {
                moved = decode(encode(&moved)).unwrap();
            }
            prop_assert_eq!(plain.apply(&batch), moved.apply(&batch));
        }
        prop_assert_eq!(encode(&plain), encode(&moved));
    }
}

#[test]
fn an_empty_replica_is_one_chunk() {
    let chunks = encode(&Replica::new());
    assert_eq!(chunks.len(), 1);
    let replica = decode(chunks.clone()).unwrap();
    assert_eq!((replica.bounds(), encode(&replica)), (None, chunks));
}

#[test]
fn chunks_are_bounded_and_self_contained() {
    let mut replica = Replica::new();
    let bounds =
        tollgate_core::command::GroupBounds { keys_max: 100_000, bytes_max: 1 << 30, ..BOUNDS };
    replica.apply(&batch(0, vec![call(Command::SetBounds(bounds))]));
    let quota = Quota::per_unit(5, Unit::Hour);
    let keys = 30_000;
    for from in (0..keys).step_by(1_000) {
        let calls = (from..from + 1_000).map(|number| hit(charge_op(number, quota)));
        replica.apply(&batch(1, calls.collect()));
    }
    let chunks = encode(&replica);
    assert!(chunks.len() >= 3, "{}", chunks.len());
    assert!(chunks.iter().all(|chunk| chunk.len() <= CHUNK_BYTES_MAX));
    let (_, full) = chunks.split_last().unwrap();
    assert!(full.iter().all(|chunk| (CHUNK_BYTES..CHUNK_BYTES + 200).contains(&chunk.len())));
    let bytes: usize = chunks.iter().map(Bytes::len).sum();
    assert!(bytes < 100 * keys as usize, "{bytes}");
    let restored = decode(chunks.clone()).unwrap();
    assert_eq!(restored.totals(), replica.totals());
    assert_eq!(encode(&restored), chunks);

    let small: Vec<_> = super::chunks(replica.view()).with_size(1_000).collect();
    assert!(small.iter().all(|chunk| chunk.len() < 1_200));
    assert_eq!(encode(&decode(small).unwrap()), chunks);
}

#[test]
fn no_single_damaged_byte_does_harm() {
    let chunks = encode(&populated());
    let [chunk] = &chunks[..] else { panic!("{}", chunks.len()) };
    let mut detected = 0;
    for at in 0..chunk.len() {
        let mut bytes = BytesMut::from(&chunk[..]);
        bytes[at] ^= 1 << (at % 8);
        detected += usize::from(decode([bytes.freeze()]).is_err());
    }
    // A changed number still decodes; the transport's checksum catches that.
    assert!(detected > chunk.len() / 4, "{detected} of {}", chunk.len());
    for length in 0..chunk.len() {
        assert!(decode([chunk.slice(..length)]).is_err(), "{length}");
    }
}

#[test]
fn lost_duplicated_or_moved_record_fails() {
    let all = records(&encode(&populated()));
    assert!(decode(to_chunks(all.clone())).is_ok());
    for at in 0..all.len() {
        let mut lost = all.clone();
        let record = lost.remove(at);
        assert!(decode(to_chunks(lost.clone())).is_err(), "without {record:?}");
        let mut doubled = all.clone();
        doubled.insert(at, record.clone());
        assert!(decode(to_chunks(doubled)).is_err(), "twice {record:?}");
        let kind = |record: &wire::Record| record.record.as_ref().map(std::mem::discriminant);
        if kind(&all[0]) != kind(&record) {
            lost.insert(0, record.clone());
            assert!(decode(to_chunks(lost)).is_err(), "first {record:?}");
        }
    }
    let mut unknown = all;
    unknown.insert(1, wire::Record { record: None });
    let error = decode(to_chunks(unknown)).unwrap_err();
    assert_eq!(error, SnapshotError::Malformed(MalformedError::Missing("record")));
}

#[test]
fn impossible_counts_are_refused() {
    let changed = |change: fn(&mut Kind)| {
        let mut all = records(&encode(&populated()));
        all.iter_mut().filter_map(|record| record.record.as_mut()).for_each(change);
        decode(to_chunks(all)).unwrap_err()
    };
    let too_many_slots = changed(|record| {
        if let Kind::Shard(shard) = record {
            shard.slots = u32::MAX;
        }
    });
    let SnapshotError::Malformed(MalformedError::TooMany { found, max, .. }) = too_many_slots
    else {
        panic!("{too_many_slots}")
    };
    assert_eq!((found, max), (4_294_967_295, 65_535));
    let too_few_shards = changed(|record| {
        if let Kind::Head(head) = record {
            head.shards = 3;
        }
    });
    assert_eq!(too_few_shards, SnapshotError::OutOfOrder("shard"));
    let wrong_count = changed(|record| {
        if let Kind::Tail(tail) = record {
            tail.slots += 1;
        }
    });
    assert_eq!(wrong_count, SnapshotError::CountMismatch { what: "slots", found: 3, expected: 4 });
    let huge = Bytes::from(vec![0; CHUNK_BYTES_MAX + 1]);
    let error = decode([huge]).map(|_| ()).unwrap_err();
    let SnapshotError::Malformed(MalformedError::TooMany { found, max, .. }) = error else {
        panic!("{error}")
    };
    assert_eq!((found, max), (4_194_305, 4_194_304));
}
