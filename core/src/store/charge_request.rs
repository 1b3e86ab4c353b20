//! A charge as input to a shard, from a request, a log command or a reservation.

use std::sync::Arc;

use super::holds::HeldHits;
use crate::bucket::{Bucket, Outcome};
use crate::descriptor::Charge;
use crate::key::{DomainTag, Key};
use crate::limit::{Quota, Thresholds};
use crate::operands::{ChargeOp, HoldOp};
use crate::plan::{Label, Operation};
use crate::time::Now;

/// A borrowed charge, so that a request's operations and a command's charges share one code path
/// without copying.
#[derive(Clone, Copy, Debug)]
pub struct ChargeRequest<'a> {
    /// The bucket's key.
    pub key: Key,
    /// The quota to enforce.
    pub quota: &'a Quota,
    /// Hits to spend, peek or refund.
    pub charge: Charge,
    /// Whose share of the store a new bucket counts against.
    pub domain: DomainTag,
    /// The key's label.
    pub text: KeyText<'a>,
    /// The caller's tier, for a metered counter.
    pub tier: Option<&'a Arc<str>>,
    /// The limit's own thresholds, for a durable counter.
    pub thresholds: Option<&'a Thresholds>,
}

/// A key's label: rendered when the bucket is created, or in advance.
#[derive(Clone, Copy, Debug)]
pub enum KeyText<'a> {
    /// Not rendered yet.
    Label(&'a Label<'a>),
    /// Already rendered.
    Rendered(&'a str),
}

impl KeyText<'_> {
    /// Returns an owned string.
    pub fn to_text(self) -> Box<str> {
        match self {
            Self::Label(label) => label.to_text(),
            Self::Rendered(text) => text.into(),
        }
    }
}

impl<'a> From<&'a Operation<'_>> for ChargeRequest<'a> {
    fn from(operation: &'a Operation<'_>) -> Self {
        let Operation { key, quota, charge, domain, label, .. } = operation;
        Self {
            key: *key,
            quota,
            charge: *charge,
            domain: *domain,
            text: KeyText::Label(label),
            tier: operation.tier.as_ref(),
            thresholds: operation.thresholds(),
        }
    }
}

impl<'a> From<&'a ChargeOp> for ChargeRequest<'a> {
    fn from(op: &'a ChargeOp) -> Self {
        let ChargeOp { key, quota, charge, domain, text, .. } = op;
        Self {
            key: *key,
            quota,
            charge: *charge,
            domain: *domain,
            text: KeyText::Rendered(text),
            tier: op.tier.as_ref(),
            thresholds: op.thresholds.as_ref(),
        }
    }
}

impl<'a> From<&'a HoldOp> for ChargeRequest<'a> {
    fn from(hold: &'a HoldOp) -> Self {
        Self::from(&hold.op)
    }
}

impl<'a> From<&ChargeRequest<'a>> for ChargeRequest<'a> {
    fn from(request: &ChargeRequest<'a>) -> Self {
        *request
    }
}

/// Charges the bucket, taking any holds into account.
pub(super) fn apply(
    request: &ChargeRequest<'_>,
    held: Option<&HeldHits>,
    bucket: &mut Bucket,
    now: Now,
) -> Outcome {
    match held {
        None if !request.quota.overdraws() => bucket.charge(request.quota, request.charge, now),
        held => {
            held.unwrap_or(&HeldHits::NOTHING).charge(bucket, request.quota, request.charge, now)
        }
    }
}
