//! Public plain-text endpoints: probes and metrics.

use serde_json::{Map, json};
use tollgate_admin_api::openapi::PATH;

use super::operation::{Operation, Security};

const BOTH: &[&str] = &["decisions", "admin"];
const DECISIONS: &[&str] = &["decisions"];
const ADMIN: &[&str] = &["admin"];

/// A path, with its unhealthy status if it has one.
type Row = (&'static str, &'static str, &'static [&'static str], &'static str, Option<u16>);

/// Every path of the two listeners that is in no other table.
pub(super) const PLAIN: [Row; 8] = [
    ("/healthcheck", "healthcheck", DECISIONS, "Checks the node's health.", Some(500)),
    ("/ready", "ready", DECISIONS, "Does the same as `/healthcheck`.", Some(500)),
    ("/livez", "livez", ADMIN, "Checks that the process is alive.", None),
    ("/readyz", "readyz", ADMIN, "Checks that the node accepts traffic.", Some(503)),
    ("/metrics", "metrics", ADMIN, "Returns metrics in the Prometheus text format.", None),
    ("/stats", "stats", ADMIN, "Returns statistics as text.", None),
    ("/rlconfig", "rlconfig", ADMIN, "Lists the active limits as text.", None),
    (PATH, "openapi", BOTH, "Returns this document.", None),
];

pub(super) fn operations() -> Vec<Operation> {
    PLAIN
        .into_iter()
        .map(|(path, id, tags, summary, error_status)| build(path, id, tags, summary, error_status))
        .collect()
}

fn build(
    path: &str,
    id: &'static str,
    tags: &'static [&'static str],
    summary: &str,
    error_status: Option<u16>,
) -> Operation {
    let (kind, schema) = match path {
        // Generated clients would parse an `object` as JSON.
        PATH => ("text/yaml", json!({})),
        _ => ("text/plain", json!({ "type": "string" })),
    };
    let text = |description: &str| {
        let content = json!({ kind: { "schema": schema } });
        json!({ "description": description, "content": content })
    };
    let mut responses = Map::from_iter([("200".to_owned(), text("Success."))]);
    if let Some(status) = error_status {
        responses.insert(
            status.to_string(),
            text("The node is unavailable. The body contains the reason."),
        );
    }
    Operation {
        path: path.to_owned(),
        method: "GET",
        id: id.to_owned(),
        tags,
        summary: summary.to_owned(),
        description: super::descriptions::of(id),
        security: Security::Public,
        parameters: Vec::new(),
        body: None,
        is_body_optional: false,
        responses,
    }
}
