//! A node's peers by name, shared by all groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_core::time::{Clock, Monotonic};

use super::connections::{Connections, Connector};
use super::old_handshake::OldHandshake;
use super::peer::Peer;
use super::refusals::RefusalStats;
use super::transport::{BoxIo, Dial, Target};
use crate::snapshot_progress::SnapshotProgress;
use crate::timing::Timing;
use crate::types::{Member, NodeId};

/// How long a peer must report that it does not reach this node until operators see it: the report
/// is of the peer's last round of calls, and this node may have started since.
const ONE_WAY_MIN: Duration = Duration::from_secs(5);

/// The connections to all peers.
pub(crate) struct PeerPool {
    connector: Connector,
    /// Counts the refusals between this node and its peers.
    pub(crate) refusals: Arc<RefusalStats>,
    /// The results of the last hello round.
    pub(crate) contacts: Mutex<Contacts>,
    /// Since when each peer reports that it does not reach this node.
    one_way: Mutex<BTreeMap<String, Monotonic>>,
    /// The peers by name, bounded by the members and the configured peers.
    open: Mutex<BTreeMap<String, Arc<Peer>>>,
    /// By group.
    snapshots: Mutex<BTreeMap<u32, Arc<SnapshotProgress>>>,
}

impl PeerPool {
    pub(crate) fn new(
        dial: Arc<dyn Dial>,
        clock: Arc<dyn Clock>,
        old_handshake: OldHandshake,
        timing: Arc<Timing>,
    ) -> Self {
        let (stats, runtime) = (Arc::default(), tokio::runtime::Handle::current());
        let connector = Connector { dial, clock, old_handshake, timing, stats, runtime };
        let (contacts, one_way, open) = (Mutex::default(), Mutex::default(), Mutex::default());
        Self {
            connector,
            refusals: Arc::default(),
            contacts,
            one_way,
            open,
            snapshots: Mutex::default(),
        }
    }

    /// The snapshots of a group that this node sends.
    pub(crate) fn snapshots(&self, group: u32) -> Arc<SnapshotProgress> {
        Arc::clone(self.snapshots.lock().entry(group).or_default())
    }

    pub(crate) fn timing(&self) -> &Arc<Timing> {
        &self.connector.timing
    }

    pub(super) fn old_handshake(&self) -> &OldHandshake {
        &self.connector.old_handshake
    }

    /// Opens a connection that is not for gRPC.
    pub(super) async fn dial(&self, target: Target) -> std::io::Result<BoxIo> {
        self.connector.dial.dial(target).await
    }

    #[cfg(test)]
    pub(crate) fn dial_stats(&self) -> &super::backoff::DialStats {
        &self.connector.stats
    }

    /// Notes whether the peer `name` reports that it does not reach this node. True once it has
    /// done so for [`ONE_WAY_MIN`].
    pub(crate) fn note_one_way(&self, name: &str, is_reported: bool) -> bool {
        let (mut one_way, now) = (self.one_way.lock(), self.connector.clock.monotonic());
        if !is_reported {
            one_way.remove(name);
            return false;
        }
        now.since(*one_way.entry(name.to_owned()).or_insert(now)) >= ONE_WAY_MIN
    }

    /// The peer with this name. `address` is used only for a name that is new.
    pub(crate) fn named(&self, name: &str, address: &str) -> Arc<Peer> {
        let mut open = self.open.lock();
        if let Some(peer) = open.get(name) {
            return Arc::clone(peer);
        }
        let peer = Arc::new(Peer::new(self.connect(Target::new(address))));
        open.insert(name.to_owned(), Arc::clone(&peer));
        peer
    }

    pub(crate) fn member(&self, member: &Member) -> Arc<Peer> {
        self.named(&member.name, &member.address)
    }

    /// Creates connections that no peer uses yet.
    pub(crate) fn connect(&self, target: Target) -> Arc<Connections> {
        self.connector.connect(target)
    }
}

/// The result of the last discovery round among the listed nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contacts {
    /// Nodes that did not respond, with the reason; may include this one.
    pub unreachable: BTreeMap<String, String>,
    /// Nodes that respond but cannot reach this one, with the reason they report.
    pub one_way: BTreeMap<String, String>,
    /// The nodes that each responder does not reach.
    pub missed: BTreeMap<String, BTreeSet<String>>,
    /// The starts that answered.
    pub incarnations: BTreeSet<NodeId>,
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use futures_util::future::BoxFuture;
    use tollgate_core::time::{ManualClock, Wall};
    use tollgate_proto::peer::PingRequest;

    use super::*;

    struct Refuse;

    impl Dial for Refuse {
        fn dial(&self, _: Target) -> BoxFuture<'static, std::io::Result<BoxIo>> {
            Box::pin(async { Err(std::io::ErrorKind::ConnectionRefused.into()) })
        }
    }

    #[tokio::test]
    async fn peer_outlives_the_runtime_that_first_named_it() {
        let clock = Arc::new(ManualClock::starting_at(Wall::default()));
        let pool = PeerPool::new(Arc::new(Refuse), clock, OldHandshake::default(), Arc::default());
        let name_it = || {
            let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
            runtime.block_on(async { pool.named("b", "b:1") })
        };
        let peer = std::thread::scope(|scope| scope.spawn(name_it).join().unwrap());
        peer.control().ping(PingRequest::default()).await.unwrap_err();
        assert_eq!(pool.dial_stats().dialed.load(Ordering::Relaxed), 1);
    }
}
