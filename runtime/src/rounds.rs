//! A queue that gives each connection one place in each round, however much it has waiting.
//!
//! Whoever has little waits for as many others as there are, not for all that they want. What belongs to one
//! connection stays in its order. The queue neither waits nor wakes, and is not bounded: that is for whoever
//! has one.

use std::collections::BTreeMap;

use crate::owner::Owner;

/// What waits.
#[derive(Debug)]
pub struct Rounds<T> {
    /// The round of what was taken last.
    round: u64,
    /// Places that were ever given.
    given: u64,
    waiting: BTreeMap<Place, Waiting<T>>,
    owners: BTreeMap<Owner, Share>,
    weight: usize,
}

/// Where something stands: by the round, then by what came first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    round: u64,
    number: u64,
}

#[derive(Debug)]
struct Waiting<T> {
    owner: Owner,
    weight: usize,
    item: T,
}

/// What an owner has waiting.
#[derive(Clone, Copy, Debug, Default)]
pub struct Share {
    /// The last round in which it has a place.
    last: u64,
    /// How much.
    pub count: usize,
    /// The sum of its weights.
    pub weight: usize,
}

impl<T> Default for Rounds<T> {
    fn default() -> Self {
        Self { round: 0, given: 0, waiting: BTreeMap::new(), owners: BTreeMap::new(), weight: 0 }
    }
}

impl<T> Rounds<T> {
    /// Adds something in the first round in which its owner has no place yet.
    pub fn push(&mut self, owner: Owner, weight: usize, item: T) -> Place {
        let share = self.owners.entry(owner).or_default();
        share.last = self.round.max(share.last) + 1;
        share.count += 1;
        share.weight += weight;
        self.weight += weight;
        self.given += 1;
        let place = Place { round: share.last, number: self.given };
        self.waiting.insert(place, Waiting { owner, weight, item });
        place
    }

    /// Where the first one stands.
    pub fn first(&self) -> Option<Place> {
        self.waiting.first_key_value().map(|(place, _)| *place)
    }

    /// What stands there.
    pub fn at(&mut self, place: Place) -> Option<&mut T> {
        self.waiting.get_mut(&place).map(|waiting| &mut waiting.item)
    }

    /// Takes out what stands there.
    pub fn remove(&mut self, place: Place) -> Option<T> {
        if self.first() == Some(place) {
            return self.pop();
        }
        self.waiting.remove(&place).map(|waiting| self.released(waiting))
    }

    /// Takes out the first one.
    pub fn pop(&mut self) -> Option<T> {
        let (place, waiting) = self.waiting.pop_first()?;
        self.round = self.round.max(place.round);
        Some(self.released(waiting))
    }

    /// What was waiting, and counts no more for its owner.
    fn released(&mut self, Waiting { owner, weight, item }: Waiting<T>) -> T {
        self.weight -= weight;
        if let Some(share) = self.owners.get_mut(&owner) {
            share.count -= 1;
            share.weight -= weight;
            if share.count == 0 {
                self.owners.remove(&owner);
            }
        }
        item
    }

    /// Everything, in its order.
    pub fn iter(&self) -> impl Iterator<Item = (Place, &T)> {
        self.waiting.iter().map(|(place, waiting)| (*place, &waiting.item))
    }

    /// What an owner has waiting.
    pub fn of(&self, owner: Owner) -> Share {
        self.owners.get(&owner).copied().unwrap_or_default()
    }

    /// The sum of all weights.
    pub const fn weight(&self) -> usize {
        self.weight
    }

    /// How much waits.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether nothing waits.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(rounds: &mut Rounds<&'static str>) -> Vec<&'static str> {
        std::iter::from_fn(|| rounds.pop()).collect()
    }

    #[test]
    fn whoever_has_little_waits_for_one_of_each_other() {
        let (many, few, late) =
            (Owner::of_connection(), Owner::of_connection(), Owner::of_connection());
        let mut rounds = Rounds::default();
        for item in ["m1", "m2", "m3", "m4"] {
            rounds.push(many, 10, item);
        }
        rounds.push(few, 1, "f1");
        rounds.push(few, 2, "f2");
        assert_eq!(rounds.pop(), Some("m1"));
        let of = |owner| (rounds.of(owner).count, rounds.of(owner).weight);
        assert_eq!((of(many), of(few), of(late), rounds.weight()), ((3, 30), (2, 3), (0, 0), 33));
        rounds.push(late, 0, "l1");
        assert_eq!(all(&mut rounds), ["f1", "m2", "f2", "l1", "m3", "m4"]);
        assert!(rounds.owners.is_empty() && rounds.weight() == 0);
    }

    #[test]
    fn what_belongs_to_one_stays_in_its_order() {
        let (owner, mut rounds) = (Owner::default(), Rounds::default());
        rounds.push(owner, 0, "a");
        let gone = rounds.push(owner, 0, "b");
        rounds.push(owner, 0, "c");
        assert_eq!((rounds.remove(gone), rounds.remove(gone)), (Some("b"), None));
        assert_eq!(rounds.pop(), Some("a"));
        rounds.push(owner, 0, "d");
        assert_eq!(all(&mut rounds), ["c", "d"]);
    }
}
