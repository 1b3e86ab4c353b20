//! Helpers for the suites on leases.

use std::net::SocketAddr;
use std::time::Duration;

use tollgate_client::{Builder, Check, Client, Decide as _, Decision, Error, TryCheck};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES, Node};
use tollgate_tests::http;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::LIMITS;

/// The timeout for anything that takes a few renewals, on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

/// A cluster where everybody may lease, refund and reset, and its decide listeners.
pub(crate) async fn open_cluster(sections: &str) -> anyhow::Result<(Cluster, Vec<SocketAddr>)> {
    let decide_keys = ", permissions: [agent, refund, reset], lease_from: [127.0.0.1]";
    let options = ClusterOptions { limits: LIMITS, sections, decide_keys, ..Default::default() };
    let cluster = Cluster::start_with_options(options).await?;
    let nodes = cluster.nodes().iter().map(|node| node.addresses().decide).collect();
    Ok((cluster, nodes))
}

/// Replaces `from` by `to` in the files of all nodes.
pub(crate) fn edit_all(cluster: &Cluster, from: &str, to: &str) -> anyhow::Result<()> {
    NAMES.into_iter().try_for_each(|name| cluster.edit_config(name, from, to))
}

/// A client's builder for these nodes.
pub(crate) fn builder(nodes: &[SocketAddr]) -> Builder {
    let builder = Client::builder().timeout(TIMEOUT);
    nodes.iter().fold(builder, |builder, node| builder.endpoint(format!("http://{node}")))
}

/// The leased hits of a limit by `user` with this event, as a node reports them.
pub(crate) async fn lease_hits(node: &Node, limit: &str, event: &str) -> anyhow::Result<u64> {
    let labels = format!("limit=\"tollgate.limit_{limit}.user\",event=\"{event}\"");
    let series = format!("tollgate_lease_hits_total{{domain=\"tollgate\",{labels}}}");
    Ok(http::get(node.addresses().admin, "/metrics", &[]).await?.metric(&series).unwrap_or(0))
}

/// Checks until a result is accepted, and returns it.
pub(crate) async fn check_until(
    client: &Client,
    check: &Check,
    accept: impl Fn(&Result<Decision, Error>) -> bool,
) -> anyhow::Result<Result<Decision, Error>> {
    wait::until("another decision", TIMEOUT, async || match client.check(check).await {
        result if accept(&result) => Probe::Ready(result),
        result => Probe::NotYet(format!("{result:?}")),
    })
    .await
}

/// Tries a check until a lease allows it, which spends one hit.
pub(crate) async fn wait_leased(client: &Client, check: &Check) -> anyhow::Result<()> {
    wait::until("a lease", TIMEOUT, async || match client.try_check(check) {
        TryCheck::Allowed { .. } => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}, {:?}", client.lease_error())),
    })
    .await
}
