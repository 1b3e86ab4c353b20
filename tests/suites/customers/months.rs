//! Three months on three nodes, with kills, upgrades, refunds and denials by another limit.
//!
//! A cluster follows a step of the wall clock only when all its members restart, so each round kills
//! them all and starts them nine days later.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::fault_injector::{FaultInjector, Faults};
use tollgate_tests::http::post;
use tollgate_tests::issuer::now;
use tollgate_tests::seed::Seed;
use tollgate_tests::wait::{self, Probe};

use super::receiver::Receiver;
use super::{TIMEOUT, call, items, words};
use crate::cluster::feature_levels::{NEW, wait_level};

const SECTIONS: &str = "limits:
  monthly: {by: [client], limit: 40, window: month, time_zone: America/New_York, metered: true, overdraft: false}
tiers: {pro: {monthly: 130}}";

/// A closed gate denies a request, and is often in another group than its client.
const DOMAIN: &str = "domain: api
descriptors:
  - {key: client, limit: monthly}
  - {key: open, rate_limit: {unit: year, requests_per_unit: 1000000}}
  - {key: closed, rate_limit: {unit: year, requests_per_unit: 0}}";

/// Each client with its billing day.
const CLIENTS: [(&str, &str); 4] = [("a", "1"), ("b", "15"), ("c", "31"), ("d", "1")];

const DAY: u64 = 86_400;
const ROUNDS: u64 = 11;

/// Answers before, and again after, the kill of one node.
const ANSWERS: usize = 70;

/// What the callers of one round learned about one client.
#[derive(Debug, Default)]
struct Tally {
    acknowledged: i64,
    unknown_hits: i64,
    unknown_refunds: i64,
    /// Each quota with a threshold that an answer showed as reached.
    reached: BTreeSet<(u64, u64)>,
}

#[derive(Default)]
struct Round {
    tallies: Mutex<BTreeMap<&'static str, Tally>>,
    answers: AtomicUsize,
}

impl Round {
    /// Calls until a call fails.
    async fn call(self: Arc<Self>, http: SocketAddr, token: String, mut seed: Seed) {
        loop {
            let (client, hits) = (CLIENTS[seed.below(CLIENTS.len())].0, 1 + seed.below(2) as i64);
            let gate = if seed.below(4) == 0 { "closed" } else { "open" };
            let entries = [("client", client.to_owned()), (gate, seed.below(9).to_string())];
            let descriptors =
                entries.map(|(key, value)| json!({"entries": [{"key": key, "value": value}]}));
            let body = json!({"domain": "api", "descriptors": descriptors, "hitsAddend": hits});
            match post(http, "/json", &[], body.to_string()).await {
                Ok(response) if response.status == 200 => {
                    self.note_allowed(client, hits, &response.body);
                }
                Ok(response) if response.status == 429 => {
                    self.answers.fetch_add(1, SeqCst);
                    continue;
                }
                _ => return self.note(client, |tally| tally.unknown_hits += hits),
            }
            if seed.below(6) == 0 {
                match call(http, "/v1/refund", ["monthly", client], 1, &[("authorization", &token)])
                    .await
                {
                    Ok(response) if response.status == 200 => {
                        self.note(client, |it| it.acknowledged -= 1);
                    }
                    _ => return self.note(client, |tally| tally.unknown_refunds += 1),
                }
            }
        }
    }

    fn note_allowed(&self, client: &'static str, hits: i64, body: &[u8]) {
        let status =
            serde_json::from_slice::<Value>(body).unwrap_or_default()["statuses"][0].take();
        let quota = status["currentLimit"]["requestsPerUnit"].as_u64().unwrap_or(0);
        let used = quota - status["limitRemaining"].as_u64().unwrap_or(0);
        self.answers.fetch_add(1, SeqCst);
        self.note(client, |tally| {
            tally.acknowledged += hits;
            tally.reached.extend(
                [80, 100].into_iter().filter(|it| used * 100 >= it * quota).map(|it| (quota, it)),
            );
        });
    }

    fn note(&self, client: &'static str, change: impl FnOnce(&mut Tally)) {
        change(self.tallies.lock().entry(client).or_default());
    }

    /// Has callers use every node until there are this many more answers.
    async fn run(
        self: &Arc<Self>,
        cluster: &Cluster,
        token: &str,
        seed: &mut Seed,
    ) -> anyhow::Result<JoinSet<()>> {
        let (mut callers, goal) = (JoinSet::new(), self.answers.load(SeqCst) + ANSWERS);
        wait::until("answers", TIMEOUT, async || {
            while callers.try_join_next().is_some() {}
            while callers.len() < 6 {
                let http = cluster.nodes()[seed.below(cluster.nodes().len())].addresses().http;
                callers.spawn(Arc::clone(self).call(
                    http,
                    token.to_owned(),
                    Seed::new(seed.number()),
                ));
            }
            if self.answers.load(SeqCst) >= goal {
                Probe::Ready(())
            } else {
                Probe::NotYet("fewer".to_owned())
            }
        })
        .await?;
        Ok(callers)
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn totals_and_webhooks_are_exact_for_three_months() -> anyhow::Result<()> {
    let name = "customers::months::totals_and_webhooks_are_exact_for_three_months";
    let Some(faults) = FaultInjector::or_skip(name)? else { return Ok(()) };
    let (receiver, mut seed) = (Receiver::start(204).await?, Seed::printed()?);
    let options = ClusterOptions {
        keys: "  data_dir: data\n  durability: os\n",
        limits: DOMAIN,
        sections: &format!("{SECTIONS}\nwebhooks: {{w: {}}}", receiver.settings()),
        faults: Some(faults),
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with_options(options).await?;
    wait_level(&cluster, NEW).await?;
    for (client, day) in CLIENTS {
        cluster.run_json("a", &["clients", "create", client, "--billing-day", day])?;
    }
    let token = cluster.run_json("a", &words("admin token create --name t --role operator"))?;
    let token = format!("Bearer {}", token["token"].as_str().context("no token")?);
    NAMES.into_iter().try_for_each(|name| cluster.kill(name))?;
    // 17:00 UTC is far from every midnight in New York.
    let (first, mut rounds) = ((now() / DAY + 1) * DAY + 17 * 3_600, Vec::new());
    for number in 0..ROUNDS {
        let at = first + number * 9 * DAY;
        start_at(&mut cluster, at).await?;
        if let Some((client, _)) = CLIENTS.get(number as usize / 3).filter(|_| number % 3 == 2) {
            cluster.run_json("b", &["clients", "set", client, "--tier", "pro"])?;
        }
        let round = Arc::new(Round::default());
        let earlier = round.run(&cluster, &token, &mut seed).await?;
        cluster.kill(NAMES[seed.below(NAMES.len())])?;
        let later = round.run(&cluster, &token, &mut seed).await?;
        Vec::from_iter(cluster.nodes().iter().map(|node| node.name()))
            .into_iter()
            .try_for_each(|it| cluster.kill(it))?;
        earlier.join_all().await;
        later.join_all().await;
        rounds.push((at, round));
    }
    start_at(&mut cluster, first + (ROUNDS * 9 + 32) * DAY).await?;
    verify(&cluster.run_json("c", &words("usage --period all"))?, &rounds, &receiver).await
}

async fn start_at(cluster: &mut Cluster, at: u64) -> anyhow::Result<()> {
    let faults = Faults { wall_seconds: i64::try_from(at - now())?, ..Faults::default() };
    NAMES.into_iter().try_for_each(|name| cluster.faults()?.set(name, faults))?;
    cluster.start_all_again(&NAMES).await
}

/// Compares each exported window with the rounds in it, and waits for its events.
async fn verify(
    export: &Value,
    rounds: &[(u64, Arc<Round>)],
    receiver: &Receiver,
) -> anyhow::Result<()> {
    let (mut exported, mut thresholds) = (0, 0);
    for total in items(export, "totals")? {
        let [client, start, end] =
            ["client", "start", "end"].map(|field| total[field].as_str().unwrap_or_default());
        let mut sum = Tally::default();
        for (_, round) in rounds.iter().filter(|(at, _)| (start..end).contains(&&*rfc3339(*at))) {
            let tally = round.tallies.lock().remove(client).unwrap_or_default();
            sum.acknowledged += tally.acknowledged;
            sum.unknown_hits += tally.unknown_hits;
            sum.unknown_refunds += tally.unknown_refunds;
            sum.reached.extend(tally.reached);
        }
        let used = total["used"].as_i64().context("no total")?;
        let range = sum.acknowledged - sum.unknown_refunds..=sum.acknowledged + sum.unknown_hits;
        ensure!(range.contains(&used) && total["closed"] == true, "{total} for {sum:?}");
        receiver
            .wait(
                "usage.window_closed",
                &json!({"client": client, "window_start": start, "used": used}),
            )
            .await?;
        for (quota, threshold) in &sum.reached {
            let fields = json!({"client": client, "window_start": start, "quota": quota, "threshold": threshold});
            receiver.wait("quota.threshold_reached", &fields).await?;
        }
        (exported, thresholds) = (exported + 1, thresholds + sum.reached.len());
        println!("{client} from {start}: {used} for {sum:?}");
    }
    for (_, round) in rounds {
        let missed = round.tallies.lock();
        ensure!(
            missed.values().all(|it| it.acknowledged <= it.unknown_refunds),
            "not exported: {missed:?}"
        );
    }
    ensure!(
        exported >= 3 * CLIENTS.len() && thresholds >= exported,
        "{exported} windows, {thresholds} thresholds"
    );
    Ok(())
}

fn rfc3339(seconds: u64) -> String {
    tollgate_telemetry::time_format::rfc3339(tollgate_core::time::Wall::from_nanos(
        seconds * 1_000_000_000,
    ))
}
