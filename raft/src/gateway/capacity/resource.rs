//! Computes one group's bound on keys, bytes or reservations from what all groups use.
//!
//! Each group gets a part of the free space that grows with its usage. Its bound then never falls by
//! much, so its shards can keep their last eighth for provisional counters. In a nearly full store the
//! largest limits give way to smaller ones, wherever their counters are.

/// The store is nearly full if less than this part of it is free.
const FREE_DIVISOR: usize = 8;
/// The keys that a group gets at least while it must not evict. The shards of a tiny store fill so
/// unevenly that the fullest would evict long before the others.
const SLACK_KEYS: usize = 2_048;
/// The number of keys by which small groups may differ by chance.
const CHANCE_KEYS: usize = 128;
/// Shards round their bounds up, which can exceed the capacity by this part. That must reopen no
/// counter, or a flood would refill the space and do it again.
const ROUNDING_DIVISOR: usize = 128;

/// Keys, bytes or reservations of the whole store.
pub(super) struct Resource {
    /// A group's equal part.
    pub(super) part: usize,
    /// How much a typical key uses.
    pub(super) per_key: usize,
    /// The usage of all limits together.
    pub(super) used: Spread,
    /// The usage of each limit.
    pub(super) limits: Vec<Spread>,
}

impl Resource {
    /// The bound on something that can be evicted.
    pub(super) fn bound(&self) -> usize {
        if self.free() > self.capacity() / FREE_DIVISOR {
            let least = (SLACK_KEYS * self.per_key).min(self.part.saturating_add(self.free()));
            return self.strict_bound().max(least);
        }
        let share = self.limit_share();
        match self.limits.iter().map(|limit| limit.excess(share)).sum() {
            0 => self.strict_bound().max(self.used.own + self.claim(share)),
            excess => self.used.own.saturating_sub(excess),
        }
    }

    /// The group's usage, plus a part of the free space that grows with it. No two groups are
    /// offered the same space.
    pub(super) fn strict_bound(&self) -> usize {
        let weight = |used: usize, part: usize| 2 * used as u128 + part as u128;
        let own = weight(self.used.own, self.part);
        let all = weight(self.used.total(), self.capacity());
        self.used.own + (self.free() as u128 * own).div_ceil(all.max(1)) as usize
    }

    /// Whether the group must give up exhausted counters too, because another group has claimed
    /// their space. A flood that fills all groups alike must not reopen those of its own limit.
    pub(super) fn evicts_exhausted(&self) -> bool {
        let (share, chance) = (self.limit_share(), CHANCE_KEYS * self.per_key);
        let over = self.used.total().saturating_sub(self.capacity());
        over > self.capacity() / ROUNDING_DIVISOR + chance
            && self.limits.iter().any(|limit| limit.excess(share) > 0 && limit.is_skewed(chance))
    }

    /// The part of the capacity that is used.
    pub(super) fn fill(&self) -> f64 {
        self.used.total() as f64 / self.capacity().max(1) as f64
    }

    /// The space that this group may take from the largest limits in other groups, because it has
    /// too little of them to evict. The claim ends at three quarters of a fair share, where those
    /// groups are still [skewed](Spread::is_skewed), and so can always free the space.
    fn claim(&self, share: usize) -> usize {
        let largest = self.limits.iter().filter(|limit| limit.total() >= share - share / 16);
        let claim = |limit: &Spread| {
            let least = limit.fair_share(share) / 4 * 3;
            match limit.own {
                0 => least.max(self.used.own / FREE_DIVISOR + SLACK_KEYS * self.per_key),
                own => least.saturating_sub(own),
            }
        };
        largest.map(claim).min().unwrap_or(0)
    }

    /// The most that one limit may keep: smaller limits keep all, and the larger ones divide the
    /// rest equally.
    fn limit_share(&self) -> usize {
        let mut totals: Vec<_> = self.limits.iter().map(Spread::total).collect();
        totals.sort_unstable();
        totals.pop().map_or(0, |largest| largest.min(max_min_share(self.capacity(), &totals)))
    }

    fn capacity(&self) -> usize {
        self.part.saturating_mul(self.used.groups())
    }

    fn free(&self) -> usize {
        self.capacity().saturating_sub(self.used.total())
    }
}

/// A usage by group, as one group sees it.
pub(super) struct Spread {
    /// This group's usage.
    pub(super) own: usize,
    /// The other groups' usage, in ascending order.
    others: Vec<usize>,
}

impl Spread {
    /// `groups` begins with this group.
    pub(super) fn new(mut groups: impl Iterator<Item = usize>) -> Self {
        let (own, mut others) = (groups.next().unwrap_or(0), groups.collect::<Vec<_>>());
        others.sort_unstable();
        Self { own, others }
    }

    pub(super) fn total(&self) -> usize {
        self.own + self.others.iter().sum::<usize>()
    }

    /// The total if every group used as much as this one.
    pub(super) fn apparent_total(&self) -> usize {
        self.own * self.groups()
    }

    fn groups(&self) -> usize {
        self.others.len() + 1
    }

    fn fair_share(&self, capacity: usize) -> usize {
        max_min_share(capacity, &self.others)
    }

    /// The amount that this group must give up for the total to fit `capacity`.
    fn excess(&self, capacity: usize) -> usize {
        self.own.saturating_sub(self.fair_share(capacity))
    }

    /// Whether this group uses clearly more than another.
    fn is_skewed(&self, chance: usize) -> bool {
        self.others.first().is_some_and(|least| self.own > least + least / 8 + chance)
    }
}

/// The max-min fair share of one more user beside `others`, which are in ascending order.
fn max_min_share(capacity: usize, others: &[usize]) -> usize {
    let users = (2..=others.len() + 1).rev();
    others.iter().zip(users).fold(capacity, |left, (&used, users)| left - used.min(left / users))
}
