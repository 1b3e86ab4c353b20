//! Leases of nodes and clients: who gets one, what becomes of it, and how changes reach it.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::{Check, Client, Decide as _, Decision, Error, Reason, TryCheck};
use tollgate_core::time::Clock as _;
use tollgate_runtime::clock::SystemClock;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::{Cluster, NAMES};
use tollgate_tests::startup;
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use crate::client::lease_fixture::{
    TIMEOUT, builder, check_until, edit_all, lease_hits, open_cluster, wait_leased,
};

/// A year: a window that rolls over in the middle of a run admits twice.
const LIMITS: &str = "
limits:
  large: {by: [user], limit: 1000000, window: 365d, mode: leased}
  small: {by: [user], limit: 600, window: 365d, mode: auto}
  other: {by: [user], limit: 1000000, window: 365d}
";

fn check(limit: &str) -> Check {
    Check::limit(limit).value("user", "alice")
}

fn is_allowed(result: &Result<Decision, Error>) -> bool {
    result.as_ref().is_ok_and(Decision::allowed)
}

fn is_denied(result: &Result<Decision, Error>) -> bool {
    result.as_ref().is_ok_and(|decision| !decision.allowed())
}

/// Requests that the node or agent with this admin listener has decided from its leases.
async fn local_decisions(admin: SocketAddr) -> u64 {
    let metrics = tollgate_tests::http::get(admin, "/metrics", &[]).await;
    let series = "tollgate_lease_decisions_total{result=\"local\"}";
    metrics.ok().and_then(|it| it.metric(series)).unwrap_or(0)
}

/// Runs `step`, and prints how long it took.
async fn timed<T>(what: &str, step: impl Future<Output = T>) -> T {
    let clock = SystemClock::start();
    let result = step.await;
    println!("{what}: {:?}", Duration::from_nanos(clock.monotonic().as_nanos()));
    result
}

/// A cluster, an agent, and callers of each kind of holder.
async fn holders() -> anyhow::Result<(Cluster, Agent, [(&'static str, Client); 4])> {
    let (cluster, nodes) = open_cluster(LIMITS).await?;
    let agent = Agent::start(cluster.dir(), "x", &nodes, ", grant_leases: true", LIMITS).await?;
    let of_agent = builder(&[agent.address("decide")?]);
    let callers = [
        ("node", builder(&nodes[..1]).build()?),
        ("client", builder(&nodes).leases("one").build()?),
        ("agent", of_agent.clone().build()?),
        ("agent's client", of_agent.leases("two").build()?),
    ];
    Ok((cluster, agent, callers))
}

/// Checks at all callers at once, until each gets a result that is accepted.
async fn all_until(
    callers: &[(&str, Client); 4],
    what: &str,
    check: &Check,
    accept: fn(&Result<Decision, Error>) -> bool,
) -> anyhow::Result<()> {
    let [a, b, c, d] = callers.each_ref().map(|(name, client)| async move {
        timed(&format!("{what} at the {name}"), check_until(client, check, accept)).await.map(drop)
    });
    tokio::try_join!(a, b, c, d).map(drop)
}

/// Checks until every holder has a slice of its own with hits to spare. Returns the spent hits.
async fn lease_everywhere(
    cluster: &Cluster,
    callers: &[(&str, Client); 4],
    check: &Check,
) -> anyhow::Result<u64> {
    // Slices follow demand, which single hits would keep low on a busy machine.
    let (check, mut spent) = (&check.clone().hits(10), 0);
    wait::until("a slice at each holder", TIMEOUT, async || {
        // The agent has a slice if its client has one.
        let mut has_all = local_decisions(cluster.nodes()[0].addresses().admin).await > 0;
        for [(_, plain), (_, leasing)] in callers.as_chunks().0 {
            spent += 10 * u64::from(is_allowed(&plain.check(check).await));
            let result = leasing.try_check(check);
            spent += 10 * u64::from(matches!(result, TryCheck::Allowed { .. }));
            has_all &= matches!(result, TryCheck::Allowed { remaining: 21..500_000 });
        }
        if has_all { Probe::Ready(spent) } else { Probe::NotYet(format!("{spent} spent")) }
    })
    .await
}

#[tokio::test]
async fn every_holder_reports_the_whole_limit() -> anyhow::Result<()> {
    let (cluster, _agent, callers) = holders().await?;
    let large = check("large");
    let _reserved =
        callers[0].1.reserve(&large.clone().hits(300_000).hold_for(TIMEOUT * 6)).await?;
    let mut left = 700_000 - lease_everywhere(&cluster, &callers, &large).await?;
    wait::until("the limit's remaining hits", TIMEOUT, async || {
        let mut results = Vec::new();
        for (_, client) in &callers {
            // A peek and a check with a key are decided exactly, while the slices are out.
            results.push(client.check(&large).await);
            results.push(client.check(&large.clone().idempotency_key(left.to_string())).await);
            results.push(client.peek(&large).await);
            left -= 2;
        }
        // On a busy machine, a lease may expire and count as spent.
        let expired = lease_hits(&cluster.nodes()[0], "large", "expired").await.unwrap_or(0);
        let expected = left.saturating_sub(expired + 1)..700_000;
        let reported: Vec<_> = results.into_iter().map(|it| it.ok()?.remaining()).collect();
        match reported.iter().all(|one| one.is_some_and(|one| expected.contains(&one))) {
            true => Probe::Ready(()),
            false => Probe::NotYet(format!("{reported:?} of {left}")),
        }
    })
    .await
}

#[tokio::test]
async fn auto_mode_admits_exactly_the_limit() -> anyhow::Result<()> {
    let (cluster, _agent, callers) = holders().await?;
    let (mut allowed, small) = (0, check("small"));
    wait::until("the whole limit", TIMEOUT * 6, async || {
        for (name, client) in &callers {
            let Ok(decision) = client.check(&small).await else {
                return Probe::Never(format!("{name} fails"));
            };
            allowed += u32::from(decision.allowed());
            if allowed > 600 {
                return Probe::Never(format!("{name} has {decision:?} after {allowed}"));
            }
        }
        if allowed == 600 { Probe::Ready(()) } else { Probe::NotYet(format!("{allowed} allowed")) }
    })
    .await?;
    // Only a holder that knows the limit to be exhausted denies by itself.
    for (_, client) in [&callers[1], &callers[3]] {
        wait::until("a local denial", TIMEOUT, async || match client.try_check(&small) {
            TryCheck::Denied { .. } => Probe::Ready(()),
            TryCheck::Undecided => Probe::NotYet("undecided".into()),
            TryCheck::Allowed { .. } => Probe::Never("one more is allowed".into()),
        })
        .await?;
    }
    ensure!(lease_hits(&cluster.nodes()[0], "small", "leased").await? > 0);
    drop(callers[0].1.refund(&small.clone().hits(100)).await?);
    all_until(&callers, "a refund", &small, is_allowed).await
}

#[tokio::test]
async fn changes_reach_every_holder() -> anyhow::Result<()> {
    let (cluster, _agent, callers) = holders().await?;
    let large = check("large");
    lease_everywhere(&cluster, &callers, &large).await?;
    // The agent's file keeps the old number.
    edit_all(&cluster, "limit: 1000000, window: 365d, mode", "limit: 2, window: 365d, mode")?;
    let reloaded = async {
        for node in cluster.nodes() {
            startup::wait_events(node.process(), "config_loaded", 2).await?;
        }
        anyhow::Ok(())
    };
    timed("the reload", reloaded).await?;
    all_until(&callers, "a lowered limit", &large, is_denied).await?;
    edit_all(&cluster, "limit: 2, window", "limit: 40, window")?;
    all_until(&callers, "a raised limit, with its reload,", &large, |result| {
        result
            .as_ref()
            .is_ok_and(|it| it.statuses()[0].limit.as_ref().is_some_and(|it| it.limit == 40))
    })
    .await?;
    let spent = wait::until("an exhausted limit", TIMEOUT, async || {
        for (_, client) in &callers {
            drop(client.check(&large).await);
        }
        match [&callers[1], &callers[3]].map(|(_, client)| client.try_check(&large)) {
            [TryCheck::Denied { .. }, TryCheck::Denied { .. }] => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    });
    spent.await?;
    let node = &cluster.nodes()[0];
    let found = node.run_json(&["counters", "find", "large"])?;
    let key = found["counters"][0]["key"].as_str().context("no counter")?;
    node.run_json(&["counters", "reset", key, "--yes"])?;
    all_until(&callers, "a reset", &large, is_allowed).await
}

#[tokio::test]
async fn leases_outlast_a_lost_majority() -> anyhow::Result<()> {
    let (mut cluster, _agent, callers) = holders().await?;
    let large = check("large");
    lease_everywhere(&cluster, &callers, &large).await?;
    let first = cluster.nodes()[0].name();
    for name in NAMES.into_iter().filter(|name| *name != first) {
        cluster.node(name)?.pause()?;
    }
    for (name, client) in &callers {
        let result = client.check(&large).await;
        ensure!(is_allowed(&result), "{name} needs the leader: {result:?}");
    }
    let hurried = large.timeout(Duration::from_millis(200));
    all_until(&callers, "the end of the lease", &hurried, Result::is_err).await
}

#[tokio::test]
async fn operators_see_holders_and_stranded_hits() -> anyhow::Result<()> {
    let (cluster, mut agent, callers) = holders().await?;
    let (large, node) = (check("large"), &cluster.nodes()[1]);
    let counter = async |what: &str, accept: &dyn Fn(&serde_json::Value) -> bool| {
        wait::until(what, TIMEOUT, async || {
            for (_, client) in &callers[..3] {
                drop(client.check(&large.clone().timeout(Duration::from_millis(100))).await);
            }
            match node.run_json(&["counters", "find", "large"]) {
                Ok(found) if accept(&found["counters"][0]) => {
                    Probe::Ready(found["counters"][0].clone())
                }
                other => Probe::NotYet(format!("{other:?}")),
            }
        })
        .await
    };
    lease_everywhere(&cluster, &callers, &large).await?;
    let has_all = |row: &serde_json::Value| {
        ["\"node ", "\"one\"", "\"agent "]
            .iter()
            .all(|name| row["leases"].to_string().contains(name))
    };
    counter("three holders", &has_all).await?;
    agent.process.kill()?;
    counter("stranded hits", &|row| row["stranded"].as_u64() > Some(0)).await?;
    wait::until("expired hits", TIMEOUT, async || {
        match lease_hits(node, "large", "expired").await {
            Ok(1..) => Probe::Ready(()),
            other => Probe::NotYet(format!("{other:?}")),
        }
    })
    .await
}

#[tokio::test]
async fn leases_exceed_32_bits() -> anyhow::Result<()> {
    const LIMIT: u64 = 1 << 53;
    const HITS: u64 = 5_000_000_000;
    let limits =
        format!("limits:\n  huge: {{by: [user], limit: {LIMIT}, window: 365d, mode: leased}}\n");
    let node = Tollgate::builder().decide("permissions: [lease]").sections(&limits).start().await?;
    let nodes = [node.decide_addr()];
    let client = builder(&nodes).leases("one").build()?;
    let huge = check("huge").hits(HITS);
    let mut spent = 0;
    wait::until("a slice above 32 bits", TIMEOUT, async || {
        let result = client.try_check(&huge);
        if let TryCheck::Allowed { remaining } = result {
            spent += HITS;
            if remaining > HITS {
                return Probe::Ready(());
            }
        }
        Probe::NotYet(format!("{result:?}, {:?}", client.lease_error()))
    })
    .await?;
    let decision = client.check(&huge).await?;
    spent += HITS;
    let limit = decision.statuses()[0].limit.as_ref().context("no limit")?;
    ensure!([limit.limit, limit.burst] == [LIMIT; 2], "{limit:?}");
    client.shutdown().await;
    let left = builder(&nodes).build()?.peek(&huge.hits(0)).await?.remaining();
    // On a busy machine, a lease may expire and count as spent.
    let labels = "domain=\"tollgate\",limit=\"tollgate.limit_huge.user\",event=\"expired\"";
    let series = format!("tollgate_lease_hits_total{{{labels}}}");
    let expired: u64 = node.admin_get("/metrics").await?.metric(&series).unwrap_or(0);
    let expected = LIMIT - spent - expired..=LIMIT - spent;
    for remaining in [decision.remaining(), left] {
        ensure!(expected.contains(&remaining.context("no limit")?), "{remaining:?}, {expected:?}");
    }
    Ok(())
}

#[tokio::test]
async fn shutdown_returns_unspent_hits() -> anyhow::Result<()> {
    let node =
        Tollgate::builder().decide("permissions: [lease, agent]").sections(LIMITS).start().await?;
    let (nodes, large) = ([node.decide_addr()], check("large"));
    let (client, exact) = (builder(&nodes).leases("one").build()?, builder(&nodes).build()?);
    let left = async || anyhow::Ok(exact.peek(&large.clone().hits(0)).await?.remaining());
    wait_leased(&client, &large).await?;
    ensure!(left().await? < Some(999_999), "a lease counts from its grant");
    client.shutdown().await;
    ensure!(left().await? == Some(999_999) && client.try_check(&large) == TryCheck::Undecided);
    let mut agent = Agent::start(node.dir(), "x", &nodes, "", LIMITS).await?;
    let (caller, mut spent) = (builder(&[agent.address("decide")?]).build()?, 1);
    while local_decisions(agent.address("admin")?).await == 0 {
        ensure!(caller.check(&large).await?.allowed());
        spent += 1;
        ensure!(spent < 100_000, "the agent gets no lease");
    }
    drop(caller);
    agent.process.signal(tollgate_tests::process::Signal::Terminate)?;
    ensure!(agent.process.wait_exit(TIMEOUT).await?.success());
    ensure!(left().await? == Some(1_000_000 - spent), "{spent} and {:?}", left().await?);
    Ok(())
}

#[tokio::test]
async fn only_permitted_callers_get_leases() -> anyhow::Result<()> {
    let node =
        Tollgate::builder().decide("lease_from: [10.0.0.0/8]").sections(LIMITS).start().await?;
    let (nodes, large) = ([node.decide_addr()], check("large"));
    let anonymous = builder(&nodes).leases("anonymous").build()?;
    ensure!(is_allowed(
        &check_until(&anonymous, &large, |_| anonymous.lease_error().is_some()).await?
    ));
    let error = anonymous.lease_error();
    ensure!(
        matches!(error, Some(Error::Refused { reason: Reason::Unauthenticated, .. })),
        "{error:?}"
    );
    ensure!(anonymous.try_check(&large) == TryCheck::Undecided, "it is decided exactly");
    let create =
        ["admin", "token", "create", "--name", "t", "--role", "caller", "--permission", "lease"];
    let token = node.run_json(&create)?["token"].as_str().context("no token")?.to_owned();
    let client = builder(&nodes).token(token).leases("permitted").build()?;
    let other = check("other");
    ensure!((0..10).all(|_| client.try_check(&other) == TryCheck::Undecided));
    wait_leased(&client, &large).await?;
    ensure!(client.try_check(&other) == TryCheck::Undecided, "an exact limit is leased");
    ensure!(client.try_check(&large.idempotency_key("k")) == TryCheck::Undecided);
    Ok(())
}
