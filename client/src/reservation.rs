//! Hits that are held until their cost is known.

use std::sync::Arc;
use std::time::Duration;

use tollgate_proto::v1::Subject;

use crate::{Decide, Decision, Error, Settled};

/// The digits of a reservation's name.
const ID_DIGITS: usize = 32;

/// Identifies a reservation.
///
/// Any node of the cluster that made a reservation can commit or cancel it. A single node knows
/// only its own reservations. Two tickets are equal if they identify the same reservation.
#[derive(Clone, Debug)]
pub struct Ticket {
    id: String,
    ends_after: Duration,
    /// How long commit and cancel wait; the client's own timeout where it is absent.
    pub(crate) timeout: Option<Duration>,
    /// The endpoint that made the reservation is preferred; any other node of its
    /// cluster settles it, too.
    pub(crate) endpoint: Option<usize>,
    /// The reserved subject, for probes of an endpoint that fails to settle the reservation.
    pub(crate) subject: Option<Arc<Subject>>,
}

impl PartialEq for Ticket {
    fn eq(&self, other: &Self) -> bool {
        (&self.id, self.ends_after) == (&other.id, other.ends_after)
    }
}

impl Eq for Ticket {}

impl Ticket {
    /// Creates a ticket from a reservation ID. Returns `None` unless the ID has 32 lowercase
    /// hexadecimal digits.
    pub fn new(id: String, ends_after: Duration) -> Option<Self> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let is_id = id.len() == ID_DIGITS && id.bytes().all(is_digit);
        is_id.then_some(Self { id, ends_after, timeout: None, endpoint: None, subject: None })
    }

    /// Sets the timeout of extend, commit and cancel, with retries. Default: the client's timeout.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// The reservation ID.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Records the endpoint and subject that created it.
    pub(crate) fn with_origin(self, endpoint: usize, subject: Option<&Subject>) -> Self {
        Self { endpoint: Some(endpoint), subject: subject.cloned().map(Arc::new), ..self }
    }

    /// The time from the reservation's creation until it expires, unless it is extended.
    pub fn ends_after(&self) -> Duration {
        self.ends_after
    }
}

/// The result of [`Decide::reserve`]: a decision and, if allowed, the held hits.
///
/// Commit the actual cost, or cancel. If you drop a reservation instead, its hits stay held until
/// it expires, and are then released.
///
/// The client sends a commit or cancellation to the node that made the reservation, or to another
/// node if that one is unavailable. A single node knows only its own reservations.
///
/// ```
/// # use std::time::Duration;
/// # use tollgate_client::{Check, Decide as _, testing::Fake};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), tollgate_client::Error> {
/// # let client = Fake::new().limit("tokens", 1000, Duration::from_secs(60));
/// let check = Check::limit("tokens").hits(100).hold_for(Duration::from_secs(30));
/// let reservation = client.reserve(&check).await?;
/// if reservation.allowed() {
///     let needed = 37; // known once the work is done
///     let settled = reservation.commit(needed).await?;
///     assert_eq!(settled.charged, 37);
/// }
/// assert_eq!(client.peek(&Check::limit("tokens").hits(0)).await?.remaining(), Some(963));
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "the quota stays reserved until the reservation is committed, is cancelled or expires"]
pub struct Reservation<D> {
    decider: D,
    decision: Decision,
    ticket: Option<Ticket>,
}

impl<D: Decide> Reservation<D> {
    /// Creates a reservation at `decider`. A reservation without a ticket holds nothing.
    pub fn new(decider: D, decision: Decision, ticket: Option<Ticket>) -> Self {
        Self { decider, decision, ticket }
    }

    /// Whether the request is allowed.
    pub fn allowed(&self) -> bool {
        self.decision.allowed()
    }

    /// The decision.
    pub fn decision(&self) -> &Decision {
        &self.decision
    }

    /// The ticket. `None` for a denial or a fallback decision, which hold no hits.
    pub fn ticket(&self) -> Option<&Ticket> {
        self.ticket.as_ref()
    }

    /// Sets the timeout of [`Reservation::commit`] and [`Reservation::cancel`], including retries.
    /// Default: the client's timeout.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use tollgate_client::{Check, Decide as _, testing::Fake};
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), tollgate_client::Error> {
    /// # let client = Fake::new().limit("tokens", 1000, Duration::from_secs(60));
    /// let reservation = client.reserve(&Check::limit("tokens").hits(100)).await?;
    /// let settled = reservation.timeout(Duration::from_secs(5)).commit(37).await?;
    /// assert_eq!(settled.charged, 37);
    /// # Ok(())
    /// # }
    /// ```
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { ticket: self.ticket.map(|ticket| ticket.timeout(timeout)), ..self }
    }

    /// Makes the reservation last for `hold_for` from now (1 s to 1 h), unless it already lasts
    /// longer. Returns the granted time, which may be less for a caller without credentials, and is
    /// zero if the reservation holds nothing.
    ///
    /// # Errors
    /// The same as for [`Reservation::commit`]. An expired reservation counts as unknown.
    pub async fn extend(&self, hold_for: Duration) -> Result<Duration, Error> {
        match &self.ticket {
            Some(ticket) => self.decider.extend(ticket, hold_for).await,
            None => Ok(Duration::ZERO),
        }
    }

    /// Spends the actual cost and releases the remaining hits. The cost may exceed the reservation.
    /// A reservation that holds nothing charges nothing.
    ///
    /// To repeat a commit after an error, keep a clone of [`Reservation::ticket`] and pass it to
    /// [`Decide::commit`]. The cost is charged once, also after the reservation has expired.
    ///
    /// # Errors
    /// [`Reason::UnknownReservation`](crate::Reason::UnknownReservation) if the reservation is
    /// already settled, or any other error of [`Decide::commit`].
    pub async fn commit(self, hits: u64) -> Result<Settled, Error> {
        match &self.ticket {
            Some(ticket) => self.decider.commit(ticket, hits).await,
            None => {
                Ok(Settled { charged: 0, uncharged: hits, repeated: false, statuses: Vec::new() })
            }
        }
    }

    /// Releases all held hits.
    ///
    /// # Errors
    /// The same as for [`Reservation::commit`].
    pub async fn cancel(self) -> Result<Settled, Error> {
        match &self.ticket {
            Some(ticket) => self.decider.cancel(ticket).await,
            None => Ok(Settled { charged: 0, uncharged: 0, repeated: false, statuses: Vec::new() }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tickets_of_one_reservation_are_equal() {
        let minute = Duration::from_secs(60);
        let ticket = |digit: &str| Ticket::new(digit.repeat(ID_DIGITS), minute).unwrap();
        assert_eq!(ticket("a"), ticket("a").timeout(Duration::from_secs(1)).with_origin(2, None));
        assert_ne!(ticket("a"), ticket("b"));
    }
}
