//! Operator tokens shared by several nodes: a revoked one never returns on another node.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES, Node};
use tollgate_tests::http;
use tollgate_tests::wait::{self, Probe};

use crate::cluster::{LIMITS, SECTIONS};

/// The longest wait from a change on one node until every other one knows of it, on a busy machine.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(20);

/// The admin listener's configuration, without and with a tokens file.
pub(crate) const ADMIN: &str = "admin: {address: \"127.0.0.1:0\"}";
pub(crate) const WITH_TOKENS: &str = "admin: {address: \"127.0.0.1:0\", tokens_file: tokens.json}";

/// A new token for admins, and its ID.
pub(crate) fn create_token(node: &Node) -> anyhow::Result<(String, String)> {
    let created = node.run_json(&[
        "admin",
        "token",
        "create",
        "--name",
        "t",
        "--role",
        "admin",
        "--expires",
        "never",
    ])?;
    let id = created["made"]["id"].as_str().context("no ID")?;
    Ok((created["token"].as_str().context("no token")?.to_owned(), id.to_owned()))
}

async fn status(node: &Node, token: &str) -> anyhow::Result<u16> {
    let bearer = format!("Bearer {token}");
    let admin = node.addresses().admin;
    Ok(http::get(admin, "/v1/whoami", &[("authorization", &bearer)]).await?.status.as_u16())
}

/// Waits until every node returns this status for the token.
pub(crate) async fn wait_status(
    cluster: &Cluster,
    token: &str,
    expected: u16,
) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        let what = format!("{expected} from {}", node.name());
        wait::until(&what, PROPAGATION_TIMEOUT, async || match status(node, token).await {
            Ok(found) if found == expected => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        })
        .await?;
    }
    Ok(())
}

/// Expects one token to be accepted everywhere and the other never.
async fn expect(cluster: &Cluster, valid: &str, revoked: &str) -> anyhow::Result<()> {
    expect_refused(cluster, revoked).await?;
    wait_status(cluster, valid, 200).await?;
    expect_refused(cluster, revoked).await
}

async fn expect_refused(cluster: &Cluster, revoked: &str) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        let found = status(node, revoked).await?;
        ensure!(found == 401, "{} answers a revoked token {found}", node.name());
    }
    Ok(())
}

/// Edits every node's configuration for its next start.
pub(crate) fn edit_all(cluster: &Cluster, from: &str, to: &str) -> anyhow::Result<()> {
    NAMES.iter().try_for_each(|name| cluster.edit_config(name, from, to))
}

pub(crate) async fn restart_all(cluster: &mut Cluster) -> anyhow::Result<()> {
    for name in NAMES {
        cluster.stop(name).await?;
    }
    cluster.start_all_again(&NAMES).await
}

/// Gives all members one file of tokens. Makes a token to be kept, and one to be revoked by its ID.
async fn share_tokens(cluster: &mut Cluster) -> anyhow::Result<[String; 3]> {
    edit_all(cluster, ADMIN, WITH_TOKENS)?;
    restart_all(cluster).await?;
    let (valid, _) = create_token(&cluster.nodes()[0])?;
    let (revoked, id) = create_token(&cluster.nodes()[1])?;
    wait_status(cluster, &valid, 200).await?;
    wait_status(cluster, &revoked, 200).await?;
    Ok([valid, revoked, id])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revoked_token_never_returns() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(LIMITS, SECTIONS).await?;
    let [valid, revoked, id] = share_tokens(&mut cluster).await?;
    let file = cluster.dir().join("tokens.json");
    let has_both =
        || fs::read_to_string(&file).is_ok_and(|text| text.matches("\"id\"").count() == 2);
    ensure!(has_both(), "{}", fs::read_to_string(&file)?);
    let old = fs::read(&file)?;
    cluster.nodes()[2].run_json(&["admin", "token", "revoke", &id, "--yes"])?;
    wait_status(&cluster, &revoked, 401).await?;
    // The old file is restored, and nodes restart in any order.
    fs::write(&file, &old)?;
    for name in ["c", "a"] {
        cluster.stop(name).await?;
        cluster.start_again(name).await?;
        expect(&cluster, &valid, &revoked).await?;
    }
    // Without folders of their own, no records are left when all have ended.
    for name in NAMES {
        cluster.stop(name).await?;
    }
    fs::write(&file, &old)?;
    cluster.start_all_again(&NAMES).await?;
    expect(&cluster, &valid, &revoked).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_isolated_member_refuses_tokens() -> anyhow::Result<()> {
    let sections = format!("{SECTIONS}authorization: {{max_staleness: 2s}}\n");
    let plan = ClusterOptions {
        limits: LIMITS,
        sections: &sections,
        has_links: true,
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with_options(plan).await?;
    let (token, _) = create_token(&cluster.nodes()[0])?;
    wait_status(&cluster, &token, 200).await?;
    cluster.links()?.isolate("c");
    let isolated: &Node = cluster.node("c")?;
    wait::until("503 from c", PROPAGATION_TIMEOUT, async || match status(isolated, &token).await {
        Ok(503) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    let who = isolated.run_json(&["admin", "whoami"])?;
    ensure!(who["role"] == "admin", "{who}");
    cluster.links()?.heal();
    cluster.wait_healthy().await?;
    wait_status(&cluster, &token, 200).await
}
