//! What records cost: `cargo run --release -p tollgate-raft --example records -- RECORDS`.
//!
//! Fills group 0 with that many records of about 150 bytes, writes some with and without a view,
//! and restores its snapshot.

use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use tollgate_core::command::Bounds;
use tollgate_core::time::{Clock as _, Monotonic};
use tollgate_raft::machine::StateView;
use tollgate_raft::meta::{
    ClusterId, ClusterSpec, Incarnation, LEVEL_OF_RECORDS, META_GROUP, MetaState, Precondition,
    RecordWrite,
};
use tollgate_raft::snapshot::{GroupRef, SnapshotDecoder, SnapshotEncoder};
use tollgate_raft::types::{Member, SnapshotMeta, log_id};
use tollgate_runtime::clock::SystemClock;

const OWNER: GroupRef = GroupRef { cluster: ClusterId(7), group: META_GROUP };
const BATCH: u64 = 1_000;

fn main() -> ExitCode {
    let records = std::env::args().nth(1).and_then(|records| records.parse().ok());
    match records.and_then(measure) {
        Some(()) => ExitCode::SUCCESS,
        None => {
            eprintln!("say how many records");
            ExitCode::FAILURE
        }
    }
}

/// A record whose key is nowhere near that of the one before.
fn write(number: u64) -> RecordWrite {
    let key = format!("key/{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let value = Some(Bytes::from(vec![number as u8; 130]));
    RecordWrite { key: key.into(), value, precondition: Precondition::Any }
}

fn empty() -> Option<MetaState> {
    let member = Member { name: "a".into(), address: "a:7600".into() };
    let bounds = Bounds { keys_max: 1, bytes_max: 1, reservations_max: 1 };
    let members = vec![Incarnation { id: 1, member }];
    let mut meta = MetaState::new();
    meta.apply(&MetaState::bootstrap_entry(&ClusterSpec::new(
        OWNER.cluster,
        [7; 16],
        1,
        bounds,
        members,
    )?));
    meta.apply(&MetaState::raise_level_entry(LEVEL_OF_RECORDS));
    Some(meta)
}

fn measure(records: u64) -> Option<()> {
    let clock = SystemClock::start();
    let (mut meta, before) = (empty()?, resident_bytes());
    let started = clock.monotonic();
    for first in (0..records).step_by(BATCH as usize) {
        let writes: Vec<_> = (first..(first + BATCH).min(records)).map(write).collect();
        meta.apply(&MetaState::write_entry(&writes));
    }
    report("fill", clock, started);
    let grown = resident_bytes().saturating_sub(before);
    println!("{:?}, resident: {} MiB, {} bytes each", meta.records(), grown >> 20, grown / records);

    let mut one = |is_viewed: bool| {
        let mut times: Vec<_> = (0..1_000_u64)
            .map(|at| {
                let view = is_viewed.then(|| meta.clone());
                let entry = MetaState::write_entry(&[write(at.wrapping_mul(104_729) % records)]);
                let started = clock.monotonic();
                meta.apply(&entry);
                let time = clock.monotonic().since(started);
                drop(view);
                time
            })
            .collect();
        times.sort_unstable();
        let at =
            |percent: usize| times.get(times.len() * percent / 100).copied().unwrap_or_default();
        println!("write one, viewed: {is_viewed}: p50 {:?} p99 {:?}", at(50), at(99));
    };
    one(false);
    one(true);

    let covers = SnapshotMeta { last_log_id: Some(log_id(1, 1)), ..SnapshotMeta::default() };
    let started = clock.monotonic();
    let frames: Vec<_> = SnapshotEncoder::new(OWNER, &covers, StateView::Meta(meta)).collect();
    report("encode", clock, started);
    let bytes: usize = frames.iter().map(Bytes::len).sum();
    println!("frames: {}, {} MiB", frames.len(), bytes >> 20);
    let started = clock.monotonic();
    let mut unpacker = SnapshotDecoder::new(OWNER);
    frames.iter().try_for_each(|frame| unpacker.push(frame)).ok()?;
    let restored = unpacker.finish().ok()?;
    report("decode", clock, started);
    drop(restored);
    Some(())
}

fn report(what: &str, clock: SystemClock, started: Monotonic) {
    let elapsed: Duration = clock.monotonic().since(started);
    println!("{what}: {elapsed:?}");
}

/// Bytes that this process has in memory.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0) << 10
}
