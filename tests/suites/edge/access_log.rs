//! An edge logs the same caller and reason inside a node and on its own.

use std::fs;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::standalone::{StandaloneEdge, config_dir_with};

const SECTIONS: &str = "providers: {keys: {api_key: {}}}
limits: {none: {by: [client], limit: 0, window: 1h}}
tiers: {pro: {}}
routes:
  - {id: limit, match: {path: /limit}, auth: keys, limits: [none], direct_response: {body: ok}}
  - {id: policy, match: {path: /policy}, auth: keys, allow: 'false', direct_response: {body: ok}}
  - {id: rest, auth: keys, direct_response: {body: ok}}
upstreams:
  unused: {endpoints: ['127.0.0.1:1']}
";

#[tokio::test]
async fn both_edges_log_caller_and_reason() -> anyhow::Result<()> {
    let node =
        Tollgate::builder().edge("access_log: access.log").sections(SECTIONS).start().await?;
    let dir = config_dir_with(node.decide_addr(), SECTIONS)?;
    let file = dir.path().join("edge.yaml");
    let text = fs::read_to_string(&file)?;
    fs::write(&file, text.replace("decision_service", "access_log: access.log, decision_service"))?;
    let edge = StandaloneEdge::start(&dir, &[]).await?;
    let created =
        node.run_json(&["keys", "create", "--client=acme", "--user=ann", "--tier=pro"])?;
    let key = created["key"].as_str().context("no key")?;
    let id = created["issued"]["id"].as_str().context("no ID")?;
    let cases = [
        ("/allowed", key, json!([null, null, "ann", "acme", id, "pro"])),
        ("/limit", key, json!(["limit", "limit", "ann", "acme", id, "pro"])),
        ("/policy", key, json!(["policy", "policy", "ann", "acme", id, "pro"])),
        ("/wrong", "wrong", json!(["unknown_key", "unknown_key", null, null, null, null])),
    ];
    for (address, dir) in [(node.edge_addr()?, node.dir()), (edge.address, dir.path())] {
        for (path, key, expected) in &cases {
            http::get(address, path, &[("x-api-key", key)]).await?;
            let line = wait::until(path, Duration::from_secs(20), async || {
                let log = fs::read_to_string(dir.join("access.log")).unwrap_or_default();
                let found =
                    log.lines().flat_map(str::parse::<Value>).find(|it| it["path"] == *path);
                found.map_or(Probe::NotYet(log), Probe::Ready)
            });
            let line = line.await?;
            let names = ["reason", "denial_reason", "user", "client_id", "key_id", "tier"];
            assert_eq!(json!(names.map(|name| &line[name])), *expected, "{line}");
            assert_eq!(line["time_ms"].to_string().len(), 13, "{line}");
        }
    }
    Ok(())
}
