//! HOT PATH: picks a bounded number of events a second, and gives each a weight.
//!
//! Below its budget a sampler picks every event. Above, it picks one in a power of two, so the sum
//! of the weights estimates the number of events. An event that is not picked costs one load.

use std::sync::atomic::{AtomicU64, Ordering};

/// 2⁶⁴ divided by the golden ratio. Its multiples are evenly spread, and so are those of any stride:
/// clients that take turns are sampled alike.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

/// A period is 2³⁰ ns, about a second, because a shift is cheaper than a division.
const PERIOD_BITS: u32 = 30;

/// No rate of events needs more.
const SHIFT_MAX: u32 = 31;

/// Samples one kind of event. Any thread may use it.
#[derive(Debug, Default)]
pub(crate) struct Sampler(AtomicU64);

#[derive(Clone, Copy)]
struct State {
    period: u32,
    /// One event in 2 to this power is picked.
    shift: u32,
    /// The period's events so far, in units of the current weight.
    taken: u32,
}

impl Sampler {
    /// The weight of the event numbered `sequence`, if it is picked. At a steady rate a period has
    /// at most `budget` picks; a sudden burst adds half as many for each doubling.
    #[inline]
    pub(crate) fn sample(
        &self,
        sequence: u64,
        now_nanos: u64,
        budget: impl FnOnce() -> u32,
    ) -> Option<u32> {
        let (state, period) = (State::unpack(self.0.load(Ordering::Relaxed)), period(now_nanos));
        if state.period == period && !state.picks(sequence) {
            return None;
        }
        self.update(sequence, period, budget())
    }

    #[cold]
    fn update(&self, sequence: u64, period: u32, budget: u32) -> Option<u32> {
        let mut weight = None;
        let _ = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, |packed| {
            let mut state = State::unpack(packed).in_period(period, budget);
            weight = state.picks(sequence).then_some(1 << state.shift);
            state.taken += u32::from(weight.is_some());
            if state.taken >= budget {
                (state.shift, state.taken) = ((state.shift + 1).min(SHIFT_MAX), state.taken / 2);
            }
            Some(state.pack())
        });
        weight
    }
}

#[inline]
const fn period(now_nanos: u64) -> u32 {
    (now_nanos >> PERIOD_BITS) as u32
}

impl State {
    #[inline]
    const fn unpack(packed: u64) -> Self {
        let low = packed as u32;
        Self { period: (packed >> 32) as u32, shift: low >> 24, taken: low & 0xff_ffff }
    }

    const fn pack(self) -> u64 {
        (self.period as u64) << 32 | (self.shift << 24 | self.taken) as u64
    }

    #[inline]
    const fn picks(self, sequence: u64) -> bool {
        sequence.wrapping_mul(GOLDEN).leading_zeros() >= self.shift
    }

    /// Starts a new period at the rate of the one before it.
    fn in_period(self, period: u32, budget: u32) -> Self {
        match period.wrapping_sub(self.period) {
            // Another thread may have read its clock a moment later than this one.
            0 | u32::MAX => self,
            1 => {
                let events = u64::from(self.taken) << self.shift;
                let weight = (events / u64::from(budget.max(1)) + 1).next_power_of_two();
                Self { period, shift: weight.ilog2().min(SHIFT_MAX), taken: 0 }
            }
            _ => Self { period, shift: 0, taken: 0 },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use proptest::prelude::*;

    use super::*;

    const BUDGET: u32 = 32;

    /// The picked events of one period, with their weights.
    fn picks(sampler: &Sampler, events: Range<u64>, period: u64) -> Vec<(u64, u32)> {
        let now = (period + 10) << PERIOD_BITS;
        events.filter_map(|event| Some((event, sampler.sample(event, now, || BUDGET)?))).collect()
    }

    #[test]
    fn events_below_budget_are_all_picked() {
        let sampler = Sampler::default();
        for period in 0..5 {
            let picked = picks(&sampler, period * 31..(period + 1) * 31, period);
            assert!(picked.len() == 31 && picked.iter().all(|(_, weight)| *weight == 1));
        }
    }

    #[test]
    fn first_event_after_flood_is_picked() {
        let sampler = Sampler::default();
        assert!(picks(&sampler, 0..100_000, 0).len() < 250);
        assert_eq!(picks(&sampler, 100_001..100_002, 2), [(100_001, 1)]);
    }

    proptest! {
        #[test]
        fn weights_estimate_each_alternating_client(rate in 100_u64..3_000, clients in 1_u64..5) {
            let (sampler, periods) = (Sampler::default(), 60);
            let mut estimates = vec![0; clients as usize];
            for period in 0..periods {
                let picked = picks(&sampler, period * rate..(period + 1) * rate, period);
                prop_assert!(period == 0 || picked.len() <= BUDGET as usize * 5 / 4);
                for (event, weight) in picked {
                    estimates[(event % clients) as usize] += u64::from(weight);
                }
            }
            let exact = periods * rate / clients;
            for estimate in estimates {
                prop_assert!(estimate.abs_diff(exact) < exact / 7, "{estimate} of {exact}");
            }
        }
    }
}
