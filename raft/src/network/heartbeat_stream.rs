//! The leader's heartbeats to one follower, over a stream that stays open.
//!
//! A call for each would cost a quiet cluster its headers, tasks and buffers many times a second.

use futures_util::stream;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use tokio::sync::mpsc;
use tollgate_proto::peer as message;
use tonic::Streaming;

use super::client::unreachable;
use super::convert;
use super::peer::Client;
use crate::types::TypeConfig;

/// Sends one heartbeat at a time.
#[derive(Default)]
pub(super) struct HeartbeatStream {
    /// Set only between heartbeats. One that fails or is given up drops the stream, so that a late
    /// response never acknowledges the next heartbeat.
    idle: Option<OpenStream>,
}

type OpenStream = (mpsc::Sender<message::AppendRequest>, Streaming<message::AppendResponse>);

impl HeartbeatStream {
    /// Sends a heartbeat and awaits its response. openraft bounds the wait.
    pub(super) async fn send(
        &mut self,
        client: &Client,
        route: &message::Route,
        heartbeat: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let (ended, mut request) = ("the peer ended the stream", convert::append(heartbeat));
        let (requests, mut responses) = if let Some((requests, responses)) = self.idle.take() {
            requests.try_send(request).map_err(|_| unreachable(&ended))?;
            (requests, responses)
        } else {
            request.route = Some(route.clone());
            let (requests, mut to_send) = mpsc::channel(1);
            let _ = requests.try_send(request);
            let body = stream::poll_fn(move |cx| to_send.poll_recv(cx));
            let accepted = client.clone().append(body).await;
            (requests, accepted.map_err(|status| unreachable(&status))?.into_inner())
        };
        let response = responses.message().await.map_err(|status| unreachable(&status))?;
        let response = response.ok_or_else(|| unreachable(&ended))?;
        let result = convert::read_append_response(response).map_err(|it| unreachable(&it))?;
        // No responses follow a mismatch.
        self.idle = result.is_ok().then_some((requests, responses));
        Ok(result)
    }
}
