//! Redeems the receipts of requests that reached no upstream, and retries through an outage.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tollgate_core::time::Monotonic;
use tollgate_runtime::log_throttle::LogThrottle;

use crate::decide::{Decider, Receipt};
use crate::events::{self, log};

/// Bytes of the receipts that may wait: about 50,000.
const PENDING_BYTES_MAX: usize = 16 << 20;
/// The memory of a receipt besides its text.
const OVERHEAD_BYTES: usize = 64;
/// Calls in flight.
const CALLS_MAX: usize = 128;
/// The pause after calls that have all failed.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How long a stopping process retries: longer than an election.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// The refunds that a process still owes.
pub struct Refunds {
    decider: Arc<Decider>,
    state: Mutex<State>,
    wake: Notify,
    failed: LogThrottle,
}

#[derive(Default)]
struct State {
    /// Each receipt, and the time by which it has expired.
    pending: VecDeque<(Box<str>, Monotonic)>,
    bytes: usize,
    stop_at: Option<Monotonic>,
}

impl Refunds {
    /// An empty queue, for which [`Self::run`] must run.
    pub fn new(decider: Arc<Decider>) -> Self {
        Self {
            decider,
            state: Mutex::default(),
            wake: Notify::new(),
            failed: LogThrottle::default(),
        }
    }

    /// Queues a refund.
    pub fn add(&self, receipt: Receipt) {
        let text = self.decider.seal(receipt);
        let mut state = self.state.lock();
        match text.filter(|_| state.bytes < PENDING_BYTES_MAX) {
            Some(text) => {
                state.bytes += OVERHEAD_BYTES + text.len();
                state.pending.push_back((text, self.now().plus(Receipt::VALIDITY)));
            }
            None => self.report_failure(),
        }
        self.wake.notify_one();
    }

    /// Lets [`Self::run`] return once the last refunds are made.
    pub fn stop(&self) {
        self.state.lock().stop_at = Some(self.now().plus(FLUSH_MAX));
        self.wake.notify_one();
    }

    /// Redeems receipts until [`Self::stop`].
    pub async fn run<F: Future<Output = bool>>(&self, redeem: impl Fn(Box<str>) -> F) {
        while let Some(batch) = self.next_batch() {
            if batch.is_empty() {
                self.wake.notified().await;
                continue;
            }
            let results = join_all(batch.iter().map(|(text, _)| redeem(text.clone()))).await;
            for ((text, until), is_done) in batch.into_iter().zip(&results) {
                let mut state = self.state.lock();
                if !is_done && self.now() < until {
                    state.pending.push_back((text, until));
                    continue;
                }
                state.bytes -= OVERHEAD_BYTES + text.len();
                if !is_done {
                    self.report_failure();
                }
            }
            if !results.contains(&true) {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// `None` after the last.
    fn next_batch(&self) -> Option<Vec<(Box<str>, Monotonic)>> {
        let mut state = self.state.lock();
        let count = state.pending.len().min(CALLS_MAX);
        if state.stop_at.is_some_and(|stop_at| count == 0 || self.now() >= stop_at) {
            return None;
        }
        Some(state.pending.drain(..count).collect())
    }

    fn now(&self) -> Monotonic {
        self.decider.clock().monotonic()
    }

    fn report_failure(&self) {
        if let Some(number) = self.failed.count() {
            log!(
                events::REFUND_FAILED,
                number,
                "cannot refund a request that reached no upstream; it may stay billed"
            );
        }
    }
}

impl Drop for Refunds {
    fn drop(&mut self) {
        for _ in 0..self.state.get_mut().pending.len() {
            self.report_failure();
        }
    }
}
