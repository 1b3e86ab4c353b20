//! What a snapshot costs: `cargo run --release -p tollgate-raft --example snapshot -- KEYS`.
//!
//! Fills a counter group with that many keys, takes a view, encodes it on another thread while
//! batches continue, then decodes and installs it.

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use openraft::EntryPayload;
use openraft::storage::RaftStateMachine as _;
use tollgate_core::command::{Atomicity, Bounds, Call, ChargeOp, Command, HashSlot};
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{DomainTag, Key};
use tollgate_core::limit::{Algorithm, ColdStartMode, Quota, Unit, Window};
use tollgate_core::replica::Batch;
use tollgate_core::time::{Clock as _, LogTime, Monotonic, Now, Wall};
use tollgate_proto::log::encode_batch;
use tollgate_raft::log::MemoryLog;
use tollgate_raft::machine::{GroupState, NoopWatcher, SharedState, StateMachine};
use tollgate_raft::meta::ClusterId;
use tollgate_raft::snapshot::{BlockingExecutor, GroupRef, SnapshotDecoder, SnapshotEncoder};
use tollgate_raft::types::{Data, Entry, SnapshotMeta, log_id};
use tollgate_runtime::clock::SystemClock;

const GROUP: u32 = 1;
const OWNER: GroupRef = GroupRef { cluster: ClusterId(7), group: GROUP };
const BATCH: u64 = 100;

fn main() -> ExitCode {
    let keys = std::env::args().nth(1).and_then(|keys| keys.parse().ok());
    let Some(keys) = keys else {
        eprintln!("say how many keys");
        return ExitCode::FAILURE;
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime {
        Ok(runtime) => runtime.block_on(measure(keys)),
        Err(error) => {
            eprintln!("no runtime: {error}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

struct Fixture {
    clock: SystemClock,
    machine: SharedState,
    store: StateMachine,
    index: u64,
}

impl Fixture {
    fn new(clock: SystemClock) -> Self {
        let log = MemoryLog::new(Arc::new(clock), GroupState::read_stamp(GROUP));
        let machine = SharedState::new(GroupState::for_group(GROUP));
        let store = StateMachine::new(
            machine.clone(),
            log,
            Arc::new(NoopWatcher),
            BlockingExecutor::ThreadPool,
        );
        Self { clock, machine, store, index: 0 }
    }

    /// Applies a batch and returns how long it took.
    async fn apply(&mut self, commands: Vec<Command>) -> Duration {
        self.index += 1;
        let calls =
            commands.into_iter().map(|command| Call { idempotency: None, command }).collect();
        let nanos = self.index * 1_000;
        let at = Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) };
        let data = Data(encode_batch(&Batch { at, session: None, calls }));
        let entry = Entry { log_id: log_id(1, self.index), payload: EntryPayload::Normal(data) };
        let before = self.clock.monotonic();
        if let Err(error) = self.store.apply(stream::iter([Ok((entry, None))])).await {
            eprintln!("not applied: {error}");
        }
        self.clock.monotonic().since(before)
    }

    /// Charges a batch of evenly spaced keys, starting at `first`.
    async fn charge(&mut self, first: u64, stride: u64, keys: u64) -> Duration {
        let calls = (0..BATCH).map(|at| {
            let charges = vec![charge_op((first + at * stride) % keys)];
            Command::Charge { charges, atomicity: Atomicity::Independent }
        });
        self.apply(calls.collect()).await
    }
}

fn charge_op(number: u64) -> ChargeOp {
    let high = number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ChargeOp {
        key: Key::from_halves(high ^ high >> 29, high.wrapping_mul(0xbf58_476d_1ce4_e5b9)),
        slot: HashSlot(0),
        quota: Quota {
            limit: 1_000,
            window: Window::from_unit(Unit::Day),
            algorithm: Algorithm::TokenBucket { burst: 100 },
            counts_refused: false,
            penalty_max: None,
            cold_start: ColdStartMode::Fresh,
            tracks_last_request: true,
        },
        charge: Charge::Hits(1),
        domain: DomainTag(1),
        text: format!("tenant_{number:08}/route_orders/get").into(),
        shadow: false,
        quota_mode: false,
    }
}

async fn measure(keys: u64) {
    let clock = SystemClock::start();
    let mut fixture = Fixture::new(clock);
    let resident_before = resident_bytes();
    let capacity = usize::try_from(keys * 2).unwrap_or(usize::MAX);
    let bounds = Bounds { keys_max: capacity, bytes_max: usize::MAX / 2, reservations_max: 1_000 };
    fixture.apply(vec![Command::SetBounds(bounds)]).await;
    let started = clock.monotonic();
    for first in (0..keys).step_by(BATCH as usize) {
        fixture.charge(first, 1, keys).await;
    }
    let grown = resident_bytes().saturating_sub(resident_before);
    report("fill", clock, started);
    println!("resident: {} MiB, {} bytes a key", grown >> 20, grown / keys);
    quantiles("apply 100 charges, no view", &mut times(&mut fixture, keys, 10_000).await);

    let started = clock.monotonic();
    let view = fixture.machine.view();
    report("view", clock, started);
    let covers = SnapshotMeta { last_log_id: Some(log_id(1, fixture.index)), ..Default::default() };
    let is_written = Arc::new(AtomicBool::new(false));
    let writer = tokio::task::spawn_blocking({
        let (is_written, covers) = (Arc::clone(&is_written), covers.clone());
        move || {
            let started = clock.monotonic();
            let frames: Vec<Bytes> = SnapshotEncoder::new(OWNER, &covers, view).collect();
            report("encode", clock, started);
            is_written.store(true, Ordering::Release);
            frames
        }
    });
    let mut meanwhile = Vec::new();
    while !is_written.load(Ordering::Acquire) {
        meanwhile.extend(times(&mut fixture, keys, 10).await);
    }
    quantiles("apply 100 charges, while it is encoded", &mut meanwhile);
    println!("resident with view: {} MiB", resident_bytes() >> 20);
    let Ok(frames) = writer.await else { return };
    let bytes: usize = frames.iter().map(Bytes::len).sum();
    println!("frames: {}, {} MiB, {} bytes a key", frames.len(), bytes >> 20, bytes as u64 / keys);

    let started = clock.monotonic();
    let mut unpacker = SnapshotDecoder::new(OWNER);
    for frame in &frames {
        if let Err(error) = unpacker.push(frame) {
            return eprintln!("not taken: {error}");
        }
    }
    drop(frames);
    let Ok((covers, data)) = unpacker.finish() else { return };
    report("decode", clock, started);
    let mut other = Fixture::new(clock);
    let started = clock.monotonic();
    let _ = other.store.install_snapshot(&covers, data).await;
    report("install", clock, started);
}

async fn times(fixture: &mut Fixture, keys: u64, batches: u64) -> Vec<Duration> {
    let mut times = Vec::new();
    for _ in 0..batches {
        let first = fixture.index.wrapping_mul(7_919_777);
        times.push(fixture.charge(first % keys, 104_729, keys).await);
    }
    times
}

fn quantiles(what: &str, times: &mut [Duration]) {
    times.sort_unstable();
    let at = |per_mille: usize| times.get(times.len() * per_mille / 1_000).copied();
    let [half, p99, p999] = [at(500), at(990), at(999)].map(Option::unwrap_or_default);
    let longest = times.last().copied().unwrap_or_default();
    println!("{what}: {} p50 {half:?} p99 {p99:?} p99.9 {p999:?} max {longest:?}", times.len());
}

fn report(what: &str, clock: SystemClock, started: Monotonic) {
    println!("{what}: {:?}", clock.monotonic().since(started));
}

/// Bytes that this process has in memory.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0) << 10
}
