//! Changes of the file that strand stored data, and `renamed_from`, which prevents that.

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::http::get;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::{TIMEOUT, check, items, words};

const SECTIONS: &str = "providers:
  tickets: {api_key: {}}
limits:
  wallet: {by: [client, route, provider, tier], limit: 0, window: never}
  yearly: {by: [client], limit: 0, window: year}
  pace: {by: [key], rate: 100/m}
tiers:
  silver: {pace: unlimited}
routes:
  - {id: search, auth: tickets, allow: \"identity.tier == 'silver'\", limits: [wallet, yearly, pace], direct_response: {body: ok}}";

/// A node whose one customer depends on every name in the file.
struct Shop {
    node: Tollgate,
    file: String,
    key: String,
}

impl Shop {
    async fn start() -> anyhow::Result<Self> {
        let builder = Tollgate::builder().node("data_dir: data").sections(SECTIONS);
        let node = builder.edge("").start().await?;
        node.run_json(&words("clients create acme --tier silver --limit yearly=100"))?;
        let values = "--value route=search --value provider=tickets --value tier=silver";
        node.run_json(&words(&format!("credits add wallet 3 --client acme {values} --id p")))?;
        let issued = node.run_json(&words("keys create --client acme --limit pace=50/m"))?;
        let key = issued["key"].as_str().context("no key")?.to_owned();
        let shop = Self { file: std::fs::read_to_string(node.config_file())?, node, key };
        ensure!(shop.request().await? == 200);
        Ok(shop)
    }

    async fn request(&self) -> anyhow::Result<u16> {
        Ok(get(self.node.edge_addr()?, "/", &[("x-api-key", &self.key)]).await?.status.as_u16())
    }

    async fn reload(&self, file: &str, event: &str) -> anyhow::Result<()> {
        let before = self.node.log().iter().filter(|line| line["event"] == event).count();
        self.node.replace_config(file)?;
        self.node.wait_events(event, before + 1).await.map(drop)
    }

    async fn assert_start_is_refused(&mut self) -> anyhow::Result<()> {
        let error = self.node.start_again().await.err().context("the node has started")?;
        ensure!(format!("{error:#}").contains("retired_limits: [wallet]"), "{error:#}");
        Ok(())
    }

    /// The errors of `check --live`.
    fn errors(&self, file: &str) -> anyhow::Result<Vec<Value>> {
        let path = self.node.dir().join("next.yaml");
        std::fs::write(&path, file)?;
        let output =
            self.node.command_line()?.args(words("check --live -o json")).arg(path).output()?;
        let report: Value = serde_json::from_slice(&output.stdout)?;
        let errors = items(&report["files"][0], "issues")?;
        ensure!(output.status.success() == errors.is_empty());
        Ok(errors.clone())
    }

    async fn wait_stranded(&self, count: usize) -> anyhow::Result<()> {
        wait::until(&format!("{count} warnings"), TIMEOUT, async || {
            match self.node.run_json(&["status"]) {
                Ok(it)
                    if it["config"]["warnings"].to_string().matches("strands").count() == count =>
                {
                    Probe::Ready(())
                }
                other => Probe::NotYet(format!("{other:?}")),
            }
        })
        .await
    }
}

/// Appends `2` to each of these names.
fn rename(file: &str, names: &[&str]) -> String {
    names.iter().fold(file.to_owned(), |file, name| {
        let file = file.replace(name, &format!("{name}2"));
        file.replace(&format!("  {name}2: {{"), &format!("  {name}2: {{renamed_from: {name}, "))
    })
}

#[tokio::test]
async fn check_and_reload_find_the_same() -> anyhow::Result<()> {
    let shop = Shop::start().await?;
    for (old, new, count, is_refused) in [
        ("wallet", "other", 1, true),
        ("search", "other", 1, true),
        ("tickets", "other", 2, true),
        ("client, route", "route, client", 1, true),
        ("silver", "other", 2, true),
        ("yearly", "other", 2, true),
        ("window: year", "window: month", 1, false),
        ("100/m", "6000/h", 1, false),
    ] {
        let file = shop.file.replace(old, new);
        let errors = shop.errors(&file)?;
        ensure!(errors.len() == count, "{old}: {errors:?}");
        if is_refused {
            shop.reload(&file, "config_rejected").await?;
            continue;
        }
        shop.reload(&file, "config_loaded").await?;
        shop.wait_stranded(count).await?;
        ensure!(shop.errors(&file)?.is_empty());
        shop.reload(&shop.file, "config_loaded").await?;
        shop.wait_stranded(0).await?;
    }
    Ok(())
}

#[tokio::test]
async fn own_rate_follows_a_new_window() -> anyhow::Result<()> {
    let shop = Shop::start().await?;
    for (rate, policy) in [("6000/h", "q=3000;w=3600"), ("9/s", "q=1;w=1")] {
        shop.reload(&shop.file.replace("100/m", rate), "config_loaded").await?;
        let response = get(shop.node.edge_addr()?, "/", &[("x-api-key", &shop.key)]).await?;
        ensure!(
            response.header("ratelimit-policy").is_some_and(|it| it.contains(policy)),
            "{response:?}"
        );
    }
    Ok(())
}

#[tokio::test]
async fn start_refuses_what_a_reload_refuses() -> anyhow::Result<()> {
    let mut shop = Shop::start().await?;
    let baseline = shop.node.dir().join("data/config-baseline");
    let confirmed = |sections: &str| format!("{sections}\nretired_limits: [wallet]");
    let without_provider = SECTIONS.replace("tickets", "other");
    shop.node.kill()?;
    shop.node.set_sections(&without_provider);
    shop.assert_start_is_refused().await?;
    std::fs::remove_file(baseline)?;
    shop.node.set_sections(&SECTIONS.replace("wallet", "other"));
    shop.assert_start_is_refused().await?;
    shop.node.set_sections(&confirmed(&without_provider));
    shop.node.start_again().await?;
    shop.wait_stranded(1).await?;
    shop.node.run_json(&words("clients set acme --provider other"))?;
    shop.wait_stranded(0).await
}

#[tokio::test]
async fn former_names_stay_while_in_use() -> anyhow::Result<()> {
    let mut shop = Shop::start().await?;
    let names = ["tickets", "wallet", "yearly", "pace", "silver"];
    let renamed = rename(&shop.file, &names);
    ensure!(shop.errors(&renamed)?.is_empty());
    shop.reload(&renamed, "config_loaded").await?;
    ensure!(shop.request().await? == 200);
    ensure!(shop.node.run_json(&words("clients show acme"))?["providers"] == json!(["tickets2"]));
    ensure!(
        items(&shop.node.run_json(&words("limits list --domain tollgate"))?, "limits")?.len() == 3
    );
    for name in names {
        let without = renamed.replace(&format!("renamed_from: {name}, "), "");
        shop.reload(&without, "config_rejected").await?;
    }
    // Records that are written now must survive the rollback.
    shop.node.run_json(&words("clients set acme --provider tickets2 --limit yearly2=9"))?;
    let issued = shop.node.run_json(&words("keys create --client acme --limit pace2=9/m"))?;
    shop.key = issued["key"].as_str().context("no key")?.to_owned();
    ensure!(shop.errors(&shop.file)?.is_empty());
    shop.reload(&shop.file, "config_loaded").await?;
    ensure!([shop.request().await?, shop.request().await?] == [200, 429]);
    Ok(())
}

#[tokio::test]
async fn ambiguous_renames_are_invalid() -> anyhow::Result<()> {
    let shop = Shop::start().await?;
    let renamed = rename(&shop.file, &["wallet", "yearly", "silver"]);
    for (old, new, path) in [
        ("from: yearly", "from: pace", "limits.yearly2.renamed_from"),
        ("from: yearly", "from: wallet", "limits.yearly2.renamed_from"),
        ("from: yearly", "from: 'a*'", "limits.yearly2.renamed_from"),
        ("from: silver", "from: silver2", "tiers.silver2.renamed_from"),
        ("== 'silver2'", "!= 'silver'", "allow"),
    ] {
        let errors = shop.errors(&renamed.replace(old, new))?;
        ensure!(errors.len() == 1 && errors[0]["path"].to_string().contains(path), "{errors:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_with_either_file_share_counters() -> anyhow::Result<()> {
    let sections = "limits:\n  orders: {by: [client], limit: 3, window: 365d}\n";
    let cluster = Cluster::start(crate::cluster::LIMITS, sections).await?;
    cluster.edit_config(NAMES[0], "orders: {", "sales: {renamed_from: orders, ")?;
    let nodes = cluster.nodes();
    wait::until("the new name", TIMEOUT, async || match nodes[0].run_json(&words("limits list")) {
        Ok(listed) if listed.to_string().contains("sales") => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await?;
    for status in [200, 429] {
        for (node, limit) in [(0, "sales"), (0, "orders"), (1, "orders")] {
            ensure!(check(nodes[node].addresses().http, [limit, "acme"], 1).await? == status);
        }
    }
    Ok(())
}
