//! In a key flood, replicas evict the same counters and spare small limits.

use super::fixtures::*;
use super::*;
use crate::command::{Atomicity, ChargeOp, Command, Reply};
use crate::descriptor::Charge;
use crate::key::DomainTag;
use crate::limit::LegacyRules;

/// The charge of a counter that nothing else charges.
fn charge(limit: u32, counter: u64, is_by_limit: bool) -> Call {
    let spread = (u64::from(limit) << 32 | counter).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let base = charge_op(0, Charge::Hits(3));
    let op = ChargeOp {
        key: Key::from_halves(counter, spread),
        quota: Quota {
            legacy: LegacyRules { shares_by_domain: !is_by_limit, ..LegacyRules::default() },
            ..base.quota
        },
        domain: DomainTag(limit),
        ..base
    };
    call(Command::Charge { charges: vec![op], atomicity: Atomicity::Independent })
}

#[test]
fn replicas_evict_the_same_counters() {
    let (mut one, mut other) = (Replica::new(), Replica::new());
    let few = GroupBounds { keys_max: 640, ..BOUNDS };
    let bound = batch(0, vec![call(Command::SetBounds(few))]);
    one.apply(&bound);
    other.apply(&bound);
    for number in 0..3_000 {
        // Some callers use per-domain shares until all members support per-limit ones.
        let flood = charge(1, number, number > 1_000 || number % 2 == 0);
        let batch = batch(0, vec![flood, charge(2, number / 100, true)]);
        let replies = one.apply(&batch);
        assert_eq!(replies, other.apply(&batch));
        assert!(matches!(replies[1].reply, Reply::Outcomes(_)), "{number}: {replies:?}");
        if number % 500 == 0 {
            other = restore(&other);
        }
    }
    assert_eq!(dump(&one), dump(&other));
    assert!(one.totals().stats.evicted_over_limit > 1_000, "{:?}", one.totals());
    let paying = one.slots().filter(|slot| slot.domain == DomainTag(2));
    assert_eq!(paying.count(), 30);
}

#[test]
fn replicas_trim_the_same_counters() {
    let (mut one, mut other) = (bounded(), bounded());
    for (round, keys_max) in (0..).zip([20_000, 640, 6_400]) {
        let bounds = GroupBounds { keys_max, ..BOUNDS };
        let weights = [(DomainTag(round), 300)].into_iter().collect();
        let resize = call(Command::Resize { bounds, evicts_exhausted: true, weights });
        let charges = (0..9_000).map(|number| charge(round + 1, number, true));
        for (at, call) in std::iter::once(resize).chain(charges).enumerate() {
            let batch = batch(0, vec![call]);
            assert_eq!(one.apply(&batch), other.apply(&batch));
            if at == 0 {
                assert!(one.usage().keys <= keys_max && one.usage().trims_due == 0);
                other = restore(&other);
            }
        }
        assert_eq!(dump(&one), dump(&other));
    }
}
