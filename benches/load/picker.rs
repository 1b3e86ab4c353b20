//! Chooses the next request to send.

/// The order in which requests are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// Each call draws one, uniformly.
    Random,
    /// One after another, from the first, round and round.
    RoundRobin,
    /// Each call draws one of those at `first`, `first + step`, `first + 2 * step` and so on.
    RandomStride {
        first: u64,
        /// From one to the next; at least 1.
        step: u64,
    },
}

/// One caller's request sequence; the same for a given seed on every target.
#[derive(Clone, Debug)]
pub(crate) struct Picker {
    order: Order,
    /// The state of SplitMix64.
    state: u64,
}

impl Picker {
    pub(crate) fn new(order: Order, seed: u64) -> Self {
        Self { order, state: seed }
    }

    /// The index, among `count` requests, for this call number; 0 if there are none.
    pub(crate) fn next(&mut self, call: u64, count: u64) -> u64 {
        match self.order {
            Order::RoundRobin => call.checked_rem(count).unwrap_or_default(),
            Order::Random => self.below(count),
            Order::RandomStride { first, step } => {
                let among = count.saturating_sub(first).div_ceil(step.max(1));
                first + step * self.below(among)
            }
        }
    }

    /// A number below `bound`, or 0 if the bound is 0.
    fn below(&mut self, bound: u64) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^= mixed >> 31;
        // The high half of the product spreads the draw evenly without a division.
        ((u128::from(mixed) * u128::from(bound)) >> 64) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn picked(order: Order, seed: u64, count: u64) -> Vec<u64> {
        let mut picker = Picker::new(order, seed);
        (0..1000).map(|call| picker.next(call, count)).collect()
    }

    #[test]
    fn round_robin_cycles_in_order() {
        assert_eq!(picked(Order::RoundRobin, 0, 3)[..4], [0, 1, 2, 0]);
        assert_eq!(picked(Order::RoundRobin, 0, 0)[7], 0);
    }

    #[test]
    fn random_order_is_uniform_and_seeded() {
        let first = picked(Order::Random, 7, 10);
        assert_eq!(first, picked(Order::Random, 7, 10));
        assert_ne!(first, picked(Order::Random, 8, 10));
        for index in 0..10 {
            let drawn = first.iter().filter(|drawn| **drawn == index).count();
            assert!((50..200).contains(&drawn), "{drawn} draws of one in ten");
        }
    }

    #[test]
    fn stride_picks_only_its_subset() {
        let part = picked(Order::RandomStride { first: 1, step: 3 }, 7, 11);
        let part: std::collections::BTreeSet<_> = part.into_iter().collect();
        assert_eq!(part.into_iter().collect::<Vec<_>>(), [1, 4, 7, 10]);
    }
}
