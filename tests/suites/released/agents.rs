//! Agents that are too old for the networks and the uses of API keys.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_proto::authorization::authorization_client::AuthorizationClient;
use tollgate_proto::authorization::{AttributeContext, CheckRequest, HttpAttributes, Request};
use tollgate_proto::message;
use tollgate_tests::process::Process;
use tollgate_tests::released::{Version, versions};
use tollgate_tests::tollgate::{ADMIN_SOCKET_VARIABLE, Tollgate};
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{binary, startup};
use tonic::Code;

/// Agents of this feature level check networks, and report uses.
const LEVEL_OF_PLANS: u64 = 21;

/// In the spelling that every version accepts.
const SECTIONS: &str = "providers: {keys: {api_key: {}}}\nroutes: [{id: all, require: keys}]\n";

const TIMEOUT: Duration = Duration::from_secs(20);

#[tokio::test]
#[ignore = "`cargo xtask released` runs it"]
async fn old_agent_rejects_restricted_keys() -> anyhow::Result<()> {
    for version in versions()? {
        let has_agent = version.text("command-line.txt")?.contains("tollgate agent |");
        if has_agent && version.feature_level()? < LEVEL_OF_PLANS {
            check_agent(&version).await.with_context(|| version.name)?;
        }
    }
    Ok(())
}

async fn check_agent(version: &Version) -> anyhow::Result<()> {
    let node = Tollgate::builder().decide("permissions: [agent]").sections(SECTIONS);
    let node = node.start().await?;
    let create = |flag, value| node.run_json(&["keys", "create", "--client", "acme", flag, value]);
    let (labelled, restricted) = (create("--label", "a=b")?, create("--allow-from", "10.0.0.1")?);
    let config = format!(
        "agent: {{nodes: ['{}'], address: '127.0.0.1:0', admin: {{address: '127.0.0.1:0'}}}}
telemetry: {{log_format: json}}\n{SECTIONS}",
        node.decide_addr()
    );
    let file = node.dir().join("agent.yaml");
    fs::write(&file, config)?;
    let mut command = binary::command_for(Some(&version.binary()))?;
    command.env(ADMIN_SOCKET_VARIABLE, node.dir().join("agent.sock"));
    let agent = Process::start("old agent", command.arg("agent").arg("--config").arg(file))?;
    for (key, expected) in [(&labelled, Code::Ok), (&restricted, Code::PermissionDenied)] {
        wait::until("the verdict", TIMEOUT, async || match authorize(&agent, key).await {
            Ok(code) if code == expected => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        })
        .await?;
    }
    let list = wait::until("the warning", TIMEOUT, async || {
        match node.run_json(&["keys", "list", "--unused", "1s"]) {
            Ok(list) if list["warnings"].to_string().contains("agents") => Probe::Ready(list),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    ensure!(list["keys"] == json!([]), "{list}");
    let id = restricted["issued"]["id"].as_str().context("no ID")?;
    let key = node.run_json(&["keys", "show", id])?;
    ensure!(key["warnings"].to_string().contains("allow_from"), "{key}");
    Ok(())
}

/// The status of an ext_authz call with a created key.
async fn authorize(agent: &Process, created: &Value) -> anyhow::Result<Code> {
    let events = startup::events(agent, "listening");
    let event = events.iter().find(|it| it["listener"] == "decide").context("no listener")?;
    let address = event["address"].as_str().context("no address")?;
    let key = created["key"].as_str().context("no key")?;
    let http = message!(HttpAttributes {
        method: "GET".into(),
        host: "a".into(),
        path: "/".into(),
        headers: [("x-api-key".into(), key.into())].into()
    });
    let request = Some(message!(Request { http: Some(http) }));
    let attributes = Some(message!(AttributeContext { request }));
    let channel = tonic::transport::Endpoint::new(format!("http://{address}"))?.connect().await?;
    let response =
        AuthorizationClient::new(channel).check(message!(CheckRequest { attributes })).await?;
    Ok(response.into_inner().status.context("no status")?.code.into())
}
