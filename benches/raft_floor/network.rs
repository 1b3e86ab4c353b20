//! The floor's transport: openraft's replication task writes and reads the follower's socket itself.

use anyhow::{bail, ensure};
use bytes::BytesMut;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tollgate_proto::peer::LinkFrame;
use tollgate_proto::peer::link_frame::Kind;
use tollgate_raft::network::link::frame;
use tollgate_raft::network::{MESSAGE_BYTES_MAX, convert};
use tollgate_raft::types::{LogId, Member, RaftVote, TypeConfig};

use crate::{LEADER, Raft, Snapshot};

/// Answers the leader until it closes the connection.
pub(crate) async fn follow(raft: Raft, stream: TcpStream) -> anyhow::Result<()> {
    let mut framed = Framed::new(stream)?;
    while let Some(Kind::Append(request)) = framed.read().await? {
        let result = raft.append_entries(convert::read_append(LEADER, request)?).await?;
        framed.write(Kind::Appended(convert::append_response(&result))).await?;
    }
    Ok(())
}

pub(crate) struct Dialer;

impl RaftNetworkFactory<TypeConfig> for Dialer {
    type Network = Client;

    async fn new_client(&mut self, _: u64, member: &Member) -> Client {
        let framed = TcpStream::connect(&member.address).await.and_then(Framed::new).ok();
        Client { framed, matching: None }
    }
}

pub(crate) struct Client {
    framed: Option<Framed>,
    matching: Option<LogId>,
}

impl Client {
    async fn append(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> anyhow::Result<AppendResult<TypeConfig>> {
        if request.entries.is_empty() && request.prev_log_id == self.matching {
            return Ok(Ok(self.matching));
        }
        let Some(framed) = &mut self.framed else { bail!("not connected") };
        framed.write(Kind::Append(convert::append(&request))).await?;
        let Some(Kind::Appended(response)) = framed.read().await? else { bail!("no response") };
        Ok(convert::read_append_response(response)?.inspect(|last| self.matching = *last))
    }
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        self.append(request).await.map_err(|error| Unreachable::from_string(error).into())
    }

    async fn vote(
        &mut self,
        _: VoteRequest<TypeConfig>,
        _: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        Err(Unreachable::from_string("the floor holds no elections").into())
    }

    async fn full_snapshot(
        &mut self,
        _: RaftVote,
        _: Snapshot,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        Err(Unreachable::from_string("the floor sends no snapshots").into())
    }
}

struct Framed {
    stream: TcpStream,
    input: BytesMut,
    output: Vec<u8>,
}

impl Framed {
    fn new(stream: TcpStream) -> std::io::Result<Self> {
        stream.set_nodelay(true)?;
        Ok(Self { stream, input: BytesMut::new(), output: Vec::new() })
    }

    async fn read(&mut self) -> anyhow::Result<Option<Kind>> {
        loop {
            if let Some(frame) = frame::decode(&mut self.input, MESSAGE_BYTES_MAX)? {
                return Ok(frame.kind);
            }
            self.input.reserve(32 << 10);
            ensure!(self.stream.read_buf(&mut self.input).await? > 0, "the connection closed");
        }
    }

    async fn write(&mut self, kind: Kind) -> std::io::Result<()> {
        self.output.clear();
        frame::encode(&LinkFrame { kind: Some(kind), ..LinkFrame::default() }, &mut self.output);
        self.stream.write_all(&self.output).await
    }
}
