//! An invoice needs only the export: whole histories, final rows, plans, and the quotas of overage.

use std::net::SocketAddr;
use std::process::Output;

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tollgate_tests::cluster::{Cluster, ClusterOptions};
use tollgate_tests::http::get;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use super::receiver::Receiver;
use super::{TIMEOUT, check, items, used, words};
use crate::cluster::LIMITS;
use crate::cluster::consistency::expect_equal_replicas;
use crate::cluster::feature_levels::{NEW, wait_level};

const SECTIONS: &str = "providers: {keys: {api_key: {}}}
limits:
  brief: {by: [client], limit: 1000, window: 1s, metered: true}
  pace: {by: [client], rate: 1/m, burst: 1, wait: 1m}
  yearly: {by: [client], limit: 1, window: year, metered: true, rollover: 3}
  overage: {by: [client], limit: 100, window: year, metered: true}
tiers: {pro: {yearly: 10}, business: {yearly: 100}}
routes:
  - {id: queue, match: {path: /queue}, auth: keys, limits: [pace, brief], direct_response: {body: ok}}
  - {id: plan, auth: keys, limits: [{name: yearly, else: overage}], direct_response: {body: ok}}";

/// More than the totals and the events that a counter keeps beside its hits.
const WINDOWS: usize = 19;

type Run<'a> = &'a dyn Fn(&str) -> anyhow::Result<Value>;

async fn start(more: &str) -> anyhow::Result<Tollgate> {
    let node = Tollgate::builder().node("data_dir: data").sections(SECTIONS).sections(more);
    node.edge("").start().await
}

fn output(node: &Tollgate, line: &str) -> anyhow::Result<Output> {
    Ok(node.command_line()?.args(words(line)).output()?)
}

fn create_key(run: Run<'_>, options: &str) -> anyhow::Result<String> {
    let created = run(&format!("keys create {options}"))?;
    Ok(created["key"].as_str().context("no key")?.to_owned())
}

/// Waits until acme's rows, all closed, add up to this sum, and returns them.
async fn wait_closed(run: Run<'_>, by: &str, sum: u64) -> anyhow::Result<Vec<Value>> {
    wait::until(&format!("closed rows of {sum} hits"), TIMEOUT, async || {
        let export =
            run(&format!("usage --period all --client acme --by {by}")).unwrap_or_default();
        match items(&export, "totals") {
            Ok(rows)
                if used(&export).ok() == Some(sum)
                    && rows.iter().all(|it| it["closed"] == true) =>
            {
                Probe::Ready(rows.clone())
            }
            _ => Probe::NotYet(export.to_string()),
        }
    })
    .await
}

/// Fills many windows while the receiver is down. A request of the first one then leaves its queue.
/// Returns the exact sum.
async fn fill_and_correct(run: Run<'_>, edge: SocketAddr, http: SocketAddr) -> anyhow::Result<u64> {
    let key = create_key(run, "--client acme")?;
    ensure!(get(edge, "/queue", &[("x-api-key", &key)]).await?.status == 200);
    let mut queued = TcpStream::connect(edge).await?;
    let request = format!("GET /queue HTTP/1.1\r\nhost: a\r\nx-api-key: {key}\r\n\r\n");
    queued.write_all(request.as_bytes()).await?;
    let mut hits = 2;
    let mut before = wait_closed(run, "window", hits).await?;
    while before.len() < WINDOWS {
        ensure!(check(http, ["brief", "acme"], 3).await? == 200);
        hits += 3;
        before = wait_closed(run, "window", hits).await?;
    }
    drop(queued);
    let mut after = wait_closed(run, "window", hits - 1).await?;
    let correction = after.pop().context("no rows")?;
    ensure!(after == before, "{after:?}");
    ensure!(correction["used"] == -1 && correction["corrected_at"].is_string(), "{correction}");
    ensure!(before[..2].iter().any(|total| total["start"] == correction["start"]));
    Ok(hits - 1)
}

async fn expect_exact(run: Run<'_>, receiver: &Receiver, hits: u64) -> anyhow::Result<()> {
    wait_closed(run, "tier", hits).await?;
    ensure!(used(&run("usage --period all --by day")?)? == hits);
    receiver.set_status(204);
    receiver
        .wait("usage.corrected", &json!({"client": "acme", "used": -1, "quota": 1_000}))
        .await?;
    let events = receiver.events();
    let sum: i64 = events.values().filter_map(|event| event["data"]["used"].as_i64()).sum();
    ensure!(sum == hits.cast_signed(), "{events:?}");
    ensure!(events.values().all(|event| event["data"]["quota"] == 1_000), "{events:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_node_corrects_a_long_history() -> anyhow::Result<()> {
    let receiver = Receiver::start(503).await?;
    let mut node = start(&format!("webhooks: {{billing: {}}}", receiver.settings())).await?;
    let run: Run<'_> = &|line| node.run_json(&words(line));
    let hits = fill_and_correct(run, node.edge_addr()?, node.http_addr()).await?;
    node.kill()?;
    node.start_again().await?;
    expect_exact(&|line| node.run_json(&words(line)), &receiver, hits).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_corrects_a_long_history() -> anyhow::Result<()> {
    let receiver = Receiver::start(503).await?;
    let mut cluster = Cluster::start_with_options(ClusterOptions {
        keys: "  data_dir: data\n  durability: os\n",
        limits: LIMITS,
        sections: &format!("{SECTIONS}\nwebhooks: {{billing: {}}}", receiver.settings()),
        listeners: "  edge: {address: '127.0.0.1:0'}\n",
        ..ClusterOptions::default()
    })
    .await?;
    wait_level(&cluster, NEW).await?;
    let first = &cluster.nodes()[0];
    let run: Run<'_> = &|line| cluster.run_json("b", &words(line));
    let hits = fill_and_correct(run, first.edge_addr()?, first.addresses().http).await?;
    for name in ["a", "b", "c"] {
        cluster.stop(name).await?;
        cluster.start_again(name).await?;
    }
    expect_exact(&|line| cluster.run_json("c", &words(line)), &receiver, hits).await?;
    expect_equal_replicas(&cluster).await
}

#[tokio::test]
async fn lowered_quota_is_announced_and_exported() -> anyhow::Result<()> {
    let node = start("").await?;
    let run: Run<'_> = &|line| node.run_json(&words(line));
    run("clients create acme --tier pro")?;
    let key = create_key(run, "--client acme")?;
    for _ in 0..7 {
        ensure!(get(node.edge_addr()?, "/", &[("x-api-key", &key)]).await?.status == 200);
    }
    let file = std::fs::read_to_string(node.config_file())?;
    let next = node.dir().join("next.yaml");
    let notes = |text: &str| {
        std::fs::write(&next, text)?;
        let report = run(&format!("check --live {}", next.display()))?;
        let notes = items(&report["files"][0], "notes")?.iter().map(|it| it["message"].to_string());
        anyhow::Ok(Vec::from_iter(notes.filter(|note| note.contains("running window"))))
    };
    ensure!(notes(&file.replace("yearly: 100", "yearly: 50"))?.is_empty());
    ensure!(notes(&file.replace(", rollover: 3", ""))?.len() == 1);
    let zoned = file.replace("window: year,", "window: year, time_zone: Asia/Tokyo,");
    ensure!(matches!(&notes(&zoned)?[..], [note] if note.contains("`UTC` to `Asia/Tokyo`")));
    ensure!(notes(&file.replace("{name: yearly, else: overage}", "yearly"))?.len() == 1);
    ensure!(
        notes(&file.replace("window: year, metered: true, r", "window: 365d, metered: true, r"))?
            .len()
            == 1
    );
    let lowered = file.replace("yearly: 10}", "yearly: 5}");
    let [note] = &notes(&lowered)?[..] else { anyhow::bail!("{:?}", notes(&lowered)) };
    ensure!(
        ["`pro`", "from 10 to 5", "`acme`", "used 7"].iter().all(|it| note.contains(it)),
        "{note}"
    );
    node.replace_config(&lowered)?;
    node.wait_events("config_loaded", 2).await?;
    ensure!(get(node.edge_addr()?, "/", &[("x-api-key", &key)]).await?.status == 200);
    let rows = |options: &str| {
        let export = run(&format!("usage --period all {options}"))?;
        let row = |it: &Value| json!([it["quota"], it["used"]]);
        anyhow::Ok(Value::from_iter(items(&export, "totals")?.iter().map(row)))
    };
    ensure!(rows("--limit overage")? == json!([[100, 1]]));
    ensure!(rows("--limit yearly")? == json!([[5, 7]]));
    ensure!(rows("--limit yearly --by tier")? == json!([[10, 7], [5, 0]]));
    Ok(())
}

#[tokio::test]
async fn plans_without_hits_are_exported() -> anyhow::Result<()> {
    let mut node = start("").await?;
    let issued = node.run_json(&words("keys create --client bolt --tier pro"))?;
    let id = issued["issued"]["id"].as_str().context("no ID")?;
    for line in [
        "clients create 007 --tier pro --label account=0042",
        "clients set 007 --tier business --limit yearly=250",
        "clients suspend 007",
        &format!("keys update {id} --tier business"),
        &format!("keys delete {id} --yes"),
    ] {
        node.run_json(&words(line))?;
    }
    node.kill()?;
    node.start_again().await?;
    let export = node.run_json(&words("usage --plans"))?;
    let plans = items(&export, "plans")?;
    let row = |it: &Value| json!([it["client"], it["tier"], it["status"], it["end"].is_null()]);
    let expected = json!([
        ["007", "pro", "active", false],
        ["007", "business", "active", false],
        ["007", "business", "suspended", true],
        ["bolt", "pro", "active", false],
        ["bolt", "business", "active", false],
    ]);
    ensure!(Value::from_iter(plans.iter().map(row)) == expected, "{export}");
    ensure!(plans[0]["end"] == plans[1]["start"] && plans[1]["limits"]["yearly"] == "250");
    ensure!(node.run_json(&words("clients show 007"))?["plans"][2] == plans[0]);
    ensure!(check(node.http_addr(), ["yearly", "008"], 1).await? == 200);
    for (options, start, end) in [
        ("--plans --client 007", "007,", ",0042"),
        ("--plans --client 007 --spreadsheet", "'007,", ",'0042"),
        ("--period all", "008,", ",1,0"),
        ("--period all --spreadsheet", "'008,", ",1,0"),
    ] {
        let csv = String::from_utf8(output(&node, &format!("usage -o csv {options}"))?.stdout)?;
        let line = csv.lines().nth(1).context("no row")?;
        ensure!(line.starts_with(start) && line.ends_with(end), "{csv}");
    }
    node.run_json(&words("clients delete 007 --yes"))?;
    let export = node.run_json(&words("usage --plans --client 007"))?;
    ensure!(export["plans"][0]["labels"]["account"] == "0042", "{export}");
    Ok(())
}

#[tokio::test]
async fn flood_of_an_unbilled_limit_locks_nobody_out() -> anyhow::Result<()> {
    let sections = "counter_store: {max_durable_counters: 20}
limits:
  free: {by: [client], limit: 1, window: year}
  paid: {by: [client], limit: 1, window: year, metered: true}";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    for expected in [200, 429] {
        for number in 0..40 {
            let status = check(node.http_addr(), ["free", &number.to_string()], 1).await?;
            ensure!(status == expected, "{number}: {status}");
        }
    }
    ensure!(check(node.http_addr(), ["paid", "acme"], 1).await? == 200);
    Ok(())
}

#[tokio::test]
async fn top_up_is_a_repeat_after_its_expiry() -> anyhow::Result<()> {
    let sections = "limits: {credits: {by: [client], limit: 0, window: never}}";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    let add = |id: &str, expires: &str| {
        let line = format!("credits add credits 5 --client acme --id {id} --expires {expires}");
        node.run_json(&words(&line))
    };
    let first = add("payment", "2s")?;
    let expires = first["expires_at"].as_str().context("no expiry")?;
    wait::until("the expiry", TIMEOUT, async || match add("other --dry-run", expires) {
        Ok(_) => Probe::NotYet("it is still in the future".to_owned()),
        Err(_) => Probe::Ready(()),
    })
    .await?;
    ensure!(add("payment", expires)?["repeated"] == true);
    Ok(())
}

#[tokio::test]
async fn expired_period_is_refused() -> anyhow::Result<()> {
    let node = start("").await?;
    let refused = output(&node, "usage --period 2025 -o csv")?;
    ensure!(!refused.status.success() && refused.stdout.is_empty(), "{refused:?}");
    ensure!(String::from_utf8(refused.stderr)?.contains("`brief`"));
    ensure!(output(&node, "usage --period 2025 --limit yearly")?.status.success());
    Ok(())
}

#[tokio::test]
async fn new_billing_day_dates_nothing_in_an_invoiced_month() -> anyhow::Result<()> {
    let sections = "limits: {monthly: {by: [client], limit: 1000, window: month, metered: true}}";
    let node = Tollgate::builder().node("data_dir: data").sections(sections).start().await?;
    for line in [
        "clients create new --billing-day 31",
        "clients create moved",
        "clients set moved --billing-day 30",
        "clients set moved --billing-day 31",
        "clients set moved --label account=7",
    ] {
        node.run_json(&words(line))?;
    }
    for client in ["usual", "new", "moved"] {
        ensure!(check(node.http_addr(), ["monthly", client], 1).await? == 200);
    }
    let export = node.run_json(&words("usage --period all"))?;
    let mut months = Vec::new();
    for total in items(&export, "totals")? {
        months.push(total["start"].as_str().context("no start")?.split_at("2027-01".len()).0);
    }
    ensure!(months == [months[0]; 3], "{export}");
    Ok(())
}
