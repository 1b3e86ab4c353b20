//! What waits in a backlog, and how it is written to a file.

use std::fmt::Display;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;
use prost::Message as _;
use tollgate_core::bill::{BillId, BillTag};
use tollgate_core::command::HoldUpdate;
use tollgate_proto::agent::DecideRequest;
use tollgate_proto::edge::{HoldUpdates, RedeemRequest};

use crate::events::{self, log};

/// Something that the ledger must learn about a request.
#[derive(Clone)]
pub(super) enum Report {
    /// The end of a request that has holds.
    End(HoldUpdate),
    /// The receipt of a request that reached no upstream.
    Refund(String),
    /// The bill of a request that got no decision.
    Void(BillId),
    Cost(LateCost),
}

/// A rate-limit call with a late cost, which got no decision.
#[derive(Clone)]
pub(super) struct LateCost {
    pub(super) bill: BillId,
    /// A hash of the call's descriptors, without their hits.
    pub(super) caller: u64,
    /// The encoded [`DecideRequest`], which is a fraction of the decoded one's size.
    pub(super) message: Bytes,
}

/// The content of a file, before its checksum.
#[derive(prost::Message)]
struct Saved {
    #[prost(message, repeated, tag = "1")]
    ends: Vec<HoldUpdates>,
    #[prost(string, repeated, tag = "2")]
    receipts: Vec<String>,
    #[prost(message, required, tag = "3")]
    voids: RedeemRequest,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    costs: Vec<Bytes>,
}

impl LateCost {
    pub(super) fn new(bill: BillId, call: &DecideRequest) -> Self {
        let mut caller = DefaultHasher::new();
        for entry in call.late_descriptors.iter().flat_map(|it| &it.entries) {
            entry.value.hash(&mut caller);
        }
        Self { bill, caller: caller.finish(), message: call.encode_to_vec().into() }
    }

    fn decode(message: &[u8]) -> Option<Self> {
        let call = DecideRequest::decode(message).ok()?;
        let tag = BillTag::try_from(call.bill?).ok()?;
        Some(Self::new(tag.id, &call))
    }
}

impl Report {
    /// The bill that must stay open while the report waits.
    pub(super) const fn bill(&self) -> Option<BillId> {
        match self {
            Self::Void(bill) | Self::Cost(LateCost { bill, .. }) => Some(*bill),
            Self::End(_) | Self::Refund(_) => None,
        }
    }
}

/// The bytes of a file with these reports.
pub(super) fn encode(reports: &[Report]) -> Vec<u8> {
    let mut saved = Saved::default();
    for report in reports {
        match report {
            Report::End(end) => saved.ends.push(std::slice::from_ref(end).into()),
            Report::Refund(receipt) => saved.receipts.push(receipt.clone()),
            Report::Void(bill) => saved.voids.bills.push((*bill).into()),
            Report::Cost(cost) => saved.costs.push(cost.message.clone()),
        }
    }
    let mut bytes = saved.encode_to_vec();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

/// The reports of a file; `None` if it is damaged.
pub(super) fn decode(bytes: &[u8]) -> Option<Vec<Report>> {
    let (content, sum) = bytes.split_last_chunk()?;
    if crc32fast::hash(content).to_le_bytes() != *sum {
        return None;
    }
    let Saved { ends, receipts, voids, costs } = Saved::decode(content).ok()?;
    let mut reports = Vec::new();
    for batch in ends {
        let batch: Vec<HoldUpdate> = batch.try_into().ok()?;
        reports.extend(batch.into_iter().map(Report::End));
    }
    reports.extend(receipts.into_iter().map(Report::Refund));
    reports.extend(voids.bills.into_iter().map(|id| Report::Void(id.into())));
    for cost in costs {
        reports.push(Report::Cost(LateCost::decode(&cost)?));
    }
    Some(reports)
}

/// Logs that ends or late costs will never reach the ledger.
pub(super) fn report_loss(number: u64, error: &dyn Display) {
    log!(
        events::COSTS_LOST,
        number,
        %error,
        "cannot keep the costs of ended requests, so they are charged only their estimates, if they have any"
    );
}
