//! The fake's ledger: one replica without a log, and a node's cache of responses.

use std::time::Duration;

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Atomicity, Call, Command, CommandError, GroupBounds, Reply};
use tollgate_core::decision::{Decision as CoreDecision, Modes};
use tollgate_core::descriptor::{Charge, HITS_MAX};
use tollgate_core::idempotency::{self, IdempotencyError, IdempotencyKey, ResponseCache};
use tollgate_core::key::KeySecret;
use tollgate_core::plan::Plan;
use tollgate_core::replica::Replica;
use tollgate_core::store::StoreFullError;
use tollgate_core::time::{LogTime, NANOS_PER_SECOND, Now, Wall};
use tollgate_proto::v1;

use super::config::FakeConfig;
use super::parsed_check::ParsedCheck;
use super::{bad_request, refused};
use crate::{Check, Decision, Error, Reason, Settled, Status, Ticket, wire};

/// The clock's start: the first second of a day.
const START: u64 = 19_675 * 86_400 * NANOS_PER_SECOND;

/// Bounds on keys, bytes, reservations and cached replies, far beyond what a test needs.
const BOUNDS: GroupBounds =
    GroupBounds { keys_max: 1 << 17, bytes_max: 128 << 20, reservations_max: 10_000 };
const IDEMPOTENCY_BOUNDS: idempotency::IdempotencyBounds = idempotency::IdempotencyBounds {
    keys_max: 10_000,
    bytes_max: 64 << 20,
    response_bytes_max: 4096,
};

/// Test keys need no real secret.
const SECRET: KeySecret = KeySecret::new([0; 16]);

const NO_RESERVATION: &str =
    "no open reservation has this ID; it may have expired or been committed or cancelled";

const NEEDS_RESERVATION: &str = "a concurrency limit cannot be checked or refunded, because \
    nothing would free the slot; use Reserve and Cancel, or list the limit on a route";

const MODES: Modes = Modes { shadow: false, quota: false };

#[derive(Debug)]
pub(super) struct Ledger {
    pub(super) config: FakeConfig,
    store: Store,
    recent: ResponseCache<Response>,
    settled: ResponseCache<Settled>,
}

#[derive(Debug)]
struct Store {
    replica: Replica,
    last_id: u64,
    nanos: u64,
}

/// A response that is replayed for the same idempotency key.
type Response = (Decision, Option<Ticket>);

impl Default for Ledger {
    fn default() -> Self {
        let mut replica = Replica::new();
        let command = Command::SetBounds(BOUNDS);
        replica.apply_call(&Call::new(command), at(START));
        Self {
            config: FakeConfig::default(),
            store: Store { replica, last_id: 0, nanos: START },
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
    }

    pub(super) fn check(&mut self, check: &Check) -> Result<Decision, Error> {
        self.decide(check, "check", |store, parsed| store.charge(parsed, Charge::Hits))
            .map(|(decision, _)| decision)
    }

    pub(super) fn refund(&mut self, check: &Check) -> Result<Decision, Error> {
        self.decide(check, "refund", |store, parsed| store.charge(parsed, Charge::Refund))
            .map(|(decision, _)| decision)
    }

    pub(super) fn reserve(&mut self, check: &Check) -> Result<Response, Error> {
        let message = wire::reserve_request(check);
        if message.hits == Some(0) {
            return Err(out_of_range(0, 1));
        }
        let hold_for = v1::hold_for(message.hold_for.as_ref()).map_err(refused)?;
        let operation = format!("reserve {:?}", message.hold_for);
        self.decide(check, &operation, |store, parsed| store.hold(parsed, hold_for))
    }

    pub(super) fn peek(&mut self, check: &Check) -> Result<Decision, Error> {
        let parsed = ParsedCheck::parse(check, &self.config, &SECRET)?;
        parsed.with_plan(&SECRET, Charge::Hits, |plan, _| {
            let (charges, atomicity) = (plan.charges(&SECRET), atomicity(plan, &parsed));
            match self.store.execute(Command::Preview { charges, atomicity }) {
                Reply::Previewed { outcomes, .. } => decision(plan, &outcomes, &parsed),
                other => Err(failure(&other)),
            }
        })
    }

    /// A key is looked up before the subject is read, as a node does it.
    fn decide(
        &mut self,
        check: &Check,
        operation: &str,
        execute: impl FnOnce(&mut Store, &ParsedCheck<'_>) -> Result<Response, Error>,
    ) -> Result<Response, Error> {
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

    pub(super) fn extend(
        &mut self,
        ticket: &Ticket,
        hold_for: Duration,
    ) -> Result<Duration, Error> {
        v1::hold_for(wire::extend_request(ticket, hold_for).hold_for.as_ref()).map_err(refused)?;
        let reply = match ticket.id().parse() {
            Ok(id) => self.store.execute(Command::Extend { id, hold_for }),
            Err(_) => Reply::Failed(CommandError::UnknownReservation),
        };
        if matches!(reply, Reply::Done) { Ok(hold_for) } else { Err(failure(&reply)) }
    }

    pub(super) fn commit(&mut self, ticket: &Ticket, hits: u64) -> Result<Settled, Error> {
        if hits > HITS_MAX {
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
    refused(v1::FieldErrorKind::OutOfRange { found, min, max: HITS_MAX }.at("hits"))
}

impl Store {
    fn now(&self) -> Now {
        at(self.nanos)
    }

    fn execute(&mut self, command: Command) -> Reply {
        self.replica.apply_call(&Call::new(command), at(self.nanos)).reply
    }

    fn charge(
        &mut self,
        parsed: &ParsedCheck<'_>,
        charge: fn(u64) -> Charge,
    ) -> Result<Response, Error> {
        parsed.with_plan(&SECRET, charge, |plan, _| {
            let mut charged = plan.operations.iter().filter(|one| one.charge != Charge::Hits(0));
            if charged.any(|one| one.quota.is_concurrent()) {
                return Err(Error::refused(Reason::NeedsReservation, NEEDS_RESERVATION));
            }
            let (charges, atomicity) = (plan.charges(&SECRET), atomicity(plan, parsed));
            match self.execute(Command::Charge { charges, atomicity }) {
                Reply::Outcomes(outcomes) => Ok((decision(plan, &outcomes, parsed)?, None)),
                other => Err(failure(&other)),
            }
        })
    }

    fn hold(
        &mut self,
        parsed: &ParsedCheck<'_>,
        hold_for: Option<Duration>,
    ) -> Result<Response, Error> {
        self.last_id += 1;
        let id = SECRET.reservation_id(self.last_id);
        parsed.with_plan(&SECRET, Charge::Hits, |plan, request| {
            let hold_for = hold_for.unwrap_or_else(|| v1::default_hold(plan));
            let (holds, combiner) = (plan.holds(request, &SECRET), plan.combiner(MODES));
            let reply = self.execute(Command::Hold {
                id,
                hold_for,
                holds,
                combiner,
                accepts_late_commit: true,
            });
            let Reply::Held { outcomes, is_held, .. } = reply else { return Err(failure(&reply)) };
            let ticket = Ticket::new(id.to_string(), hold_for).filter(|_| is_held);
            Ok((decision(plan, &outcomes, parsed)?, ticket))
        })
    }

    fn settle(&mut self, ticket: &Ticket, hits: Option<u64>) -> Result<Settled, Error> {
        let reply = match (ticket.id().parse(), hits) {
            (Ok(id), Some(hits)) => match self.execute(Command::Describe { id }) {
                Reply::Described(parts) => {
                    let quotas = parts.iter().map(|part| (part.key, part.quota.with_overdraft()));
                    self.execute(Command::Settle { id, hits, quotas: quotas.collect() })
                }
                failed => failed,
            },
            (Ok(id), None) => self.execute(Command::Release { id }),
            (Err(_), _) => Reply::Failed(CommandError::UnknownReservation),
        };
        let Reply::Settled { settled, reservation } = reply else { return Err(failure(&reply)) };
        let statuses = v1::statuses(&reservation.statuses(&settled.outcomes), None);
        let (charged, uncharged) = (settled.charged, settled.uncharged);
        let repeated = reservation.is_committed();
        wire::committed(v1::CommitResponse { charged, uncharged, statuses, repeated })
    }
}

/// Both of the decision's instants: the fake's wall clock never steps.
fn at(nanos: u64) -> Now {
    Now { log: LogTime::from_nanos(nanos), epoch: Wall::from_nanos(nanos) }
}

fn atomicity(plan: &Plan<'_>, parsed: &ParsedCheck<'_>) -> Atomicity {
    if parsed.is_atomic {
        Atomicity::AllOrNone(plan.combiner(MODES))
    } else {
        Atomicity::Independent
    }
}

/// The decision as it comes over the wire, so that a node and the fake say the same.
fn decision(
    plan: &Plan<'_>,
    outcomes: &[Outcome],
    parsed: &ParsedCheck<'_>,
) -> Result<Decision, Error> {
    wire::decision(v1::response(&CoreDecision::new(plan, outcomes, MODES), parsed.subject))
}

fn failure(reply: &Reply) -> Error {
    match reply {
        Reply::Failed(CommandError::Full) => {
            Error::refused(Reason::LedgerFull, StoreFullError.to_string())
        }
        Reply::Failed(error @ CommandError::ReservationsFull) => {
            Error::refused(Reason::ReservationsFull, error.to_string())
        }
        Reply::Failed(CommandError::UnknownReservation) => {
            Error::refused(Reason::UnknownReservation, NO_RESERVATION)
        }
        other => Error::refused(Reason::Internal, format!("unexpected reply: {other:?}")),
    }
}
