//! A stand-in for the cluster in tests of the admin API.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tollgate_admin_api::view::{ClusterHealth, ClusterView, GatewayView};
use tollgate_raft::backup::Source;
use tollgate_raft::node::{ChangeError, ClusterChange, Inspection};

use super::{ClusterAdmin, InspectFn};

/// A fake cluster that applies every change, and confirms it unless set to time out.
#[derive(Default)]
pub(crate) struct FakeCluster {
    pub(crate) changes: Mutex<Vec<ClusterChange>>,
    pub(crate) times_out: AtomicBool,
    /// The other members, and how each answers.
    pub(crate) peers: Mutex<Vec<(&'static str, InspectFn)>>,
    /// How this member answers.
    pub(crate) own: Mutex<Option<InspectFn>>,
}

impl ClusterAdmin for FakeCluster {
    fn refresh_metrics(&self) {}

    fn view(&self, _: bool) -> ClusterView {
        ClusterView {
            node: "a".to_owned(),
            id: "1".to_owned(),
            cluster: None,
            is_whole: false,
            health: ClusterHealth::default(),
            troubles: Vec::new(),
            members: Vec::new(),
            feature_level: 0,
            invited: Vec::new(),
            groups: Vec::new(),
            layout: None,
            gateway: GatewayView::default(),
        }
    }

    fn check(&self, change: &ClusterChange) -> Result<(), String> {
        match change {
            ClusterChange::Invite(name) if name == "a" => {
                Err("`a` is already a cluster member".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn change(&self, change: ClusterChange) -> BoxFuture<'static, Result<(), ChangeError>> {
        self.changes.lock().push(change);
        let times_out = self.times_out.load(Ordering::Relaxed);
        Box::pin(async move { if times_out { Err(ChangeError::NoResponse) } else { Ok(()) } })
    }

    fn snapshot(&self, _: PathBuf) -> BoxFuture<'_, Result<Vec<u32>, String>> {
        Box::pin(async { Ok(Vec::new()) })
    }

    fn begin_backup(&self) -> BoxFuture<'_, Result<Source, String>> {
        Box::pin(async { Err("no quorum".to_owned()) })
    }

    fn inspect_peers(&self, query: String) -> BoxFuture<'static, Vec<Inspection>> {
        let peers = self.peers.lock();
        let answers = peers.iter().map(|(name, answer)| Inspection {
            member: (*name).to_owned(),
            result: answer(&query),
        });
        Box::pin(std::future::ready(answers.collect()))
    }

    fn serve_inspections(&self, answer: InspectFn) {
        *self.own.lock() = Some(answer);
    }
}
