//! One peer: its current connections, and what its pings show.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use openraft::Instant as _;
use parking_lot::Mutex;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, Semaphore};
use tollgate_core::time::Wall;
use tollgate_core::traffic::round_trip;
use tollgate_proto::peer::{PingResponse, Route};

use super::connections::{Client, Connections};
use super::link::Link;
use super::transport::Target;
use crate::group::GroupId;
use crate::meta::{LEVEL_FLOOR, META_GROUP};
use crate::types::{Instant, NodeId};

/// The pings that the round trip is estimated from.
const SAMPLES: usize = 5;

/// Slow pings in a row that show a longer route. Until then, a leader takes every acknowledgement
/// for late and decides nothing.
const OUTLIERS_MIN: usize = 2;

/// The acknowledgements that their moving average spans.
const ACK_SAMPLES: u32 = 8;

/// Another node, or this one as its peers reach it.
pub(crate) struct Peer {
    state: Mutex<State>,
    fell_silent: Notify,
    /// Held by the task that opens and runs a link.
    pub(crate) link_task: Arc<Semaphore>,
    /// The last reading of its wall clock, and when that arrived.
    wall: Mutex<Option<(Wall, Instant)>>,
}

struct State {
    connections: Arc<Connections>,
    link: Option<Arc<Link>>,
    ack_time: Duration,
    samples: VecDeque<Duration>,
    is_silent: bool,
    has_disk_fault: bool,
    report: Option<Arc<PingResponse>>,
    announced: Option<Target>,
    support: Support,
}

/// Whether a peer can read what this node writes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Support {
    /// The peer has not responded since this node started.
    Unknown,
    Supported,
    /// The peer agrees at most to this feature level, which is below [`LEVEL_FLOOR`].
    TooOld(u32),
}

impl Peer {
    pub(super) fn new(connections: Arc<Connections>) -> Self {
        let samples = VecDeque::new();
        let state = State {
            connections,
            link: None,
            ack_time: Duration::ZERO,
            samples,
            is_silent: false,
            has_disk_fault: false,
            report: None,
            announced: None,
            support: Support::Unknown,
        };
        Self {
            state: Mutex::new(state),
            fell_silent: Notify::new(),
            link_task: Arc::new(Semaphore::new(1)),
            wall: Mutex::default(),
        }
    }

    pub(crate) fn connections(&self) -> Arc<Connections> {
        Arc::clone(&self.state.lock().connections)
    }

    /// Sends new calls to another address. Open streams stay where they are.
    pub(crate) fn set_connections(&self, connections: Arc<Connections>) {
        self.state.lock().connections = connections;
    }

    /// The client for entries and batches.
    pub(crate) fn bulk(&self) -> Client {
        self.connections().bulk.clone()
    }

    /// The client for messages that must not queue behind entries.
    pub(crate) fn control(&self) -> Client {
        self.connections().control.clone()
    }

    /// The link for a group's messages along `route`. Group 0 has none: a link closes at the first
    /// doubt, and a write of records cannot be repeated.
    pub(crate) fn link(&self, route: &Route, group: GroupId) -> Option<Arc<Link>> {
        let link = self.state.lock().link.clone();
        link.filter(|link| group != META_GROUP && link.serves(route))
    }

    /// See [`Link::is_stalled`].
    pub(crate) fn is_link_stalled(&self, time: Duration) -> bool {
        self.state.lock().link.as_ref().is_some_and(|link| link.is_stalled(time))
    }

    /// Closes the current link, and uses this one instead.
    pub(crate) fn set_link(&self, link: Option<Arc<Link>>) {
        let mut state = self.state.lock();
        std::mem::replace(&mut state.link, link).inspect(|old| old.close());
        if state.is_silent {
            state.link.take().inspect(|new| new.close());
        }
    }

    /// How long the peer has recently taken to acknowledge entries.
    pub(super) fn ack_time(&self) -> Duration {
        self.state.lock().ack_time
    }

    pub(super) fn record_ack_time(&self, time: Duration) {
        let mut state = self.state.lock();
        state.ack_time = (state.ack_time * (ACK_SAMPLES - 1) + time) / ACK_SAMPLES;
    }

    /// The last measured round trip; `None` if the peer has never responded.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        round_trip::estimate(self.state.lock().samples.iter().copied(), OUTLIERS_MIN)
    }

    /// Whether the last ping failed or is overdue. One lost packet can cause that.
    pub(crate) fn is_silent(&self) -> bool {
        self.state.lock().is_silent
    }

    /// Whether the peer could not write when it last responded. A late ping does not change that.
    pub(crate) fn has_disk_fault(&self) -> bool {
        self.state.lock().has_disk_fault
    }

    /// Whether this incarnation responds.
    pub(crate) fn is_responsive_as(&self, id: NodeId) -> bool {
        let state = self.state.lock();
        !state.is_silent && state.report.as_ref().is_none_or(|report| report.id == id)
    }

    /// Completes when the peer next turns from responsive to silent.
    pub(crate) fn fell_silent(&self) -> Notified<'_> {
        self.fell_silent.notified()
    }

    /// The response to the last ping; `None` if the peer is silent.
    pub(crate) fn report(&self) -> Option<Arc<PingResponse>> {
        self.state.lock().report.clone()
    }

    /// What the peer's wall clock reads now, unless it has stepped since the last response.
    pub(crate) fn wall(&self) -> Option<Wall> {
        self.wall.lock().map(|(wall, at)| wall.plus(at.elapsed()))
    }

    pub(crate) fn record_wall(&self, wall: Wall) {
        *self.wall.lock() = Some((wall, Instant::now()));
    }

    /// Whether the peer may get entries and requests for votes. A member that was down while the
    /// others raised the level can return with an old version, which would misread them.
    pub(super) fn is_supported(&self) -> bool {
        self.state.lock().support == Support::Supported
    }

    /// The peer's highest feature level, if that is below [`LEVEL_FLOOR`].
    pub(crate) fn outdated_level(&self) -> Option<u32> {
        match self.state.lock().support {
            Support::TooOld(level) => Some(level),
            Support::Unknown | Support::Supported => None,
        }
    }

    /// Notes the highest feature level that the peer has named in a hello.
    pub(crate) fn record_level(&self, level: u32) {
        self.state.lock().support =
            if level < LEVEL_FLOOR { Support::TooOld(level) } else { Support::Supported };
    }

    pub(crate) fn record_response(&self, elapsed: Duration, report: PingResponse) {
        self.record_wall(Wall::from_nanos(report.wall).plus(elapsed / 2));
        let mut state = self.state.lock();
        state.samples.truncate(SAMPLES - 1);
        state.samples.push_front(elapsed);
        state.has_disk_fault = !report.disk_fault.is_empty();
        state.is_silent = false;
        state.report = Some(Arc::new(report));
        // Only a version that reads all levels from the floor on answers a ping in this form.
        if state.support == Support::Unknown {
            state.support = Support::Supported;
        }
    }

    pub(crate) fn record_silence(&self) {
        let mut state = self.state.lock();
        state.report = None;
        state.link.take().inspect(|link| link.close());
        if !std::mem::replace(&mut state.is_silent, true) {
            self.fell_silent.notify_waiters();
        }
    }

    /// The address in the peer's last ping to this node.
    pub(crate) fn announced(&self) -> Option<Target> {
        self.state.lock().announced.clone()
    }

    pub(crate) fn set_announced(&self, target: Target) {
        self.state.lock().announced = Some(target);
    }
}
