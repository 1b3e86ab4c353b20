//! Codec for calls: commands and their idempotency keys.

use std::time::Duration;

use tollgate_core::bucket::Grant;
use tollgate_core::command::{Call, ChargeOp, Combiner, Command, DecisionTag, HoldOp, Idempotency};
use tollgate_core::idempotency::KEY_BYTES_MAX;
use tollgate_core::key::{Fingerprint, Key, ReservationId};
use tollgate_core::limit::Quota;
use tollgate_core::time::Wall;
use tollgate_core::time::{Now, saturating_nanos};

use super::bill::{read_void, write_void};
use super::bounds::{CHARGES_MAX, RESET_MAX};
use super::charge_op::{read_charge, write_charge};
use super::error::MalformedError;
use super::generated as wire;
use super::primitives::narrow;
use super::primitives::{read_all, read_text, read_weights, required, truncate, write_weights};
use wire::call::Command as Kind;

impl From<&Call> for wire::Call {
    fn from(call: &Call) -> Self {
        let idempotency = call.idempotency.as_ref().map(wire::Idempotency::from);
        Self {
            idempotency,
            decision: call.decision.map(Into::into),
            bill: call.bill.map(Into::into),
            command: Some(Kind::from(&call.command)),
        }
    }
}

impl TryFrom<wire::Call> for Call {
    type Error = MalformedError;

    fn try_from(call: wire::Call) -> Result<Self, MalformedError> {
        let idempotency = call.idempotency.map(Idempotency::try_from).transpose()?;
        let decision = call.decision.map(DecisionTag::try_from).transpose()?;
        Ok(Self {
            idempotency,
            decision,
            bill: call.bill.map(TryInto::try_into).transpose()?,
            command: required("call.command", call.command)?.try_into()?,
        })
    }
}

impl From<DecisionTag> for wire::Decision {
    fn from(tag: DecisionTag) -> Self {
        let DecisionTag { session, sequence, oldest, step, part, is_retry } = tag;
        Self { session, sequence, oldest, step: step.into(), part: part.into(), is_retry }
    }
}

impl TryFrom<wire::Decision> for DecisionTag {
    type Error = MalformedError;

    fn try_from(message: wire::Decision) -> Result<Self, MalformedError> {
        let wire::Decision { session, sequence, oldest, step, part, is_retry } = message;
        let step = narrow("decision.step", step)?;
        Ok(Self { session, sequence, oldest, step, part: narrow("decision.part", part)?, is_retry })
    }
}

impl From<&Idempotency> for wire::Idempotency {
    fn from(idempotency: &Idempotency) -> Self {
        Self {
            key: idempotency.key.to_string(),
            fingerprint_high: idempotency.fingerprint.high(),
            fingerprint_low: idempotency.fingerprint.low(),
        }
    }
}

impl TryFrom<wire::Idempotency> for Idempotency {
    type Error = MalformedError;

    fn try_from(idempotency: wire::Idempotency) -> Result<Self, MalformedError> {
        MalformedError::check_max(KEY_BYTES_MAX, "idempotency key bytes", idempotency.key.len())?;
        let fingerprint =
            Fingerprint::from_halves(idempotency.fingerprint_high, idempotency.fingerprint_low);
        Ok(Self { key: idempotency.key.into_boxed_str(), fingerprint })
    }
}

impl From<&Command> for Kind {
    fn from(command: &Command) -> Self {
        match command {
            Command::Charge { charges, atomicity } => {
                Self::Charge(write_charge(charges, atomicity))
            }
            Command::Preview { charges, atomicity } => {
                Self::Preview(write_charge(charges, atomicity))
            }
            Command::RollBack { charges, charged_at } => {
                Self::RollBack(write_rollback(charges, &[], *charged_at))
            }
            Command::Undo { charges, before, charged_at } => {
                Self::Undo(write_rollback(charges, before, *charged_at))
            }
            Command::Void { ids } => Self::Void(write_void(ids)),
            Command::Claim => Self::Claim(wire::Done {}),
            Command::Forget => Self::Forget(wire::Done {}),
            Command::Penalize { charges } => Self::Penalize(wire::Charge {
                charges: charges.iter().map(wire::ChargeOp::from).collect(),
                ..wire::Charge::default()
            }),
            Command::Hold { id, hold_for, holds, combiner, accepts_late_commit } => {
                Self::Hold(write_hold(*id, *hold_for, holds, combiner, *accepts_late_commit))
            }
            Command::Describe { id } => Self::Describe((*id).into()),
            Command::Settle { id, hits, quotas } => Self::Settle(wire::Settle {
                id: Some((*id).into()),
                hits: *hits,
                quotas: quotas.iter().map(|(key, quota)| key_quota(key, quota)).collect(),
            }),
            Command::Release { id } => Self::Release((*id).into()),
            Command::Extend { id, hold_for } => Self::Extend(wire::Extend {
                id: Some((*id).into()),
                hold_for: saturating_nanos(*hold_for),
            }),
            Command::Admit { id, holds, charges } => Self::Admit(wire::Admit {
                id: Some((*id).into()),
                holds: holds.iter().map(wire::HoldOp::from).collect(),
                charges: charges.iter().map(wire::ChargeOp::from).collect(),
            }),
            Command::UpdateHolds { updates } => Self::UpdateHolds(updates.as_slice().into()),
            Command::Renew { leases } => Self::Renew(wire::Renew {
                leases: leases.iter().map(wire::LeaseOp::from).collect(),
            }),
            Command::Reset { keys, keeps_refunds } => Self::Reset(wire::Reset {
                keys: keys.iter().map(|key| (*key).into()).collect(),
                keeps_refunds: *keeps_refunds,
            }),
            Command::TopUp { op, grant } => Self::TopUp(Box::new(wire::TopUp {
                op: Some((&**op).into()),
                id: grant.id,
                name: truncate(&grant.name).to_owned(),
                hits: grant.hits,
                expires: grant.expires.map(Wall::as_nanos),
            })),
            Command::UpdateAccounts { updates } => Self::UpdateAccounts(wire::AccountUpdates {
                updates: updates.iter().map(Into::into).collect(),
            }),
            Command::SetBounds(bounds) => Self::SetBounds((*bounds).into()),
            Command::Resize { bounds, evicts_exhausted, weights } => Self::Resize(wire::Resize {
                bounds: Some((*bounds).into()),
                evicts_exhausted: *evicts_exhausted,
                weights: write_weights(weights),
            }),
            Command::Tick => Self::Tick(wire::Tick {}),
            Command::SetClock => Self::SetClock(wire::SetClock {}),
        }
    }
}

fn write_hold(
    id: ReservationId,
    hold_for: Duration,
    holds: &[HoldOp],
    combiner: &Combiner,
    accepts_late_commit: bool,
) -> wire::Hold {
    wire::Hold {
        id: Some(id.into()),
        hold_for: saturating_nanos(hold_for),
        holds: holds.iter().map(wire::HoldOp::from).collect(),
        combiner: Some(combiner.into()),
        accepts_late_commit,
    }
}

impl TryFrom<Kind> for Command {
    type Error = MalformedError;

    fn try_from(command: Kind) -> Result<Self, MalformedError> {
        Ok(match command {
            Kind::Charge(message) => {
                let (charges, atomicity) = read_charge(message)?;
                Self::Charge { charges, atomicity }
            }
            Kind::Preview(message) => {
                let (charges, atomicity) = read_charge(message)?;
                Self::Preview { charges, atomicity }
            }
            Kind::RollBack(message) => Self::RollBack {
                charges: read_all(CHARGES_MAX, "charges", message.charges)?,
                charged_at: required("charged_at", message.charged_at)?.into(),
            },
            Kind::Undo(message) => read_undo(message)?,
            Kind::Void(message) => read_void(message)?,
            Kind::Claim(_) => Self::Claim,
            Kind::Forget(_) => Self::Forget,
            Kind::Penalize(message) => Self::Penalize { charges: read_charge(message)?.0 },
            Kind::Hold(message) => Self::Hold {
                id: required("hold.id", message.id)?.into(),
                hold_for: Duration::from_nanos(message.hold_for),
                holds: read_all(CHARGES_MAX, "holds", message.holds)?,
                combiner: required("hold.combiner", message.combiner)?.try_into()?,
                accepts_late_commit: message.accepts_late_commit,
            },
            Kind::Describe(id) => Self::Describe { id: id.into() },
            Kind::Settle(message) => {
                MalformedError::check_max(CHARGES_MAX, "quotas", message.quotas.len())?;
                Self::Settle {
                    id: required("settle.id", message.id)?.into(),
                    hits: message.hits,
                    quotas: message.quotas.into_iter().map(read_quota).collect::<Result<_, _>>()?,
                }
            }
            Kind::Release(id) => Self::Release { id: id.into() },
            Kind::Extend(message) => Self::Extend {
                id: required("extend.id", message.id)?.into(),
                hold_for: Duration::from_nanos(message.hold_for),
            },
            Kind::Admit(message) => Self::Admit {
                id: required("admit.id", message.id)?.into(),
                holds: read_all(CHARGES_MAX / 2, "holds", message.holds)?,
                charges: read_all(CHARGES_MAX / 2, "charges", message.charges)?,
            },
            Kind::UpdateHolds(message) => Self::UpdateHolds { updates: message.try_into()? },
            Kind::Renew(message) => {
                Self::Renew { leases: read_all(CHARGES_MAX, "leases", message.leases)? }
            }
            Kind::Reset(message) => {
                MalformedError::check_max(RESET_MAX, "keys", message.keys.len())?;
                let keys = message.keys.into_iter().map(Key::from).collect();
                Self::Reset { keys, keeps_refunds: message.keeps_refunds }
            }
            Kind::TopUp(message) => read_top_up(*message)?,
            Kind::UpdateAccounts(message) => {
                Self::UpdateAccounts { updates: read_all(CHARGES_MAX, "updates", message.updates)? }
            }
            Kind::SetBounds(bounds) => Self::SetBounds(bounds.try_into()?),
            Kind::Resize(message) => Self::Resize {
                bounds: required("resize.bounds", message.bounds)?.try_into()?,
                evicts_exhausted: message.evicts_exhausted,
                weights: read_weights(&message.weights)?,
            },
            Kind::Tick(wire::Tick {}) => Self::Tick,
            Kind::SetClock(wire::SetClock {}) => Self::SetClock,
        })
    }
}

fn key_quota(key: &Key, quota: &Quota) -> wire::KeyQuota {
    wire::KeyQuota { key_high: key.high(), key_low: key.low(), quota: Some(quota.into()) }
}

fn read_quota(message: wire::KeyQuota) -> Result<(Key, Quota), MalformedError> {
    let key = Key::from_halves(message.key_high, message.key_low);
    Ok((key, required("part.quota", message.quota)?.try_into()?))
}

fn write_rollback(charges: &[ChargeOp], before: &[u64], charged_at: Now) -> wire::RollBack {
    wire::RollBack {
        charges: charges.iter().map(wire::ChargeOp::from).collect(),
        before: before.to_vec(),
        charged_at: Some(charged_at.into()),
    }
}

fn read_undo(message: wire::RollBack) -> Result<Command, MalformedError> {
    MalformedError::check_max(CHARGES_MAX, "charges", message.before.len())?;
    Ok(Command::Undo {
        charges: read_all(CHARGES_MAX, "charges", message.charges)?,
        before: message.before,
        charged_at: required("charged_at", message.charged_at)?.into(),
    })
}

fn read_top_up(message: wire::TopUp) -> Result<Command, MalformedError> {
    let wire::TopUp { op, id, name, hits, expires } = message;
    let op = Box::new(required("top_up.op", op)?.try_into()?);
    let (name, expires) = (read_text(name)?, expires.map(Wall::from_nanos));
    Ok(Command::TopUp { op, grant: Grant { id, name, hits, expires, at: Wall::default() } })
}
