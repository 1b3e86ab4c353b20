//! API keys from `tollgate keys` to an upstream: quotas through a real Envoy across nodes,
//! revocation, and no leaked secrets.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use memchr::memmem;
use serde_json::{Value, json};
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES, Node};
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::http;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};

use crate::auth::fixture::single_header;
use crate::cluster::LIMITS;

/// Reuses the cluster's secret file, which is public in this test.
const PEPPERS: &str = "peppers: [\"${file:cluster.secret}\"]";

/// A year: a window that rolls over in the middle of a run admits twice.
const SECTIONS: &str = "
limits:
  plan: {by: [client], limit: 30, window: 365d}
  guesses: {by: [ip], limit: 5, window: 365d}
tiers:
  pro: {plan: 40/365d}
  enterprise: {plan: 50/365d}
providers:
  keys: {api_key: {from: [{header: x-api-key}, {query: key}]}}
routes:
  - {id: orders, match: {path: /orders/*}, auth: keys, limits: [plan]}
  - {id: open, match: {path: /free/*}, auth: keys}
";

/// The timeout for one answer, on a busy machine.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest wait from a change on one node until every other one knows of it, on a busy machine.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(10);

fn sections(authorization: &str) -> String {
    format!("{SECTIONS}authorization: {{api_keys: {{{PEPPERS}}}{authorization}}}\n")
}

/// Creates a key with `tollgate keys create`.
fn create(node: &Node, arguments: &[&str]) -> anyhow::Result<(String, String)> {
    issued(&node.run_json(&[&["keys", "create"], arguments].concat())?)
}

/// The ID and the text of an answer.
fn issued(response: &Value) -> anyhow::Result<(String, String)> {
    let id = response["issued"]["id"].as_str().context("no ID")?;
    Ok((id.to_owned(), response["key"].as_str().context("no key")?.to_owned()))
}

/// How many of `count` requests reach the upstream; the others are refused by their limit.
async fn spend(envoy: &Envoy, key: &str, count: usize) -> anyhow::Result<usize> {
    let mut passed = 0;
    for _ in 0..count {
        match envoy.get("/orders/1", &[("x-api-key", key)]).await?.status.as_u16() {
            200 => passed += 1,
            429 => {}
            other => anyhow::bail!("{other} after {passed}"),
        }
    }
    Ok(passed)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_quota_is_shared_across_updates() -> anyhow::Result<()> {
    let name = "auth::api_keys::key_quota_is_shared_across_updates";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let cluster = Cluster::start(LIMITS, &sections("")).await?;
    let upstream = Upstream::start().await?;
    let [a, b, c] = [0, 1, 2].map(|at| cluster.nodes()[at].addresses().decide);
    let bootstrap = Bootstrap::new(a, upstream.address(), "none").add_endpoint(b).add_endpoint(c);
    let bootstrap = bootstrap.with_timeout(CALL_TIMEOUT).ext_authz(ExtAuthz::default());
    let envoy = Envoy::start(&binary, &bootstrap).await?;
    let [first, second, third] = cluster.nodes() else { anyhow::bail!("no three nodes") };
    let (id, key) = create(first, &["--client", "acme", "--tier", "pro"])?;
    wait_status(&cluster, &key, 200).await?;
    ensure!(spend(&envoy, &key, 60).await? == 40, "the number of its tier");
    // What is spent stays spent, whatever the next number is.
    let update =
        |node: &Node, change: &[&str]| node.run_json(&[&["keys", "update", &id], change].concat());
    let numbers: [(&Node, &[&str], usize); 6] = [
        (second, &["--tier", ""], 0),
        (third, &["--tier", "enterprise"], 10),
        (first, &["--limit", "plan=45/365d"], 0),
        (second, &["--limit", "plan=57/365d"], 7),
        (third, &["--no-limits"], 0),
        (first, &["--limit", "plan=60/365d", "--tier", "pro"], 3),
    ];
    for (node, change, more) in numbers {
        update(node, change)?;
        wait_converged(&cluster, &id, change).await?;
        let passed = spend(&envoy, &key, 20).await?;
        ensure!(passed == more, "{change:?}: {passed} more, not {more}");
    }
    // Keys of one client share what it has.
    let (_, other) = create(second, &["--client", "acme", "--tier", "pro"])?;
    wait_status(&cluster, &other, 429).await?;
    let usage = third.run_json(&["usage", "--client", "acme"])?;
    ensure!(usage["limits"][0]["limit"] == "plan" && usage["limits"][0]["hits"] == 60, "{usage}");
    ensure!(upstream.received() == 60, "{} arrived", upstream.received());
    let is_logged = |node: &Node| node.process().log_tail().contains(r#"\"plan\";r=0"#);
    ensure!(cluster.nodes().iter().all(is_logged), "no decision in a log says what is left");
    Ok(())
}

/// Waits until all nodes show the same key.
async fn wait_converged(cluster: &Cluster, id: &str, change: &[&str]) -> anyhow::Result<()> {
    let show = |node: &Node| node.run_json(&["keys", "show", id]);
    for node in cluster.nodes() {
        wait::until(&format!("{change:?} on {}", node.name()), PROPAGATION_TIMEOUT, async || {
            let all: Result<Vec<_>, _> = cluster.nodes().iter().map(show).collect();
            match all {
                Ok(all) if all.windows(2).all(|pair| pair[0] == pair[1]) => Probe::Ready(()),
                other => Probe::NotYet(format!("{other:?}")),
            }
        })
        .await?;
    }
    Ok(())
}

/// The status that a node would answer a request with this key, spending nothing.
pub(crate) fn explained_status(node: &Node, path: &str, key: &str) -> anyhow::Result<u64> {
    let (url, header) = (format!("https://api.shop{path}"), format!("x-api-key: {key}"));
    let reported = node.run_json(&["explain", "--url", &url, "-H", &header])?;
    reported["status"].as_u64().with_context(|| reported.to_string())
}

/// Waits until every node returns this status.
async fn wait_status(cluster: &Cluster, key: &str, expected: u64) -> anyhow::Result<()> {
    for node in cluster.nodes() {
        wait::until(&format!("{expected} from {}", node.name()), PROPAGATION_TIMEOUT, async || {
            match explained_status(node, "/orders/1", key) {
                Ok(reported) if reported == expected => Probe::Ready(()),
                other => Probe::NotYet(format!("{other:?}")),
            }
        })
        .await?;
    }
    Ok(())
}

/// A3.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn revocation_holds_on_partitioned_node() -> anyhow::Result<()> {
    let sections = sections(", max_staleness: 2s");
    let plan = ClusterOptions {
        limits: LIMITS,
        sections: &sections,
        has_links: true,
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with_options(plan).await?;
    let (valid_id, valid) = create(&cluster.nodes()[0], &["--client", "acme"])?;
    let (id, key) = create(&cluster.nodes()[1], &["--client", "acme"])?;
    wait_status(&cluster, &key, 200).await?;
    wait_status(&cluster, &valid, 200).await?;
    cluster.links()?.isolate("c");
    // It accepts keys within the staleness bound, then returns 503.
    let isolated = cluster.node("c")?;
    wait::until("503 from c", PROPAGATION_TIMEOUT, async || {
        match explained_status(isolated, "/free/1", &valid) {
            Ok(503) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await?;
    let revoke = || cluster.nodes()[0].run_json(&["keys", "revoke", &id, "--yes"]);
    wait::until("a leader that revokes", PROPAGATION_TIMEOUT, async || match revoke() {
        Ok(_) => Probe::Ready(()),
        Err(error) => Probe::NotYet(format!("{error:#}")),
    })
    .await?;
    let reported = explained_status(&cluster.nodes()[0], "/free/1", &key)?;
    ensure!(reported == 403, "whoever revoked it says {reported}");
    for _ in 0..20 {
        let reported = explained_status(&cluster.nodes()[2], "/free/1", &key)?;
        ensure!(reported == 503, "c is cut off, and says {reported}");
    }
    cluster.links()?.heal();
    cluster.wait_healthy().await?;
    for node in cluster.nodes() {
        wait::until(&format!("403 from {}", node.name()), PROPAGATION_TIMEOUT, async || {
            match explained_status(node, "/free/1", &key) {
                Ok(403) => Probe::Ready(()),
                // Never again, not even for a moment.
                Ok(200) => Probe::Never("200 after it was revoked".to_owned()),
                other => Probe::NotYet(format!("{other:?}")),
            }
        })
        .await?;
        ensure!(explained_status(node, "/free/1", &valid)? == 200, "{valid_id} counts again");
    }
    Ok(())
}

/// The files below a folder in which any of these texts is.
fn find_in_files(dir: &Path, texts: &[&str], found: &mut Vec<String>) -> anyhow::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            find_in_files(&path, texts, found)?;
        } else if path.is_file() {
            let bytes = fs::read(&path)?;
            if texts.iter().any(|text| memmem::find(&bytes, text.as_bytes()).is_some()) {
                found.push(path.display().to_string());
            }
        }
    }
    Ok(())
}

/// A2, P5.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn key_secrets_never_leak() -> anyhow::Result<()> {
    let sections = sections(", log: all");
    let plan = ClusterOptions {
        keys: "  durability: disk\n  data_dir: data\n",
        limits: LIMITS,
        sections: &sections,
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with_options(plan).await?;
    let node = &cluster.nodes()[0];
    let (id, first) = create(node, &["--client", "acme"])?;
    let (_, second) = issued(&node.run_json(&["keys", "rotate", &id])?)?;
    let imported = "sk_live_made_by_somebody_else_0123456789".to_owned();
    let hashed = "sk_live_known_only_by_its_hash_0123456789".to_owned();
    let sha256 = "e8abce04ccf1a6028878d85c22010c7c4361d062bcc83fe8978471690d674e87";
    let list = cluster.dir().join("keys.csv");
    fs::write(&list, format!("key,sha256,client\n{imported},,beta\n,{sha256},gamma\n"))?;
    let list_text = list.display().to_string();
    let reported = node.run_json(&["keys", "import", &list_text])?;
    ensure!(reported["imported"] == 2, "{reported}");
    fs::remove_file(&list)?;
    let texts = [first, second, imported, hashed];
    let mut responses = vec![
        node.run_json(&["keys", "list"])?.to_string(),
        node.run_json(&["keys", "show", &id])?.to_string(),
        node.run_json(&["counters", "find"])?.to_string(),
    ];
    for text in &texts {
        wait_status(&cluster, text, 200).await?;
        // A key one character short is invalid, and errors must not echo it.
        let wrong = &text[..text.len() - 1];
        let url = format!("https://api.shop/orders/1?key={text}");
        for node in cluster.nodes() {
            let header = format!("x-api-key: {wrong}");
            responses.push(node.run_json(&["explain", "--url", &url])?.to_string());
            responses.push(
                node.run_json(&["explain", "--url", "https://a/orders/1", "-H", &header])?
                    .to_string(),
            );
            responses.push(
                http::get(node.addresses().admin, "/metrics", &[]).await?.text().into_owned(),
            );
            responses
                .push(http::get(node.addresses().admin, "/stats", &[]).await?.text().into_owned());
        }
    }
    let backup = cluster.dir().join("copy").display().to_string();
    cluster.nodes()[0].run_json(&["cluster", "snapshot", &backup])?;
    responses.extend(cluster.nodes().iter().map(|node| node.process().log_tail()));
    for name in NAMES {
        cluster.stop(name).await?;
    }
    // The public part may be anywhere.
    let secrets = texts.each_ref().map(|text| &text[text.len().saturating_sub(30)..text.len() - 1]);
    let mut found = Vec::new();
    find_in_files(cluster.dir(), &secrets, &mut found)?;
    ensure!(found.is_empty(), "in {found:?}");
    let leaks = |response: &String| secrets.iter().any(|secret| response.contains(secret));
    ensure!(!responses.iter().any(leaks), "in an answer or a log");
    let mut public = Vec::new();
    find_in_files(cluster.dir(), &[&id], &mut public)?;
    ensure!(!public.is_empty(), "this test finds nothing at all");
    Ok(())
}

/// A single node behind an Envoy.
struct SingleNode {
    node: Tollgate,
    envoy: Envoy,
    upstream: Upstream,
}

impl SingleNode {
    async fn start(binary: &Path, more: &str) -> anyhow::Result<Self> {
        let pepper = "0123456789abcdef0123456789abcdef";
        let builder = Tollgate::builder().file("cluster.secret", pepper);
        let builder = builder.http("forward_auth: {proxies: [127.0.0.1]}");
        let node = builder.sections(&sections(more)).start().await?;
        let upstream = Upstream::start().await?;
        let bootstrap = Bootstrap::new(node.decide_addr(), upstream.address(), "none");
        let bootstrap = bootstrap.with_timeout(CALL_TIMEOUT).ext_authz(ExtAuthz::default());
        let envoy = Envoy::start(binary, &bootstrap).await?;
        Ok(Self { node, envoy, upstream })
    }

    fn create(&self, client: &str) -> anyhow::Result<String> {
        let mut command = self.node.command_line()?;
        command.args(["keys", "create", "--client", client, "-o", "name"]);
        let output = command.output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.trim().to_owned())
    }
}

/// A4.
#[tokio::test]
async fn query_key_never_reaches_upstream() -> anyhow::Result<()> {
    let name = "auth::api_keys::query_key_never_reaches_upstream";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = SingleNode::start(&binary, ", log: all").await?;
    let key = fixture.create("acme")?;
    for (spelled, left) in [("key", "/free/1?a=1&b=2"), ("%6bey", "/free/1?a=1&b=2")] {
        let target = format!("/free/1?a=1&{spelled}={key}&b=2");
        let response = fixture.envoy.get(&target, &[]).await?;
        ensure!(response.status == 200, "{response:?}");
        let head = fixture.upstream.take_last()?;
        ensure!(head.uri == left, "{spelled}: {}", head.uri);
        ensure!(single_header(&head, "x-client-id")? == Some("acme"), "{head:?}");
    }
    // A forward-auth proxy cannot strip it, so the request is refused.
    let uri = format!("/free/1?key={key}");
    let headers =
        [("x-forwarded-method", "GET"), ("x-forwarded-host", "a"), ("x-forwarded-uri", &uri)];
    let response = http::get(fixture.node.http_addr(), "/auth/forward", &headers).await?;
    ensure!(response.status == 400, "{response:?}");
    let log = json!(fixture.node.log()).to_string();
    ensure!(log.contains("/free/1") && !log.contains(&key), "the key is in the log");
    Ok(())
}

/// A5.
#[tokio::test]
async fn multiple_keys_are_refused() -> anyhow::Result<()> {
    let name = "auth::api_keys::multiple_keys_are_refused";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = SingleNode::start(&binary, "").await?;
    let (ann, bob) = (fixture.create("ann")?, fixture.create("bob")?);
    let both = format!("{ann},{bob}");
    for (target, headers) in [
        ("/free/1".to_owned(), &[("x-api-key", &*ann), ("x-api-key", &bob)][..]),
        ("/free/1".to_owned(), &[("x-api-key", &both)]),
        (format!("/free/1?key={bob}"), &[("x-api-key", &ann)]),
        (format!("/free/1?key={ann}&key={bob}"), &[]),
    ] {
        let response = fixture.envoy.get(&target, headers).await?;
        ensure!(response.status == 400, "{response:?}");
    }
    ensure!(fixture.upstream.received() == 0, "something arrived");
    Ok(())
}

/// A6.
#[tokio::test]
async fn key_guessing_is_limited_per_address() -> anyhow::Result<()> {
    let name = "auth::api_keys::key_guessing_is_limited_per_address";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let fixture = SingleNode::start(&binary, ", failed_limits: [guesses]").await?;
    let key = fixture.create("acme")?;
    let send = async |address: &str, key: &str| {
        let headers = [
            ("x-forwarded-method", "GET"),
            ("x-forwarded-host", "a"),
            ("x-forwarded-uri", "/free/1"),
            ("x-forwarded-for", address),
            ("x-api-key", key),
        ];
        let response = http::get(fixture.node.http_addr(), "/auth/forward", &headers).await?;
        anyhow::Ok(response.status.as_u16())
    };
    for guess in 0..5 {
        ensure!(send("192.0.2.1", &format!("guess-{guess}")).await? == 401, "guess {guess}");
    }
    ensure!(send("192.0.2.1", "guess-5").await? == 429, "no more guesses");
    ensure!(send("192.0.2.1", &key).await? == 429, "not even the right one");
    ensure!(send("192.0.2.2", &key).await? == 200, "somebody else");
    Ok(())
}
