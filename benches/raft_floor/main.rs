//! `raft-floor ID ADDRESS ADDRESS ADDRESS`: one member of a bare openraft group, to measure against.
//!
//! Member 0 leads, and commits each line from a client before it responds. The group decides
//! nothing, has one thread and plain TCP, and sends no message that only announces a commit.

mod network;

use std::io;
use std::sync::Arc;

use anyhow::Context as _;
use futures_util::{Stream, StreamExt as _};
use openraft::alias::SnapshotOf;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{Config, EntryPayload, ServerState};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tollgate_core::time::ManualClock;
use tollgate_raft::log::MemoryLog;
use tollgate_raft::types::{Data, LogId, Member, Membership, Reply, SnapshotMeta, TypeConfig};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const LEADER: u64 = 0;

type Raft = openraft::Raft<TypeConfig, NoState>;
type Snapshot = SnapshotOf<TypeConfig, ()>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let (id, addresses) = arguments.split_first().context("missing the member's ID")?;
    let id: u64 = id.parse()?;
    let config = Config {
        enable_tick: false,
        heartbeat_interval: 3_600_000,
        election_timeout_min: 7_200_000,
        election_timeout_max: 10_800_000,
        max_in_snapshot_log_to_keep: 20_000,
        ..Config::default()
    };
    let log = MemoryLog::new(Arc::new(ManualClock::default()), |_| None);
    let raft = Raft::new(id, Arc::new(config), network::Dialer, log, NoState::default()).await?;
    if id == LEADER {
        // A group that grows from one member needs no votes.
        raft.initialize(std::collections::BTreeMap::from([(id, Member::default())])).await?;
        raft.wait(None).state(ServerState::Leader, "the election").await?;
        raft.client_write(Data::default()).await?;
        for (id, address) in (0..).zip(addresses.iter().cloned()).skip(1) {
            raft.add_learner(id, Member { name: String::new(), address }, true).await?;
        }
        let all: std::collections::BTreeSet<_> = (0..addresses.len() as u64).collect();
        raft.change_membership(all, false).await?;
    }
    let address = addresses.get(id as usize).context("missing the member's address")?;
    let (listener, mut tasks) = (TcpListener::bind(address).await?, JoinSet::new());
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        match id {
            LEADER => tasks.spawn(serve_client(raft.clone(), stream)),
            _ => tasks.spawn(network::follow(raft.clone(), stream)),
        };
    }
}

async fn serve_client(raft: Raft, stream: TcpStream) -> anyhow::Result<()> {
    let mut lines = BufReader::new(stream).lines();
    while let Some(line) = lines.next_line().await? {
        raft.client_write(Data(line.into())).await?;
        lines.get_mut().write_all(b":1\r\n").await?;
    }
    Ok(())
}

/// A state machine that only knows its position.
#[derive(Clone, Default)]
struct NoState(SnapshotMeta);

impl RaftStateMachine<TypeConfig> for NoState {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        Ok((self.0.last_log_id, self.0.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.next().await.transpose()? {
            self.0.last_log_id = Some(entry.log_id);
            if let EntryPayload::Membership(members) = entry.payload {
                self.0.last_membership = Membership::new(Some(entry.log_id), members);
            }
            responder.into_iter().for_each(|responder| responder.send(Reply::default()));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, (): ()) -> io::Result<()> {
        self.0 = meta.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.0.last_log_id.map(|_| Snapshot { meta: self.0.clone(), snapshot: () }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for NoState {
    type SnapshotData = ();

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(Snapshot { meta: self.0.clone(), snapshot: () })
    }
}
