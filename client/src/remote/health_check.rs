//! Checks whether a node wants calls, and measures its round trip, with gRPC health checks.
//!
//! Calls start the checks, so an idle client sends none and needs no runtime. The results only
//! order the endpoints: they eject none.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use http::uri::PathAndQuery;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tollgate_core::time::saturating_nanos;
use tollgate_core::traffic::{NodeCheck, NodeState};
use tonic::client::Grpc;
use tonic::{Code, Response, Status};
use tonic_prost::ProstCodec;

use super::connection::{Connection, Connector, with_authorization};
use super::failure::Signal;
use crate::clock;

/// `HealthCheckResponse.ServingStatus.SERVING`.
const SERVING: i32 = 1;

/// Schedules the health checks of one endpoint.
#[derive(Debug)]
pub(super) struct HealthChecker {
    since: Instant,
    /// When the next check is due, in nanoseconds from `since`.
    due: Arc<AtomicU64>,
    /// The latest check, which ends with the client.
    task: Mutex<JoinSet<()>>,
}

impl HealthChecker {
    pub(super) fn new(now: Instant) -> Self {
        Self { since: now, due: Arc::default(), task: Mutex::default() }
    }

    /// Starts a check in the background if one is due.
    pub(super) fn start_if_due(&self, connector: &Arc<Connector>, now: Instant) {
        let since = self.since;
        let nanos = move |at: Instant| saturating_nanos(at.saturating_duration_since(since));
        // A check tries two connections. One that takes longer is stuck in an idle runtime.
        let stuck_at = || nanos(now + connector.node.check_timeout() * 4);
        if self.due.try_update(Relaxed, Relaxed, |due| (due <= nanos(now)).then(stuck_at)).is_err()
        {
            return;
        }
        let (connector, due, mut task) =
            (Arc::clone(connector), Arc::clone(&self.due), JoinSet::new());
        task.spawn(async move {
            let (connector, pause) = (&*connector, &AtomicU64::new(0));
            let check = |connection: Arc<Connection>| async move {
                let Some(check) = check(connector, &connection).await else {
                    return Signal::Unhealthy;
                };
                pause.store(saturating_nanos(connector.node.record_check(check)), Relaxed);
                match check {
                    NodeCheck::Responded { .. } => Signal::Healthy,
                    NodeCheck::Failed => Signal::Unhealthy,
                    NodeCheck::TimedOut => Signal::Timeout,
                }
            };
            connector.reconnect_if_silent(check).await;
            due.store(nanos(clock::now() + Duration::from_nanos(pause.load(Relaxed))), Relaxed);
        });
        *self.task.lock().unwrap_or_else(PoisonError::into_inner) = task;
    }
}

/// Runs one check; `None` if the runtime stood still meanwhile, which says nothing about the node.
async fn check(connector: &Connector, connection: &Connection) -> Option<NodeCheck> {
    let (started, time_max) = (clock::now(), connector.node.check_timeout());
    let result = timeout(time_max, send(connector, connection)).await;
    let elapsed = clock::now().saturating_duration_since(started);
    let state = match result {
        _ if elapsed > time_max + time_max / 4 => return None,
        Err(_) => return Some(NodeCheck::TimedOut),
        // A status that came over the wire has no source.
        Ok(Err(status)) if std::error::Error::source(&status).is_some() => {
            return Some(NodeCheck::Failed);
        }
        // A proxy that forwards no health checks may still forward calls (gRFC A17).
        Ok(Err(status)) => NodeState::reported(status.code() != Code::Unavailable, false),
        Ok(Ok(response)) => {
            connector.node.set_leader(response.metadata().contains_key(NodeCheck::LEADER_HEADER));
            let is_cut_off = response.metadata().contains_key(NodeCheck::CUT_OFF_HEADER);
            NodeState::reported(*response.get_ref() == SERVING, is_cut_off)
        }
    };
    Some(NodeCheck::Responded { state, elapsed })
}

async fn send(connector: &Connector, connection: &Connection) -> Result<Response<i32>, Status> {
    let mut grpc = Grpc::new(connection.channel.clone());
    grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
    // Both messages have only field 1, as prost's wrappers for `String` and `i32` do.
    let request = with_authorization("ratelimit".to_owned(), connector.authorization());
    let path = PathAndQuery::from_static("/grpc.health.v1.Health/Check");
    grpc.unary(request, path, ProstCodec::default()).await
}
