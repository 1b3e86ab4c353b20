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

use std::sync::Arc;

use bytes::Bytes;
use tollgate_admin_api::view::{Activity, NodeRow};
use tollgate_raft::node::Inspection;

pub(crate) use self::feed::{Feed, is_requested};
use self::query::ActivityQuery;
pub(crate) use self::query::Topic;
use crate::api::Api;
use crate::error::ApiError;
use crate::warnings;

impl Api {
    /// Answers other members' queries from now on.
    pub fn serve_peers(self: &Arc<Self>) {
        let Some(cluster) = &self.cluster else { return };
        // The cluster outlives the API.
        let api = Arc::downgrade(self);
        cluster.serve_inspections(Arc::new(move |query| {
            let api = api.upgrade().ok_or("it is shutting down")?;
            let query = ActivityQuery::parse(query).map_err(|error| error.message)?;
            let json = serde_json::to_vec(&local::activity(&api, &query));
            json.map(Bytes::from).map_err(|error| error.to_string())
        }));
    }

    /// Waits until somebody has read the activity.
    pub async fn first_reader(&self) {
        self.feed.was_read.cancelled().await;
    }

    pub(crate) async fn activity(&self, query: &str) -> Result<Activity, ApiError> {
        Ok(self.gather(&ActivityQuery::parse(query)?).await)
    }

    /// The counters that any member watches, however many they are.
    pub(crate) async fn watched_counters(&self) -> Activity {
        let (topics, rows, keys) = (vec![Topic::Counters], 1, 1);
        self.add_up(&ActivityQuery { topics, rows, keys, ..ActivityQuery::default() }).await
    }

    /// The sum of all members' answers, before its lists are cut.
    async fn add_up(&self, query: &ActivityQuery) -> Activity {
        let answers = match &self.cluster {
            Some(cluster) => cluster.inspect_peers(query.to_text()).await,
            None => Vec::new(),
        };
        let mut all = local::activity(self, query);
        answers.into_iter().for_each(|answer| merge::add(&mut all, decode(answer)));
        all
    }

    async fn gather(&self, query: &ActivityQuery) -> Activity {
        self.feed.was_read.cancel();
        let mut all = self.add_up(query).await;
        merge::finish(&mut all, query);
        // Requests can give a limit a name that is not in the configuration.
        if all.limits.is_empty() && all.counters.is_empty() && all.decisions.is_empty() {
            all.warnings.extend(warnings::limit_filter(&self.decider.active(), &query.limit));
        }
        // Every member has the same records, so one answers for all.
        if query.shows(Topic::Rollouts) {
            all.rollouts = self.rollouts("").map(|found| found.rollouts).unwrap_or_default();
        }
        if query.shows(Topic::Routes) {
            local::add_routes(&mut all, self);
        }
        all
    }
}

/// A member's activity, or a row that names it as missing.
fn decode(Inspection { member, result }: Inspection) -> Activity {
    let parse = |json: Bytes| {
        serde_json::from_slice(&json).map_err(|error| format!("its answer is unreadable: {error}"))
    };
    result.and_then(parse).unwrap_or_else(|error| Activity {
        nodes: vec![NodeRow { name: member, error: Some(error), ..NodeRow::default() }],
        ..Activity::default()
    })
}
