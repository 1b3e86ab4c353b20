//! The rule by which callers share a bounded resource, such as memory or places in a queue.
//!
//! The more a caller holds, the more it must leave free. So the largest user is refused first, and
//! nothing needs to be taken back or configured. A caller that is alone gets seven eighths, the next
//! one two thirds of the rest, and each further one a smaller part of what is left.
//!
//! This is the dynamic threshold with which switches share their buffers (Choudhury and Hahne, 1998).
//! Its usual form is linear, and leaves nothing after three or four greedy callers. With a square
//! root, the remainder shrinks slowly.

/// Makes a caller that holds seven eighths leave one eighth, because (1/8)² = (7/8) / 56.
const DIVISOR: u128 = 56;

/// Whether one caller may hold `own` of `capacity`, while all callers together hold `used`. Both
/// numbers include the amount that it asks for.
#[inline]
pub fn has_room(capacity: usize, used: usize, own: usize) -> bool {
    let Some(free) = capacity.checked_sub(used) else { return false };
    // Nobody has to leave more than a seventh, so most calls need no root.
    free > capacity / 7 || free >= must_leave(capacity, own)
}

/// The amount that a caller which holds `own` must leave free.
#[cold]
fn must_leave(capacity: usize, own: usize) -> usize {
    (own as u128 * capacity as u128 / DIVISOR).isqrt() as usize
}

/// The amount that a caller gets if it is alone. Below eight, that is all of it.
pub const fn largest(capacity: usize) -> usize {
    capacity - capacity / 8
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// What each of these callers gets, if one after the other takes all that it may.
    fn greedy(capacity: usize, callers: usize) -> Vec<usize> {
        let mut all = Vec::new();
        for _ in 0..callers {
            let used: usize = all.iter().sum();
            all.push((1..).take_while(|own| has_room(capacity, used + own, *own)).count());
        }
        all
    }

    #[test]
    fn each_greedy_caller_leaves_room() {
        assert_eq!(greedy(4_096, 4), [3_584, 352, 83, 30]);
        assert!(greedy(4_096, 12).iter().all(|own| *own > 0));
        assert_eq!(greedy(8, 3), [7, 1, 0]);
        assert_eq!(greedy(7, 2), [7, 0]);
    }

    #[test]
    fn many_small_callers_use_nearly_all() {
        let admitted = (1..).take_while(|used| has_room(4_096, *used, 1)).count();
        assert_eq!(admitted, 4_088);
    }

    proptest! {
        #[test]
        fn larger_user_is_refused_first(capacity: usize, parts: [u16; 3]) {
            let part = |of: usize, part: u16| ((of as u128 * u128::from(part)) >> 16) as usize;
            let used = capacity - part(capacity / 4, parts[0]);
            let larger = part(used, parts[1]);
            let smaller = part(larger, parts[2]);
            prop_assert!(has_room(capacity, used, smaller) || !has_room(capacity, used, larger));
        }

        #[test]
        fn lone_caller_gets_about_the_largest(capacity in 1_usize..2_000) {
            prop_assert!(greedy(capacity, 1)[0].abs_diff(largest(capacity)) <= 1);
        }
    }
}
