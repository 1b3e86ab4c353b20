//! The cluster as its nodes see it: `GET /v1/cluster` on each node's admin socket.
//!
//! It tells of this moment. `/metrics` has more, but is brought up to date once a second only, which
//! is longer than a reading.

use anyhow::{Context as _, ensure};
use futures_util::future::try_join_all;
use http::Method;
use tokio::net::UnixStream;
use tollgate_api::view::{AskedView, ClusterView, GroupView};
use tollgate_tests::http::send_over;

use super::nodes::Node;

/// Groups of counters; group 0 has none.
pub(crate) const GROUPS: usize = 3;

/// What each node says, in their order.
#[derive(Clone, Debug)]
pub(crate) struct Views(Vec<ClusterView>);

impl Views {
    /// Asks all of them.
    pub(crate) async fn of(nodes: &[Node]) -> anyhow::Result<Self> {
        let all = try_join_all(nodes.iter().map(view)).await;
        Ok(Self(all.context("what the nodes say of the cluster")?))
    }

    /// The place of the node that leads each group of counters; `None` unless all nodes know the same
    /// leader of every group.
    pub(crate) fn leaders(&self) -> Option<[usize; GROUPS]> {
        let mut leaders = [0; GROUPS];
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

    /// A number of each group of counters, from the node that is furthest.
    pub(crate) fn of_groups(&self, number: fn(&GroupView) -> u64) -> [u64; GROUPS] {
        let of_nodes = |at| self.0.iter().filter_map(move |view| view.groups.get(at));
        std::array::from_fn(|at| of_nodes(at + 1).map(number).max().unwrap_or_default())
    }

    /// What all nodes together asked of the groups.
    pub(crate) fn asked(&self, number: fn(&AskedView) -> u64) -> u64 {
        self.0.iter().map(|view| number(&view.asked)).sum()
    }
}

async fn view(node: &Node) -> anyhow::Result<ClusterView> {
    let stream = UnixStream::connect(&node.socket).await.context("the admin socket")?;
    let (path, nothing) = ("/v1/cluster", bytes::Bytes::new());
    let host = node.process.address();
    let answer = send_over(stream, host, Method::GET, path, &[], nothing).await?;
    ensure!(answer.status.is_success(), "{path} answers {}", answer.status);
    Ok(serde_json::from_slice(&answer.body)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(node: &str, leaders: [&str; 4]) -> ClusterView {
        let group = |(group, leader): (usize, &str)| {
            serde_json::json!({
                "group": group, "leader": leader, "state": "follower", "term": 1, "last_index": 0,
                "committed_index": group, "applied_index": 0, "snapshot_index": 0, "log_bytes": 0,
                "keys": 0, "bytes": 0, "sessions": 0, "reservations": 0,
            })
        };
        let groups: Vec<_> = leaders.into_iter().enumerate().map(group).collect();
        serde_json::from_value(serde_json::json!({
            "node": node, "id": "", "cluster": null, "is_whole": true, "members": [],
            "groups": groups,
            "asked": {
                "calls": 2, "batches": 1, "resent": 0, "denied_from_memory": 0, "unanswered": 0,
            },
        }))
        .unwrap()
    }

    #[test]
    fn a_leader_is_one_that_all_nodes_know() {
        let views = Views(vec![view("a", ["a", "b", "a", "b"]), view("b", ["b", "b", "a", "b"])]);
        assert_eq!(views.leaders(), Some([1, 0, 1]));
        let views = Views(vec![view("a", ["a", "b", "a", "b"]), view("b", ["a", "b", "b", "b"])]);
        assert_eq!(views.leaders(), None);
        assert_eq!(views.of_groups(|group| group.committed_index), [1, 2, 3]);
        assert_eq!(views.asked(|asked| asked.calls), 4);
    }
}
