//! Three nodes of a group in one process, whose links can be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use openraft::alias::SnapshotOf;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::{Config, Raft};
use parking_lot::Mutex;
use tollgate_core::time::{ManualClock, Wall};

use super::{GroupState, NoopWatcher, SharedState, StateMachine, configure, run_compaction};
use crate::durable::DurableLog;
use crate::log::{MemoryLog, Retention};
use crate::machine::SnapshotData;
use crate::meta::ClusterId;
use crate::snapshot::{BlockingExecutor, GroupRef, SnapshotReceiver, send};
use crate::snapshot_progress::SnapshotProgress;
use crate::types::{Data, Member, NodeId, RaftVote, TypeConfig};

/// Longest wait for anything.
pub(super) const TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));

pub(super) type TestRaft = Raft<TypeConfig, StateMachine>;

/// A node of the fixture.
#[derive(Clone)]
pub(super) struct Node {
    pub(super) id: NodeId,
    pub(super) raft: TestRaft,
    pub(super) log: MemoryLog,
    pub(super) machine: SharedState,
}

/// The fake network: connectivity and a count of transferred snapshots.
#[derive(Clone)]
pub(super) struct Links(Arc<Mutex<LinkState>>);

struct LinkState {
    owner: GroupRef,
    nodes: BTreeMap<NodeId, TestRaft>,
    cut: BTreeSet<NodeId>,
    snapshots: usize,
    /// Flips a bit of the frame at this place of the next snapshot.
    corrupt_frame: Option<usize>,
}

impl Links {
    pub(super) fn cut(&self, node: NodeId) {
        self.0.lock().cut.insert(node);
    }

    pub(super) fn heal(&self, node: NodeId) {
        self.0.lock().cut.remove(&node);
    }

    pub(super) fn corrupt_next(&self, frame: usize) {
        self.0.lock().corrupt_frame = Some(frame);
    }

    pub(super) fn was_corrupted(&self) -> bool {
        self.0.lock().corrupt_frame.is_none()
    }

    pub(super) fn snapshots(&self) -> usize {
        self.0.lock().snapshots
    }

    fn between(&self, from: NodeId, to: NodeId) -> Result<TestRaft, Unreachable<TypeConfig>> {
        let state = self.0.lock();
        if state.cut.contains(&from) || state.cut.contains(&to) {
            return Err(Unreachable::new(&io::Error::other("the link is cut")));
        }
        let unknown = || Unreachable::new(&io::Error::other("no such node"));
        state.nodes.get(&to).cloned().ok_or_else(unknown)
    }
}

/// A started group of three, and its first leader.
pub(super) struct Fixture {
    pub(super) nodes: BTreeMap<NodeId, Node>,
    pub(super) links: Links,
    pub(super) progress: Arc<SnapshotProgress>,
    /// Ages the entries of the logs.
    pub(super) clock: Arc<ManualClock>,
}

impl Fixture {
    pub(super) async fn start(
        group: u32,
        machine: impl Fn() -> GroupState,
        retention: Retention,
    ) -> Self {
        let owner = GroupRef { cluster: ClusterId(7), group };
        let state = LinkState {
            owner,
            nodes: BTreeMap::new(),
            cut: BTreeSet::new(),
            snapshots: 0,
            corrupt_frame: None,
        };
        let links = Links(Arc::new(Mutex::new(state)));
        let mut config = Config { enable_pre_vote: Some(true), ..Config::default() };
        configure(&mut config);
        let config = Arc::new(config.validate().expect("a valid configuration"));
        let mut nodes = BTreeMap::new();
        let clock = Arc::new(ManualClock::starting_at(Wall::default()));
        let progress = Arc::<SnapshotProgress>::default();
        for id in 1..=3 {
            let log = MemoryLog::new(Arc::<ManualClock>::clone(&clock), |_| None);
            let machine = SharedState::new(machine());
            let store = StateMachine::new(
                machine.clone(),
                log.clone(),
                Arc::new(NoopWatcher),
                BlockingExecutor::ThreadPool,
            );
            let network = Factory { from: id, links: links.clone() };
            let storage = DurableLog::without_disk(log.clone());
            let raft = Raft::new(id, Arc::clone(&config), network, storage, store);
            let raft = raft.await.expect("a node");
            tokio::spawn(run_compaction(
                raft.clone(),
                log.clone(),
                retention,
                Default::default(),
                Arc::clone(&progress),
            ));
            links.0.lock().nodes.insert(id, raft.clone());
            nodes.insert(id, Node { id, raft, log, machine });
        }
        let members: BTreeMap<NodeId, Member> =
            nodes.keys().map(|&id| (id, Member::default())).collect();
        nodes[&1].raft.initialize(members).await.expect("founded");
        Self { nodes, links, progress, clock }
    }

    /// Waits for a leader that is not partitioned.
    pub(super) async fn leader(&self) -> &Node {
        let cut = self.links.0.lock().cut.clone();
        let other = self.nodes.keys().find(|id| !cut.contains(id)).expect("one is left");
        let observed = self.nodes[other].raft.wait(TIMEOUT);
        let leads = |leader: &Option<NodeId>| leader.is_some_and(|id| !cut.contains(&id));
        let observed = observed.metrics(|metrics| leads(&metrics.current_leader), "a leader").await;
        &self.nodes[&observed.expect("a leader").current_leader.expect("it was waited for")]
    }

    /// Writes through the current leader and returns the index.
    pub(super) async fn write(&self, data: Bytes) -> u64 {
        for _ in 0..100 {
            let leader = self.leader().await;
            if let Ok(written) = leader.raft.client_write(Data(data.clone())).await {
                return written.log_id.index;
            }
            tokio::time::sleep(Duration::from_millis(50)).await; // tidy: virtual time
        }
        panic!("nothing can be written");
    }

    /// Waits until every node applied what is at `index`.
    pub(super) async fn all_applied(&self, index: u64) {
        for node in self.nodes.values() {
            let waiting = node.raft.wait(TIMEOUT);
            let applied = waiting.applied_index_at_least(Some(index), "applied").await;
            applied.expect("applied everywhere");
        }
    }
}

struct Factory {
    from: NodeId,
    links: Links,
}

struct Link {
    from: NodeId,
    to: NodeId,
    links: Links,
}

impl RaftNetworkFactory<TypeConfig> for Factory {
    type Network = Link;

    async fn new_client(&mut self, to: NodeId, _member: &Member) -> Link {
        Link { from: self.from, to, links: self.links.clone() }
    }
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let to = self.links.between(self.from, self.to)?;
        let response = to.append_entries(request).await;
        response.map_err(|error| NetworkError::new(&error).into())
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let to = self.links.between(self.from, self.to)?;
        to.vote(request).await.map_err(|error| NetworkError::new(&error).into())
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let to = self.links.between(self.from, self.to)?;
        to.pre_vote(request).await.map_err(|error| NetworkError::new(&error).into())
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: SnapshotOf<TypeConfig, SnapshotData>,
        _cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let to = self.links.between(self.from, self.to)?;
        let (owner, corrupt_frame) = {
            let mut state = self.links.0.lock();
            (state.owner, state.corrupt_frame.take())
        };
        let mut frames =
            send(owner, &snapshot.meta, snapshot.snapshot, BlockingExecutor::ThreadPool)
                .enumerate();
        let mut receiver = SnapshotReceiver::new(owner, BlockingExecutor::ThreadPool);
        let to_error = |error| StreamingError::from(NetworkError::new(&error));
        while let Some((position, frame)) = frames.next().await {
            let mut frame = Vec::from(frame);
            if corrupt_frame == Some(position) {
                *frame.last_mut().expect("a frame is never empty") ^= 1;
            }
            receiver.push(frame.into()).await.map_err(to_error)?;
        }
        let (meta, snapshot) = receiver.finish().await.map_err(to_error)?;
        self.links.0.lock().snapshots += 1;
        let installed =
            to.install_full_snapshot(vote, SnapshotOf::<TypeConfig, _> { meta, snapshot });
        installed.await.map_err(|error| NetworkError::new(&error).into())
    }
}
