//! `POST /v1/backup`: streams a backup from a thread of low priority, as fast as the caller reads.

use std::convert::Infallible;
use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Response};
use http_body::Frame;
use http_body_util::StreamBody;
use tokio::sync::{Semaphore, mpsc};
use tollgate_admin_api::endpoint::Operation as _;
use tollgate_admin_api::op;
use tollgate_raft::backup::Source;
use tollgate_raft::snapshot::lower_priority;
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tonic::body::Body;

use crate::codes;
use crate::error::{ApiError, ApiResult};
use crate::events::{self, log};
use crate::status::LocalNode;

/// The size of a part of the response, and the parts that may wait for the caller.
const PART_BYTES: usize = 64 << 10;
const PARTS_MAX: usize = 4;

/// Marks a response that may take any time while it advances.
#[derive(Clone, Copy)]
pub(crate) struct Download;

/// Starts a backup. `turn` has one permit, because a backup keeps old states in memory.
pub(crate) async fn stream(
    node: &LocalNode,
    turn: &Arc<Semaphore>,
    who: &Actor,
    query: &str,
) -> ApiResult<Response<Body>> {
    op::Backup::parse("", query, b"")?;
    let permit = Arc::clone(turn).try_acquire_owned().map_err(|_| busy())?;
    let now = node.decider.clock().wall();
    let source = begin(node).await?;
    let (sender, mut parts) = mpsc::channel(PARTS_MAX);
    let write = move || {
        lower_priority();
        let mut output = BufWriter::with_capacity(PART_BYTES, Pipe(sender));
        match source.write(now, &mut output) {
            Ok(manifest) => log!(events::BACKUP_SENT, bytes = manifest.bytes, "sent a backup"),
            Err(error) => log!(events::BACKUP_FAILED, %error, "cannot complete a backup"),
        }
        // Before the response ends, so that its reader can begin the next one.
        drop(permit);
    };
    let thread = std::thread::Builder::new().name("backup".to_owned()).spawn(write);
    thread.map_err(|error| ApiError::internal(format!("cannot start the backup: {error}")))?;
    audit::write(&AuditEvent {
        who,
        action: Action::BackupStarted,
        target: &node.name,
        label: &node.name,
        before: &NOTHING,
        after: &"sends all records and counters",
    });
    let parts = stream::poll_fn(move |cx| parts.poll_recv(cx));
    let frames = parts.map(|part| Ok::<_, Infallible>(Frame::data(part)));
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    response.extensions_mut().insert(Download);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

async fn begin(node: &LocalNode) -> ApiResult<Source> {
    let ledger = node.decider.shared_ledger();
    match node.cluster.as_ref().filter(|_| ledger.is_replicated()) {
        None => ledger.begin_backup(node.registry.meta()).ok_or_else(busy),
        Some(cluster) => cluster.begin_backup().await.map_err(|reason| {
            let message = format!(
                "cannot take a current backup: {reason}; call another member, or save the surviving \
                 replicas with `tollgate cluster snapshot DIR`"
            );
            ApiError::new(codes::NOT_CONFIRMED, message)
        }),
    }
}

fn busy() -> ApiError {
    ApiError::conflict("this node is already sending a backup; try again when that has ended")
}

/// Blocks while the caller does not read, and fails once it has left.
struct Pipe(mpsc::Sender<Bytes>);

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Bytes::copy_from_slice(bytes));
        sent.map(|()| bytes.len()).map_err(|_| io::Error::other("the caller stopped reading"))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
