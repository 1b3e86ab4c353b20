//! Commands that fill and resize the store, with a rate that does not divide its window.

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

/// All keys are in one shard, which grows, and is then trimmed and compacted.
pub(super) fn resizes(level: u32, bounds: GroupBounds) -> Vec<Command> {
    let resize = |keys_max, evicts_exhausted, weight: Option<u32>| Command::Resize {
        bounds: GroupBounds { keys_max, ..bounds },
        evicts_exhausted,
        weights: weight.map(|weight| (DomainTag(2), weight)).into_iter().collect(),
    };
    let charges = |numbers: std::ops::Range<u64>, tag| {
        let charge = |number: u64| {
            let mut op = charging(3 * number, Charge::Hits(number % 10 + 1));
            op.domain = DomainTag(tag);
            op.quota.legacy.shares_by_domain = false;
            op
        };
        Command::Charge {
            charges: numbers.map(charge).collect(),
            atomicity: Atomicity::Independent,
        }
    };
    let mut commands =
        vec![resize(9_000, false, None), charges(10..120, 1), resize(64, true, None)];
    if level >= since::WEIGHTS {
        commands.extend([resize(1_024, false, Some(341)), charges(120..134, 2)]);
        commands.extend([charges(140..148, 1), resize(512, true, Some(341))]);
    }
    commands
}
