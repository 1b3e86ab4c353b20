//! In-memory groups for tests of code built on a gateway. Each is one real replica shared by all
//! nodes; the test chooses the leader and injects faults.
//!
//! There is no network and no log, but a real group's guarantees hold: entries are applied at most
//! once and in one order, and an entry reported as not proposed really was not.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tollgate_core::bucket::Outcome;
use tollgate_core::command::{ChargeOp, DecisionTag, GroupBounds};
use tollgate_core::key::{DomainTag, KeySecret};
use tollgate_core::replica::{Batch, Replica, Usage};
use tollgate_core::time::{Clock, MajorityTime, Monotonic, NANOS_PER_SECOND, Now, Wall};
use tollgate_proto::log;

use crate::gateway::traits::{
    Committed, Forward, GroupHandle, GroupId, GroupSummary, ProposeError,
};
use crate::gateway::{
    DenialCache, Gateway, GatewayOptions, GatewayParts, GatewayTasks, group_handle,
};
use crate::machine::collect_invalidated;
use crate::node::ForwardHandler as _;
use crate::types::NodeId;

/// A clock that moves with the runtime's time, which a test may pause.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RuntimeClock {
    origin: tokio::time::Instant,
}

impl RuntimeClock {
    /// Starts a clock at monotonic time zero and a wall time in 2023.
    #[expect(clippy::disallowed_methods, reason = "it is the runtime's time, not the machine's")]
    pub(crate) fn start() -> Self {
        Self { origin: tokio::time::Instant::now() }
    }
}

impl Clock for RuntimeClock {
    #[expect(clippy::disallowed_methods, reason = "it is the runtime's time, not the machine's")]
    fn monotonic(&self) -> Monotonic {
        Monotonic::default().plus(tokio::time::Instant::now() - self.origin)
    }

    fn wall(&self) -> Wall {
        let start = Wall::from_nanos(1_700_000_040 * NANOS_PER_SECOND);
        start.plus(self.monotonic().since(Monotonic::default()))
    }
}

/// A fault that affects the next proposed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Not appended; the outcome is reported as unknown.
    LoseEntry,
    /// Appended; the outcome is reported as unknown.
    LoseResponse,
    /// Appended just before the next entry; the outcome is reported as unknown.
    Late,
    /// Appended just before the next entry; the proposal never completes.
    Stall,
    /// Definitely not appended.
    Refuse,
}

/// A group that all nodes of a test share.
pub(crate) struct MemoryGroup {
    id: GroupId,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    leader: watch::Sender<Option<(NodeId, u64)>>,
}

#[derive(Default)]
struct State {
    replica: Replica,
    term: u64,
    index: u64,
    stamp: Option<(Now, Monotonic)>,
    /// Faults for the next proposals.
    faults: VecDeque<Fault>,
    /// Delayed entries, applied before the next one.
    late: Vec<Bytes>,
    delay: Duration,
    /// Every node's denial cache.
    denials: Vec<Arc<DenialCache>>,
    /// Every batch that was applied; none, if they are not kept.
    log: Vec<Batch>,
}

impl MemoryGroup {
    /// Starts a new term with `leader`, or without a leader.
    pub(crate) fn set_leader(&self, leader: Option<NodeId>) {
        let mut state = self.state.lock();
        state.term += 1;
        let term = state.term;
        self.leader.send_replace(leader.map(|leader| (leader, term)));
    }

    /// Changes the leader without notifying watchers, as when a leader has reached its majority.
    pub(crate) fn set_leader_silently(&self, leader: NodeId) {
        let mut state = self.state.lock();
        state.term += 1;
        let term = state.term;
        self.leader.send_if_modified(|current| {
            *current = Some((leader, term));
            false
        });
    }

    /// Has no leader `meanwhile`, and then the same one in the same term.
    pub(crate) async fn lose_quorum(&self, meanwhile: impl Future<Output = ()>) {
        let leader = self.leader.send_replace(None);
        meanwhile.await;
        self.leader.send_replace(leader);
    }

    /// Queues faults for the next proposals, one each.
    pub(crate) fn inject(&self, faults: impl IntoIterator<Item = Fault>) {
        self.state.lock().faults.extend(faults);
    }

    /// Sets how long an entry takes to be committed.
    pub(crate) fn delay(&self, delay: Duration) {
        self.state.lock().delay = delay;
    }

    /// Looks at the state.
    pub(crate) fn read<T>(&self, inspect: impl FnOnce(&Replica) -> T) -> T {
        inspect(&self.state.lock().replica)
    }

    /// Every batch that was applied, in order.
    pub(crate) fn log(&self) -> Vec<Batch> {
        self.state.lock().log.clone()
    }

    fn propose(&self, me: NodeId, term: u64, data: Bytes) -> ProposalResult {
        let mut state = self.state.lock();
        if *self.leader.borrow() != Some((me, term)) {
            let leader = self.leader.borrow().map(|(leader, _)| leader);
            return ProposalResult::Now(Err(ProposeError::NotLeader(leader)));
        }
        match state.faults.pop_front() {
            None => ProposalResult::After(state.delay, self.append(&mut state, &data)),
            Some(Fault::Refuse) => ProposalResult::Now(Err(ProposeError::NotLeader(None))),
            Some(Fault::LoseEntry) => ProposalResult::Now(Err(ProposeError::Unknown)),
            Some(Fault::LoseResponse) => {
                self.append(&mut state, &data);
                ProposalResult::Now(Err(ProposeError::Unknown))
            }
            Some(fault) => {
                state.late.push(data);
                let never = fault == Fault::Stall;
                if never {
                    ProposalResult::Never
                } else {
                    ProposalResult::Now(Err(ProposeError::Unknown))
                }
            }
        }
    }

    fn append(&self, state: &mut State, data: &[u8]) -> Committed {
        for late in std::mem::take(&mut state.late) {
            self.apply(state, &late);
        }
        self.apply(state, data)
    }

    fn apply(&self, state: &mut State, data: &[u8]) -> Committed {
        state.index += 1;
        let index = state.index;
        let Ok(batch) = log::decode_batch(data) else {
            return Committed { index, reply: Bytes::new() };
        };
        state.stamp = Some((batch.at, self.clock.monotonic()));
        let responses = state.replica.apply(&batch);
        let mut keys = Vec::new();
        collect_invalidated(&batch, &responses, &mut keys);
        for denials in &state.denials {
            denials.invalidate(self.id, index, &keys);
        }
        state.log.push(batch);
        Committed { index, reply: log::encode_replies(&responses) }
    }
}

enum ProposalResult {
    Now(Result<Committed, ProposeError>),
    After(Duration, Committed),
    Never,
}

/// One node's handle to a shared group.
struct MemoryGroupHandle {
    me: NodeId,
    group: Arc<MemoryGroup>,
}

impl GroupHandle for MemoryGroupHandle {
    fn id(&self) -> GroupId {
        self.group.id
    }

    fn leader(&self) -> Option<(NodeId, u64)> {
        *self.group.leader.borrow()
    }

    fn leader_term(&self) -> Option<u64> {
        self.leader().filter(|(leader, _)| *leader == self.me).map(|(_, term)| term)
    }

    fn propose(
        &self,
        term: u64,
        data: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        let proposed = self.group.propose(self.me, term, data);
        Box::pin(async move {
            match proposed {
                ProposalResult::Now(result) => result,
                ProposalResult::Never => std::future::pending().await,
                ProposalResult::After(delay, committed) => {
                    if !delay.is_zero() {
                        tokio::time::sleep(delay).await; // tidy: virtual time
                    }
                    Ok(committed)
                }
            }
        })
    }

    fn last_stamp(&self) -> Option<(Now, Monotonic)> {
        self.group.state.lock().stamp
    }

    fn leader_changed(&self) -> BoxFuture<'static, ()> {
        let mut leader = self.group.leader.subscribe();
        Box::pin(async move {
            if leader.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        })
    }

    fn summary(&self) -> GroupSummary {
        self.group.read(group_handle::summarize)
    }

    fn usage_by_limit(&self) -> BTreeMap<DomainTag, Usage> {
        self.group.read(Replica::usage_by_limit)
    }

    fn has_decided(&self, tag: DecisionTag) -> bool {
        self.group.read(|replica| replica.has_decided(tag))
    }

    fn preview(&self, charges: &[ChargeOp]) -> Vec<(Outcome, Outcome)> {
        self.group.read(|replica| group_handle::preview(replica, charges))
    }
}

/// Nodes that share groups in memory.
pub(crate) struct MemoryCluster {
    groups: Vec<Arc<MemoryGroup>>,
    nodes: Mutex<BTreeMap<NodeId, Arc<Gateway>>>,
    cut_off: Mutex<BTreeSet<NodeId>>,
}

/// Capacity of the test groups.
pub(crate) const BOUNDS: GroupBounds =
    GroupBounds { keys_max: 100_000, bytes_max: 64 << 20, reservations_max: 1_000 };

impl MemoryCluster {
    /// Nodes 1 to `nodes` and groups 1 to `groups`, whose leaders are the nodes in turn. Each
    /// node's tasks are to be run by the caller.
    pub(crate) fn start(
        nodes: u64,
        groups: GroupId,
        clock: &Arc<dyn Clock>,
        options: GatewayOptions,
    ) -> (Arc<Self>, Vec<(Arc<Gateway>, GatewayTasks)>) {
        let group = |id: GroupId| {
            let leader = (1 + u64::from(id - 1) % nodes.max(1), 1);
            let state = Mutex::new(State { term: 1, ..State::default() });
            let leader = watch::Sender::new(Some(leader));
            Arc::new(MemoryGroup { id, clock: Arc::clone(clock), state, leader })
        };
        let groups: Vec<_> = (1..=groups).map(group).collect();
        let (gateways, cut_off) = (Mutex::default(), Mutex::default());
        let cluster = Arc::new(Self { groups, nodes: gateways, cut_off });
        let started = (1..=nodes).map(|me| cluster.node(me, clock, options)).collect();
        (cluster, started)
    }

    fn node(
        self: &Arc<Self>,
        me: NodeId,
        clock: &Arc<dyn Clock>,
        options: GatewayOptions,
    ) -> (Arc<Gateway>, GatewayTasks) {
        let denials = Arc::new(DenialCache::new(self.groups.len(), options.denials_max));
        let handle = |group: &Arc<MemoryGroup>| {
            group.state.lock().denials.push(Arc::clone(&denials));
            Arc::new(MemoryGroupHandle { me, group: Arc::clone(group) }) as Arc<dyn GroupHandle>
        };
        let own = Arc::clone(clock);
        let parts = GatewayParts {
            clocks: Arc::new(move || MajorityTime::new(vec![own.wall()], 1)),
            timing: Arc::default(),
            me,
            session: me,
            groups: self.groups.iter().map(handle).collect(),
            forward: Arc::new(MemoryTransport { from: me, cluster: Arc::downgrade(self) }),
            clock: Arc::clone(clock),
            capacity: Arc::new(|| BOUNDS),
            secret: KeySecret::new([7; 16]),
            denials,
        };
        let (gateway, running) = Gateway::new(parts, options);
        self.nodes.lock().insert(me, Arc::clone(&gateway));
        (gateway, running)
    }

    /// A group, by its name.
    ///
    /// # Panics
    /// If there is none of this name.
    pub(crate) fn group(&self, id: GroupId) -> &Arc<MemoryGroup> {
        self.groups.get(id as usize - 1).expect("a group of the test")
    }

    /// Cuts a node off from others, or connects it again.
    pub(crate) fn cut_off(&self, node: NodeId, is_cut_off: bool) {
        let mut cut_off = self.cut_off.lock();
        if is_cut_off {
            cut_off.insert(node)
        } else {
            cut_off.remove(&node)
        };
    }
}

/// Forwards one node's batches to the others.
struct MemoryTransport {
    from: NodeId,
    cluster: Weak<MemoryCluster>,
}

impl Forward for MemoryTransport {
    fn forward(
        &self,
        to: NodeId,
        group: GroupId,
        batch: Bytes,
    ) -> BoxFuture<'static, Result<Committed, ProposeError>> {
        let target = self.cluster.upgrade().and_then(|cluster| {
            let cut_off = cluster.cut_off.lock();
            let is_open = !cut_off.contains(&to) && !cut_off.contains(&self.from);
            is_open.then(|| cluster.nodes.lock().get(&to).cloned()).flatten()
        });
        match target {
            Some(node) => node.forwarded(self.from, group, batch),
            None => Box::pin(async { Err(ProposeError::NotLeader(None)) }),
        }
    }
}
