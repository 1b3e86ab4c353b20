//! The newest items of a stream, each with its number.

use std::collections::VecDeque;

/// Keeps the newest `CAPACITY` items.
#[derive(Debug)]
pub struct Ring<T, const CAPACITY: usize>(VecDeque<(u64, T)>);

impl<T, const CAPACITY: usize> Default for Ring<T, CAPACITY> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T, const CAPACITY: usize> Ring<T, CAPACITY> {
    /// The items numbered above `after`, the newest first.
    pub fn newer_than(&self, after: u64) -> impl Iterator<Item = (u64, &T)> {
        let items = self.0.iter().rev().map(|(number, item)| (*number, item));
        items.take_while(move |(number, _)| *number > after)
    }

    /// Adds an item, whose number is above all earlier ones.
    pub(super) fn push(&mut self, number: u64, item: T) {
        if self.0.len() >= CAPACITY {
            self.0.pop_front();
        }
        self.0.push_back((number, item));
    }
}
