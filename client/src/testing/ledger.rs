//! What the fake counts: one shard of the core's store, and its reservations.

use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::decision::{Code, Decision as CoreDecision, Modes};
use tollgate_core::descriptor::{Charge, HITS_ADDEND_MAX};
use tollgate_core::idempotency::{self, IdempotencyKey, Recent, Unanswered};
use tollgate_core::key::{HoldKey, KeySecret};
use tollgate_core::plan::Plan;
use tollgate_core::reservation::{Reservation, Reservations};
use tollgate_core::store::{
    Bounds, Refused, Shard, Unsettled, charge_all_or_none, hold_all_or_none, release, settle,
};
use tollgate_core::time::{LogTime, NANOS_PER_SECOND, Now, Wall};
use tollgate_proto::v1;

use super::known::Known;
use super::question::Question;
use super::{bad_request, refused};
use crate::{Check, Decision, Error, Reason, Settled, Status, Ticket, wire};

/// The clock's start: the first second of a day.
const START: u64 = 19_675 * 86_400 * NANOS_PER_SECOND;

/// Keys, bytes, reservations and remembered answers: far more than a test asks for.
const BOUNDS: Bounds = Bounds { keys_max: Shard::KEYS_MAX, bytes_max: 64 << 20 };
const RESERVATIONS_MAX: usize = 10_000;
const REMEMBERED: idempotency::Bounds =
    idempotency::Bounds { keys_max: 10_000, bytes_max: 64 << 20, answer_bytes_max: 4096 };

/// No secret: a test's keys are nobody's.
const SECRET: KeySecret = KeySecret::new([0; 16]);

const NO_RESERVATION: &str =
    "there is no open reservation of this name: it expired, or was committed or cancelled";

const MODES: Modes = Modes { shadow: false, quota: false };

#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) known: Known,
    counted: Counted,
    recent: Recent<Answer>,
    settled: Recent<Settled>,
}

#[derive(Debug)]
struct Counted {
    shard: Shard,
    reservations: Reservations<()>,
    nanos: u64,
}

/// An answer that is given again under the same key.
type Answer = (Decision, Option<Ticket>);

impl Default for Ledger {
    fn default() -> Self {
        let shard = Shard::new(BOUNDS);
        let reservations = Reservations::new(RESERVATIONS_MAX);
        Self {
            known: Known::default(),
            counted: Counted { shard, reservations, nanos: START },
            recent: Recent::new(REMEMBERED, |(decision, _)| bytes(&decision.statuses)),
            settled: Recent::new(REMEMBERED, |settled| bytes(&settled.statuses)),
        }
    }
}

impl Ledger {
    pub(super) fn advance(&mut self, by: Duration) {
        let nanos = tollgate_core::time::saturating_nanos(by);
        self.counted.nanos = self.counted.nanos.saturating_add(nanos);
        let now = self.counted.now();
        while self.counted.reservations.sweep_one(now).is_some() {}
    }

    pub(super) fn check(&mut self, check: &Check) -> Result<Decision, Error> {
        self.decide(check, "check", |counted, question| counted.charge(question, Charge::Hits))
            .map(|(decision, _)| decision)
    }

    pub(super) fn refund(&mut self, check: &Check) -> Result<Decision, Error> {
        self.decide(check, "refund", |counted, question| counted.charge(question, Charge::Refund))
            .map(|(decision, _)| decision)
    }

    pub(super) fn reserve(&mut self, check: &Check) -> Result<Answer, Error> {
        let message = wire::reserve_request(check);
        if message.hits == Some(0) {
            return Err(out_of_range(0, 1));
        }
        let hold_for = v1::hold_for(message.hold_for.as_ref()).map_err(refused)?;
        let operation = format!("reserve {:?}", message.hold_for);
        self.decide(check, &operation, |counted, question| counted.hold(question, hold_for))
    }

    /// What a check would be told, tried on a copy.
    pub(super) fn peek(&mut self, check: &Check) -> Result<Decision, Error> {
        let question = Question::of(check, &self.known, &SECRET)?;
        let shard = self.counted.shard.clone();
        let answer = self.counted.charge(&question, Charge::Hits);
        self.counted.shard = shard;
        answer.map(|(decision, _)| decision)
    }

    /// A key is looked up before the subject is read, as a node does it.
    fn decide(
        &mut self,
        check: &Check,
        operation: &str,
        execute: impl FnOnce(&mut Counted, &Question<'_>) -> Result<Answer, Error>,
    ) -> Result<Answer, Error> {
        let Self { known, counted, recent, .. } = self;
        let now = counted.now().log;
        let answer = || execute(counted, &Question::of(check, known, &SECRET)?);
        let key = v1::idempotency_key(&check.request.idempotency_key).map_err(refused)?;
        match key {
            Some(key) => {
                once(recent, key, &format!("{operation} {:?}", check.request), now, answer)
            }
            None => answer(),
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
        let Self { counted, settled, .. } = self;
        let now = counted.now().log;
        once(settled, key, &format!("{hits:?}"), now, || counted.settle(ticket, hits))
    }
}

fn bytes(statuses: &[Status]) -> usize {
    size_of_val(statuses)
}

/// The answer of `execute`, or the one that the same operation had under this key.
fn once<A: Clone>(
    recent: &mut Recent<A>,
    key: &str,
    operation: &str,
    now: LogTime,
    execute: impl FnOnce() -> Result<A, Error>,
) -> Result<A, Error> {
    let key = IdempotencyKey::parse(key).map_err(|error| bad_request(error.to_string()))?;
    let answer = recent.once(key, SECRET.fingerprint(operation.as_bytes()), now, execute);
    answer.map_err(|unanswered| match unanswered {
        Unanswered::Conflict => Error::refused(Reason::IdempotencyConflict, unanswered.to_string()),
        Unanswered::Full => Error::refused(Reason::IdempotencyFull, unanswered.to_string()),
        Unanswered::Failed(error) => error,
    })
}

fn out_of_range(found: u64, min: u64) -> Error {
    refused(v1::Fault::OutOfRange { found, min, max: HITS_ADDEND_MAX }.at("hits"))
}

impl Counted {
    fn now(&self) -> Now {
        at(self.nanos)
    }

    fn charge(
        &mut self,
        question: &Question<'_>,
        charge: fn(u64) -> Charge,
    ) -> Result<Answer, Error> {
        let now = self.now();
        question.planned(&SECRET, charge, |plan, _| {
            let passes = |outcomes: &[Outcome]| passes(plan, outcomes);
            let outcomes = if question.is_atomic {
                charge_all_or_none(&mut self.shard, &plan.operations, now, passes)
            } else {
                let each = plan.operations.iter();
                each.map(|operation| self.shard.charge(operation, &[operation.key], now)).collect()
            };
            Ok((decision(plan, &outcomes.map_err(full)?, question)?, None))
        })
    }

    fn hold(&mut self, question: &Question<'_>, hold_for: Duration) -> Result<Answer, Error> {
        let now = self.now();
        question.planned(&SECRET, Charge::Hits, |plan, request| {
            let number = self.reservations.admit(Reservation::parts_of(plan));
            let number = number
                .map_err(|error| Error::refused(Reason::ReservationsFull, error.to_string()))?;
            let of = HoldKey { end: now.log.plus(hold_for), id: SECRET.reservation_id(number) };
            let passes = |outcomes: &[Outcome]| passes(plan, outcomes);
            let outcomes = hold_all_or_none(&mut self.shard, &plan.operations, of, now, passes);
            let outcomes = outcomes.map_err(full)?;
            let decision = decision(plan, &outcomes, question)?;
            if !decision.allowed() {
                return Ok((decision, None));
            }
            self.reservations.insert(Reservation::new(of, plan, request, &outcomes, MODES), ());
            Ok((decision, Ticket::new(of.id.to_string(), hold_for)))
        })
    }

    fn settle(&mut self, ticket: &Ticket, hits: Option<u64>) -> Result<Settled, Error> {
        let now = self.now();
        let Self { shard, reservations, .. } = self;
        let unknown = || Error::refused(Reason::UnknownReservation, NO_RESERVATION);
        let id = ticket.id().parse().map_err(|_| unknown())?;
        let (reservation, ()) = reservations.find(id, now).ok_or_else(unknown)?;
        let (parts, of) = (&reservation.parts, reservation.hold());
        let settled = match hits {
            Some(hits) => settle(shard, parts, of, hits, now),
            None => release(shard, parts, of, now),
        };
        let settled = settled.map_err(|error| match error {
            Unsettled::Ended => unknown(),
            Unsettled::Refused(refused) => full(refused),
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
    CoreDecision::of(plan, outcomes, MODES).overall == Code::Ok
}

/// The decision as it comes over the wire, so that a node and the fake say the same.
fn decision(
    plan: &Plan<'_>,
    outcomes: &[Outcome],
    question: &Question<'_>,
) -> Result<Decision, Error> {
    wire::decision(v1::response(&CoreDecision::of(plan, outcomes, MODES), question.subject))
}

fn full(refused: Refused) -> Error {
    Error::refused(Reason::LedgerFull, refused.to_string())
}
