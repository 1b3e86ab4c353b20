//! `tollgate agent` beside a real Envoy and a service, while its nodes change, fail and refuse it.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::json;
use tollgate_client::{Check, Decide as _, Error, Executed, Inline, Reason};
use tollgate_core::time::Clock as _;
use tollgate_runtime::clock::SystemClock;
use tollgate_tests::agent::Agent;
use tollgate_tests::certificates::TestCa;
use tollgate_tests::cluster::NAMES;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_authz::ExtAuthz;
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::issuer::{AUDIENCE, ISSUER, Issuer};
use tollgate_tests::printed::has_values;
use tollgate_tests::rls::{self, RateLimitServiceClient};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::upstream::Upstream;
use tollgate_tests::wait::{self, Probe};
use tollgate_tests::{http, startup};

use crate::client::lease_fixture::{TIMEOUT, builder, check_until, open_cluster};

const LIMITS: &str = "
limits:
  plan: {by: [client], limit: 100, window: 365d, mode: auto}
  few: {by: [user], limit: 3, window: 365d}
  open: {by: [user], limit: 3, window: 365d, on_unavailable: allow}
";

const DOMAIN: &str = "
domain: shop
descriptors:
  - {key: user, rate_limit: {unit: year, requests_per_unit: 200, mode: leased}}
  - {key: path, rate_limit: {unit: year, requests_per_unit: 1000, mode: leased}}
";

fn routes(issuer: &Issuer) -> anyhow::Result<String> {
    let keys = json!(issuer.keys()?.to_string());
    Ok(format!(
        "{LIMITS}tiers: {{pro: {{plan: 300/365d}}}}
providers:
  keys: {{api_key: {{from: [{{header: x-api-key}}]}}}}
  users: {{jwt: {{issuer: \"{ISSUER}\", audiences: [{AUDIENCE}], keys: {{inline: {keys}}},
    claims: {{client_prefix: ''}}}}}}
routes:
  - {{id: orders, match: {{path: /orders}}, auth: keys, limits: [plan]}}
  - {{id: free, match: {{path: /free}}, auth: keys}}
  - {{id: me, match: {{path: /me}}, auth: users}}
"
    ))
}

async fn wait_for(envoy: &Envoy, path: &str, header: [&str; 2], status: u16) -> anyhow::Result<()> {
    wait::until("another status", TIMEOUT, async || match envoy.get(path, &[header.into()]).await {
        Ok(response) if response.status == status => Probe::Ready(()),
        other => Probe::NotYet(format!("{other:?}")),
    })
    .await
}

/// Waits until Envoy answers with `status`, and prints how long that took.
async fn wait_status(
    envoy: &Envoy,
    path: &str,
    header: [&str; 2],
    status: u16,
) -> anyhow::Result<()> {
    let clock = SystemClock::start();
    wait_for(envoy, path, header, status).await?;
    println!("{path}: {status} after {:?}", Duration::from_nanos(clock.monotonic().as_nanos()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn agent_authorizes_for_real_envoy() -> anyhow::Result<()> {
    let name = "client::agent::agent_authorizes_for_real_envoy";
    let Some(binary) = envoy::binary_or_skip(name)? else { return Ok(()) };
    let issuer = Issuer::new("one")?;
    let sections = routes(&issuer)?;
    let (mut cluster, nodes) = open_cluster(&sections).await?;
    let agent = Agent::start(cluster.dir(), "x", &nodes, "", &sections).await?;
    let upstream = Upstream::start().await?;
    let bootstrap = Bootstrap::new(agent.address("decide")?, upstream.address(), "none");
    let envoy =
        Envoy::start(&binary, &bootstrap.with_timeout(TIMEOUT).ext_authz(ExtAuthz::default()))
            .await?;
    let node = &cluster.nodes()[0];
    let [first, second] = ["acme", "other"].map(|client| {
        node.run_json(&["keys", "create", "--client", client, "--tier", "pro"]).unwrap()
    });
    let [key, kept] = [&first, &second].map(|it| ["x-api-key", it["key"].as_str().unwrap()]);
    wait_status(&envoy, "/free", key, 200).await?;
    wait_status(&envoy, "/free", kept, 200).await?;
    for _ in 0..300 {
        wait_for(&envoy, "/orders", key, 200).await?;
    }
    ensure!(
        envoy.get("/orders", &[key.into()]).await?.status == 429,
        "the tier's number is exceeded"
    );
    node.run_json(&["keys", "revoke", first["issued"]["id"].as_str().context("no ID")?, "--yes"])?;
    wait_status(&envoy, "/free", key, 403).await?;

    let [alice, bob] =
        ["alice", "bob"].map(|user| format!("Bearer {}", issuer.token(user, &json!({})).unwrap()));
    wait_status(&envoy, "/me", ["authorization", &alice], 200).await?;
    for user in ["bob", "alice"] {
        node.run_json(&["revocations", "create", "--issuer", ISSUER, "--user", user])?;
    }
    wait_status(&envoy, "/me", ["authorization", &alice], 401).await?;
    // The agent has never seen this token, and so has to look its revocation up.
    ensure!(envoy.get("/me", &[("authorization", &bob)]).await?.status == 401);

    for name in NAMES {
        cluster.node(name)?.pause()?;
    }
    wait_status(&envoy, "/free", kept, 503).await?;
    for name in NAMES {
        cluster.node(name)?.resume()?;
    }
    wait_status(&envoy, "/free", kept, 200).await
}

#[tokio::test]
async fn agent_leases_several_descriptors_together() -> anyhow::Result<()> {
    let node = Tollgate::builder()
        .decide("permissions: [agent]")
        .limits("shop.yaml", DOMAIN)
        .start()
        .await?;
    let files = format!("ratelimit_files: [{:?}]", node.limits_dir());
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], "", &files).await?;
    let mut client = RateLimitServiceClient::new(
        tonic::transport::Endpoint::new(agent.endpoint()?)?.connect().await?,
    );
    let descriptors =
        vec![rls::descriptor(&[("user", "alice")]), rls::descriptor(&[("path", "/")])];
    let (request, mut allowed) = (rls::requests("shop", descriptors), 0);
    wait::until("the whole limit", TIMEOUT, async || {
        let response = client.should_rate_limit(request.clone()).await;
        allowed += u32::from(response.is_ok_and(|it| rls::admitted(it.get_ref()).unwrap_or(false)));
        if allowed == 200 { Probe::Ready(()) } else { Probe::NotYet(format!("{allowed} allowed")) }
    })
    .await?;
    ensure!(!rls::admitted(client.should_rate_limit(request).await?.get_ref())?);
    let metrics = http::get(agent.address("admin")?, "/metrics", &[]).await?;
    ensure!(metrics.metric("tollgate_lease_decisions_total{result=\"local\"}") > Some(0));
    Ok(())
}

#[tokio::test]
async fn agent_relays_with_callers_credentials() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(LIMITS).start().await?;
    let token = |permission| {
        let create = [
            "admin",
            "token",
            "create",
            "--name",
            permission,
            "--role",
            "caller",
            "--permission",
            permission,
        ];
        anyhow::Ok(node.run_json(&create)?["token"].as_str().context("no token")?.to_owned())
    };
    fs::write(node.dir().join("token"), token("agent")?)?;
    // Its file has no limits at all.
    let keys = ", token: \"${file:token}\"";
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], keys, "").await?;
    let anonymous = builder(&[agent.address("decide")?]);
    let (refunder, client) =
        (anonymous.clone().token(token("refund")?).build()?, anonymous.build()?);
    let few = Check::limit("few").value("user", "alice");
    for _repeated in 0..2 {
        ensure!(client.check(&few.clone().idempotency_key("once")).await?.remaining() == Some(2));
    }
    ensure!(client.reserve(&few.clone().hits(2)).await?.commit(1).await?.charged == 1);
    ensure!(client.peek(&few.clone().hits(0)).await?.remaining() == Some(1));
    ensure!(refunder.refund(&few).await?.remaining() == Some(2));
    let entries = tollgate_client::Descriptor::new([("limit", "few"), ("user", "alice")]);
    ensure!(client.check(&Check::descriptors("tollgate", [entries])).await?.remaining() == Some(1));
    let inline = Check::inline(Inline::new("own", 5, Duration::from_secs(60)));
    for (result, expected) in [
        (client.refund(&few).await, Reason::Unauthenticated),
        (refunder.check(&inline).await, Reason::PermissionDenied),
        (client.check(&Check::limit("unknown")).await, Reason::UnknownLimit),
    ] {
        let is_relayed = matches!(&result,
            Err(Error::Refused { reason, executed: Executed::No, .. }) if *reason == expected);
        ensure!(is_relayed, "{result:?}");
    }
    Ok(())
}

#[tokio::test]
async fn agent_verifies_nodes_over_tls() -> anyhow::Result<()> {
    let (authority, other) = (TestCa::new()?, TestCa::new()?);
    let issued = authority.issue("node.test")?;
    let node = Tollgate::builder().file("node.crt", &issued.cert).file("node.key", &issued.key);
    let keys = "tls: {cert: node.crt, key: node.key}, permissions: [agent]";
    let node = node.decide(keys).sections(LIMITS).start().await?;
    for (trusted, is_served) in [(authority, true), (other, false)] {
        fs::write(node.dir().join("ca.pem"), trusted.pem())?;
        let keys = ", tls: {ca: ca.pem, server_name: node.test}";
        let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], keys, LIMITS).await?;
        let client = builder(&[agent.address("decide")?]).attempts_max(1).build()?;
        let result = client.check(&Check::limit("few").value("user", "alice")).await;
        ensure!(result.is_ok() == is_served, "{result:?}");
    }
    Ok(())
}

#[tokio::test]
async fn refused_agent_logs_the_remedy() -> anyhow::Result<()> {
    let node = Tollgate::builder().sections(LIMITS).start().await?;
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], "", LIMITS).await?;
    let events = startup::wait_events(&agent.process, "agent_disconnected", 1).await?;
    ensure!(events[0].to_string().contains("agent.token"), "{events:?}");
    let status = agent.run_json(&["status"])?;
    ensure!(status["troubles"][0].to_string().contains("agent.token"), "{status}");
    let client = builder(&[agent.address("decide")?]).attempts_max(1).build()?;
    // A refusal is no outage, so the limit that fails open stays closed too.
    for limit in ["open", "few"] {
        let result = client.check(&Check::limit(limit).value("user", "alice")).await;
        ensure!(result.as_ref().is_err_and(|it| it.executed() == Executed::No), "{result:?}");
    }
    Ok(())
}

#[tokio::test]
async fn agent_refuses_commands_for_nodes() -> anyhow::Result<()> {
    let node = Tollgate::builder().decide("permissions: [agent]").sections(LIMITS).start().await?;
    let agent = Agent::start(node.dir(), "x", &[node.decide_addr()], "", LIMITS).await?;
    let status = agent.run_json(&["status"])?;
    ensure!(status["agent_nodes"] == json!([node.decide_addr()]), "{status}");
    ensure!(agent.run_json(&["limits", "list"])?.to_string().contains("plan"));
    for command in ["counters top", "keys list", "keys create --client a", "cluster status"] {
        let result = agent.run_json(&command.split(' ').collect::<Vec<_>>());
        let is_refused = result
            .as_ref()
            .is_err_and(|it| has_values(&it.to_string(), &["exit status: 1", "agent"]));
        ensure!(is_refused, "{command}: {result:?}");
    }
    Ok(())
}

#[tokio::test]
async fn agent_leaves_a_hung_node() -> anyhow::Result<()> {
    let (mut cluster, nodes) = open_cluster(LIMITS).await?;
    let agent = Agent::start(cluster.dir(), "x", &nodes, "", LIMITS).await?;
    let client = builder(&[agent.address("decide")?]).build()?;
    // One of the three is the node that the agent uses.
    for name in NAMES {
        cluster.node(name)?.pause()?;
        let check = Check::limit("few").value("user", name).timeout(Duration::from_millis(300));
        drop(check_until(&client, &check, Result::is_ok).await?);
        cluster.node(name)?.resume()?;
        cluster.wait_healthy().await?;
    }
    Ok(())
}
