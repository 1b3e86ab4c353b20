//! Steady load through an Envoy, of which no call may fail.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::ensure;
use tollgate_tests::envoy::Envoy;
use tollgate_tests::wait::{self, Probe};

/// Callers at the same time.
const CALLERS: usize = 4;

/// Bounds each caller's loop, far above what a test needs.
const CALLS_MAX: usize = 100_000;

/// The timeout for the answers that a test waits for.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How long Envoy waits for a decision: late is not failed.
pub(crate) const DECISION_TIMEOUT: Duration = Duration::from_secs(10);

/// Callers of an Envoy, and their results.
pub(crate) struct Load<'a> {
    envoy: &'a Envoy,
    path: &'a str,
    over: Cell<bool>,
    statuses: RefCell<BTreeMap<u16, usize>>,
}

impl<'a> Load<'a> {
    pub(crate) fn new(envoy: &'a Envoy, path: &'a str) -> Self {
        Self { envoy, path, over: Cell::new(false), statuses: RefCell::default() }
    }

    /// Sends requests while the scenario runs, and expects that every one of them was answered 200.
    /// With a failure mode that denies, a call that got no decision is a 500.
    pub(crate) async fn expect_no_failures(
        &self,
        scenario: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let result = async {
            let result = scenario.await;
            self.over.set(true);
            result
        };
        let callers = async {
            let [one, two, three, four] = [(); CALLERS].map(|()| self.call());
            tokio::try_join!(one, two, three, four)
        };
        let (result, called) = tokio::join!(result, callers);
        result?;
        called?;
        let statuses = self.statuses.borrow();
        ensure!(statuses.keys().all(|status| *status == 200), "{statuses:?}");
        Ok(())
    }

    /// Waits for this many more answers.
    pub(crate) async fn wait_responses(&self, count: usize) -> anyhow::Result<()> {
        let seen = || self.statuses.borrow().values().sum::<usize>();
        let before = seen();
        wait::until("more answers", TIMEOUT, async || match seen() - before {
            more if more >= count => Probe::Ready(()),
            more => Probe::NotYet(format!("{more} of {count}")),
        })
        .await
    }

    async fn call(&self) -> anyhow::Result<()> {
        for _ in 0..CALLS_MAX {
            if self.over.get() {
                return Ok(());
            }
            let status = self.envoy.get(self.path, &[]).await?.status.as_u16();
            *self.statuses.borrow_mut().entry(status).or_default() += 1;
        }
        anyhow::bail!("{CALLS_MAX} calls were not enough")
    }
}
