//! Changes of a plan leave the past as it was: bought credits, tiers of totals, and payment IDs.

use anyhow::ensure;
use serde_json::{Value, json};
use tollgate_tests::tollgate::Tollgate;

use super::receiver::Receiver;
use super::{check, items, words};

const SECTIONS: &str = "limits:
  yearly: {by: [client], limit: 10, window: year, metered: true}
  credits: {by: [client], limit: 100, window: never}
tiers: {free: {}, pro: {yearly: 1000, credits: 1000}, all: {credits: unlimited}}";

async fn start(more: &str) -> anyhow::Result<Tollgate> {
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS).sections(more);
    let node = node.start().await?;
    node.run_json(&words("clients create acme --tier pro"))?;
    Ok(node)
}

#[tokio::test]
async fn totals_keep_their_tiers_and_quotas() -> anyhow::Result<()> {
    let mut node = start("").await?;
    let rows = |node: &Tollgate, by: &str| {
        let export = node.run_json(&words(&format!("usage --period all --by {by}")))?;
        let row = |it: &Value| json!([it["tier"], it["quota"], it["used"]]);
        anyhow::Ok(Value::from_iter(items(&export, "totals")?.iter().map(row)))
    };
    ensure!(check(node.http_addr(), ["yearly", "acme"], 7).await? == 200);
    node.run_json(&words("clients set acme --tier free"))?;
    ensure!(check(node.http_addr(), ["yearly", "acme"], 7).await? == 429);
    for by in ["window", "day", "tier"] {
        ensure!(rows(&node, by)? == json!([["pro", 1000, 7]]));
    }
    ensure!(check(node.http_addr(), ["yearly", "acme"], 1).await? == 200);
    node.kill()?;
    node.start_again().await?;
    ensure!(rows(&node, "window")? == json!([["free", 10, 8]]));
    ensure!(rows(&node, "tier")? == json!([["pro", 1000, 7], ["free", 10, 1]]));
    Ok(())
}

#[tokio::test]
async fn balances_survive_a_downgrade() -> anyhow::Result<()> {
    let mut node = start("").await?;
    ensure!(check(node.http_addr(), ["credits", "acme"], 1_000).await? == 200);
    node.run_json(&words("credits add credits 500 --client acme --id payment"))?;
    node.run_json(&words("clients create bolt --tier all"))?;
    node.run_json(&words("credits remove credits 130 --client bolt --id chargeback"))?;
    node.run_json(&words("clients set acme --tier free"))?;
    node.kill()?;
    node.start_again().await?;
    let export = node.run_json(&words("usage --balances --client acme"))?;
    let grant = &export["balances"][0]["grants"][0];
    ensure!(grant["id"] == "payment" && grant["amount"] == 500, "{export}");
    let csv = node.command_line()?.args(words("usage --balances -o csv")).output()?.stdout;
    let expected = "client,limit,scope,balance,bought,spent
acme,credits,,500,500,1000
bolt,credits,,-30,0,0
";
    ensure!(String::from_utf8(csv)? == expected);
    ensure!(check(node.http_addr(), ["credits", "acme"], 500).await? == 200);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn first_denial_is_reported() -> anyhow::Result<()> {
    let receiver = Receiver::start(204).await?;
    let node = start(&format!("webhooks: {{billing: {}}}", receiver.settings())).await?;
    for (hits, status) in [(750, 200), (256, 429), (256, 429)] {
        ensure!(check(node.http_addr(), ["credits", "acme"], hits).await? == status);
    }
    node.run_json(&words("credits add credits 1 --client acme --id payment"))?;
    ensure!(check(node.http_addr(), ["credits", "acme"], 256).await? == 429);
    for (used, quota) in [(750, 1_000), (0, 251)] {
        let fields = json!({"threshold": 100, "denied": true, "used": used, "quota": quota});
        receiver.wait("quota.threshold_reached", &fields).await?;
    }
    ensure!(receiver.events().len() == 2);
    Ok(())
}

#[tokio::test]
async fn reset_after_top_up_shows_its_effect() -> anyhow::Result<()> {
    let node = start("").await?;
    ensure!(check(node.http_addr(), ["credits", "acme"], 700).await? == 200);
    node.run_json(&words("credits add credits 500 --client acme --id payment"))?;
    let output =
        node.command_line()?.args(words("counters reset credits client=acme --yes")).output()?;
    ensure!(str::from_utf8(&output.stdout)?.contains("starting balance"), "{output:?}");
    ensure!(node.run_json(&words("usage --balances"))?["balances"][0]["balance"] == 1_500);
    let audited = node.wait_events("audit", 3).await?;
    ensure!(audited[2]["before"] == "700", "{audited:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn own_thresholds_and_rollover_survive_a_crash() -> anyhow::Result<()> {
    let receiver = Receiver::start(204).await?;
    let sections = format!(
        "limits:
  prepaid: {{by: [client], limit: 0, window: never, thresholds: [50%, 10]}}
  brief: {{by: [client], limit: 10, window: 1s, metered: true, rollover: 5}}
webhooks: {{billing: {}}}",
        receiver.settings()
    );
    let mut node = Tollgate::builder().node("data_dir: data").sections(&sections).start().await?;
    node.run_json(&words("credits add prepaid 100 --client acme --id trial --expires 1d"))?;
    for (limit, hits) in [("prepaid", 50), ("brief", 1)] {
        ensure!(check(node.http_addr(), [limit, "acme"], hits).await? == 200);
    }
    node.kill()?;
    node.start_again().await?;
    ensure!(check(node.http_addr(), ["prepaid", "acme"], 40).await? == 200);
    receiver.wait("usage.window_closed", &json!({"limit": "brief", "used": 1})).await?;
    for (hits, status) in [(16, 429), (15, 200)] {
        ensure!(check(node.http_addr(), ["brief", "acme"], hits).await? == status);
    }
    let expected = [
        json!({"threshold": 50}),
        json!({"threshold": null, "threshold_remaining": 10, "used": 90}),
    ];
    for fields in &expected {
        receiver.wait("quota.threshold_reached", fields).await?;
    }
    let events = receiver.events().into_values().filter(|it| it["data"]["limit"] == "prepaid");
    ensure!(events.count() == expected.len());
    Ok(())
}
