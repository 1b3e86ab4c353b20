//! The decision interface: a remote node, an in-process one, or a test fake.

use std::future::Future;
use std::time::Duration;

use crate::{Check, Decision, Error, Reservation, Settled, Ticket};

/// The operations of a rate limiter.
///
/// Clones share the same state. Write services against this trait, run them with a
/// [`Client`](crate::Client), and test them with a [`Fake`](crate::testing::Fake).
///
/// Dropping a call's future cancels the call and frees its in-flight slot. The call may still have
/// been executed. On a stream, the node still decides a check that was already sent.
///
/// ```
/// # use std::time::Duration;
/// use tollgate_client::{Check, Decide, Error};
///
/// async fn may_log_in(limits: &impl Decide, user: &str) -> Result<bool, Error> {
///     let decision = limits.check(&Check::limit("login").value("user", user)).await?;
///     Ok(decision.allowed())
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Error> {
/// let fake = tollgate_client::testing::Fake::new().limit("login", 1, Duration::from_secs(60));
/// assert!(may_log_in(&fake, "alice").await?);
/// assert!(!may_log_in(&fake, "alice").await?);
/// fake.advance(Duration::from_secs(60));
/// assert!(may_log_in(&fake, "alice").await?);
/// # Ok(())
/// # }
/// ```
pub trait Decide: Clone + Send + Sync + 'static {
    /// Spends the check's hits if every limit allows them, and otherwise spends nothing. A domain
    /// of descriptors can instead be configured to charge each limit independently.
    fn check(&self, check: &Check) -> impl Future<Output = Result<Decision, Error>> + Send;

    /// Decides several checks independently, in order.
    ///
    /// A batch may have any length. A [`Client`](crate::Client) splits it into sequential calls of
    /// at most 1000 checks or 200 KiB. If one of several calls fails, its checks get its error and
    /// the other checks keep their results. The whole batch has the longest timeout of its checks.
    fn check_batch(
        &self,
        checks: &[Check],
    ) -> impl Future<Output = Result<Vec<Result<Decision, Error>>, Error>> + Send;

    /// Returns the decision that the check would get now. Spends nothing.
    fn peek(&self, check: &Check) -> impl Future<Output = Result<Decision, Error>> + Send;

    /// Holds the check's hits until the cost is known, in all of its limits or in none. A denied
    /// reservation holds nothing.
    fn reserve(
        &self,
        check: &Check,
    ) -> impl Future<Output = Result<Reservation<Self>, Error>> + Send;

    /// Postpones a reservation's expiry; see [`Reservation::extend`]. It is safe to repeat.
    fn extend(
        &self,
        ticket: &Ticket,
        hold_for: Duration,
    ) -> impl Future<Output = Result<Duration, Error>> + Send;

    /// Spends the actual cost; see [`Reservation::commit`]. Any node of the reservation's cluster
    /// accepts the commit. After an error, a repeat with the same ticket and hits is charged once.
    fn commit(
        &self,
        ticket: &Ticket,
        hits: u64,
    ) -> impl Future<Output = Result<Settled, Error>> + Send;

    /// Releases all hits of a reservation; see [`Reservation::cancel`]. It is safe to repeat.
    fn cancel(&self, ticket: &Ticket) -> impl Future<Output = Result<Settled, Error>> + Send;

    /// Refunds spent hits. The caller needs the permission `refund`.
    fn refund(&self, check: &Check) -> impl Future<Output = Result<Decision, Error>> + Send;
}
