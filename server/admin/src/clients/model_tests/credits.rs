//! The credits of one client as the manual describes them. This file uses no code of Tollgate.

use std::collections::BTreeMap;

/// The day on which a credit expires; `None` for a lasting one.
pub(super) type Payer = Option<u64>;

struct Hit {
    charge: usize,
    day: u64,
    payer: Payer,
}

#[derive(Default)]
pub(super) struct Credits {
    /// Oldest first.
    hits: Vec<Hit>,
    /// The amount of each ID, and whether it expires.
    payments: BTreeMap<u64, (u64, bool)>,
    /// The unspent credits, by the day on which they expire.
    expiring: BTreeMap<u64, u64>,
    /// The lasting credits that were bought, less those spent.
    lasting: i64,
    /// The credits that a starting balance has paid.
    covered: u64,
    /// The lasting credits that were spent after the last of those.
    spent_since: u64,
}

impl Credits {
    pub(super) fn balance(&self, start: u64, day: u64) -> i64 {
        let expiring: u64 = self.expiring.range(day + 1..).map(|(_, left)| left).sum();
        (start.max(self.covered) + expiring) as i64 + self.lasting
    }

    pub(super) fn expired(&self, day: u64) -> u64 {
        self.expiring.range(..=day).map(|(_, left)| left).sum()
    }

    /// Returns whether the ID has no other payment.
    pub(super) fn add(
        &mut self,
        id: u64,
        amount: u64,
        expires: Payer,
        start: u64,
        day: u64,
    ) -> bool {
        if let Some(earlier) = self.payments.get(&id) {
            return *earlier == (amount, expires.is_some());
        }
        self.payments.insert(id, (amount, expires.is_some()));
        self.cover(start, 0);
        match expires {
            Some(expires) => *self.expiring.entry(expires).or_default() += amount,
            None => self.lasting += amount as i64,
        }
        self.pay_debt(day);
        true
    }

    pub(super) fn spend(&mut self, charge: usize, hits: u64, start: u64, day: u64) {
        let mut lasting = 0;
        for _ in 0..hits {
            let payer = self.take(day);
            lasting += u64::from(payer.is_none());
            self.hits.push(Hit { charge, day, payer });
        }
        self.lasting -= lasting as i64;
        if hits > 0 {
            self.cover(start, lasting);
        }
    }

    pub(super) fn hits_of(&self, charge: usize) -> u64 {
        self.hits.iter().filter(|hit| hit.charge == charge).count() as u64
    }

    /// Refunds the last hits of a charge.
    pub(super) fn refund(&mut self, charge: usize, hits: u64, day: u64) {
        for _ in 0..hits {
            let at = self.hits.iter().rposition(|hit| hit.charge == charge).unwrap();
            let mut payer = self.hits.remove(at).payer;
            // A later hit takes the free credit if it would have spent it first, and frees its own.
            for later in &mut self.hits[at..] {
                let usable = later.day + 1..later.payer.unwrap_or(u64::MAX);
                if payer.is_some_and(|expires| usable.contains(&expires)) {
                    std::mem::swap(&mut payer, &mut later.payer);
                }
            }
            match payer {
                Some(expires) => *self.expiring.entry(expires).or_default() += 1,
                None if self.spent_since > 0 => self.spent_since -= 1,
                None => self.covered = self.covered.saturating_sub(1),
            }
            self.lasting += i64::from(payer.is_none());
        }
        self.pay_debt(day);
    }

    /// Takes the credit that expires first.
    fn take(&mut self, day: u64) -> Payer {
        let (expires, left) = self.expiring.range_mut(day + 1..).find(|(_, left)| **left > 0)?;
        *left -= 1;
        Some(*expires)
    }

    fn debt(&self) -> u64 {
        (self.covered as i64 + self.lasting).min(0).unsigned_abs()
    }

    fn pay_debt(&mut self, day: u64) {
        while self.debt() > 0 && self.take(day).is_some() {
            self.lasting += 1;
        }
    }

    /// The starting balance pays new hits and debts, one credit after the other.
    fn cover(&mut self, start: u64, hits: u64) {
        self.spent_since += hits;
        let mut due = hits.max(self.debt());
        while due > 0 && self.covered < start {
            due -= 1;
            self.covered += 1;
            self.spent_since = self.spent_since.min(due);
        }
    }
}
