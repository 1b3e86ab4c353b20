//! The client side of the calls between members that openraft does not make: shared heartbeats, and
//! reads of another member's replica.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, StreamExt as _};
use openraft::alias::SnapshotOf;
use tokio::sync::mpsc;
use tollgate_core::key::Key;
use tollgate_core::replica::Selection;
use tollgate_proto::peer::read_request::Selection as Wire;
use tollgate_proto::peer::{self as message, Blank, Heartbeat};
use tonic::Status;

use super::client::NetworkFactory;
use super::group_calls::receive;
use crate::codec::MalformedError;
use crate::meta::Incarnation;
use crate::snapshot::{GroupRef, SnapshotData};
use crate::types::TypeConfig;

/// Heartbeats that wait for the connection. Later ones say the same, so none needs to.
const HEARTBEATS_QUEUED_MAX: usize = 2;
/// Timeout for a read to begin, on a fast network.
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// The most keys in one read.
const READ_KEYS_MAX: usize = 32_768;
const KEY_BYTES: usize = size_of::<u128>();

impl NetworkFactory {
    /// Opens a stream of heartbeats, and returns it with the call that carries it; `None` while the
    /// member does not respond.
    pub(crate) fn open_heartbeats(
        &self,
        to: &Incarnation,
    ) -> Option<(mpsc::Sender<Heartbeat>, BoxFuture<'static, ()>)> {
        let peer = self.peers.member(&to.member);
        peer.report().filter(|report| report.id == to.id)?;
        let first = Heartbeat { route: Some(self.route(to.id)), ..Heartbeat::default() };
        let (sender, mut queued) = mpsc::channel(HEARTBEATS_QUEUED_MAX);
        // The connection may keep the body after the call has failed.
        let (open, closed) = tokio::sync::oneshot::channel::<()>();
        let rest = stream::poll_fn(move |cx| queued.poll_recv(cx)).take_until(closed);
        let call = async move {
            drop(peer.control().heartbeats(stream::iter([first]).chain(rest)).await);
            drop(open);
        };
        Some((sender, Box::pin(call)))
    }

    /// Reads a part of this group from a member's replica, once that has applied the entry `index`.
    pub(crate) async fn read(
        &self,
        from: &Incarnation,
        index: u64,
        selection: &Selection,
    ) -> Result<SnapshotOf<TypeConfig, SnapshotData>, Status> {
        self.read_at(from, Some(index), selection).await
    }

    /// The same with all entries of that member's log, committed or not.
    pub(crate) async fn read_log_end(
        &self,
        from: &Incarnation,
        selection: &Selection,
    ) -> Result<SnapshotOf<TypeConfig, SnapshotData>, Status> {
        self.read_at(from, None, selection).await
    }

    async fn read_at(
        &self,
        from: &Incarnation,
        index: Option<u64>,
        selection: &Selection,
    ) -> Result<SnapshotOf<TypeConfig, SnapshotData>, Status> {
        let (at_log_end, index) = (index.is_none(), index.unwrap_or(0));
        let (route, selection) = (Some(self.route(from.id)), write_selection(selection));
        let mut client = self.peers.member(&from.member).connections().snapshot.clone();
        let call = client.read(message::ReadRequest { route, index, selection, at_log_end });
        let frames = tokio::time::timeout(self.peers.timing().timeout(READ_TIMEOUT), call).await;
        let frames =
            frames.map_err(|_| Status::deadline_exceeded("the member did not respond"))??;
        let owner = GroupRef { cluster: self.cluster, group: self.group };
        receive(frames.into_inner(), owner, self.executor).await
    }
}

fn write_selection(selection: &Selection) -> Option<Wire> {
    let number = |at: usize| u32::try_from(at).unwrap_or(u32::MAX);
    Some(match selection {
        Selection::Keys(keys) if keys.len() <= READ_KEYS_MAX => {
            let halves = keys.iter().flat_map(|key| [key.high(), key.low()]);
            Wire::Keys(halves.flat_map(u64::to_be_bytes).collect::<Bytes>())
        }
        Selection::All | Selection::Keys(_) => return None,
        Selection::Accounts(shards) => Wire::Accounts(message::ShardRange {
            start: number(shards.start),
            end: number(shards.end),
        }),
        Selection::Notifying => Wire::Notifying(Blank {}),
        Selection::Reservations => Wire::Reservations(Blank {}),
    })
}

pub(super) fn read_selection(selection: Option<Wire>) -> Result<Selection, MalformedError> {
    Ok(match selection {
        None => Selection::All,
        Some(Wire::Keys(bytes)) => {
            let (keys, rest) = bytes.as_chunks::<KEY_BYTES>();
            if !rest.is_empty() || keys.len() > READ_KEYS_MAX {
                return Err(MalformedError("the list of keys is incomplete or too long"));
            }
            let key = |both: u128| Key::from_halves((both >> 64) as u64, both as u64);
            Selection::Keys(keys.iter().map(|bytes| key(u128::from_be_bytes(*bytes))).collect())
        }
        Some(Wire::Accounts(it)) => Selection::Accounts(it.start as usize..it.end as usize),
        Some(Wire::Notifying(_)) => Selection::Notifying,
        Some(Wire::Reservations(_)) => Selection::Reservations,
    })
}
