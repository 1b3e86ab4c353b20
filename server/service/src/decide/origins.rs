//! What callers without credentials have reserved, by their addresses: nobody takes the room of all
//! others, and nobody has to be known for that.
//!
//! A node counts what was reserved through it. Where several nodes keep the ledger, another one may
//! have settled a reservation since; so before an address is refused, the book is compared with the
//! ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tollgate_config::OriginBounds;
use tollgate_core::descriptor::Request;
use tollgate_core::key::ReservationId;
use tollgate_core::reservation::PARTS_MEAN_MAX;
use tollgate_core::time::Monotonic;
use tollgate_runtime::seldom::Seldom;
use tollgate_runtime::stream::subscriber;

use super::{Active, Decider, Reserved, Terms, Unreserved};

/// How long a reservation counts as one. One that lasts longer counts as several, because it keeps
/// others from its hits for so much longer.
const COUNTS_ONCE: Duration = Duration::from_secs(600);

/// The book is compared with the ledger once in this time, at most: whoever is refused can come back
/// at once.
const COMPARED_EVERY: Duration = Duration::from_secs(1);

/// What was reserved this recently may not have come to this node's copy of a replicated ledger.
const REPLICATED_WITHIN: Duration = Duration::from_secs(10);

/// Where callers come from that show nothing: an address, or of IPv6 the 64 bits that name a
/// network, in which one subscriber has all the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin(IpAddr);

impl From<IpAddr> for Origin {
    fn from(address: IpAddr) -> Self {
        Self(subscriber(address))
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            IpAddr::V4(address) => address.fmt(f),
            IpAddr::V6(network) => write!(f, "{network}/64"),
        }
    }
}

/// Reservations of callers without credentials.
#[derive(Debug)]
pub(super) struct Origins {
    bounds: OriginBounds,
    /// Reservations that may be open in all.
    most: usize,
    book: Mutex<Book>,
    refused: Seldom,
}

/// Which reservations are whose, by the number under which they were admitted.
#[derive(Debug, Default)]
struct Book {
    open: BTreeMap<u64, Admitted>,
    by_id: BTreeMap<ReservationId, u64>,
    by_end: BTreeSet<(Monotonic, u64)>,
    /// What those of each address count as.
    sums: BTreeMap<Origin, usize>,
    made: u64,
    /// When it was last compared with the ledger.
    compared_at: Option<Monotonic>,
}

#[derive(Debug)]
struct Admitted {
    origin: Origin,
    counts_as: usize,
    at: Monotonic,
    end: Monotonic,
    /// Absent while nobody knows whether it was made.
    id: Option<ReservationId>,
}

impl Decider {
    /// [`Decider::reserve`] for a caller without credentials, within the bounds of its address. Where
    /// it asks for more time than it may have, the response says how much it got.
    ///
    /// # Errors
    /// [`Unreserved`].
    pub async fn reserve_from<'a>(
        &self,
        origin: Origin,
        active: &'a Active,
        request: &Request<'a>,
        hold_for: Duration,
        terms: Terms,
    ) -> Result<Reserved<'a>, Unreserved> {
        let hold_for = hold_for.min(self.origins.bounds.hold_max);
        if self.origins.most == 0 {
            return self.reserve(active, request, hold_for, terms).await;
        }
        let counts_as = counts_as(request.descriptors.len(), hold_for);
        let number = self.admit_from(origin, counts_as, hold_for)?;
        // Whoever does not wait for the answer is counted until the end, for it may be made.
        let reserved = self.reserve(active, request, hold_for, terms).await;
        match &reserved {
            Ok(Reserved { id: Some(id), .. }) => self.origins.book.lock().name(number, *id),
            Err(Unreserved::Unavailable(error)) if error.may_be_executed() => {}
            Ok(_) | Err(_) => self.origins.book.lock().remove(number),
        }
        reserved
    }

    fn admit_from(
        &self,
        origin: Origin,
        counts_as: usize,
        hold_for: Duration,
    ) -> Result<u64, Unreserved> {
        let (origins, now) = (&self.origins, self.clock.monotonic());
        let admitted = Admitted { origin, counts_as, at: now, end: now.plus(hold_for), id: None };
        let mut book = origins.book.lock();
        book.sweep(now);
        let mut room = origins.room(&book, &admitted);
        // Whatever is settled on a ledger of this node's own leaves the book at once.
        if room.is_err() && self.ledger.is_replicated() && book.is_comparison_due(now) {
            // Others reserve meanwhile.
            drop(book);
            let mut open = Vec::new();
            self.visit_reservations(|one| open.push(one.reservation.id));
            open.sort_unstable();
            book = origins.book.lock();
            book.retain(&open, now);
            room = origins.room(&book, &admitted);
        }
        if let Err(error) = room {
            drop(book);
            if let Some(number) = origins.refused.count() {
                tracing::warn!(event = "anonymous_reservation_refused", %origin, number, "{error}");
            }
            return Err(error);
        }
        Ok(book.insert(admitted))
    }
}

/// How many reservations one counts as that has so many descriptors and lasts so long.
fn counts_as(descriptors: usize, hold_for: Duration) -> usize {
    let times = hold_for.as_nanos().div_ceil(COUNTS_ONCE.as_nanos());
    let times = usize::try_from(times).unwrap_or(usize::MAX).max(1);
    descriptors.div_ceil(PARTS_MEAN_MAX).max(1).saturating_mul(times)
}

impl Origins {
    /// None yet, where so many may be open in all.
    pub(super) fn new(most: usize, bounds: OriginBounds) -> Self {
        Self { bounds, most, book: Mutex::default(), refused: Seldom::default() }
    }

    /// Where a reservation came from.
    pub(super) fn of(&self, id: ReservationId) -> Option<Origin> {
        let book = self.book.lock();
        Some(book.open.get(book.by_id.get(&id)?)?.origin)
    }

    /// Counts a reservation no more.
    pub(super) fn forget(&self, id: ReservationId) {
        let mut book = self.book.lock();
        if let Some(number) = book.by_id.get(&id).copied() {
            book.remove(number);
        }
    }

    fn room(&self, book: &Book, admitted: &Admitted) -> Result<(), Unreserved> {
        if book.open.len() >= self.most {
            return Err(Unreserved::Full);
        }
        let most = self.most.saturating_mul(self.bounds.percent.into()).div_ceil(100);
        let sum = book.sums.get(&admitted.origin).copied().unwrap_or(0);
        // One alone always fits, whatever it counts as.
        let fits = sum == 0 || sum.saturating_add(admitted.counts_as) <= most;
        if fits || self.bounds.percent >= 100 { Ok(()) } else { Err(Unreserved::OriginFull) }
    }
}

impl Book {
    fn insert(&mut self, admitted: Admitted) -> u64 {
        self.made += 1;
        *self.sums.entry(admitted.origin).or_default() += admitted.counts_as;
        self.by_end.insert((admitted.end, self.made));
        self.open.insert(self.made, admitted);
        self.made
    }

    /// It was made, under this name.
    fn name(&mut self, number: u64, id: ReservationId) {
        if self.by_id.contains_key(&id) {
            // The same call again, with the same idempotency key.
            return self.remove(number);
        }
        if let Some(admitted) = self.open.get_mut(&number) {
            admitted.id = Some(id);
            self.by_id.insert(id, number);
        }
    }

    fn remove(&mut self, number: u64) {
        let Some(Admitted { origin, counts_as, end, id, .. }) = self.open.remove(&number) else {
            return;
        };
        self.by_end.remove(&(end, number));
        if let Some(id) = id {
            self.by_id.remove(&id);
        }
        if let Some(sum) = self.sums.get_mut(&origin) {
            *sum = sum.saturating_sub(counts_as);
            if *sum == 0 {
                self.sums.remove(&origin);
            }
        }
    }

    /// Removes those that have ended.
    fn sweep(&mut self, now: Monotonic) {
        while let Some((end, number)) = self.by_end.first().copied()
            && end <= now
        {
            self.remove(number);
        }
    }

    fn is_comparison_due(&mut self, now: Monotonic) -> bool {
        let is_due = self.compared_at.is_none_or(|at| now.since(at) >= COMPARED_EVERY);
        if is_due {
            self.compared_at = Some(now);
        }
        is_due
    }

    /// Removes those that are not among `open`: all that this node's copy of the ledger had at `now`,
    /// sorted.
    fn retain(&mut self, open: &[ReservationId], now: Monotonic) {
        let is_known = |one: &Admitted| one.at.plus(REPLICATED_WITHIN) <= now;
        let is_settled = |id| open.binary_search(&id).is_err();
        let is_gone = |one: &Admitted| is_known(one) && one.id.is_some_and(is_settled);
        let gone = self.open.iter().filter(|(_, one)| is_gone(one)).map(|(number, _)| *number);
        for number in gone.collect::<Vec<_>>() {
            self.remove(number);
        }
    }
}

#[cfg(test)]
#[path = "origins_tests.rs"]
mod tests;
