//! A link: one connection for the entries and batches of all counter groups between two members.
//!
//! gRPC costs a small message several tasks and channels at each end. A link has one task, and
//! writes all that is ready at once. It is only a shortcut: whenever two members have none, or
//! either finds the other silent, they use gRPC. This file is the sending side.

mod connection;
pub mod frame;
mod inbound;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tollgate_proto::peer::link_frame::Kind;
use tollgate_proto::peer::{self as message, LinkFrame};

pub(crate) use self::connection::connect;
pub(super) use self::connection::serve;
use super::append_stream::IN_FLIGHT_MAX;
use crate::group::GroupId;
use crate::timing;

/// Batches without a response, in one direction: twice what all groups have in flight.
const FORWARDS_MAX: usize = 1_024;

/// Unwritten bytes beyond which a link closes. The senders' own windows normally allow far fewer.
const OUTPUT_BYTES_MAX: usize = 64 << 20;

/// A follower's response, or why it has none.
pub(super) type Appended = Result<message::AppendResponse, String>;

/// The sending side of a link.
pub(crate) struct Link {
    /// From this node to the other.
    route: message::Route,
    /// `None` once the link is closed.
    state: Mutex<Option<State>>,
}

#[derive(Default)]
struct State {
    output: Vec<u8>,
    /// The connection's task, while it is not running.
    task: Option<Waker>,
    /// Numbers both streams and batches.
    last_id: u64,
    streams: BTreeMap<GroupId, OpenStream>,
    forwards: BTreeMap<u64, oneshot::Sender<message::ForwardResponse>>,
    /// When a check first found requests in flight, since the last response.
    waits_since: Option<Instant>,
}

struct OpenStream {
    id: u64,
    in_flight: usize,
    responses: mpsc::Sender<Appended>,
}

impl Link {
    fn new(route: message::Route) -> Self {
        Self { route, state: Mutex::new(Some(State::default())) }
    }

    /// Whether the link is open, and joins the incarnations of `route`.
    pub(super) fn serves(&self, route: &message::Route) -> bool {
        let own = &self.route;
        (own.from, own.to, &own.cluster) == (route.from, route.to, &route.cluster)
            && self.state.lock().is_some()
    }

    /// Whether no response has come since a call of this, at least `time` ago, found one missing.
    pub(super) fn is_stalled(&self, time: Duration) -> bool {
        let mut state = self.state.lock();
        let Some(state) = state.as_mut() else { return false };
        let waits = !state.forwards.is_empty() || state.streams.values().any(|it| it.in_flight > 0);
        state.waits_since = waits.then(|| state.waits_since.unwrap_or_else(timing::now));
        state.waits_since.is_some_and(|since| since.elapsed() >= time)
    }

    /// Ends all streams, and the wait for all responses.
    pub(super) fn close(&self) {
        let state = self.state.lock().take();
        state.and_then(|state| state.task).into_iter().for_each(Waker::wake);
    }

    /// Starts a group's stream of entries, and ends its previous one.
    pub(super) fn open_stream(self: Arc<Self>, group: GroupId) -> Option<LinkStream> {
        let (sender, responses) = mpsc::channel(IN_FLIGHT_MAX);
        let id = self.state.lock().as_mut().map(|state| {
            state.last_id += 1;
            state
                .streams
                .insert(group, OpenStream { id: state.last_id, in_flight: 0, responses: sender });
            state.last_id
        })?;
        Some(LinkStream { link: self, group, id, responses })
    }

    /// Sends a batch under a new id; `None` if it was not sent.
    pub(super) fn forward(
        &self,
        request: message::ForwardRequest,
    ) -> Option<oneshot::Receiver<message::ForwardResponse>> {
        let (sender, receiver) = oneshot::channel();
        let id = {
            let mut state = self.state.lock();
            let state = state.as_mut().filter(|state| state.forwards.len() < FORWARDS_MAX)?;
            state.last_id += 1;
            state.forwards.insert(state.last_id, sender);
            state.last_id
        };
        self.send(&frame::of(Kind::Forward(message::ForwardRequest { id, ..request })));
        Some(receiver)
    }

    fn send(&self, frame: &LinkFrame) {
        let mut guard = self.state.lock();
        let Some(state) = guard.as_mut() else { return };
        if let Some(Kind::Append(_)) = frame.kind {
            let stream = state.streams.get_mut(&frame.group).filter(|it| it.id == frame.stream);
            // At the other member, a replaced stream would replace its successor.
            let Some(stream) = stream else { return };
            stream.in_flight += 1;
        }
        frame::encode(frame, &mut state.output);
        let task = state.task.take();
        if state.output.len() > OUTPUT_BYTES_MAX {
            *guard = None;
        }
        drop(guard);
        task.into_iter().for_each(Waker::wake);
    }

    fn on_appended(&self, group: GroupId, stream: u64, response: Appended) {
        if let Some(state) = self.state.lock().as_mut()
            && let Some(open) = state.streams.get_mut(&group).filter(|it| it.id == stream)
        {
            (open.in_flight, state.waits_since) = (open.in_flight.saturating_sub(1), None);
            // It has room for all requests in flight.
            drop(open.responses.try_send(response));
        }
    }

    fn on_forwarded(&self, response: message::ForwardResponse) {
        if let Some(state) = self.state.lock().as_mut()
            && let Some(waiter) = state.forwards.remove(&response.id)
        {
            state.waits_since = None;
            drop(waiter.send(response));
        }
    }
}

/// One group's entries to the other member.
pub(super) struct LinkStream {
    link: Arc<Link>,
    group: GroupId,
    id: u64,
    responses: mpsc::Receiver<Appended>,
}

impl LinkStream {
    pub(super) fn send(&self, request: message::AppendRequest) {
        let kind = Some(Kind::Append(request));
        self.link.send(&LinkFrame { group: self.group, stream: self.id, kind });
    }

    /// The next response; `None` once the link is closed or the stream replaced.
    pub(super) fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<Option<Appended>> {
        self.responses.poll_recv(cx)
    }
}
