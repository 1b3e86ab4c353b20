//! Counter batches and snapshots, concurrently and through a Raft group.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use openraft::EntryPayload;
use openraft::storage::RaftStateMachine as _;
use parking_lot::Mutex;
use tollgate_core::command::{Atomicity, Call, ChargeOp, Command, GroupBounds, HashSlot};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::{Algorithm, Quota, Window};
use tollgate_core::replica::Batch;
use tollgate_core::time::{LogTime, ManualClock, Now, Wall};
use tollgate_proto::log::encode_batch;

use super::fixture::Fixture;
use super::{ApplyWatcher, GroupState, NoopWatcher, SharedState, StateMachine, StateView};
use crate::log::{MemoryLog, Retention};
use crate::machine::SnapshotData;
use crate::meta::ClusterId;
use crate::snapshot::{BlockingExecutor, GroupRef, SnapshotDecoder, SnapshotEncoder};
use crate::types::{Data, Entry, SnapshotMeta, log_id};

const GROUP: u32 = 1;
const OWNER: GroupRef = GroupRef { cluster: ClusterId(7), group: GROUP };

/// Keys that the tests spread their charges over.
const KEYS: u64 = 5_000;

fn now(millis: u64) -> Now {
    let nanos = millis * 1_000_000;
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn charging(number: u64, charge: Charge) -> ChargeOp {
    let key = Key::from_halves(number.wrapping_mul(0x9e37_79b9_7f4a_7c15), number);
    let algorithm = match number % 3 {
        0 => Algorithm::FixedWindow,
        1 => Algorithm::SlidingWindow,
        _ => Algorithm::TokenBucket { burst: 20 },
    };
    let window = Window::from_duration(Duration::from_secs(60)).expect("a window");
    ChargeOp {
        key,
        slot: HashSlot(0),
        quota: Quota {
            window,
            algorithm,
            counts_refused: false,
            ..Quota::per_unit(10, window.unit())
        },
        charge,
        domain: DomainTag(1),
        text: format!("tenant/{number}").into(),
        shadow: false,
        quota_mode: false,
        tier: None,
        thresholds: None,
    }
}

fn batch(millis: u64, commands: Vec<Command>) -> Bytes {
    let calls = commands.into_iter().map(Call::new).collect();
    encode_batch(&Batch { at: now(millis), session: None, calls })
}

fn bound() -> Bytes {
    let bounds = GroupBounds { keys_max: 100_000, bytes_max: 64 << 20, reservations_max: 100 };
    batch(0, vec![Command::SetBounds(bounds)])
}

/// The `number`th batch: some charges of keys that it chooses.
fn charges(number: u64) -> Bytes {
    let charge_at = |at: u64| charging((number * 31 + at * 17) % KEYS, Charge::Hits(1));
    let charges = (0..10).map(charge_at).collect();
    batch(number, vec![Command::Charge { charges, atomicity: Atomicity::Independent }])
}

fn entry(index: u64, data: Bytes) -> Entry {
    Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(Data(data)) }
}

fn store(watcher: Arc<dyn ApplyWatcher>) -> (SharedState, StateMachine) {
    let clock = Arc::new(ManualClock::starting_at(Wall::default()));
    let log = MemoryLog::new(clock, GroupState::read_stamp(GROUP));
    let machine = SharedState::new(GroupState::for_group(GROUP));
    let store = StateMachine::new(machine.clone(), log, watcher, BlockingExecutor::ThreadPool);
    (machine, store)
}

async fn apply(store: &mut StateMachine, index: u64, data: Bytes) {
    let entries = stream::iter([Ok((entry(index, data), None))]);
    store.apply(entries).await.expect("applied");
}

fn meta(index: u64) -> SnapshotMeta {
    SnapshotMeta { last_log_id: Some(log_id(1, index)), ..SnapshotMeta::default() }
}

fn frames(index: u64, view: StateView) -> Vec<Bytes> {
    SnapshotEncoder::new(OWNER, &meta(index), view).collect()
}

fn decode(frames: &[Bytes]) -> Option<(SnapshotMeta, SnapshotData)> {
    let mut decoder = SnapshotDecoder::new(OWNER);
    frames.iter().try_for_each(|frame| decoder.push(frame)).ok()?;
    decoder.finish().ok()
}

#[tokio::test]
async fn view_is_unchanged_by_later_batches() {
    let (machine, mut store) = store(Arc::new(NoopWatcher));
    apply(&mut store, 0, bound()).await;
    for number in 1..1_000 {
        apply(&mut store, number, charges(number)).await;
    }
    let view = machine.view();
    let before = frames(999, view.clone());
    let written = tokio::task::spawn_blocking({
        let view = view.clone();
        move || frames(999, view)
    });
    for number in 1_000..11_000 {
        apply(&mut store, number, charges(number)).await;
    }
    assert_eq!(written.await.expect("written"), before, "while batches were applied");
    assert_eq!(frames(999, view), before, "after them");
    assert_ne!(frames(999, machine.view()), before, "they changed the state");
}

#[tokio::test]
async fn installed_state_evolves_like_its_source() {
    let (machine, mut first) = store(Arc::new(NoopWatcher));
    apply(&mut first, 0, bound()).await;
    for number in 1..2_000 {
        apply(&mut first, number, charges(number)).await;
    }
    let (covers, data) = decode(&frames(1_999, machine.view())).expect("a good snapshot");
    let (copy, mut second) = store(Arc::new(NoopWatcher));
    second.install_snapshot(&covers, data).await.expect("installed");
    assert_eq!(copy.applied(), Some(log_id(1, 1_999)));
    assert_eq!(copy.latest(), machine.latest());
    for number in 2_000..4_000 {
        apply(&mut first, number, charges(number)).await;
        apply(&mut second, number, charges(number)).await;
    }
    assert_eq!(frames(3_999, copy.view()), frames(3_999, machine.view()));
}

#[tokio::test]
async fn corrupt_counter_snapshot_is_rejected() {
    let (machine, mut store) = store(Arc::new(NoopWatcher));
    apply(&mut store, 0, bound()).await;
    apply(&mut store, 1, charges(1)).await;
    let frames = frames(1, machine.view());
    assert!(decode(&frames).is_some());
    for at in 0..frames.len() {
        for byte in 0..frames[at].len() {
            let mut corrupted = frames.clone();
            let mut frame = corrupted[at].to_vec();
            frame[byte] ^= 0x20;
            corrupted[at] = frame.into();
            assert!(decode(&corrupted).is_none(), "byte {byte} of frame {at}");
        }
    }
}

#[derive(Default)]
struct RecordingWatcher(Mutex<Vec<(u64, Vec<Key>)>>);

impl ApplyWatcher for RecordingWatcher {
    fn on_invalidated(&self, index: u64, keys: &[Key]) {
        self.0.lock().push((index, keys.to_vec()));
    }

    fn on_snapshot_installed(&self, index: u64) {
        self.0.lock().push((index, Vec::new()));
    }
}

#[tokio::test]
async fn watcher_is_notified_of_refunds() {
    let recorder = Arc::new(RecordingWatcher::default());
    let (machine, mut store) = store(Arc::clone(&recorder) as Arc<dyn ApplyWatcher>);
    let keys: Vec<Key> = (0..4).map(|number| charging(number, Charge::Hits(0)).key).collect();
    apply(&mut store, 0, bound()).await;
    apply(&mut store, 1, charges(1)).await;
    let refund = charging(1, Charge::Refund(1));
    let charges = vec![charging(0, Charge::Hits(1)), refund];
    let commands = vec![
        Command::Charge { charges, atomicity: Atomicity::Independent },
        Command::Reset { keys: vec![keys[2]], keeps_refunds: true },
        Command::RollBack { charges: vec![charging(3, Charge::Hits(1))], charged_at: now(1) },
    ];
    apply(&mut store, 2, batch(2, commands)).await;
    apply(&mut store, 3, Bytes::from_static(b"\xff\xff no batch")).await;
    assert_eq!(*recorder.0.lock(), [(2, keys[1..].to_vec())]);
    let (covers, data) = decode(&frames(3, machine.view())).expect("a good snapshot");
    store.install_snapshot(&covers, data).await.expect("installed");
    assert_eq!(recorder.0.lock().last(), Some(&(3, Vec::new())));
}

#[tokio::test(start_paused = true)]
async fn follower_installs_snapshot_under_load() {
    const RETENTION: Retention = Retention {
        age_min: Duration::ZERO,
        age_max: Duration::from_secs(3_600),
        bytes_min: 64 << 10,
        bytes_max: 64 << 10,
    };
    let fixture = Fixture::start(GROUP, || GroupState::for_group(GROUP), RETENTION).await;
    fixture.write(bound()).await;
    let leader = fixture.leader().await.id;
    let follower = fixture.nodes.keys().copied().find(|&id| id != leader).expect("a follower");
    fixture.links.cut(follower);
    for number in 1..1_000 {
        fixture.write(charges(number)).await;
        if number % 100 == 0 {
            tokio::time::sleep(2 * super::COMPACTION_INTERVAL).await; // tidy: virtual time
        }
    }
    fixture.links.heal(follower);
    let mut last = 0;
    for number in 1_000..3_000 {
        last = fixture.write(charges(number)).await;
    }
    fixture.all_applied(last).await;
    assert_ne!(fixture.links.snapshots(), 0);
    let states: Vec<_> =
        fixture.nodes.values().map(|node| frames(last, node.machine.view())).collect();
    assert!(states.iter().all(|state| *state == states[0]), "all nodes hold the same");
}
