//! The cluster over the admin API: how it is, and what operators change about it.

use std::path::PathBuf;

use futures_util::future::BoxFuture;
use schemars::JsonSchema;
use serde::Deserialize;
use tollgate_api::view::{ClusterChanged, ClusterView};
use tollgate_raft::node::{Change, NotChanged};
use tollgate_registry::access::Who;
use tollgate_registry::audit::{self, Action, Audit, NOTHING};
use tollgate_service::http::v1::Object;

use super::api::{Api, Refused};

/// The cluster, as operators meet it.
pub trait Operated: Send + Sync {
    /// As the node sees it now; with a hash of each group's state, if that is wanted.
    fn show(&self, is_hashed: bool) -> ClusterView;

    /// Brings the cluster's figures in `/metrics` up to date.
    fn refresh_figures(&self);

    /// Whether a change makes sense, as far as this node knows.
    fn check(&self, change: &Change) -> Result<(), String>;

    /// Changes who belongs to it, or who leads.
    fn change(&self, change: Change) -> BoxFuture<'static, Result<(), NotChanged>>;

    /// Writes all that it counts into a folder.
    fn copy(&self, folder: PathBuf) -> BoxFuture<'static, Result<(), String>>;
}

/// The body of `POST /v1/cluster`: one of these.
#[derive(Clone, Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
#[schemars(rename = "ClusterChange")]
pub(crate) enum Asked {
    /// A node of this name may join, as one more member.
    Add(String),
    /// The member of this name belongs to the cluster no more, or is no longer awaited.
    Remove(String),
    /// A member is to lead a group.
    Transfer {
        /// The group's number; 0 is the one that knows the members.
        group: u32,
        /// The member's name.
        to: String,
    },
    /// Writes the state of every group into this folder of the node's machine, which must be empty or
    /// not there. Only over the admin socket.
    Snapshot(PathBuf),
}

impl Api {
    fn operated(&self) -> Result<&dyn Operated, Refused> {
        self.cluster.as_deref().ok_or_else(|| {
            let message = "this node is in no cluster: its configuration has no `cluster.members`";
            Refused::not_found("no_cluster", message.to_owned())
        })
    }

    /// What is wrong between this node and its cluster; nothing on a node that counts alone.
    pub(crate) fn troubles(&self) -> Vec<String> {
        self.cluster.as_deref().map_or_else(Vec::new, |cluster| cluster.show(false).troubles)
    }

    /// The figures that an alert is made of must not be older than its question.
    pub(crate) fn measure_cluster(&self) {
        self.cluster.as_deref().into_iter().for_each(Operated::refresh_figures);
    }

    pub(super) fn cluster(&self, is_hashed: bool) -> Result<ClusterView, Refused> {
        Ok(self.operated()?.show(is_hashed))
    }

    /// Makes the change that `body` asks for, or says whether it makes sense.
    pub(super) async fn change_cluster(
        &self,
        who: &Who,
        body: &[u8],
        dry_run: bool,
    ) -> Result<ClusterChanged, Refused> {
        let cluster = self.operated()?;
        let Object(asked): Object<Asked> = serde_json::from_slice(body).map_err(|error| {
            Refused::bad_request(format!(
                "a change is {{add: NAME}}, {{remove: NAME}}, {{transfer: {{group, to}}}} or {{snapshot: \
                 FOLDER}}: {error}"
            ))
        })?;
        let (change, resource, after) = match asked {
            Asked::Add(name) => (Change::Invite(name.clone()), name, "may join".to_owned()),
            Asked::Remove(name) => (Change::Remove(name.clone()), name, "no member".to_owned()),
            Asked::Transfer { group, to } => {
                let after = format!("leads group {group}");
                (Change::Lead { group, name: to.clone() }, to, after)
            }
            Asked::Snapshot(folder) => return snapshot(cluster, who, folder, dry_run).await,
        };
        cluster.check(&change).map_err(Refused::conflict)?;
        if !dry_run {
            let is_open = |error: &NotChanged| *error == NotChanged::Unheard;
            let unknown = || tell(audit::write_unknown, who, &resource, &after);
            let changed = audit::awaited(cluster.change(change), is_open, unknown).await;
            changed.map_err(|error| match error {
                NotChanged::Refused(why) => Refused::conflict(why),
                NotChanged::Unheard => Refused::unavailable("no_leader", error.to_string()),
            })?;
            tell(audit::write, who, &resource, &after);
        }
        Ok(ClusterChanged { name: resource, now: after, dry_run })
    }
}

async fn snapshot(
    cluster: &dyn Operated,
    who: &Who,
    folder: PathBuf,
    dry_run: bool,
) -> Result<ClusterChanged, Refused> {
    if !matches!(who, Who::Socket { .. }) {
        let message = "a node writes files only for callers on its admin socket";
        return Err(Refused::forbidden(message.to_owned()));
    }
    if !folder.is_absolute() {
        let message = format!("{} is not an absolute path", folder.display());
        return Err(Refused::bad_request(message));
    }
    let resource = folder.display().to_string();
    let mut now = "has all counters".to_owned();
    if !dry_run {
        let unknown = || tell(audit::write_unknown, who, &resource, &now);
        let copied = audit::awaited(cluster.copy(folder), |_| false, unknown).await;
        copied.map_err(Refused::conflict)?;
        tell(audit::write, who, &resource, &now);
    }
    let ClusterView { node, is_whole, .. } = cluster.show(false);
    if !is_whole && !dry_run {
        now.push_str(&format!(
            ". If the others are lost for good, end this node and start it once with `tollgate serve --config \
             FILE --node {node} --recover-from {resource}`: the others join it when they run"
        ));
    }
    Ok(ClusterChanged { name: resource, now, dry_run })
}

fn tell(write: fn(&Audit<'_>), who: &Who, resource: &str, after: &str) {
    write(&Audit {
        who,
        action: Action::ClusterChanged,
        target: resource,
        label: resource,
        before: &NOTHING,
        after: &after,
    });
}
