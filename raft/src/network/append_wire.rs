//! The two ways for a stream of entries to reach a follower: a link, or a gRPC call.

use std::task::{Context, Poll};

use futures_util::TryFutureExt as _;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use tokio::sync::mpsc;
use tollgate_proto::peer as message;
use tonic::{Response, Status};

use super::append_stream::IN_FLIGHT_MAX;
use super::link::{Appended, LinkStream};
use super::peer::Peer;

/// An open stream of requests and their responses.
pub(super) enum Wire {
    Link(LinkStream),
    Grpc {
        /// Goes with the first request.
        route: Option<message::Route>,
        requests: mpsc::Sender<message::AppendRequest>,
        responses: BoxStream<'static, Result<message::AppendResponse, Status>>,
    },
}

impl Wire {
    /// A stream on the link, if there is one.
    pub(super) fn link(peer: &Peer, route: &message::Route) -> Option<Self> {
        peer.link(route, route.group)?.open_stream(route.group).map(Self::Link)
    }

    pub(super) fn grpc(peer: &Peer, route: &message::Route) -> Self {
        let (requests, mut to_send) = mpsc::channel(IN_FLIGHT_MAX);
        let body = stream::poll_fn(move |cx| to_send.poll_recv(cx));
        // Later requests do not wait a round trip for the peer to accept the stream.
        let mut client = peer.bulk();
        let accepted = async move { client.append(body).await.map(Response::into_inner) };
        let responses = accepted.try_flatten_stream().boxed();
        Self::Grpc { route: Some(route.clone()), requests, responses }
    }

    pub(super) fn send(&mut self, request: message::AppendRequest) {
        match self {
            Self::Link(stream) => stream.send(request),
            // The channel holds only requests in flight. If its receiver is gone, the responses
            // end too.
            Self::Grpc { route, requests, .. } => {
                let _ =
                    requests.try_send(message::AppendRequest { route: route.take(), ..request });
            }
        }
    }

    /// The next response; `None` if a link has closed, which says nothing about the follower.
    pub(super) fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<Option<Appended>> {
        match self {
            Self::Link(stream) => stream.poll_response(cx),
            Self::Grpc { responses, .. } => responses.poll_next_unpin(cx).map(|next| match next {
                Some(response) => Some(response.map_err(|status| status.to_string())),
                None => Some(Err("the member closed the replication stream".to_owned())),
            }),
        }
    }
}
