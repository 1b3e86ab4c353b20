//! Recent activity, and links to the dashboard.

use serde_json::{Value, json};
use tollgate_api::view;
use tollgate_telemetry::activity::Api;

use super::admin::OperationBuilder;
use super::operation::Operation;
use crate::activity::Topic;
use crate::dashboard_links::LinkRequest;
use crate::endpoints::AdminOp;

pub(super) fn operation(builder: OperationBuilder<'_>) -> Operation {
    if builder.verb.op == AdminOp::CreateDashboardLink {
        let about = "Makes a link that opens the dashboard once. Only over the admin socket.";
        return builder
            .with_body::<LinkRequest, view::DashboardLink>("createDashboardLink", about)
            .dry_run();
    }
    let about = "Shows what all nodes and their edges are doing. With `Accept: text/event-stream` \
                 it sends such answers as server-sent events for 35 s; `Last-Event-ID` goes on.";
    let text = json!({ "type": "string", "maxLength": 256 });
    let count = |max: u32| json!({ "type": "integer", "minimum": 1, "maximum": max });
    let apis = Api::ALL.map(Api::name);
    builder
        .returning::<view::Activity>("activity", about)
        .query("show", "The lists. Default: traffic,top,counters.", &list(&Topic::ALL.map(|(_, name)| name)))
        .query("limit", "Only limits, counters and decisions whose limit's name has this text.", &text)
        .query("contains", "Only keys, counters, decisions and events that have this text.", &text)
        .query("verdict", "Only decisions with these verdicts.", &list(&["allow", "deny", "shadow", "error"]))
        .query("api", "Only decisions of these APIs.", &list(&apis))
        .query(
            "after",
            "Only decisions and events since the answer with this `cursor`.",
            &json!({ "type": "string", "pattern": "^([0-9a-f]{1,16}-[0-9a-f]{1,16}(\\.|$)){0,32}$" }),
        )
        .query("rows", "Rows of counters, decisions and events, and limits with top keys. Default: 50.", &count(500))
        .query("keys", "Top keys of each limit. Default: 5.", &count(20))
        .error(503, "`too_many_streams`: the node streams to 32 readers.")
}

/// Some of these words, with commas between them.
fn list(words: &[&str]) -> Value {
    let word = words.join("|");
    json!({ "type": "string", "pattern": format!("^({word})(,({word}))*$") })
}
