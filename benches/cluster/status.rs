//! The cluster as its nodes see it: `GET /v1/cluster` on each node's admin socket.
//!
//! It is always current. `/metrics` has more, but updates only once a second, which is longer than
//! a measurement.

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use http::Method;
use tokio::net::UnixStream;
use tollgate_admin_api::view::{ClusterView, GatewayView, GroupView};
use tollgate_tests::http::send_over;

use crate::load::process::ServerProcess;

/// Each node's view, in node order.
#[derive(Clone, Debug)]
pub(crate) struct ClusterViews(Vec<ClusterView>);

impl ClusterViews {
    /// Queries all nodes.
    pub(crate) async fn fetch(nodes: &[ServerProcess]) -> anyhow::Result<Self> {
        let all = try_join_all(nodes.iter().map(view)).await;
        Ok(Self(all.context("what the nodes say of the cluster")?))
    }

    /// The index of the node that leads each group of counters; `None` unless all nodes know the
    /// same leader of every group.
    pub(crate) fn leaders(&self, groups: usize) -> Option<Vec<usize>> {
        let mut leaders = vec![0; groups];
        for (at, leader) in leaders.iter_mut().enumerate() {
            let mut names = self.0.iter().map(|view| view.groups.get(at + 1)?.leader.as_ref());
            let name = names.next()??;
            if names.any(|other| other != Some(name)) {
                return None;
            }
            *leader = self.0.iter().position(|view| view.node == *name)?;
        }
        self.0.iter().all(|view| view.is_whole).then_some(leaders)
    }

    /// A statistic per counter group, from the most advanced node.
    pub(crate) fn per_group(&self, number: fn(&GroupView) -> u64) -> Vec<u64> {
        let of_nodes = |at| self.0.iter().filter_map(move |view| view.groups.get(at));
        (1..).map_while(|at| of_nodes(at).map(number).max()).collect()
    }

    /// Sums a gateway statistic over all nodes.
    pub(crate) fn gateway_total(&self, number: fn(&GatewayView) -> u64) -> u64 {
        self.0.iter().map(|view| number(&view.gateway)).sum()
    }
}

async fn view(node: &ServerProcess) -> anyhow::Result<ClusterView> {
    let stream = UnixStream::connect(node.admin_socket()).await.context("the admin socket")?;
    let (path, nothing) = ("/v1/cluster", bytes::Bytes::new());
    let host = node.address();
    let response = send_over(stream, host, Method::GET, path, &[], nothing).await?;
    ensure!(response.status.is_success(), "{path} answers {}", response.status);
    Ok(serde_json::from_slice(&response.body)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(node: &str, leaders: [&str; 4]) -> ClusterView {
        let group = |(group, leader): (usize, &str)| {
            serde_json::json!({
                "group": group, "leader": leader, "state": "follower", "term": 1, "last_index": 0,
                "committed_index": group, "applied_index": 0, "snapshot_index": 0, "log_bytes": 0,
                "keys": 0, "bytes": 0, "sessions": 0, "reservations": 0, "failures_tolerated": 0,
            })
        };
        let groups: Vec<_> = leaders.into_iter().enumerate().map(group).collect();
        serde_json::from_value(serde_json::json!({
            "node": node, "id": "", "cluster": null, "is_whole": true, "members": [],
            "groups": groups, "feature_level": 0, "invited": [],
            "health": tollgate_admin_api::view::ClusterHealth::default(),
            "asked": {
                "calls": 2, "batches": 1, "resent": 0, "denied_from_memory": 0, "unanswered": 0,
            },
        }))
        .unwrap()
    }

    #[test]
    fn leaders_require_agreement_of_all_nodes() {
        let views =
            ClusterViews(vec![view("a", ["a", "b", "a", "b"]), view("b", ["b", "b", "a", "b"])]);
        assert_eq!(views.leaders(3), Some(vec![1, 0, 1]));
        let views =
            ClusterViews(vec![view("a", ["a", "b", "a", "b"]), view("b", ["a", "b", "b", "b"])]);
        assert_eq!(views.leaders(3), None);
        assert_eq!(views.per_group(|group| group.committed_index), [1, 2, 3]);
        assert_eq!(views.gateway_total(|gateway| gateway.calls), 4);
    }
}
