//! Codec for reservations and their parts.

use tollgate_core::key::{DomainTag, Key};
use tollgate_core::reservation::{Reservation, ReservationKind};
use tollgate_core::store::{Cost, Part};
use tollgate_core::time::LogTime;

use super::bounds::CHARGES_MAX;
use super::charge_op::{read_name, write_name};
use super::error::MalformedError;
use super::generated as wire;
use super::primitives::{
    read_all, read_text, read_thresholds, required, truncate, write_thresholds,
};

impl From<&Part> for wire::Part {
    fn from(part: &Part) -> Self {
        let fixed_cost = match part.cost {
            Cost::Variable => None,
            Cost::Fixed(hits) => Some(hits),
        };
        Self {
            key_high: part.key.high(),
            key_low: part.key.low(),
            quota: Some((&part.quota).into()),
            domain: part.domain.0,
            text: truncate(&part.text).to_owned(),
            tier: write_name(part.tier.as_ref()),
            thresholds: write_thresholds(part.thresholds.as_ref()),
            fixed_cost,
            is_held: part.is_held,
            is_enforced: part.is_enforced,
            name: write_name(part.name.as_ref()),
            shadow: part.shadow,
            quota_mode: part.quota_mode,
        }
    }
}

impl TryFrom<wire::Part> for Part {
    type Error = MalformedError;

    fn try_from(part: wire::Part) -> Result<Self, MalformedError> {
        Ok(Self {
            key: Key::from_halves(part.key_high, part.key_low),
            quota: required("part.quota", part.quota)?.try_into()?,
            domain: DomainTag(part.domain),
            text: read_text(part.text)?,
            tier: read_name(part.tier)?,
            thresholds: read_thresholds(part.thresholds)?,
            cost: part.fixed_cost.map_or(Cost::Variable, Cost::Fixed),
            is_held: part.is_held,
            is_enforced: part.is_enforced,
            name: read_name(part.name)?,
            shadow: part.shadow,
            quota_mode: part.quota_mode,
        })
    }
}

impl From<&Reservation> for wire::Reservation {
    fn from(reservation: &Reservation) -> Self {
        Self {
            id: Some(reservation.id.into()),
            expiry: reservation.expiry.as_nanos(),
            parts: reservation.parts.iter().map(wire::Part::from).collect(),
            combiner: Some((&reservation.combiner).into()),
            is_admission: reservation.is_admission() || reservation.is_lapsed(),
            is_running: reservation.kind == ReservationKind::Running,
            is_lapsed: reservation.is_lapsed(),
            charged_at: match reservation.kind {
                ReservationKind::Lapsed { charged_at } => charged_at.map(Into::into),
                _ => None,
            },
            accepts_late_commit: !reservation.is_admission()
                && reservation.kind != ReservationKind::Api,
            committed: match reservation.kind {
                ReservationKind::Committed { charged } => Some(charged),
                _ => None,
            },
        }
    }
}

impl TryFrom<wire::Reservation> for Reservation {
    type Error = MalformedError;

    fn try_from(message: wire::Reservation) -> Result<Self, MalformedError> {
        Ok(Self {
            id: required("reservation.id", message.id)?.into(),
            expiry: LogTime::from_nanos(message.expiry),
            parts: read_all(CHARGES_MAX, "parts", message.parts)?,
            combiner: required("reservation.combiner", message.combiner)?.try_into()?,
            kind: match (message.is_admission, message.is_running) {
                _ if let Some(charged) = message.committed => {
                    ReservationKind::Committed { charged }
                }
                (false, _) if message.accepts_late_commit => ReservationKind::Committable,
                (true, _) if message.accepts_late_commit => ReservationKind::Overdue,
                (false, _) => ReservationKind::Api,
                _ if message.is_lapsed => {
                    ReservationKind::Lapsed { charged_at: message.charged_at.map(Into::into) }
                }
                (true, false) => ReservationKind::Admitted,
                (true, true) => ReservationKind::Running,
            },
        })
    }
}
