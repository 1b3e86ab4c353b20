//! `GET /v1/activity`: what all nodes and their edges are doing.
//!
//! The node that gets the call sends its query to every other member, answers it for itself
//! (`local.rs`) and adds the answers up (`merge.rs`). `feed.rs` repeats that as server-sent events.

mod counters;
mod cursor;
mod decisions;
mod feed;
mod local;
mod merge;
mod query;
#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use tokio::runtime::Handle;
use tollgate_admin_api::view::{Activity, NodeRow};
use tollgate_raft::node::Inspection;

pub(crate) use self::feed::{Feed, is_requested};
use self::query::{ActivityQuery, Topic};
use crate::rollouts::RolloutHandler;
use crate::status::LocalNode;
use crate::warnings;

/// Answers other members' queries from now on.
pub(crate) fn serve_peers(node: &Arc<LocalNode>) {
    let Some(cluster) = &node.cluster else { return };
    // The cluster outlives the API.
    let node = Arc::downgrade(node);
    cluster.serve_inspections(Arc::new(move |query| {
        let node = node.upgrade().ok_or("the node is shutting down")?;
        let query = ActivityQuery::parse(query).map_err(|error| error.message)?;
        let mut activity = pin!(local::activity(&node, &query));
        // This thread may block, which only a member that lacks some counters needs.
        let activity =
            (&mut activity).now_or_never().unwrap_or_else(|| Handle::current().block_on(activity));
        let json = serde_json::to_vec(&activity);
        json.map(Bytes::from).map_err(|error| error.to_string())
    }));
}

/// The counters that any member watches, however many they are.
pub(crate) async fn watched_counters(node: &LocalNode) -> Activity {
    let (topics, rows, keys) = (vec![Topic::Counters], 1, 1);
    add_up(node, &ActivityQuery { topics, rows, keys, ..ActivityQuery::default() }).await
}

/// The sum of all members' answers, before its lists are cut.
async fn add_up(node: &LocalNode, query: &ActivityQuery) -> Activity {
    let answers = match &node.cluster {
        Some(cluster) => cluster.inspect_peers(query.to_text()).await,
        None => Vec::new(),
    };
    let mut all = local::activity(node, query).await;
    answers.into_iter().for_each(|answer| merge::add(&mut all, decode(answer)));
    all
}

async fn gather(node: &LocalNode, query: &ActivityQuery) -> Activity {
    let mut all = add_up(node, query).await;
    merge::finish(&mut all, query);
    // Requests can give a limit a name that is not in the configuration.
    if all.limits.is_empty() && all.counters.is_empty() && all.decisions.is_empty() {
        all.warnings.extend(warnings::limit_filter(&node.decider.active(), &query.limit));
    }
    // Every member has the same records, so one answers for all.
    if query.shows(Topic::Rollouts) {
        let rollouts = RolloutHandler { decider: &node.decider, registry: &node.registry };
        all.rollouts = rollouts.all().unwrap_or_default();
    }
    if query.shows(Topic::Routes) {
        local::add_routes(&mut all, node);
    }
    all
}

/// A member's activity, or a row that names it as missing.
fn decode(Inspection { member, result }: Inspection) -> Activity {
    let parse = |json: Bytes| {
        serde_json::from_slice(&json)
            .map_err(|error| format!("cannot parse the node's activity report: {error}"))
    };
    result.and_then(parse).unwrap_or_else(|error| Activity {
        nodes: vec![NodeRow { name: member, error: Some(error), ..NodeRow::default() }],
        ..Activity::default()
    })
}
