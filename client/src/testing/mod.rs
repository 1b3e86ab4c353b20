//! An in-process fake decider with a manual clock, for testing services.
//!
//! The fake uses the node's code for algorithms, validation, reservations and idempotency keys. The
//! test supplies the limits, and any [keys](Fake::key) and [routes](Fake::route). The fake does not
//! support shadow mode, penalties, `overdraft: false`, descriptor trees, tiers' quotas or expressions.
//!
//! ```
//! use std::time::Duration;
//! use tollgate_client::{Check, Decide as _, Error, testing::Fake};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Error> {
//! let fake = Fake::new().limit("login", 2, Duration::from_secs(60));
//! let alice = Check::limit("login").value("client", "alice");
//! assert_eq!(fake.check(&alice).await?.remaining(), Some(1));
//! assert!(fake.check(&alice).await?.allowed());
//!
//! let denied = fake.check(&alice).await?;
//! assert!(!denied.allowed());
//! fake.advance(denied.retry_after().unwrap());
//! assert!(fake.check(&alice).await?.allowed());
//!
//! fake.fail_next(Error::Overloaded { in_flight_max: 1 });
//! assert!(fake.check(&alice).await.is_err());
//! assert_eq!(fake.calls().len(), 5);
//! # Ok(())
//! # }
//! ```

mod authorize;
mod config;
mod ledger;
mod parsed_check;
mod route;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use ledger::Ledger;
pub use route::Route;
use tollgate_core::limit::{Algorithm as CoreAlgorithm, Quota, Window};
use tollgate_proto::{RequestBounds, v1};

use crate::auth::{Request, Settlement};
use crate::{Algorithm, Check, Decide, Decision, Error, Reason, Reservation, Settled, Ticket};

/// How many of the latest calls are recorded.
const CALLS_MAX: usize = 10_000;

/// The size limits of a check: a node's defaults.
const BOUNDS: RequestBounds = RequestBounds {
    descriptors_max: 100,
    entries_max: 32,
    domain_bytes_max: 256,
    key_bytes_max: 256,
    value_bytes_max: 8 << 10,
};

/// An in-process decider with a manual clock; see the [module](self). Clones share their counters.
#[derive(Clone, Debug, Default)]
pub struct Fake(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    ledger: Ledger,
    failures: VecDeque<Error>,
    calls: VecDeque<RecordedCall>,
}

/// A call that a [`Fake`] received.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum RecordedCall {
    /// [`Decide::check`], alone or in a batch.
    Check(Check),
    /// [`Decide::peek`].
    Peek(Check),
    /// [`Decide::reserve`].
    Reserve(Check),
    /// [`Decide::commit`], with the number of hits.
    Commit(Ticket, u64),
    /// [`Decide::cancel`].
    Cancel(Ticket),
    /// [`Decide::refund`].
    Refund(Check),
    /// [`Decide::extend`], with the requested time.
    Extend(Ticket, Duration),
    /// [`Authorize::authorize`](crate::Authorize::authorize).
    Authorize(Box<Request>),
    /// The end of a request on a route with a concurrency limit or a usage limit.
    Settle(Settlement),
}

impl Fake {
    /// Creates a fake without limits. Its clock starts at midnight, the start of every window that
    /// divides a day.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a named fixed-window limit of `limit` hits per `window` (at least 1 ms). Each
    /// combination of a check's values has its own counter; [`Fake::counts_by`] restricts the keys.
    /// Adding a name again replaces the limit and keeps its counters.
    ///
    /// A node accepts limits of up to 2^53, so a call that meets a larger one returns
    /// [`Error::Misconfigured`].
    #[must_use]
    pub fn limit(self, name: &str, limit: u64, window: Duration) -> Self {
        self.limit_by(name, limit, window, Algorithm::FixedWindow)
    }

    /// Adds a named limit with the given algorithm. A token bucket's capacity is `limit`, and a
    /// concurrency limit ignores `window`.
    #[must_use]
    pub fn limit_by(self, name: &str, limit: u64, window: Duration, algorithm: Algorithm) -> Self {
        self.lock().ledger.config.limits.insert(name.into(), quota(limit, window, algorithm));
        self
    }

    /// Adds a named limit of `limit` requests in flight. Slots expire by the fake's clock, whereas
    /// [`Slots`](crate::Slots) renews them by Tokio's.
    #[must_use]
    pub fn concurrent(self, name: &str, limit: u64) -> Self {
        self.lock().ledger.config.limits.insert(name.into(), Quota::concurrent(limit));
        self
    }

    /// Sets the keys that a named limit counts by, like `by` in `tollgate.yaml`. The fake then
    /// rejects a check with a missing or extra key, as a node does.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use tollgate_client::{Check, Decide as _, testing::Fake};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// let fake = Fake::new().limit("login", 2, Duration::from_secs(60));
    /// let fake = fake.counts_by("login", &["client"]);
    /// assert!(fake.check(&Check::limit("login").value("client", "alice")).await.is_ok());
    /// assert!(fake.check(&Check::limit("login")).await.is_err());
    /// # }
    /// ```
    #[must_use]
    pub fn counts_by(self, name: &str, keys: &[&str]) -> Self {
        let keys = keys.iter().map(|key| (*key).to_owned()).collect();
        self.lock().ledger.config.by.insert(name.to_owned(), keys);
        self
    }

    /// Adds a fixed-window rule for descriptors with exactly these keys, in this order, and any
    /// values. Each limit is charged independently. Descriptors that match no rule are allowed.
    #[must_use]
    pub fn rule(self, domain: &str, keys: &[&str], limit: u64, window: Duration) -> Self {
        let keys = keys.iter().map(|key| (*key).to_owned()).collect();
        let quota = quota(limit, window, Algorithm::FixedWindow);
        let quota = Quota { counts_refused: true, ..quota };
        self.lock().ledger.config.rules.insert((domain.to_owned(), keys), quota);
        self
    }

    /// Advances the clock. The clock does not move otherwise.
    pub fn advance(&self, by: Duration) {
        self.lock().ledger.advance(by);
    }

    /// Makes the next call fail with this error, without executing it. Queued errors are used in
    /// order. A batch uses one error for all its checks.
    pub fn fail_next(&self, error: Error) {
        self.lock().failures.push_back(error);
    }

    /// The recorded calls, oldest first: failed calls too, at most the latest 10 000.
    pub fn calls(&self) -> Vec<RecordedCall> {
        self.lock().calls.iter().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // A test that panicked meanwhile has failed already.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn execute<T>(
        &self,
        call: RecordedCall,
        run: impl FnOnce(&mut Ledger) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut state = self.lock();
        state.record(call);
        match state.failures.pop_front() {
            Some(error) => Err(error),
            None => run(&mut state.ledger),
        }
    }
}

impl State {
    fn record(&mut self, call: RecordedCall) {
        if self.calls.len() == CALLS_MAX {
            self.calls.pop_front();
        }
        self.calls.push_back(call);
    }
}

impl Decide for Fake {
    async fn check(&self, check: &Check) -> Result<Decision, Error> {
        self.execute(RecordedCall::Check(check.clone()), |ledger| ledger.check(check))
    }

    async fn check_batch(&self, checks: &[Check]) -> Result<Vec<Result<Decision, Error>>, Error> {
        let mut state = self.lock();
        checks.iter().for_each(|check| state.record(RecordedCall::Check(check.clone())));
        if let Some(error) = state.failures.pop_front() {
            return Err(error);
        }
        Ok(checks.iter().map(|check| state.ledger.check(check)).collect())
    }

    async fn peek(&self, check: &Check) -> Result<Decision, Error> {
        self.execute(RecordedCall::Peek(check.clone()), |ledger| ledger.peek(check))
    }

    async fn reserve(&self, check: &Check) -> Result<Reservation<Self>, Error> {
        let reserve = |ledger: &mut Ledger| ledger.reserve(check);
        let (decision, ticket) = self.execute(RecordedCall::Reserve(check.clone()), reserve)?;
        Ok(Reservation::new(self.clone(), decision, ticket))
    }

    async fn extend(&self, ticket: &Ticket, hold_for: Duration) -> Result<Duration, Error> {
        self.execute(RecordedCall::Extend(ticket.clone(), hold_for), |ledger| {
            ledger.extend(ticket, hold_for)
        })
    }

    async fn commit(&self, ticket: &Ticket, hits: u64) -> Result<Settled, Error> {
        self.execute(RecordedCall::Commit(ticket.clone(), hits), |ledger| {
            ledger.commit(ticket, hits)
        })
    }

    async fn cancel(&self, ticket: &Ticket) -> Result<Settled, Error> {
        self.execute(RecordedCall::Cancel(ticket.clone()), |ledger| ledger.cancel(ticket))
    }

    async fn refund(&self, check: &Check) -> Result<Decision, Error> {
        self.execute(RecordedCall::Refund(check.clone()), |ledger| ledger.refund(check))
    }
}

/// Shorter windows are rounded up to this.
const WINDOW_MIN: Duration = Duration::from_millis(1);

fn quota(limit: u64, window: Duration, algorithm: Algorithm) -> Quota {
    let unit = tollgate_core::limit::Unit::Second;
    let window = Window::from_duration(window.max(WINDOW_MIN)).unwrap_or(Window::from_unit(unit));
    let algorithm = match algorithm {
        Algorithm::FixedWindow => CoreAlgorithm::FixedWindow,
        Algorithm::SlidingWindow => CoreAlgorithm::SlidingWindow,
        Algorithm::TokenBucket => CoreAlgorithm::TokenBucket { burst: limit },
        Algorithm::Concurrent => return Quota::concurrent(limit),
    };
    let quota = Quota::per_unit(limit, window.unit());
    Quota { window, algorithm, counts_refused: false, ..quota }
}

fn bad_request(message: impl Into<String>) -> Error {
    Error::refused(Reason::BadRequest, message)
}

fn refused(refused: impl Into<v1::RequestError>) -> Error {
    let refused = refused.into();
    let reason = match refused {
        v1::RequestError::Malformed(_) => Reason::BadRequest,
        v1::RequestError::UnknownLimit(_) => Reason::UnknownLimit,
    };
    Error::refused(reason, refused.to_string())
}

#[cfg(test)]
#[path = "fake_tests.rs"]
mod tests;
