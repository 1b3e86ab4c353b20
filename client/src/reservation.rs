//! Hits that are held until their cost is known.

use std::sync::Arc;
use std::time::Duration;

use tollgate_proto::v1::Subject;

use crate::{Decide, Decision, Error, Settled};

/// The digits of a reservation's name.
const ID_DIGITS: usize = 32;

/// Names a reservation.
///
/// A reservation belongs to the cluster of the node that made it: any node of it commits or
/// cancels. A node without a cluster has its reservations alone. Two tickets are equal if they name
/// the same reservation.
#[derive(Clone, Debug)]
pub struct Ticket {
    id: String,
    ends_after: Duration,
    /// How long commit and cancel wait; the client's own timeout where it is absent.
    pub(crate) timeout: Option<Duration>,
    /// Which of the client's endpoints made it. That one is preferred; any other node of its
    /// cluster settles it, too.
    pub(crate) endpoint: Option<usize>,
    /// What it counts, for probes of an endpoint that does not settle it.
    pub(crate) subject: Option<Arc<Subject>>,
}

impl PartialEq for Ticket {
    fn eq(&self, other: &Self) -> bool {
        (&self.id, self.ends_after) == (&other.id, other.ends_after)
    }
}

impl Eq for Ticket {}

impl Ticket {
    /// The ticket of a reservation's name, if that is one: 32 digits of 0-9 and a-f.
    pub fn new(id: String, ends_after: Duration) -> Option<Self> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let is_id = id.len() == ID_DIGITS && id.bytes().all(is_digit);
        is_id.then_some(Self { id, ends_after, timeout: None, endpoint: None, subject: None })
    }

    /// How long commit and cancel wait for their answer, all attempts together. Default: the
    /// client's own.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// The reservation's name.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Records the endpoint and subject that created it.
    pub(crate) fn with_origin(self, endpoint: usize, subject: Option<&Subject>) -> Self {
        Self { endpoint: Some(endpoint), subject: subject.cloned().map(Arc::new), ..self }
    }

    /// When the reservation expires, counted from when it was made.
    pub fn ends_after(&self) -> Duration {
        self.ends_after
    }
}

/// The result of [`Decide::reserve`]: a decision, and where it allows, hits that are held.
///
/// Commit what was really needed, or cancel. Dropped without either it changes nothing: all of it
/// is given back at the reservation's end, and until then nobody else gets those hits.
///
/// A reservation belongs to the cluster: the client prefers the node that made it, and asks another
/// one if that is gone. A node without a cluster has it alone.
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
#[must_use = "hits are held until it is committed, cancelled or at its end"]
pub struct Reservation<D> {
    decider: D,
    decision: Decision,
    ticket: Option<Ticket>,
}

impl<D: Decide> Reservation<D> {
    /// A reservation at `decider`; without a ticket it holds nothing.
    pub fn new(decider: D, decision: Decision, ticket: Option<Ticket>) -> Self {
        Self { decider, decision, ticket }
    }

    /// Whether it may pass.
    pub fn allowed(&self) -> bool {
        self.decision.allowed()
    }

    /// The decision.
    pub fn decision(&self) -> &Decision {
        &self.decision
    }

    /// Its ticket; absent where nothing is held: it was denied, or no node decided it.
    pub fn ticket(&self) -> Option<&Ticket> {
        self.ticket.as_ref()
    }

    /// How long [`Reservation::commit`] and [`Reservation::cancel`] wait for their answer, all
    /// attempts together. Default: the client's own.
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

    /// Spends what was really needed, which may be more than was reserved, and gives the rest back.
    /// Where nothing is held, nothing is charged.
    ///
    /// It may be repeated after an error, and is charged once: keep a clone of
    /// [`Reservation::ticket`] and give it to [`Decide::commit`].
    ///
    /// # Errors
    /// [`Reason::UnknownReservation`](crate::Reason::UnknownReservation) if it has ended; as of
    /// [`Decide::commit`].
    pub async fn commit(self, hits: u64) -> Result<Settled, Error> {
        match &self.ticket {
            Some(ticket) => self.decider.commit(ticket, hits).await,
            None => Ok(Settled { charged: 0, uncharged: hits, statuses: Vec::new() }),
        }
    }

    /// Gives all of it back.
    ///
    /// # Errors
    /// As of [`Reservation::commit`].
    pub async fn cancel(self) -> Result<Settled, Error> {
        match &self.ticket {
            Some(ticket) => self.decider.cancel(ticket).await,
            None => Ok(Settled { charged: 0, uncharged: 0, statuses: Vec::new() }),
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
