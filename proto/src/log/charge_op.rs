//! Codec for charges, holds and combiners.

use std::ops::Range;
use std::sync::Arc;

use tollgate_core::command::{
    Atomicity, ChargeOp, Combiner, DescriptorMatch, HashSlot, HoldOp, SLOTS,
};
use tollgate_core::decision::Modes;
use tollgate_core::descriptor::Charge;
use tollgate_core::key::{DomainTag, Key};

use super::bounds::{CHARGES_MAX, ITEMS_MAX};
use super::error::MalformedError;
use super::generated as wire;
use super::primitives::{
    read_all, read_size, read_text, read_thresholds, required, truncate, write_thresholds,
};
use wire::descriptor_match::Kind;

impl From<&ChargeOp> for wire::ChargeOp {
    fn from(op: &ChargeOp) -> Self {
        let (hits, refund) = match op.charge {
            Charge::Hits(hits) => (hits, false),
            Charge::Refund(hits) => (hits, true),
        };
        Self {
            key_high: op.key.high(),
            key_low: op.key.low(),
            slot: op.slot.0.into(),
            quota: Some((&op.quota).into()),
            hits,
            refund,
            domain: op.domain.0,
            text: truncate(&op.text).to_owned(),
            tier: write_name(op.tier.as_ref()),
            thresholds: write_thresholds(op.thresholds.as_ref()),
            shadow: op.shadow,
            quota_mode: op.quota_mode,
        }
    }
}

impl TryFrom<wire::ChargeOp> for ChargeOp {
    type Error = MalformedError;

    fn try_from(op: wire::ChargeOp) -> Result<Self, MalformedError> {
        let slot = u16::try_from(op.slot).ok().filter(|slot| *slot < SLOTS);
        let found = op.slot.into();
        let slot = slot.ok_or(MalformedError::OutOfRange { what: "charge.slot", found })?;
        let hits = op.hits;
        Ok(Self {
            key: Key::from_halves(op.key_high, op.key_low),
            slot: HashSlot(slot),
            quota: required("charge.quota", op.quota)?.try_into()?,
            charge: if op.refund { Charge::Refund(hits) } else { Charge::Hits(hits) },
            domain: DomainTag(op.domain),
            text: read_text(op.text)?,
            tier: read_name(op.tier)?,
            thresholds: read_thresholds(op.thresholds)?,
            shadow: op.shadow,
            quota_mode: op.quota_mode,
        })
    }
}

impl From<&HoldOp> for wire::HoldOp {
    fn from(hold: &HoldOp) -> Self {
        Self {
            op: Some((&hold.op).into()),
            is_fixed: hold.is_fixed,
            name: write_name(hold.name.as_ref()),
        }
    }
}

impl TryFrom<wire::HoldOp> for HoldOp {
    type Error = MalformedError;

    fn try_from(hold: wire::HoldOp) -> Result<Self, MalformedError> {
        Ok(Self {
            op: required("hold.op", hold.op)?.try_into()?,
            is_fixed: hold.is_fixed,
            name: read_name(hold.name)?,
        })
    }
}

fn write_index(index: usize) -> u32 {
    u32::try_from(index).unwrap_or(u32::MAX)
}

impl From<&Combiner> for wire::Combiner {
    fn from(combiner: &Combiner) -> Self {
        let Modes { shadow, quota } = combiner.modes;
        Self {
            items: combiner.items.iter().map(wire::DescriptorMatch::from).collect(),
            shadow,
            quota,
            quota_groups: combiner.quota_groups.iter().copied().map(write_index).collect(),
        }
    }
}

impl TryFrom<wire::Combiner> for Combiner {
    type Error = MalformedError;

    fn try_from(combiner: wire::Combiner) -> Result<Self, MalformedError> {
        let wire::Combiner { items, shadow, quota, quota_groups } = combiner;
        if !quota_groups.is_empty() && quota_groups.len() != items.len() {
            let found = quota_groups.len() as u64;
            return Err(MalformedError::OutOfRange { what: "combiner.quota_groups", found });
        }
        Ok(Self {
            items: read_all(ITEMS_MAX, "descriptors", items)?,
            modes: Modes { shadow, quota },
            quota_groups: quota_groups.into_iter().map(|number| number as usize).collect(),
        })
    }
}

impl From<&DescriptorMatch> for wire::DescriptorMatch {
    fn from(item: &DescriptorMatch) -> Self {
        let (kind, range) = match item {
            DescriptorMatch::Unmatched => (Kind::Unmatched, &(0..0)),
            DescriptorMatch::Unlimited => (Kind::Unlimited, &(0..0)),
            DescriptorMatch::Counted(range) => (Kind::Counted, range),
        };
        let Range { start, end } = *range;
        Self { kind: kind.into(), start: write_index(start), end: write_index(end) }
    }
}

impl TryFrom<wire::DescriptorMatch> for DescriptorMatch {
    type Error = MalformedError;

    fn try_from(item: wire::DescriptorMatch) -> Result<Self, MalformedError> {
        let wire::DescriptorMatch { kind, start, end } = item;
        match Kind::try_from(kind) {
            Ok(Kind::Unmatched) => Ok(Self::Unmatched),
            Ok(Kind::Unlimited) => Ok(Self::Unlimited),
            Ok(Kind::Counted) => {
                let start = read_size("charge", start.into())?;
                Ok(Self::Counted(start..read_size("charge", end.into())?))
            }
            Err(_) => Err(MalformedError::Unknown { what: "descriptor.kind", found: kind }),
        }
    }
}

/// Encodes charges with their atomicity.
pub(super) fn write_charge(charges: &[ChargeOp], atomicity: &Atomicity) -> wire::Charge {
    let all_or_none = match atomicity {
        Atomicity::AllOrNone(combiner) => Some(combiner.into()),
        Atomicity::Independent | Atomicity::All => None,
    };
    let charges = charges.iter().map(wire::ChargeOp::from).collect();
    wire::Charge { charges, all_or_none, all: *atomicity == Atomicity::All }
}

/// Decodes charges with their atomicity.
pub(super) fn read_charge(
    message: wire::Charge,
) -> Result<(Vec<ChargeOp>, Atomicity), MalformedError> {
    let atomicity = match (message.all_or_none, message.all) {
        (Some(combiner), _) => Atomicity::AllOrNone(combiner.try_into()?),
        (None, true) => Atomicity::All,
        (None, false) => Atomicity::Independent,
    };
    Ok((read_all(CHARGES_MAX, "charges", message.charges)?, atomicity))
}

pub(super) fn write_name(value: Option<&Arc<str>>) -> Option<String> {
    value.map(|name| truncate(name).to_owned())
}

pub(super) fn read_name(found: Option<String>) -> Result<Option<Arc<str>>, MalformedError> {
    found.map(|name| read_text(name).map(Arc::from)).transpose()
}
