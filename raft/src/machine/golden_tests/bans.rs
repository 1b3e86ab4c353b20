//! The golden calls of limits that ban.

use std::time::Duration;

use tollgate_core::command::{Atomicity, Call, Command};
use tollgate_core::descriptor::Charge;
use tollgate_core::limit::Penalty;

use super::{charging, since};

/// A fixed ban and one that doubles, each started and then retried.
pub(super) fn calls(level: u32) -> Vec<Call> {
    let banned = |number, max| {
        let mut op = charging(number, Charge::Hits(99));
        op.quota.penalty = Penalty::new(Some(Duration::from_secs(3_600)), max);
        op
    };
    let charges = vec![banned(810, None), banned(812, Some(Duration::from_secs(86_400)))];
    let call = Call::new(Command::Charge { charges, atomicity: Atomicity::Independent });
    vec![call; if level >= since::PLANS { 2 } else { 0 }]
}
