//! While Tollgate is down, Envoy's failure mode alone decides what its clients get.
//!
//! The traffic uses a key that is spent. So a 429 is a decision of the running node, a 500 is a
//! refused request without a decision, and a 200 is either let through without one or admitted by a
//! node that started afresh, because it has no data directory.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::envoy::{self, Envoy};
use tollgate_tests::envoy_bootstrap::Bootstrap;
use tollgate_tests::envoy_route::{Route, generic_key};
use tollgate_tests::tollgate::Tollgate;
use tollgate_tests::wait::{self, Probe};

use crate::ratelimit::envoy_fixture::EnvoyFixture;

const LIMITS: &str = "
domain: edge
descriptors:
  - {key: generic_key, value: spent, rate_limit: {unit: year, requests_per_unit: 3}}
";
const LIMIT: usize = 3;

/// The bound of the traffic loop, far above what the phases need.
const REQUESTS_MAX: usize = 200_000;

/// Answers that a phase must see before the next one begins.
const RESPONSES_PER_PHASE: usize = 25;

/// The timeout for the answers of one phase.
const PHASE_TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn fail_open_passes_during_shutdown() -> anyhow::Result<()> {
    let name = "ratelimit::failure_mode::fail_open_passes_during_shutdown";
    let Some(binary) = envoy::binary_or_skip(name)? else {
        return Ok(());
    };
    let responses = run_outage(&binary, |bootstrap| bootstrap, StopMode::Stop).await?;
    responses.expect_only(&[200, 429])?;
    responses.expect_in(Phase::Up, &[429])?;
    responses.expect_in(Phase::Down, &[200])?;
    responses.expect_in(Phase::UpAgain, &[200, 429])?;
    let admitted = responses.count_in(Phase::UpAgain, 200);
    ensure!(admitted <= LIMIT, "{admitted} admitted by the fresh node: {responses:?}");
    responses.expect_last(429)
}

#[tokio::test]
async fn fail_open_passes_after_crash() -> anyhow::Result<()> {
    let name = "ratelimit::failure_mode::fail_open_passes_after_crash";
    let Some(binary) = envoy::binary_or_skip(name)? else {
        return Ok(());
    };
    let responses = run_outage(&binary, |bootstrap| bootstrap, StopMode::Kill).await?;
    responses.expect_only(&[200, 429])?;
    responses.expect_in(Phase::Down, &[200])?;
    responses.expect_last(429)
}

#[tokio::test]
async fn fail_closed_refuses_during_shutdown() -> anyhow::Result<()> {
    let name = "ratelimit::failure_mode::fail_closed_refuses_during_shutdown";
    let Some(binary) = envoy::binary_or_skip(name)? else {
        return Ok(());
    };
    let responses = run_outage(&binary, Bootstrap::failure_mode_deny, StopMode::Stop).await?;
    responses.expect_only(&[200, 429, 500])?;
    responses.expect_in(Phase::Up, &[429])?;
    responses.expect_in(Phase::Down, &[500])?;
    // Nothing but the fresh node admits: exactly its limit, and all of it reached the upstream.
    let admitted = responses.count(200);
    ensure!(admitted == LIMIT, "{admitted} admitted by the fresh node: {responses:?}");
    ensure!(responses.arrived == admitted as u64, "{} arrived: {responses:?}", responses.arrived);
    responses.expect_last(429)
}

/// Spends the limit, and then keeps sending while the node goes down and comes back.
async fn run_outage(
    binary: &Path,
    arrange: impl FnOnce(Bootstrap) -> Bootstrap,
    mode: StopMode,
) -> anyhow::Result<Responses> {
    let route = Route::new("/").descriptor(&[generic_key("spent")]);
    let fronted = EnvoyFixture::start(binary, LIMITS, |bootstrap| arrange(bootstrap.route(route)));
    let fronted = fronted.await?;
    for _ in 0..LIMIT {
        fronted.expect("/", &[], 200).await?;
    }
    fronted.expect("/", &[], 429).await?;
    let before = fronted.upstream.received();

    let EnvoyFixture { envoy, mut tollgate, upstream } = fronted;
    let traffic = Traffic::new(&envoy);
    let (sent, driven) = tokio::join!(traffic.send(), traffic.drive(&mut tollgate, mode));
    driven?;
    sent?;
    Ok(Responses { all: traffic.responses.into_inner(), arrived: upstream.received() - before })
}

#[derive(Debug, Clone, Copy)]
enum StopMode {
    Stop,
    Kill,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Up,
    Stopping,
    Down,
    Starting,
    UpAgain,
    Over,
}

/// A response, with its phase if the request started and finished in the same one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Sample {
    phase: Option<Phase>,
    status: u16,
}

struct Traffic<'a> {
    envoy: &'a Envoy,
    phase: Cell<Phase>,
    responses: RefCell<Vec<Sample>>,
}

impl<'a> Traffic<'a> {
    fn new(envoy: &'a Envoy) -> Self {
        Self { envoy, phase: Cell::new(Phase::Up), responses: RefCell::default() }
    }

    async fn send(&self) -> anyhow::Result<()> {
        for _ in 0..REQUESTS_MAX {
            let started_in = self.phase.get();
            if started_in == Phase::Over {
                return Ok(());
            }
            let status = self.envoy.get("/", &[]).await?.status.as_u16();
            let phase = Some(started_in).filter(|started_in| *started_in == self.phase.get());
            self.responses.borrow_mut().push(Sample { phase, status });
        }
        anyhow::bail!("{REQUESTS_MAX} requests were not enough, in {:?}", self.phase.get())
    }

    /// Runs the phases, and stops the traffic even if one fails.
    async fn drive(&self, tollgate: &mut Tollgate, mode: StopMode) -> anyhow::Result<()> {
        let led = self.run_phases(tollgate, mode).await;
        self.phase.set(Phase::Over);
        led
    }

    async fn run_phases(&self, tollgate: &mut Tollgate, mode: StopMode) -> anyhow::Result<()> {
        self.wait_phase().await?;
        self.phase.set(Phase::Stopping);
        match mode {
            StopMode::Stop => tollgate.stop().await?,
            StopMode::Kill => tollgate.kill()?,
        }
        // One answer more: Envoy has noticed what became of its connection.
        self.wait_next().await?;
        self.phase.set(Phase::Down);
        self.wait_phase().await?;
        self.phase.set(Phase::Starting);
        tollgate.start_again().await?;
        self.wait_next().await?;
        self.phase.set(Phase::UpAgain);
        self.wait_phase().await
    }

    async fn wait_phase(&self) -> anyhow::Result<()> {
        let phase = self.phase.get();
        let what = format!("{RESPONSES_PER_PHASE} answers in {phase:?}");
        wait::until(&what, PHASE_TIMEOUT, async || {
            let responses = self.responses.borrow();
            let count = responses.iter().filter(|sample| sample.phase == Some(phase)).count();
            if count < RESPONSES_PER_PHASE {
                Probe::NotYet(format!("{count}"))
            } else {
                Probe::Ready(())
            }
        })
        .await
    }

    async fn wait_next(&self) -> anyhow::Result<()> {
        let before = self.responses.borrow().len();
        wait::until("one more answer", PHASE_TIMEOUT, async || {
            // The first to end may have been sent earlier; the second was not.
            let more = self.responses.borrow().len() - before;
            if more < 2 { Probe::NotYet(format!("{more}")) } else { Probe::Ready(()) }
        })
        .await
    }
}

/// The responses to the traffic, in order.
struct Responses {
    all: Vec<Sample>,
    arrived: u64,
}

impl std::fmt::Debug for Responses {
    /// Runs of equal answers, so that a failure stays readable.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for run in self.all.chunk_by(|one, other| one == other) {
            let Sample { phase, status } = run[0];
            write!(formatter, "[{} × {status} in {phase:?}] ", run.len())?;
        }
        Ok(())
    }
}

impl Responses {
    fn count(&self, status: u16) -> usize {
        self.all.iter().filter(|sample| sample.status == status).count()
    }

    fn count_in(&self, phase: Phase, status: u16) -> usize {
        let expected = Sample { phase: Some(phase), status };
        self.all.iter().filter(|sample| **sample == expected).count()
    }

    fn expect_only(&self, allowed: &[u16]) -> anyhow::Result<()> {
        let other = self.all.iter().find(|sample| !allowed.contains(&sample.status));
        ensure!(other.is_none(), "{other:?} is none of {allowed:?}: {self:?}");
        Ok(())
    }

    fn expect_in(&self, phase: Phase, allowed: &[u16]) -> anyhow::Result<()> {
        let mut within = self.all.iter().filter(|sample| sample.phase == Some(phase));
        let other = within.find(|sample| !allowed.contains(&sample.status));
        ensure!(other.is_none(), "{other:?} is none of {allowed:?}: {self:?}");
        Ok(())
    }

    fn expect_last(&self, status: u16) -> anyhow::Result<()> {
        let last = self.all.last().map(|sample| sample.status);
        ensure!(last == Some(status), "the last is {last:?}, not {status}: {self:?}");
        Ok(())
    }
}
