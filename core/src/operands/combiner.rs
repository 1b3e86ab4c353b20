//! Combines a command's outcomes, with the same code that decides requests.

use std::ops::Range;

use super::{ChargeOp, Combiner, HoldOp};
use crate::bucket::Outcome;
use crate::decision::{DescriptorMatch, LimitInfo, Status, is_over, status};

/// Whether no enforced limit is over: the rule of an admission. A missing outcome counts as over.
pub fn all_allow(charges: &[impl AsRef<ChargeOp>], outcomes: &[Outcome]) -> bool {
    charges.len() == outcomes.len()
        && charges.iter().zip(outcomes).all(|(op, outcome)| op.as_ref().shadow || !outcome.over)
}

impl Combiner {
    /// The combiner that agrees with [`all_allow`] for `count` charges.
    pub fn all_of(count: usize) -> Self {
        let items = (0..count).map(|at| DescriptorMatch::Counted(at..at + 1)).collect();
        Self { items, ..Self::default() }
    }

    /// Whether the outcomes of these charges let the request pass. A charge without an outcome
    /// counts as over, and so does an item whose charges are not there.
    pub fn passes(&self, charges: &[impl AsRef<ChargeOp>], outcomes: &[Outcome]) -> bool {
        let limits = |range: Range<usize>| {
            let charges = charges.get(range).unwrap_or_default();
            charges.iter().map(|charge| LimitInfo::from(charge.as_ref()))
        };
        let statuses = self.items.iter().map(|item| status(item, limits, outcomes, self.modes));
        self.modes.shadow || !is_over(statuses, &self.quota_groups)
    }

    /// The status of each item.
    pub(crate) fn statuses<'a, B>(&self, limits: &'a [B], outcomes: &[Outcome]) -> Vec<Status<'a>>
    where
        &'a B: Into<LimitInfo<'a>>,
    {
        let limits =
            |range: Range<usize>| limits.get(range).unwrap_or_default().iter().map(Into::into);
        self.items.iter().map(|item| status(item, limits, outcomes, self.modes)).collect()
    }
}

impl AsRef<ChargeOp> for ChargeOp {
    fn as_ref(&self) -> &ChargeOp {
        self
    }
}

impl AsRef<ChargeOp> for HoldOp {
    fn as_ref(&self) -> &ChargeOp {
        &self.op
    }
}

impl AsMut<ChargeOp> for ChargeOp {
    fn as_mut(&mut self) -> &mut ChargeOp {
        self
    }
}

impl AsMut<ChargeOp> for HoldOp {
    fn as_mut(&mut self) -> &mut ChargeOp {
        &mut self.op
    }
}

impl<'a> From<&'a ChargeOp> for LimitInfo<'a> {
    fn from(op: &'a ChargeOp) -> Self {
        let ChargeOp { quota, shadow, quota_mode, .. } = op;
        let (name, is_hidden) = (None, false);
        Self { quota: *quota, name, shadow: *shadow, quota_mode: *quota_mode, is_hidden }
    }
}
