//! A fair queue: each connection gets one position per round, however much it has queued.
//!
//! A light user waits for one item of each other connection, not for their whole backlog. Each
//! connection's items stay in order. Waiting, waking and bounds are left to the caller.

use std::collections::BTreeMap;

use crate::owner::Owner;

/// A round-robin queue over owners.
#[derive(Debug)]
pub struct FairQueue<T> {
    /// The round of what was taken last.
    round: u64,
    /// Positions issued so far.
    issued: u64,
    waiting: BTreeMap<Position, QueuedItem<T>>,
    owners: BTreeMap<Owner, Backlog>,
    weight: usize,
}

/// A queue position, ordered by round, then by arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    round: u64,
    number: u64,
}

#[derive(Debug)]
struct QueuedItem<T> {
    owner: Owner,
    weight: usize,
    item: T,
}

/// An owner's queued work.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// The last round in which it has a position.
    last: u64,
    /// Number of items.
    pub count: usize,
    /// The sum of its weights.
    pub weight: usize,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self { round: 0, issued: 0, waiting: BTreeMap::new(), owners: BTreeMap::new(), weight: 0 }
    }
}

impl<T> FairQueue<T> {
    /// Queues an item in the owner's first free round.
    pub fn push(&mut self, owner: Owner, weight: usize, item: T) -> Position {
        let backlog = self.owners.entry(owner).or_default();
        backlog.last = self.round.max(backlog.last) + 1;
        backlog.count += 1;
        backlog.weight += weight;
        self.weight += weight;
        self.issued += 1;
        let position = Position { round: backlog.last, number: self.issued };
        self.waiting.insert(position, QueuedItem { owner, weight, item });
        position
    }

    /// The position of the first item.
    pub fn first(&self) -> Option<Position> {
        self.waiting.first_key_value().map(|(position, _)| *position)
    }

    /// The item at a position.
    pub fn get_mut(&mut self, position: Position) -> Option<&mut T> {
        self.waiting.get_mut(&position).map(|waiting| &mut waiting.item)
    }

    /// Removes the item at a position.
    pub fn remove(&mut self, position: Position) -> Option<T> {
        if self.first() == Some(position) {
            return self.pop();
        }
        self.waiting.remove(&position).map(|waiting| self.release(waiting))
    }

    /// Takes out the first one.
    pub fn pop(&mut self) -> Option<T> {
        let (position, waiting) = self.waiting.pop_first()?;
        self.round = self.round.max(position.round);
        Some(self.release(waiting))
    }

    /// Deducts an item from its owner's backlog and returns it.
    fn release(&mut self, QueuedItem { owner, weight, item }: QueuedItem<T>) -> T {
        self.weight -= weight;
        if let Some(backlog) = self.owners.get_mut(&owner) {
            backlog.count -= 1;
            backlog.weight -= weight;
            if backlog.count == 0 {
                self.owners.remove(&owner);
            }
        }
        item
    }

    /// Everything, in its order.
    pub fn iter(&self) -> impl Iterator<Item = (Position, &T)> {
        self.waiting.iter().map(|(position, waiting)| (*position, &waiting.item))
    }

    /// The work that `owner` has queued.
    pub fn backlog(&self, owner: Owner) -> Backlog {
        self.owners.get(&owner).copied().unwrap_or_default()
    }

    /// The sum of all weights.
    pub const fn weight(&self) -> usize {
        self.weight
    }

    /// Number of queued items.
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

    fn pop_all(queue: &mut FairQueue<&'static str>) -> Vec<&'static str> {
        std::iter::from_fn(|| queue.pop()).collect()
    }

    #[test]
    fn owners_are_served_round_robin() {
        let (many, few, late) = (Owner::unique(), Owner::unique(), Owner::unique());
        let mut queue = FairQueue::default();
        for item in ["m1", "m2", "m3", "m4"] {
            queue.push(many, 10, item);
        }
        queue.push(few, 1, "f1");
        queue.push(few, 2, "f2");
        assert_eq!(queue.pop(), Some("m1"));
        let backlog = |owner| (queue.backlog(owner).count, queue.backlog(owner).weight);
        assert_eq!(
            (backlog(many), backlog(few), backlog(late), queue.weight()),
            ((3, 30), (2, 3), (0, 0), 33)
        );
        queue.push(late, 0, "l1");
        assert_eq!(pop_all(&mut queue), ["f1", "m2", "f2", "l1", "m3", "m4"]);
        assert!(queue.owners.is_empty() && queue.weight() == 0);
    }

    #[test]
    fn one_owners_items_stay_ordered() {
        let (owner, mut queue) = (Owner::default(), FairQueue::default());
        queue.push(owner, 0, "a");
        let gone = queue.push(owner, 0, "b");
        queue.push(owner, 0, "c");
        assert_eq!((queue.remove(gone), queue.remove(gone)), (Some("b"), None));
        assert_eq!(queue.pop(), Some("a"));
        queue.push(owner, 0, "d");
        assert_eq!(pop_all(&mut queue), ["c", "d"]);
    }
}
