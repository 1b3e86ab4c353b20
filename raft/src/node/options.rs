//! A node's startup options and dependencies.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use openraft::Config;
use tollgate_core::time::Clock;

use super::auto_join::AutoJoin;
use super::data_dir::DataOptions;
use super::restore::Recovery;
use super::settings::Settings;
use crate::durable::DataRequirement;
use crate::group::GroupId;
use crate::machine::{ApplyWatcher, configure};
use crate::meta::{GROUPS_MAX, LEVEL_FLOOR, LEVEL_MAX, MEMBERS_MAX, NAME_BYTES_MAX, is_valid_name};
use crate::network::{Dial, Incoming, OldHandshake};
use crate::snapshot::BlockingExecutor;
use crate::timing::Timers;

/// Fills bytes with secure randomness, or fails.
pub type Random = Arc<dyn Fn(&mut [u8]) -> io::Result<()> + Send + Sync>;

/// The system's randomness.
pub fn system_random() -> Random {
    Arc::new(|bytes| getrandom::fill(bytes).map_err(|error| io::Error::other(error.to_string())))
}

/// The operator's settings.
#[derive(Clone, Debug)]
pub struct NodeOptions {
    /// This node's name: one of `peers`.
    pub name: String,
    /// Every node's peer address (`host:port`) by name, including this node's.
    pub peers: BTreeMap<String, String>,
    /// Lets nodes join without an invitation, and removes unlisted ones that are gone.
    pub auto_join: Option<AutoJoin>,
    /// Authenticates members of 0.1.4. The transport authenticates all others.
    pub old_handshake: OldHandshake,
    /// Groups of counters of a cluster that this node bootstraps: 1 to [`GROUPS_MAX`]. A cluster
    /// that exists keeps its own.
    pub groups: u32,
    /// The first values of the settings that may change.
    pub settings: Settings,
    /// How fast a lost leader is noticed.
    pub timers: Timers,
    /// The members that lead the groups while they can; all members if empty.
    pub preferred_leaders: Vec<String>,
    /// Where the node persists state; `None` keeps everything in memory.
    pub data: Option<DataOptions>,
    /// Why this node takes no part in the bootstrap of an empty cluster.
    pub requires_data: Option<DataRequirement>,
    /// The newest feature level that this node agrees to; all that it knows, if absent.
    pub level_max: Option<u32>,
    /// A backup to restore as a new cluster, initially of this node only.
    pub recover_from: Option<Recovery>,
}

/// A node's injected dependencies: time, randomness and connections, so that a simulation controls
/// them.
pub struct NodeParts {
    /// Both clocks.
    pub clock: Arc<dyn Clock>,
    /// Opens connections to peers.
    pub dial: Arc<dyn Dial>,
    /// The connections of peers.
    pub incoming: Incoming,
    /// The source of ids and of the key secret.
    pub random: Random,
    /// Seeds the election times of a simulation; `None` elsewhere.
    pub seed: Option<u64>,
    /// Runs the writing of snapshots.
    pub executor: BlockingExecutor,
    /// The kernel boot id, if known: see [`boot_id`](tollgate_runtime::os::boot_id).
    pub boot: Option<String>,
    /// Creates each group's apply watcher.
    pub watcher: Arc<dyn Fn(GroupId) -> Arc<dyn ApplyWatcher> + Send + Sync>,
}

/// Why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A node's name is invalid.
    #[error(
        "invalid node name {0:?}: expected 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_` or \
             `.`"
    )]
    Name(String),
    /// This node is not among the peers, so none could reach it.
    #[error("this node's name `{0}` is not listed in `cluster.members`")]
    NotAPeer(String),
    /// Too many.
    #[error("`cluster.members` must have at most {MEMBERS_MAX} entries, found {0}")]
    Peers(usize),
    /// Too long.
    #[error("invalid address of member `{0}`: expected `HOST:PORT` of at most 300 bytes")]
    Address(String),
    /// None or too many.
    #[error("`cluster.groups` must be from 1 to {GROUPS_MAX}, found {0}")]
    Groups(u32),
    /// openraft rejects its settings.
    #[error("invalid Raft settings: {0}")]
    Raft(#[from] openraft::ConfigError),
    /// Another process runs there.
    #[error(
        "the data directory {0} is in use by another process; stop that process, or choose \
             another directory"
    )]
    InUse(String),
    /// The data directory cannot be created or written to.
    #[error("cannot use the data directory {0}: {1}")]
    Dir(String, io::Error),
    /// There is no randomness.
    #[error("cannot get random bytes from the operating system: {0}")]
    Random(#[from] io::Error),
}

/// Bytes of a peer's address, at most.
pub(super) const ADDRESS_BYTES_MAX: usize = 300;

/// Requests that may wait for a group's own task. openraft's 65 536 slots cost 2 MB a group; the
/// gateway has eight batches of each node in flight.
const GROUP_QUEUE_MAX: u64 = 1_024;

/// Entries of one message, at most; its bytes are bounded by the log.
const MESSAGE_ENTRIES_MAX: u64 = 8_192;

/// openraft's own timers, in milliseconds. They outlast any of ours, so that only ours take effect:
/// see `election.rs`.
const UNUSED_TIMER_MILLIS: u64 = 600_000;

impl NodeOptions {
    /// The newest feature level that this node agrees to.
    pub(super) fn level(&self) -> u32 {
        self.level_max.map_or(LEVEL_MAX, |max| max.clamp(LEVEL_FLOOR, LEVEL_MAX))
    }

    /// Validates the options and builds openraft's configuration.
    pub(super) fn validate(&self) -> Result<Arc<Config>, StartError> {
        if let Some(name) = self.peers.keys().chain([&self.name]).find(|name| !is_valid_name(name))
        {
            return Err(StartError::Name(name.clone()));
        }
        if !self.peers.contains_key(&self.name) {
            return Err(StartError::NotAPeer(self.name.clone()));
        }
        if self.peers.len() > MEMBERS_MAX {
            return Err(StartError::Peers(self.peers.len()));
        }
        let is_invalid = |(_, address): &(&String, &String)| {
            address.len() > ADDRESS_BYTES_MAX || !address.contains(':')
        };
        if let Some((name, _)) = self.peers.iter().find(is_invalid) {
            return Err(StartError::Address(name.clone()));
        }
        if !(1..=GROUPS_MAX).contains(&self.groups) {
            return Err(StartError::Groups(self.groups));
        }
        Ok(Arc::new(raft_config().validate()?))
    }
}

fn raft_config() -> Config {
    let mut config = Config {
        cluster_name: "tollgate".into(),
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: UNUSED_TIMER_MILLIS,
        election_timeout_min: UNUSED_TIMER_MILLIS * 2,
        election_timeout_max: UNUSED_TIMER_MILLIS * 3,
        // Resend entries to a follower that silently lost some. Otherwise the leader panics, or
        // stops replicating to it.
        allow_log_reversion: Some(true),
        max_payload_entries: MESSAGE_ENTRIES_MAX,
        api_channel_size: Some(GROUP_QUEUE_MAX),
        notification_channel_size: Some(GROUP_QUEUE_MAX),
        state_machine_channel_size: Some(GROUP_QUEUE_MAX),
        ..Config::default()
    };
    configure(&mut config);
    config
}

#[cfg(test)]
mod tests {
    use openraft::SnapshotPolicy;

    use super::*;

    #[test]
    fn unsuitable_openraft_defaults_are_overridden() {
        let config = raft_config().validate().unwrap();
        assert_eq!(config.snapshot_policy, SnapshotPolicy::Never);
        assert_eq!(config.max_in_snapshot_log_to_keep, u64::MAX);
        assert_eq!(config.enable_leader_restore, Some(false));
        assert!(!config.enable_tick);
        assert!(config.notification_channel_size.is_some_and(|size| size < 5_000));
        assert_ne!(config.broadcast_submitted_on_append, Some(true));
        assert_eq!(config.allow_log_reversion, Some(true));
    }
}
