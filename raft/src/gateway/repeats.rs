//! Recognizes a repeated decision whose sender has not marked it as a retry.
//!
//! Its first attempt may have taken the last hit, so a cached denial would deny a request that is
//! billed. The local replica knows the attempts, so a flood of denials still needs no log entry.

use tollgate_core::bucket::Outcome;
use tollgate_core::command::{Call, ChargeOp};
use tollgate_core::time::Now;

use super::Gateway;
use super::split::{select_part, split};

impl Gateway {
    /// Whether an earlier attempt of `call` may have passed the charges that are now `denied`.
    pub(super) fn may_have_passed(
        &self,
        call: &Call,
        charges: &[ChargeOp],
        denied: &[(usize, (Outcome, Now))],
    ) -> bool {
        let Some(tag) = call.decision else { return false };
        for mut part in split(charges.iter().map(|op| op.slot), self.groups.len()) {
            part.positions.retain(|position| denied.iter().any(|(at, _)| at == position));
            if part.positions.is_empty() {
                continue;
            }
            let Some(client) = self.client(part.group) else { continue };
            if !client.group.is_local() {
                // Only a bill is worth a log entry for each denial.
                if charges.iter().any(|op| op.quota.is_billed()) {
                    return true;
                }
                continue;
            }
            // The replica may lag. Once it denies too, it has every attempt that passed before.
            let previews = client.group.preview(&select_part(charges, &part));
            let has_denial = previews.iter().any(|(_, previewed)| previewed.over);
            if !has_denial || client.group.has_decided(tag) {
                return true;
            }
        }
        false
    }
}
