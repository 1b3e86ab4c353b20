//! Handles the frames that arrive on a link, with the checks of the gRPC service.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::task::unconstrained;
use tollgate_proto::peer::link_frame::Kind;
use tollgate_proto::peer::{self as message, LinkFrame};

use super::{FORWARDS_MAX, Link, frame};
use crate::codec::MalformedError;
use crate::group::GroupId;
use crate::network::append_stream::IN_FLIGHT_MAX;
use crate::network::refusals::RefusalStats;
use crate::network::{PeerHandler, convert, forward_server};

const TOO_MANY: MalformedError = MalformedError("too many requests are in flight");

/// The other member's requests that have no response yet.
pub(super) struct Inbound {
    pub(super) link: Arc<Link>,
    handler: Arc<dyn PeerHandler>,
    refusals: Arc<RefusalStats>,
    /// From the other member to this node.
    route: message::Route,
    /// The number of each group's stream, and its responses in order.
    appends: BTreeMap<GroupId, (u64, VecDeque<BoxFuture<'static, Kind>>)>,
    /// First polled in the order of their arrival.
    forwards: FuturesUnordered<BoxFuture<'static, message::ForwardResponse>>,
}

impl Inbound {
    pub(super) fn new(
        handler: Arc<dyn PeerHandler>,
        refusals: Arc<RefusalStats>,
        route: message::Route,
    ) -> Self {
        let link = Arc::new(Link::new(reversed(&route)));
        let (appends, forwards) = Default::default();
        Self { link, handler, refusals, route, appends, forwards }
    }

    /// Whether this node is still the incarnation that the link leads to.
    pub(super) fn is_current(&self) -> bool {
        self.handler.check_route(&self.route).is_ok()
    }

    /// Starts a request or delivers a response. An error ends the link.
    pub(super) fn receive(
        &mut self,
        LinkFrame { group, stream, kind }: LinkFrame,
        cx: &mut Context<'_>,
    ) -> Result<(), MalformedError> {
        match kind {
            Some(Kind::Append(request)) => return self.append(group, stream, request, cx),
            Some(Kind::Appended(response)) => self.link.on_appended(group, stream, Ok(response)),
            Some(Kind::Refused(reason)) => self.link.on_appended(group, stream, Err(reason)),
            Some(Kind::Forward(_)) if self.forwards.len() >= FORWARDS_MAX => return Err(TOO_MANY),
            Some(Kind::Forward(_)) if !self.is_current() => self.link.close(),
            Some(Kind::Forward(request)) => {
                let (host, from) = (&*self.handler, self.route.from);
                self.forwards.push(forward_server::respond(host, &self.refusals, from, request));
            }
            Some(Kind::Forwarded(response)) => self.link.on_forwarded(response),
            Some(Kind::Hello(_)) => return Err(MalformedError("the link is already open")),
            None => {}
        }
        Ok(())
    }

    fn append(
        &mut self,
        group: GroupId,
        stream: u64,
        request: message::AppendRequest,
        cx: &mut Context<'_>,
    ) -> Result<(), MalformedError> {
        let request = convert::read_append(self.route.from, request)?;
        self.route.group = group;
        let replica = match self.handler.group(&self.route) {
            Ok(replica) => replica,
            Err(status) => {
                let kind = Some(Kind::Refused(status.message().to_owned()));
                self.link.send(&LinkFrame { group, stream, kind });
                return Ok(());
            }
        };
        let (current, responses) = self.appends.entry(group).or_default();
        if std::mem::replace(current, stream) != stream {
            responses.clear();
        }
        if responses.len() >= IN_FLIGHT_MAX {
            return Err(TOO_MANY);
        }
        replica.record_contact(&request);
        let mut response = Box::pin(unconstrained(async move {
            match replica.raft().append_entries(request).await {
                Ok(result) => Kind::Appended(convert::append_response(&result)),
                Err(fatal) => Kind::Refused(fatal.to_string()),
            }
        }));
        // The first poll puts the request into the group's queue.
        match response.as_mut().poll(cx) {
            Poll::Ready(kind) => responses.push_back(Box::pin(std::future::ready(kind))),
            Poll::Pending => responses.push_back(response),
        }
        Ok(())
    }

    /// Sends the responses that are ready.
    pub(super) fn respond(&mut self, cx: &mut Context<'_>) {
        for (&group, &mut (stream, ref mut responses)) in &mut self.appends {
            while let Some(Poll::Ready(kind)) = responses.front_mut().map(|it| it.as_mut().poll(cx))
            {
                responses.pop_front();
                self.link.send(&LinkFrame { group, stream, kind: Some(kind) });
            }
        }
        while !self.forwards.is_empty()
            && let Poll::Ready(Some(response)) = self.forwards.poll_next_unpin(cx)
        {
            self.link.send(&frame::of(Kind::Forwarded(response)));
        }
    }
}

impl Drop for Inbound {
    fn drop(&mut self) {
        self.link.close();
    }
}

pub(super) fn reversed(route: &message::Route) -> message::Route {
    message::Route { from: route.to, to: route.from, ..route.clone() }
}
