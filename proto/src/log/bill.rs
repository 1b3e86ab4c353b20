//! Codec for bills.

use tollgate_core::bill::{BILL_CHARGES_MAX, Bill, BillId, BillKind, BillTag};
use tollgate_core::command::{ChargeOp, Command};
use tollgate_core::time::{LogTime, Now};

use super::bounds::UPDATES_MAX;
use super::error::MalformedError;
use super::generated as wire;
use super::primitives::{read_all, required};

impl From<BillId> for wire::Id {
    fn from(id: BillId) -> Self {
        Self { high: id.sender, low: id.sequence }
    }
}

impl From<wire::Id> for BillId {
    fn from(id: wire::Id) -> Self {
        Self { sender: id.high, sequence: id.low }
    }
}

impl From<BillTag> for wire::BillTag {
    fn from(BillTag { id, kind, oldest }: BillTag) -> Self {
        Self { sender: id.sender, sequence: id.sequence, kind: kind as u32, oldest }
    }
}

impl TryFrom<wire::BillTag> for BillTag {
    type Error = MalformedError;

    fn try_from(message: wire::BillTag) -> Result<Self, MalformedError> {
        let wire::BillTag { sender, sequence, kind, oldest } = message;
        let unknown = MalformedError::OutOfRange { what: "bill.kind", found: kind.into() };
        let kind = *BillKind::ALL.get(kind as usize).ok_or(unknown)?;
        Ok(Self { id: BillId { sender, sequence }, kind, oldest })
    }
}

impl From<&Bill> for wire::Bill {
    fn from(bill: &Bill) -> Self {
        let write = |(op, at): &(ChargeOp, Now)| wire::BilledCharge {
            op: Some(op.into()),
            at: Some((*at).into()),
        };
        let charges = bill.charges.iter().map(write).collect();
        Self {
            tag: Some(bill.tag.into()),
            at: bill.at.as_nanos(),
            charges,
            is_retried: bill.is_retried,
        }
    }
}

impl TryFrom<wire::Bill> for Bill {
    type Error = MalformedError;

    fn try_from(message: wire::Bill) -> Result<Self, MalformedError> {
        Ok(Self {
            tag: required("bill.tag", message.tag)?.try_into()?,
            at: LogTime::from_nanos(message.at),
            charges: read_all(BILL_CHARGES_MAX, "charges", message.charges)?.into(),
            is_retried: message.is_retried,
        })
    }
}

impl TryFrom<wire::BilledCharge> for (ChargeOp, Now) {
    type Error = MalformedError;

    fn try_from(wire::BilledCharge { op, at }: wire::BilledCharge) -> Result<Self, MalformedError> {
        Ok((required("bill.op", op)?.try_into()?, required("bill.at", at)?.into()))
    }
}

pub(super) fn write_void(ids: &[BillId]) -> wire::Void {
    wire::Void { ids: ids.iter().map(|id| (*id).into()).collect() }
}

pub(super) fn read_void(message: wire::Void) -> Result<Command, MalformedError> {
    MalformedError::check_max(UPDATES_MAX, "bills", message.ids.len())?;
    Ok(Command::Void { ids: message.ids.into_iter().map(Into::into).collect() })
}
