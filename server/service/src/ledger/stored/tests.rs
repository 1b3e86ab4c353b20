//! Tests of a single node's files: crashes, damage, compaction and orderly restarts.

use tempfile::TempDir;
use tollgate_config::ResponseOptions;
use tollgate_core::descriptor::{Descriptor, Entry, Request};
use tollgate_core::limit::{NAMED_DOMAIN, NAMED_KEY};
use tollgate_core::time::{ManualClock, Wall};
use tollgate_testing::block_on::BlockOn as _;

use super::*;
use crate::decide::{CallOptions, Decider};
use crate::snapshot::ActiveConfig;

const FILE: &str = "node: {data_dir: data}
limits:
  monthly: {by: [client], limit: 100, window: month, metered: true}
  hourly: {by: [client], limit: 100, window: 1h, algorithm: sliding_window}";

const START: Wall = Wall::from_nanos(1_799_000_000_000_000_000);

struct Node {
    stored: StoredCounters,
    decider: Decider,
}

impl Node {
    fn start(dir: &TempDir, wall: Wall, keys_max: usize) -> Self {
        let (bounds, clock) =
            (ShardBounds { keys_max, bytes_max: 1 << 30 }, ManualClock::starting_at(wall));
        let stored = StoredCounters::open(dir.path(), bounds, Arc::new(clock)).unwrap();
        let domains =
            tollgate_config::Config::parse("t.yaml", FILE, Path::new("")).unwrap().domains();
        let active =
            ActiveConfig::new(domains.unwrap(), ResponseOptions::default(), &stored.secret());
        Self { decider: Decider::stored(active, &stored), stored }
    }

    /// Spends one hit, and returns the rest.
    fn hit(&self, limit: &str, client: &str) -> u64 {
        let entries =
            [(NAMED_KEY, limit), ("client", client)].map(|(key, value)| Entry { key, value });
        let descriptors = [Descriptor { entries: &entries, limit_override: None, charge: None }];
        let request = Request { domain: NAMED_DOMAIN, descriptors: &descriptors, hits_addend: 1 };
        let active = self.decider.snapshot();
        self.decider.check(&active, &request, CallOptions::default()).block_on().unwrap().outcomes
            [0]
        .remaining
    }

    fn stop(self) {
        drop(self.stored.maintain().unwrap());
    }
}

fn journals(dir: &TempDir) -> Vec<PathBuf> {
    let files =
        fs::read_dir(dir.path().join(StoredCounters::DIR)).unwrap().map(|it| it.unwrap().path());
    files.filter(|path| path.to_string_lossy().contains("journal-")).collect()
}

#[test]
fn crash_keeps_only_durable_counters() {
    let dir = tempfile::tempdir().unwrap();
    for rest in [99, 98, 97] {
        let node = Node::start(&dir, START, 1_000);
        assert_eq!([node.hit("monthly", "a"), node.hit("hourly", "a")], [rest, 99]);
    }
}

#[test]
fn orderly_stop_keeps_all_counters_once() {
    let dir = tempfile::tempdir().unwrap();
    // The bounds change the number of shards, and the clock goes back.
    let earlier = Wall::from_nanos(START.as_nanos() - 1_000_000_000);
    for (rest, wall, keys_max) in [(99, START, 1_000), (98, earlier, 90_000), (97, START, 3_000)] {
        let node = Node::start(&dir, wall, keys_max);
        assert_eq!([node.hit("monthly", "a"), node.hit("hourly", "a")], [rest; 2]);
        node.stop();
        assert_eq!(journals(&dir).len(), 1);
    }
    drop(Node::start(&dir, START, 1_000));
    assert!(!Node::start(&dir, START, 1_000).stored.is_restored);
}

#[test]
fn damage_costs_only_the_damaged_records() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(&dir, START, 1_000);
    ["a", "b", "c"].into_iter().for_each(|client| _ = node.hit("monthly", client));
    let path = &journals(&dir)[0];
    let whole = fs::read(path).unwrap();
    for at in frames::MAGIC.len()..whole.len() {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        let record = (at - frames::MAGIC.len()) * 3 / (whole.len() - frames::MAGIC.len());
        for (bytes, intact) in [(&flipped[..], 2), (&whole[..at], record)] {
            fs::write(path, bytes).unwrap();
            let mut count = 0;
            frames::read(path, 1 << 14, |_| {
                count += 1;
                Ok(())
            })
            .unwrap();
            assert_eq!(count, intact, "at {at} of {}", bytes.len());
        }
    }
    assert_eq!(Node::start(&dir, START, 1_000).decider.totals().durable, 2);
}

#[test]
fn lost_secret_prevents_the_start() {
    let dir = tempfile::tempdir().unwrap();
    Node::start(&dir, START, 1_000).hit("monthly", "a");
    fs::remove_file(dir.path().join("counters/secret")).unwrap();
    let (bounds, clock) =
        (ShardBounds { keys_max: 1, bytes_max: 1 }, Arc::new(ManualClock::default()));
    let error = StoredCounters::open(dir.path(), bounds, clock).err().unwrap();
    assert!(error.to_string().contains("counters/secret"), "{error}");
}
