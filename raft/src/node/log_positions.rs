//! Tracks other incarnations' confirmed log positions: one that returns with less was started from
//! a stale copy of its directory.
//!
//! A leader learns its followers' positions from replication. Every member reports its own in
//! hello responses. A file keeps all of them, for the case that all members restart.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::io::Write as _;
use std::path::Path;
use std::time::Duration;

use tollgate_runtime::private_fs;

use super::data_dir::DataDir;
use super::groups::RunningGroups;
use super::inner::NodeInner;
use crate::bootstrap;
use crate::group::GroupId;
use crate::types::{LogId, NodeId, log_id};

/// Interval between hello rounds.
const HELLO_INTERVAL: Duration = Duration::from_secs(1);

/// Rounds that an idle node skips. No log grows meanwhile.
const IDLE_SKIPS: u32 = 4;

/// The last entry that each incarnation is known to have had in each group.
pub(super) type Positions = BTreeMap<(NodeId, GroupId), LogId>;

const FILE: &str = "positions";

/// More than the positions of all members in all groups.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// Polls the members' log positions for as long as this node is a member.
pub(super) async fn track_log_positions(node: &NodeInner) {
    while let Some(running) = node.running() {
        let timing = node.peers.timing();
        let was_idle = timing.is_idle();
        let responses = bootstrap::hello_all(&node.peers, &node.local_with_members()).await;
        node.check_membership(&running, responses.values());
        for peer in responses.values().filter(|peer| peer.cluster == Some(running.cluster)) {
            for group in running.replicas() {
                if let Some(last) = peer.own_logs.get(&group.id()) {
                    group.record_log_progress(peer.id, *last);
                }
            }
        }
        timing.sleep(HELLO_INTERVAL).await;
        for _ in (0..IDLE_SKIPS).take_while(|_| was_idle && timing.is_idle()) {
            timing.sleep(HELLO_INTERVAL).await;
        }
    }
}

/// Keeps the file up to date for as long as this node is a member. It is only evidence, so it is not
/// synced, and a failure to write or read it is no error.
pub(super) async fn save_log_positions(node: &NodeInner) {
    let Some(files) = node.data_dir.as_ref().filter(|_| node.is_durable() && !node.is_single())
    else {
        return;
    };
    let mut saved = Vec::new();
    while let Some(content) = node.running().map(|running| encode(&running)) {
        if content != saved {
            saved.clone_from(&content);
            let file = files.groups_dir().join(FILE);
            let partial = file.with_extension("new");
            let write = move || {
                private_fs::create(&partial)?.write_all(&content)?;
                fs::rename(partial, file)
            };
            drop(node.executor.run(write).await);
        }
        node.peers.timing().sleep(HELLO_INTERVAL).await;
    }
}

/// Recalls the positions that this incarnation knew in its last run.
pub(super) fn load_log_positions(files: &DataDir, running: &RunningGroups) {
    for ((id, group), last) in read_positions(&files.groups_dir()) {
        if let Some(group) = running.group(group) {
            group.record_log_progress(id, last);
        }
    }
}

/// Reads the file in a directory of groups.
pub(super) fn read_positions(groups: &Path) -> Positions {
    let mut content = Vec::new();
    drop(
        fs::File::open(groups.join(FILE))
            .and_then(|it| it.take(FILE_BYTES_MAX).read_to_end(&mut content)),
    );
    let rows = match content.split_last_chunk() {
        Some((rows, checksum)) if crc32fast::hash(rows) == u32::from_le_bytes(*checksum) => rows,
        _ => &[],
    };
    let position = |row: &[[u8; 8]; 4]| {
        let [group, id, term, index] = row.map(u64::from_le_bytes);
        Some(((id, group.try_into().ok()?), log_id(term, index)))
    };
    rows.as_chunks().0.as_chunks().0.iter().filter_map(position).collect()
}

/// Rows of group, incarnation, term and index, and then a CRC-32; all little-endian.
fn encode(running: &RunningGroups) -> Vec<u8> {
    let (spec, mut content) = (running.membership.spec(), Vec::new());
    for group in running.replicas() {
        for member in spec.members() {
            let Some(last) = group.last_known_log(member.id) else { continue };
            let row = [group.id().into(), member.id, last.leader_id.term, last.index];
            content.extend(row.map(u64::to_le_bytes).as_flattened());
        }
    }
    content.extend(crc32fast::hash(&content).to_le_bytes());
    content
}
