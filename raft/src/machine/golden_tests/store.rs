//! Commands that fill a shard, and a rate that does not divide its window.

use super::*;

pub(super) fn commands(level: u32) -> Vec<Command> {
    if level < since::SAFE_COUNTING {
        return Vec::new();
    }
    let mut charges = Vec::new();
    // They share a shard, which has room for 16.
    for number in 0..20 {
        let op = charging(2, Charge::Hits(1 + number % 7));
        let quota = Quota { limit: 7, legacy: LegacyRules::default(), ..op.quota };
        charges.push(ChargeOp { key: Key::from_halves(63, number), quota, ..op });
    }
    vec![Command::Charge { charges, atomicity: Atomicity::Independent }]
}
