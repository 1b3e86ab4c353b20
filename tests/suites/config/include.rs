//! `include` in running processes: a change of any file applies whole, or not at all.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use crate::edge::standalone::{StandaloneEdge, config_dir_with};

/// Below the poll interval, so that only a file system event can cause a reload in time.
const TIMEOUT: Duration = Duration::from_secs(15);

const INCLUDE: &str = "include: [team-*.yaml]\n";

/// A file whose route `id` answers `/PATH` with its ID.
fn route(id: &str, path: &str) -> String {
    format!(
        "routes:\n- {{id: {id}, match: {{path: /{path}}}, auth: none, \
         direct_response: {{body: {id}}}}}\n"
    )
}

async fn start() -> anyhow::Result<Tollgate> {
    Tollgate::builder()
        .node("data_dir: data")
        .edge("")
        .sections(INCLUDE)
        .file("team-a.yaml", &route("first", "a"))
        .start()
        .await
}

async fn wait_body(edge: SocketAddr, path: &str, text: &str) -> anyhow::Result<()> {
    wait::until(text, TIMEOUT, async || match http::get(edge, path, &[]).await {
        Ok(response) if response.text().contains(text) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

async fn wait_rejected(node: &Tollgate, text: &str) -> anyhow::Result<()> {
    wait::until(text, TIMEOUT, async || match node.run_json(&["status"]) {
        Ok(status) if status["config"].to_string().contains(text) => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

#[tokio::test]
async fn changed_added_and_deleted_files_apply() -> anyhow::Result<()> {
    let node = start().await?;
    let (edge, dir) = (node.edge_addr()?, node.dir());
    let hash = || anyhow::Ok(node.run_json(&["status"])?["config"]["hash"].take());
    let before = hash()?;
    fs::write(dir.join("team-a.yaml"), route("changed", "a"))?;
    wait_body(edge, "/a", "changed").await?;
    fs::write(dir.join("team-b.yaml"), route("added", "b"))?;
    wait_body(edge, "/b", "added").await?;
    ensure!(hash()? != before, "{before}");
    fs::remove_file(dir.join("team-b.yaml"))?;
    wait_body(edge, "/b", "no route").await
}

#[tokio::test]
async fn one_bad_file_blocks_all_changes() -> anyhow::Result<()> {
    let node = start().await?;
    let (edge, dir) = (node.edge_addr()?, node.dir());
    fs::write(dir.join("team-b.yaml"), "routes: [{id: b, auth: nobody}]")?;
    wait_rejected(&node, "team-b.yaml:1:24").await?;
    fs::write(dir.join("team-a.yaml"), route("second", "a"))?;
    fs::write(dir.join("team-b.yaml"), route("second", "b"))?;
    wait_rejected(&node, "team-a.yaml:2").await?;
    fs::write(dir.join("team-b.yaml"), "")?;
    wait_rejected(&node, "team-b.yaml: the file has no settings").await?;
    ensure!(http::get(edge, "/a", &[]).await?.text() == "first");
    fs::write(dir.join("team-b.yaml"), "{}")?;
    wait_body(edge, "/a", "second").await
}

#[tokio::test]
async fn awaited_directory_and_its_swap_apply() -> anyhow::Result<()> {
    let node = start().await?;
    let (edge, dir) = (node.edge_addr()?, node.dir());
    let main = fs::read_to_string(node.config_file())?;
    node.replace_config(&main.replace("team-*.yaml", "routes/*.yaml"))?;
    wait_rejected(&node, "cannot read the directory").await?;
    // The route moves to another file, so a mix of two versions has it twice or not at all.
    for (version, file) in [("one", "a.yaml"), ("two", "b.yaml")] {
        fs::create_dir(dir.join(version))?;
        fs::write(dir.join(version).join(file), route(version, "a"))?;
        symlink(version, dir.join("next"))?;
        fs::rename(dir.join("next"), dir.join("routes"))?;
        wait_body(edge, "/a", version).await?;
    }
    fs::write(dir.join("two/c.yaml"), route("added", "c"))?;
    wait_body(edge, "/c", "added").await
}

#[tokio::test]
async fn restarted_node_keeps_included_routes() -> anyhow::Result<()> {
    let mut node = start().await?;
    let edge_dir = config_dir_with(node.decide_addr(), &format!("{INCLUDE}upstreams:\n"))?;
    fs::write(edge_dir.path().join("team-a.yaml"), route("first", "a"))?;
    let edge = StandaloneEdge::start(&edge_dir, &[]).await?;
    let saved = node.dir().join("data/route-versions");
    wait::until("saved routes", TIMEOUT, async || match saved.exists() {
        true => Probe::Ready(()),
        false => Probe::NotYet(String::new()),
    })
    .await?;
    node.kill()?;
    fs::write(node.dir().join("team-a.yaml"), route("second", "a"))?;
    node.start_again().await?;
    wait_body(edge.address, "/a", "first").await?;
    fs::write(edge_dir.path().join("team-a.yaml"), route("second", "a"))?;
    wait_body(edge.address, "/a", "second").await
}
