//! Admin endpoints for cluster status and changes.

#[cfg(test)]
pub(crate) mod fake;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tollgate_admin_api::endpoint::Operation as _;
use tollgate_admin_api::op::{self, ClusterRequest};
use tollgate_admin_api::view::{ClusterChanged, ClusterView};
use tollgate_raft::backup::Source;
use tollgate_raft::node::{ChangeError, Cluster, ClusterChange, Inspection};
use tollgate_registry::access::Actor;
use tollgate_registry::audit::{self, Action, AuditEvent, NOTHING};
use tollgate_service::respond::FullResponse;

use crate::codes;
use crate::error::{ApiError, ApiResult};
use crate::request::{Write, json};

/// The cluster operations behind the admin API.
pub trait ClusterAdmin: Send + Sync {
    /// This node's current view, optionally with a hash of each group's state.
    fn view(&self, with_hashes: bool) -> ClusterView;

    /// The most counters and bytes of the store, which a reload may change.
    fn store_bounds(&self) -> Option<(usize, usize)> {
        None
    }

    /// Updates the cluster's gauges in `/metrics`.
    fn refresh_metrics(&self);

    /// Validates a change against this node's view.
    fn check(&self, change: &ClusterChange) -> Result<(), String>;

    /// Changes membership or leadership.
    fn change(&self, change: ClusterChange) -> BoxFuture<'static, Result<(), ChangeError>>;

    /// Writes the newest replicas to a directory, and returns the groups that may be stale.
    fn snapshot(&self, dir: PathBuf) -> BoxFuture<'_, Result<Vec<u32>, String>>;

    /// Begins a backup of all that was acknowledged so far.
    fn begin_backup(&self) -> BoxFuture<'_, Result<Source, String>>;

    /// Sends a query about their activity to all other members.
    fn inspect_peers(&self, query: String) -> BoxFuture<'static, Vec<Inspection>>;

    /// Has `answer` answer their queries, on a runtime's blocking thread.
    fn serve_inspections(&self, answer: InspectFn);
}

/// Answers another member's query with JSON, or says why not.
pub type InspectFn = Arc<dyn Fn(&str) -> Result<Bytes, String> + Send + Sync>;

/// Applies a change, or only validates it.
pub(crate) async fn change(
    cluster: &dyn ClusterAdmin,
    write: Write<'_>,
    request: ClusterRequest,
) -> ApiResult<ClusterChanged> {
    let (change, resource, after) = match request {
        ClusterRequest::Add(name) => {
            (ClusterChange::Invite(name.clone()), name, "is invited to join the cluster".to_owned())
        }
        ClusterRequest::Remove(name) => {
            let view = cluster.view(false);
            let after = match view.layout.is_some() && !view.invited.contains(&name) {
                true => "is removed from the cluster once its replicas have moved",
                false => "is removed from the cluster",
            };
            let after = format!("{after}{}", lost_replicas(&view, &name).unwrap_or_default());
            (ClusterChange::Remove(name.clone()), name, after)
        }
        ClusterRequest::Transfer(op::LeadershipTransfer { group, to }) => {
            let after = format!("is the leader of Raft group {group}");
            (ClusterChange::Lead { group, name: to.clone() }, to, after)
        }
        ClusterRequest::Snapshot(dir) => {
            let node = cluster.view(false).node;
            return snapshot(cluster.snapshot(dir.clone()), &node, write, &dir).await;
        }
    };
    cluster.check(&change).map_err(ApiError::conflict)?;
    if !write.dry_run {
        let is_in_doubt = |error: &ChangeError| *error == ChangeError::NoResponse;
        let unknown = || audit_change(audit::write_unknown, write.actor, &resource, &after);
        let changed = audit::track(cluster.change(change), is_in_doubt, unknown).await;
        changed.map_err(|error| match error {
            ChangeError::Refused(reason) => ApiError::conflict(reason),
            ChangeError::NoResponse => ApiError::new(codes::NOT_CONFIRMED, error.to_string()),
        })?;
        audit_change(audit::write, write.actor, &resource, &after);
    }
    Ok(ClusterChanged { name: resource, now: after, dry_run: write.dry_run, warnings: Vec::new() })
}

/// Advice for a removal that leaves fewer members than replicas. The CLI prints it.
fn lost_replicas(view: &ClusterView, name: &str) -> Option<String> {
    let staying = view.members.iter().filter(|it| !it.leaving && it.name != name).count();
    let replicas = view.layout?.replicas as usize;
    (staying < replicas).then(|| {
        format!(
            ". Each counter then has only {staying} of {replicas} replicas, until you add a member"
        )
    })
}

/// Answers `POST /v1/cluster` from the admin socket's user `uid`, on a member that still waits for a
/// quorum. `None` unless it asks for a snapshot.
pub async fn snapshot_at_startup(
    cluster: &Cluster,
    uid: u32,
    query: &str,
    body: &[u8],
) -> Option<FullResponse> {
    let Ok(ClusterRequest::Snapshot(dir)) = serde_json::from_slice(body) else { return None };
    let result = async {
        let dry_run = op::ChangeCluster::parse("", query, body)?.dry_run;
        let write = Write { actor: &Actor::Socket { uid }, dry_run };
        let copy = Box::pin(cluster.snapshot(dir.clone()));
        snapshot(copy, &cluster.status().name, write, &dir).await
    };
    Some(result.await.map_or_else(|error| error.to_response(), |saved| json(&saved)))
}

/// Checks the request, and then awaits `copy`.
async fn snapshot(
    copy: BoxFuture<'_, Result<Vec<u32>, String>>,
    node: &str,
    Write { actor, dry_run }: Write<'_>,
    dir: &Path,
) -> ApiResult<ClusterChanged> {
    if !matches!(actor, Actor::Socket { .. }) {
        let message = "a snapshot requires the admin socket; run `tollgate cluster snapshot` on \
            the node's machine";
        return Err(ApiError::forbidden(message));
    }
    if !dir.is_absolute() {
        let message =
            format!("the snapshot directory must be an absolute path, found `{}`", dir.display());
        return Err(ApiError::bad_request(message));
    }
    let resource = dir.display().to_string();
    let mut now = "contains a snapshot of all counters".to_owned();
    let mut stale = Vec::new();
    if !dry_run {
        let unknown = || audit_change(audit::write_unknown, actor, &resource, &now);
        let copied = audit::track(copy, |_| false, unknown).await;
        stale = copied.map_err(ApiError::conflict)?;
        audit_change(audit::write, actor, &resource, &now);
    }
    if !stale.is_empty() {
        // The CLI prints what follows the first sentence.
        now.push_str(&format!(
            ". If the other members are lost permanently, stop all, and start this node once with \
             `tollgate serve --config FILE --node {node} --recover-from {resource}`. The other \
             members then join with empty data directories"
        ));
    }
    let warn = |group| {
        format!("Raft group {group} may be stale: no majority of its replicas has confirmed it")
    };
    Ok(ClusterChanged { name: resource, now, dry_run, warnings: stale.iter().map(warn).collect() })
}

fn audit_change(write: fn(&AuditEvent<'_>), actor: &Actor, resource: &str, after: &str) {
    let (action, target, label) = (Action::ClusterChanged, resource, resource);
    write(&AuditEvent { who: actor, action, target, label, before: &NOTHING, after: &after });
}
