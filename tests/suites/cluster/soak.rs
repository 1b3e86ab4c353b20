//! A soak test with seeded random faults. `cargo xtask soak` runs it for long, the suites for a few
//! seconds.
//!
//! In each round, all nodes' callers hit one key during a sequence of faults; then the history is
//! verified and the replicas are compared.

use std::time::Duration;

use anyhow::Context as _;
use tollgate_client::Check;
use tollgate_core::time::Clock as _;
use tollgate_runtime::clock::SystemClock;
use tollgate_tests::cluster::{Cluster, ClusterOptions, NAMES};
use tollgate_tests::fault_injector::{Disk, FaultInjector, Faults};
use tollgate_tests::history::Outcome;
use tollgate_tests::network::LinkState;
use tollgate_tests::seed::Seed;

use crate::cluster::LIMITS;
use crate::cluster::callers::{BackgroundLoad, Callers};
use crate::cluster::consistency::expect_equal_replicas;
use crate::cluster::faults::hits;

const NAME: &str = "cluster::soak::cluster_survives_seeded_faults";

/// Duration in seconds, and durability; `cargo xtask soak` sets both.
const SECONDS_VARIABLE: &str = "TOLLGATE_SOAK_SECONDS";
const DURABILITY_VARIABLE: &str = "TOLLGATE_SOAK_DURABILITY";

/// The default duration, which the suites use.
const SECONDS: u64 = 5;

/// Hits of a round's key: some rounds meet it, some do not.
const LIMIT: usize = 1_500;

/// Faults of a round, at most.
const FAULTS_MAX: usize = 3;

/// Calls during a fault, at most.
const CALLS_MAX: usize = 300;

/// A node's fault, which lasts for some calls.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Killed,
    Stopped,
    Paused,
    Isolated,
    OutboundCut,
    InboundCut,
    /// The node's wall clock is two years ahead.
    ClockStep,
    /// The node's disk fails, and the node is killed.
    Disk(Disk),
    /// All nodes are killed together.
    AllKilled,
}

/// Faults that any cluster survives.
const ALWAYS: [Fault; 6] = [
    Fault::Killed,
    Fault::Stopped,
    Fault::Paused,
    Fault::Isolated,
    Fault::OutboundCut,
    Fault::InboundCut,
];

/// Further faults that a cluster with counters on disk survives.
const ON_DISK: [Fault; 3] =
    [Fault::AllKilled, Fault::Disk(Disk::Full), Fault::Disk(Disk::SyncFails)];

struct Soak {
    cluster: Cluster,
    seed: Seed,
    faults: Vec<Fault>,
}

impl Soak {
    async fn start(seed: Seed, durability: &str) -> anyhow::Result<Self> {
        let failing = FaultInjector::or_skip(&format!("{NAME} (disks and clocks)"))?;
        let mut faults = ALWAYS.to_vec();
        if failing.is_some() {
            faults.push(Fault::ClockStep);
        }
        if durability != "memory" {
            let can = |fault: &Fault| failing.is_some() || !matches!(fault, Fault::Disk(_));
            faults.extend(ON_DISK.into_iter().filter(can));
        }
        let keys = match durability {
            "memory" => String::new(),
            mode => format!("  durability: {mode}\n  data_dir: data\n"),
        };
        let sections = format!(
            "limits:\n  soaked: {{by: [client], limit: {LIMIT}, window: 365d}}\n  \
             slide: {{by: [client], limit: 100, window: 2s, algorithm: sliding_window}}\n"
        );
        let plan = ClusterOptions {
            keys: &keys,
            limits: LIMITS,
            sections: &sections,
            has_links: true,
            faults: failing,
            ..ClusterOptions::default()
        };
        Ok(Self { cluster: Cluster::start_with_options(plan).await?, seed, faults })
    }

    /// Runs one round and describes it.
    async fn round(&mut self, round: usize) -> anyhow::Result<String> {
        // No round's name begins as another's does.
        let client = format!("round {round}.");
        let check = |limit: &'static str| {
            let client = client.clone();
            move || Check::limit(limit).value("client", client.as_str())
        };
        let slow = [0, 0, 1, 5][self.seed.below(4)];
        if slow > 0 {
            self.cluster.links()?.set_all(LinkState::Slow(Duration::from_millis(slow)));
        }
        let callers = Callers::new(&self.cluster, 2)?.in_background(check("soaked"));
        let sliding = Callers::new(&self.cluster, 1)?.in_background(check("slide"));
        let mut summary = format!("{slow} ms a way");
        for _ in 0..=self.seed.below(FAULTS_MAX) {
            let fault = self.faults[self.seed.below(self.faults.len())];
            let name = NAMES[self.seed.below(NAMES.len())];
            let calls = 1 + self.seed.below(CALLS_MAX);
            let what = format!("{name} {fault:?} for {calls} calls");
            self.inject(fault, name, calls, &callers).await.with_context(|| what.clone())?;
            summary = format!("{summary}, {what}");
        }
        self.cluster.links()?.heal();
        self.cluster.wait_healthy().await?;
        let (history, slid) = (callers.stop().await?, sliding.stop().await?);
        let verified = async {
            history.expect_shared(LIMIT)?;
            // From here on every node has all that was counted.
            expect_equal_replicas(&self.cluster).await?;
            // All may have been killed before the first answer: then there may be no counter.
            if history.count(Outcome::Allowed) > 0 {
                history.expect_counted(hits(&self.cluster, &format!("soaked client={client}"))?)?;
            }
            slid.expect_no_window_over(100, Duration::from_secs(2))
        };
        verified.await.with_context(|| summary.clone())?;
        let [allowed, denied] =
            [Outcome::Allowed, Outcome::Denied].map(|outcome| history.count(outcome));
        Ok(format!("{summary}; {} calls, {allowed} allowed, {denied} denied", history.calls.len()))
    }

    async fn inject(
        &mut self,
        fault: Fault,
        name: &'static str,
        calls: usize,
        callers: &BackgroundLoad,
    ) -> anyhow::Result<()> {
        let set = |cluster: &Cluster, faults| cluster.faults()?.set(name, faults);
        match fault {
            Fault::Killed => self.cluster.kill(name)?,
            Fault::Stopped => self.cluster.stop(name).await?,
            Fault::AllKilled => NAMES.into_iter().try_for_each(|name| self.cluster.kill(name))?,
            Fault::Paused => self.cluster.node(name)?.pause()?,
            Fault::Isolated => self.cluster.links()?.isolate(name),
            Fault::OutboundCut => self.cluster.links()?.cut_outbound(name),
            Fault::InboundCut => self.cluster.links()?.cut_inbound(name),
            Fault::ClockStep => {
                let wall_seconds = 2 * 366 * 86_400;
                set(&self.cluster, Faults { wall_seconds, ..Faults::default() })?;
            }
            Fault::Disk(disk) => set(&self.cluster, Faults { disk, ..Faults::default() })?,
        }
        callers.wait_calls(calls).await?;
        match fault {
            Fault::Killed | Fault::Stopped => self.cluster.start_again(name).await?,
            Fault::AllKilled => self.cluster.start_all_again(&NAMES).await?,
            Fault::Paused => self.cluster.node(name)?.resume()?,
            Fault::Isolated | Fault::OutboundCut | Fault::InboundCut => {
                NAMES.iter().for_each(|other| self.open(name, other));
            }
            Fault::ClockStep => set(&self.cluster, Faults::default())?,
            Fault::Disk(_) => {
                self.cluster.kill(name)?;
                set(&self.cluster, Faults::default())?;
                self.cluster.start_again(name).await?;
            }
        }
        self.cluster.wait_healthy().await
    }

    fn open(&self, name: &str, other: &str) {
        if let Ok(links) = self.cluster.links() {
            links.set(name, other, LinkState::Open);
            links.set(other, name, LinkState::Open);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_survives_seeded_faults() -> anyhow::Result<()> {
    let seconds = std::env::var(SECONDS_VARIABLE).ok().map(|text| text.parse()).transpose()?;
    let time = Duration::from_secs(seconds.unwrap_or(SECONDS));
    let durability = std::env::var(DURABILITY_VARIABLE).unwrap_or_else(|_| "memory".to_owned());
    let clock = SystemClock::start();
    let start = clock.monotonic();
    let mut soak = Soak::start(Seed::printed()?, &durability).await?;
    for round in 1.. {
        let summary = soak.round(round).await.with_context(|| format!("round {round}"))?;
        let passed = clock.monotonic().since(start);
        println!("{:7.1} s  round {round}: {summary}", passed.as_secs_f64());
        if passed >= time {
            break;
        }
    }
    Ok(())
}
