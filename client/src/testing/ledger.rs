//! The fake's ledger: one shard of the core's store, and its reservations.

use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::decision::{Code, Decision as CoreDecision, Modes};
use tollgate_core::descriptor::{Charge, HITS_ADDEND_MAX};
use tollgate_core::idempotency::{self, IdempotencyError, IdempotencyKey, ResponseCache};
use tollgate_core::key::{HoldKey, KeySecret};
use tollgate_core::plan::Plan;
use tollgate_core::reservation::{Reservation, Reservations};
use tollgate_core::store::{
    Bounds, SettleError, Shard, StoreFullError, charge_all_or_none, hold_all_or_none, release,
    settle,
};
use tollgate_core::time::{LogTime, NANOS_PER_SECOND, Now, Wall};
use tollgate_proto::v1;

use super::config::FakeConfig;
use super::parsed_check::ParsedCheck;
use super::{bad_request, refused};
use crate::{Check, Decision, Error, Reason, Settled, Status, Ticket, wire};

/// The clock's start: the first second of a day.
const START: u64 = 19_675 * 86_400 * NANOS_PER_SECOND;

/// Bounds on keys, bytes, reservations and cached replies, far beyond what a test needs.
const BOUNDS: Bounds = Bounds { keys_max: Shard::KEYS_MAX, bytes_max: 64 << 20 };
const RESERVATIONS_MAX: usize = 10_000;
const IDEMPOTENCY_BOUNDS: idempotency::Bounds =
    idempotency::Bounds { keys_max: 10_000, bytes_max: 64 << 20, response_bytes_max: 4096 };

/// Test keys need no real secret.
const SECRET: KeySecret = KeySecret::new([0; 16]);

const NO_RESERVATION: &str =
    "there is no open reservation of this name: it expired, or was committed or cancelled";

const MODES: Modes = Modes { shadow: false, quota: false };

#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) config: FakeConfig,
    store: Store,
    recent: ResponseCache<Reply>,
    settled: ResponseCache<Settled>,
}

#[derive(Debug)]
struct Store {
    shard: Shard,
    reservations: Reservations<()>,
    nanos: u64,
}

/// A reply that is replayed for the same idempotency key.
type Reply = (Decision, Option<Ticket>);

impl Default for Ledger {
    fn default() -> Self {
        let shard = Shard::new(BOUNDS);
        let reservations = Reservations::new(RESERVATIONS_MAX);
        Self {
            config: FakeConfig::default(),
            store: Store { shard, reservations, nanos: START },
            recent: ResponseCache::new(IDEMPOTENCY_BOUNDS, |(decision, _)| {
                bytes(&decision.statuses)
            }),
            settled: ResponseCache::new(IDEMPOTENCY_BOUNDS, |settled| bytes(&settled.statuses)),
        }
    }
}

impl Ledger {
    pub(super) fn advance(&mut self, by: Duration) {
        let nanos = tollgate_core::time::saturating_nanos(by);
        self.store.nanos = self.store.nanos.saturating_add(nanos);
        let now = self.store.now();
        while self.store.reservations.sweep_one(now).is_some() {}
    }

    pub(super) fn check(&mut self, check: &Check) -> Result<Decision, Error> {
        self.decide(check, "check", |store, parsed| store.charge(parsed, Charge::Hits))
            .map(|(decision, _)| decision)
    }

    pub(super) fn refund(&mut self, check: &Check) -> Result<Decision, Error> {
        self.decide(check, "refund", |store, parsed| store.charge(parsed, Charge::Refund))
            .map(|(decision, _)| decision)
    }

    pub(super) fn reserve(&mut self, check: &Check) -> Result<Reply, Error> {
        let message = wire::reserve_request(check);
        if message.hits == Some(0) {
            return Err(out_of_range(0, 1));
        }
        let hold_for = v1::hold_for(message.hold_for.as_ref()).map_err(refused)?;
        let operation = format!("reserve {:?}", message.hold_for);
        self.decide(check, &operation, |store, parsed| store.hold(parsed, hold_for))
    }

    /// Runs a check on a copy of the shard.
    pub(super) fn peek(&mut self, check: &Check) -> Result<Decision, Error> {
        let parsed = ParsedCheck::parse(check, &self.config, &SECRET)?;
        let shard = self.store.shard.clone();
        let result = self.store.charge(&parsed, Charge::Hits);
        self.store.shard = shard;
        result.map(|(decision, _)| decision)
    }

    /// A key is looked up before the subject is read, as a node does it.
    fn decide(
        &mut self,
        check: &Check,
        operation: &str,
        execute: impl FnOnce(&mut Store, &ParsedCheck<'_>) -> Result<Reply, Error>,
    ) -> Result<Reply, Error> {
        let Self { config, store, recent, .. } = self;
        let now = store.now().log;
        let run = || execute(store, &ParsedCheck::parse(check, config, &SECRET)?);
        let key = v1::idempotency_key(&check.request.idempotency_key).map_err(refused)?;
        match key {
            Some(key) => {
                idempotent(recent, key, &format!("{operation} {:?}", check.request), now, run)
            }
            None => run(),
        }
    }

    pub(super) fn commit(&mut self, ticket: &Ticket, hits: u64) -> Result<Settled, Error> {
        if hits > HITS_ADDEND_MAX {
            return Err(out_of_range(hits, 0));
        }
        let message = wire::commit_request(ticket, hits);
        self.settle(ticket, &message.idempotency_key, Some(hits))
    }

    pub(super) fn cancel(&mut self, ticket: &Ticket) -> Result<Settled, Error> {
        let message = wire::cancel_request(ticket);
        self.settle(ticket, &message.idempotency_key, None)
    }

    /// Commits so many hits, or cancels.
    fn settle(&mut self, ticket: &Ticket, key: &str, hits: Option<u64>) -> Result<Settled, Error> {
        let Self { store, settled, .. } = self;
        let now = store.now().log;
        idempotent(settled, key, &format!("{hits:?}"), now, || store.settle(ticket, hits))
    }
}

fn bytes(statuses: &[Status]) -> usize {
    size_of_val(statuses)
}

/// Runs `execute`, or replays the same operation's result under this key.
fn idempotent<A: Clone>(
    recent: &mut ResponseCache<A>,
    key: &str,
    operation: &str,
    now: LogTime,
    execute: impl FnOnce() -> Result<A, Error>,
) -> Result<A, Error> {
    let key = IdempotencyKey::parse(key).map_err(|error| bad_request(error.to_string()))?;
    let result = recent.get_or_execute(key, SECRET.fingerprint(operation.as_bytes()), now, execute);
    result.map_err(|error| match error {
        IdempotencyError::Conflict => {
            Error::refused(Reason::IdempotencyConflict, error.to_string())
        }
        IdempotencyError::Full => Error::refused(Reason::IdempotencyFull, error.to_string()),
        IdempotencyError::Failed(error) => error,
    })
}

fn out_of_range(found: u64, min: u64) -> Error {
    refused(v1::FieldErrorKind::OutOfRange { found, min, max: HITS_ADDEND_MAX }.at("hits"))
}

impl Store {
    fn now(&self) -> Now {
        at(self.nanos)
    }

    fn charge(
        &mut self,
        parsed: &ParsedCheck<'_>,
        charge: fn(u64) -> Charge,
    ) -> Result<Reply, Error> {
        let now = self.now();
        parsed.with_plan(&SECRET, charge, |plan, _| {
            let passes = |outcomes: &[Outcome]| passes(plan, outcomes);
            let outcomes = if parsed.is_atomic {
                charge_all_or_none(&mut self.shard, &plan.operations, now, passes)
            } else {
                let each = plan.operations.iter();
                each.map(|operation| self.shard.charge(operation, &[operation.key], now)).collect()
            };
            Ok((decision(plan, &outcomes.map_err(ledger_full)?, parsed)?, None))
        })
    }

    fn hold(&mut self, parsed: &ParsedCheck<'_>, hold_for: Duration) -> Result<Reply, Error> {
        let now = self.now();
        parsed.with_plan(&SECRET, Charge::Hits, |plan, request| {
            let number = self.reservations.admit(Reservation::plan_weight(plan));
            let number = number
                .map_err(|error| Error::refused(Reason::ReservationsFull, error.to_string()))?;
            let hold = HoldKey { end: now.log.plus(hold_for), id: SECRET.reservation_id(number) };
            let passes = |outcomes: &[Outcome]| passes(plan, outcomes);
            let outcomes = hold_all_or_none(&mut self.shard, &plan.operations, hold, now, passes);
            let outcomes = outcomes.map_err(ledger_full)?;
            let decision = decision(plan, &outcomes, parsed)?;
            if !decision.allowed() {
                return Ok((decision, None));
            }
            self.reservations.insert(Reservation::new(hold, plan, request, &outcomes, MODES), ());
            Ok((decision, Ticket::new(hold.id.to_string(), hold_for)))
        })
    }

    fn settle(&mut self, ticket: &Ticket, hits: Option<u64>) -> Result<Settled, Error> {
        let now = self.now();
        let Self { shard, reservations, .. } = self;
        let unknown = || Error::refused(Reason::UnknownReservation, NO_RESERVATION);
        let id = ticket.id().parse().map_err(|_| unknown())?;
        let (reservation, ()) = reservations.get_mut(id, now).ok_or_else(unknown)?;
        let (parts, hold) = (&reservation.parts, reservation.hold_key());
        let settled = match hits {
            Some(hits) => settle(shard, parts, hold, hits, now),
            None => release(shard, parts, hold, now),
        };
        let settled = settled.map_err(|error| match error {
            SettleError::Expired => unknown(),
            SettleError::Refused(refused) => ledger_full(refused),
        })?;
        let statuses = v1::statuses(&reservation.statuses(&settled.outcomes), None);
        reservations.take(id);
        let (charged, uncharged) = (settled.charged, settled.uncharged);
        wire::committed(v1::CommitResponse { charged, uncharged, statuses })
    }
}

/// Both of the decision's instants: the fake's wall clock never steps.
fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn passes(plan: &Plan<'_>, outcomes: &[Outcome]) -> bool {
    CoreDecision::new(plan, outcomes, MODES).overall == Code::Ok
}

/// The decision as it comes over the wire, so that a node and the fake say the same.
fn decision(
    plan: &Plan<'_>,
    outcomes: &[Outcome],
    parsed: &ParsedCheck<'_>,
) -> Result<Decision, Error> {
    wire::decision(v1::response(&CoreDecision::new(plan, outcomes, MODES), parsed.subject))
}

fn ledger_full(refused: StoreFullError) -> Error {
    Error::refused(Reason::LedgerFull, refused.to_string())
}
