//! Three nodes, two clients and two agents share leased limits, as processes: never over, and little
//! left unused.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tollgate_client::{Check, Client, Decide as _};
use tollgate_core::time::{Clock as _, SLEW_PPM_MAX, saturating_nanos};
use tollgate_runtime::clock::SystemClock;
use tollgate_tests::agent::Agent;
use tollgate_tests::cluster::Cluster;
use tollgate_tests::process::{Process, Signal};
use tollgate_tests::wait::{self, Probe};

use crate::client::lease_fixture::{builder, lease_hits, open_cluster};

const SECOND: u64 = 1_000_000_000;
/// The ledger's windows may be this far from the wall clock's, apart from [`clock_lag`].
const SKEW: u64 = 5_000_000;
/// The checks that measure a clock's lag. The quickest of them gives the best bound.
const LAG_SAMPLES: usize = 10;

const LIMITS: &str = "
limits:
  hour: {by: [user], limit: 1000, window: 1h, mode: leased}
  second: {by: [user], limit: 100, window: 1s, mode: auto}
  bucket: {by: [user], rate: 100/s, mode: leased}
  sliding: {by: [user], limit: 200, window: 2s, algorithm: sliding_window, mode: auto}
";

/// Each limit, and the requests a second of all callers together.
const DEMAND: [(&str, f64); 4] =
    [("hour", 250.0), ("second", 130.0), ("bucket", 130.0), ("sliding", 130.0)];
/// Each user, and each caller's part of its demand.
const USERS: [(&str, [f64; 4]); 3] = [
    ("even", [0.25; 4]),
    ("client-heavy", [0.85, 0.05, 0.05, 0.05]),
    ("agent-heavy", [0.05, 0.05, 0.85, 0.05]),
];

/// A request: whether it was allowed, and between which wall times.
#[derive(Clone, Copy)]
struct Request {
    allowed: bool,
    before: u64,
    after: u64,
}

/// The faults of a run. Only an election may delay the windows.
#[derive(Clone, Copy)]
enum Faults {
    None,
    WithElection,
}

struct Scene {
    /// Two that hold leases from the nodes, and one for each agent.
    callers: Vec<Process>,
    agents: Vec<Agent>,
    cluster: Cluster,
    /// Calls the nodes, without leases.
    client: Client,
    log: PathBuf,
}

impl Scene {
    async fn start() -> anyhow::Result<Self> {
        let (cluster, nodes) = open_cluster(LIMITS).await?;
        let mut agents = Vec::new();
        for name in ["x", "y"] {
            let keys = format!(", socket: {name}.decide, grant_leases: true");
            agents.push(Agent::start(cluster.dir(), name, &nodes, &keys, LIMITS).await?);
        }
        let log = cluster.dir().join("requests");
        let client = builder(&nodes).build()?;
        let mut scene = Self { callers: Vec::new(), agents, cluster, client, log };
        scene.callers = (0..4).map(|at| scene.caller(at)).collect::<anyhow::Result<_>>()?;
        Ok(scene)
    }

    /// The last caller leases a part of its agent's leases.
    fn caller(&self, at: usize) -> anyhow::Result<Process> {
        let nodes =
            self.cluster.nodes().iter().map(|node| format!("http://{}", node.addresses().decide));
        let endpoints = match at.checked_sub(2) {
            Some(agent) => self.agents[agent].endpoint()?,
            None => nodes.collect::<Vec<_>>().join(","),
        };
        let mut command = Command::new(env!("CARGO_BIN_EXE_caller"));
        command.arg(&self.log).args([["first", "second", "", "split"][at], &endpoints]);
        for (limit, rate) in DEMAND {
            command.args(USERS.map(|(user, parts)| format!("{limit}/{user}/{}", rate * parts[at])));
        }
        Process::start("caller", &mut command)
    }

    /// The requests of each counter, by the time of their answers.
    fn requests(&self) -> anyhow::Result<BTreeMap<String, Vec<Request>>> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        let text = fs::read_to_string(&self.log)?;
        for line in text.split_inclusive('\n').filter(|line| line.ends_with('\n')) {
            let fields: Vec<_> = line.split_whitespace().collect();
            let (before, after) = (fields[2].parse()?, fields[3].parse()?);
            let request = Request { allowed: fields[1] == "true", before, after };
            all.entry(fields[0].to_owned()).or_default().push(request);
        }
        all.values_mut().for_each(|requests| requests.sort_by_key(|request| request.after));
        Ok(all)
    }

    /// Waits until the callers have logged what they request in this many seconds.
    async fn run_for(&self, seconds: f64) -> anyhow::Result<()> {
        const BYTES_PER_SECOND: f64 = 1_920.0 * 63.0;
        let length = || fs::metadata(&self.log).map_or(0, |file| file.len());
        let goal = length() + (seconds * BYTES_PER_SECOND) as u64;
        wait::until("requests", Duration::from_secs(60), async || match length() {
            found if found >= goal => Probe::Ready(()),
            found => Probe::NotYet(format!("{found} of {goal} bytes")),
        })
        .await
    }

    /// Checks every counter, and returns what each admitted of what an exact limiter would have.
    async fn verify(&self, faults: Faults) -> anyhow::Result<BTreeMap<String, f64>> {
        let mut used = BTreeMap::new();
        for (counter, requests) in self.requests()? {
            let (limit, user) = counter.split_once('/').context("no user")?;
            let lag = match (faults, limit) {
                (Faults::WithElection, "hour" | "second") => {
                    let check = Check::limit(limit).value("user", user);
                    clock_lag(&self.client, check, requests[0].before).await?
                }
                _ => 0,
            };
            let allowed: Vec<_> = requests.iter().copied().filter(|one| one.allowed).collect();
            let over = excess(limit, &allowed, lag);
            ensure!(over == 0, "{counter} is over by {over}, with a clock lag of {lag} ns");
            let part = allowed.len() as f64 / ideal(limit, &requests) as f64;
            println!("{counter}: {} allowed, {:.1} % of ideal", allowed.len(), part * 100.0);
            used.insert(counter, part);
        }
        ensure!(used.len() == DEMAND.len() * USERS.len(), "{used:?}");
        Ok(used)
    }
}

/// An upper bound, in nanoseconds, of how far a counter's clock has lagged behind the wall clock
/// from `since` on.
///
/// A new leader continues from the last entry's timestamp, and cannot know how long that entry
/// took to arrive. So each election delays the windows, by more on a busy machine.
async fn clock_lag(client: &Client, check: Check, since: u64) -> anyhow::Result<u64> {
    let (check, clock) = (check.hits(0), SystemClock::start());
    let mut lag = SECOND;
    for _ in 0..LAG_SAMPLES {
        let decision = client.check(&check).await?;
        let reset_after = decision.statuses().first().context("no status")?.reset_after;
        let window_end = clock.wall().as_nanos() + saturating_nanos(reset_after);
        lag = lag.min(((window_end + SKEW) % SECOND).saturating_sub(SKEW));
    }
    // The leader has slewed its clock meanwhile, so the lag may have been greater.
    let slewed = clock.wall().as_nanos().saturating_sub(since) / 1_000_000 * SLEW_PPM_MAX;
    ensure!(lag < SECOND / 2, "the windows are {lag} ns from the wall clock's");
    Ok(lag + slewed)
}

/// By how many hits the limit was certainly exceeded, if fixed windows began up to `lag` late.
fn excess(limit: &str, allowed: &[Request], lag: u64) -> u64 {
    let within = |from: u64, to: u64| {
        allowed.iter().filter(|one| one.before >= from && one.after < to).count() as u64
    };
    // Hits near a boundary may belong to either window, so spans of several are checked too.
    let fixed = |at: u64, length: u64, limit: u64| {
        let start = at / length * length;
        let over = |n: u64| {
            within(start + SKEW + lag, start + n * length - SKEW).saturating_sub(n * limit)
        };
        (1..=8).map(over).max().unwrap_or(0)
    };
    let from = |first: &Request| match limit {
        "hour" => fixed(first.before, 3_600 * SECOND, 1_000),
        "second" => fixed(first.before, SECOND, 100),
        "sliding" => within(first.before, first.before + 2 * SECOND).saturating_sub(200),
        _ => {
            let later = allowed.iter().filter(|one| one.before >= first.before).zip(1_u64..);
            let room = |one: &Request| 100 + (one.after - first.before).div_ceil(SECOND / 100);
            later.map(|(one, count)| count.saturating_sub(room(one))).max().unwrap_or(0)
        }
    };
    allowed.iter().map(from).max().unwrap_or(0)
}

/// How many of these requests an exact limiter admits.
fn ideal(limit: &str, requests: &[Request]) -> usize {
    let (mut admitted, mut full_at) = (Vec::<u64>::new(), 0);
    for now in requests.iter().map(|request| request.after) {
        let since = |from: u64| admitted.len() - admitted.partition_point(|at| *at < from);
        let fits = match limit {
            "hour" => since(now - now % (3_600 * SECOND)) < 1_000,
            "second" => since(now - now % SECOND) < 100,
            "sliding" => since(now - 2 * SECOND) < 200,
            _ => full_at + SECOND / 100 <= now + SECOND,
        };
        if fits {
            admitted.push(now);
            full_at = full_at.max(now) + SECOND / 100;
        }
    }
    admitted.len()
}

#[tokio::test]
async fn holders_use_the_whole_budget() -> anyhow::Result<()> {
    let scene = Scene::start().await?;
    scene.run_for(6.0).await?;
    for (counter, used) in scene.verify(Faults::None).await? {
        let expected = if counter.starts_with("sliding") { 0.85 } else { 0.95 };
        ensure!(used >= expected, "{counter}: {used}");
    }
    for (limit, _) in DEMAND {
        let spent = lease_hits(&scene.cluster.nodes()[0], limit, "spent").await?;
        println!("{limit}: {spent} hits were reported from leases");
        ensure!(spent > 100, "{limit}: {spent}");
    }
    Ok(())
}

#[tokio::test]
async fn failing_holders_never_exceed_limits() -> anyhow::Result<()> {
    let mut scene = Scene::start().await?;
    scene.run_for(0.6).await?;
    // Stopped for longer than a term, while the others spend what is left.
    scene.callers[0].signal(Signal::Stop)?;
    scene.agents[1].process.signal(Signal::Stop)?;
    scene.run_for(0.4).await?;
    scene.callers[1] = scene.caller(1)?;
    scene.agents[0].restart().await?;
    scene.run_for(1.0).await?;
    scene.callers[0].signal(Signal::Continue)?;
    scene.agents[1].process.signal(Signal::Continue)?;
    scene.run_for(1.0).await?;
    // Stopped within a term, and across an election.
    let leader = scene.cluster.leader(1, "").await?;
    scene.agents[0].process.signal(Signal::Stop)?;
    scene.callers[3].signal(Signal::Stop)?;
    scene.cluster.kill(&leader)?;
    scene.run_for(0.3).await?;
    scene.agents[0].process.signal(Signal::Continue)?;
    scene.callers[3].signal(Signal::Continue)?;
    scene.run_for(1.0).await?;
    scene.callers[0] = scene.caller(0)?;
    scene.agents[1].restart().await?;
    scene.run_for(2.5).await?;
    scene.verify(Faults::WithElection).await?;
    let expired = lease_hits(&scene.cluster.nodes()[0], "hour", "expired").await?;
    ensure!(expired > 0, "no holder was lost with a lease");
    Ok(())
}
