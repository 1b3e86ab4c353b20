//! Chooses the followers that a leader's majority needs: those that acknowledge fastest.
//!
//! The others are *spare* for one period. A wrong choice delays a commit until that period ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::peer::Peer;
use crate::timing::{self, Timing};
use crate::types::{Membership, NodeId, is_quorum};

/// The longest that a follower waits for entries. An acknowledgement that takes this long is late.
pub(super) const PERIOD: Duration = Duration::from_millis(5);

/// The followers of one group that have a working stream.
pub(crate) struct Followers {
    leader: NodeId,
    timing: Arc<Timing>,
    membership: Box<dyn Fn() -> Membership + Send + Sync>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    streams: BTreeMap<NodeId, StreamState>,
    /// When the choice expires.
    period_end: Option<Instant>,
}

struct StreamState {
    peer: Arc<Peer>,
    /// When the oldest request without a response was sent.
    waits_since: Option<Instant>,
    is_spare: bool,
}

/// One stream's place among the [`Followers`], from its first acknowledgement until it is dropped.
pub(super) struct Follower {
    all: Arc<Followers>,
    id: NodeId,
}

/// A follower's part in the current period.
pub(super) struct Period {
    pub(super) end: Instant,
    pub(super) is_spare: bool,
}

impl Followers {
    pub(super) fn new(
        leader: NodeId,
        timing: Arc<Timing>,
        membership: Box<dyn Fn() -> Membership + Send + Sync>,
    ) -> Arc<Self> {
        Arc::new(Self { leader, timing, membership, state: Mutex::default() })
    }

    pub(super) fn follower(self: &Arc<Self>, id: NodeId) -> Follower {
        Follower { all: Arc::clone(self), id }
    }

    /// All groups rank by the peers' times, so that their entries share writes.
    fn choose(&self, streams: &mut BTreeMap<NodeId, StreamState>, now: Instant) {
        let delay = |stream: &StreamState| {
            let waited = stream.waits_since.map(|since| now - since).filter(|it| *it >= PERIOD);
            waited.unwrap_or_else(|| stream.peer.ack_time())
        };
        let mut ranked: Vec<_> = streams.iter_mut().map(|(id, it)| (delay(it), *id, it)).collect();
        ranked.sort_unstable_by_key(|(delay, id, _)| (*delay, *id));
        let (members, mut prompt) = ((self.membership)(), vec![self.leader]);
        // Until it has applied an entry, the leader knows no members.
        let is_known = members.log_id().is_some();
        for (delay, id, stream) in ranked {
            stream.is_spare = is_known && is_quorum(&members, |id| prompt.contains(&id));
            prompt.extend((delay < PERIOD).then_some(id));
        }
    }
}

impl Follower {
    pub(super) fn period(&self) -> Period {
        let (now, mut state) = (timing::now(), self.all.state.lock());
        let end = state.period_end.filter(|end| now < *end).unwrap_or_else(|| {
            self.all.choose(&mut state.streams, now);
            *state.period_end.insert(self.all.timing.round_down(now + PERIOD, PERIOD))
        });
        Period { end, is_spare: state.streams.get(&self.id).is_some_and(|it| it.is_spare) }
    }

    /// Notes a request that was sent when no other was in flight.
    pub(super) fn on_sent(&self, at: Instant) {
        self.all.state.lock().streams.entry(self.id).and_modify(|it| it.waits_since = Some(at));
    }

    /// Notes an acknowledgement, and when the next request in flight was sent.
    pub(super) fn on_acked(&self, peer: &Arc<Peer>, waits_since: Option<Instant>) {
        let new = || StreamState { peer: Arc::clone(peer), waits_since, is_spare: false };
        self.all.state.lock().streams.entry(self.id).or_insert_with(new).waits_since = waits_since;
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut state = self.all.state.lock();
        if state.streams.remove(&self.id).is_some() {
            state.period_end = None;
        }
    }
}
