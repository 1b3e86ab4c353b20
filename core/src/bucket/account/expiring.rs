//! Credits that expire. They are spent before all others, the earliest first.
//!
//! They lie in front of the lasting credits, which count only the hits that these leave. Top-ups
//! with the same expiry share a pool. An expired pool keeps its credits for a while, so that they
//! return if the clock was wrong. Counters store all this as varints, because most clients have some.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::history::{read, write};
use super::{Account, KEPT_MIN};
use crate::time::{NANOS_PER_SECOND, Wall};

/// Times of expiry at which a counter can have unspent credits: a daily top-up for eight months.
pub const EXPIRIES_MAX: usize = 256;

/// Changes of the paying credits that refunds can follow. One charge can empty every pool.
const RUNS_MAX: usize = EXPIRIES_MAX + 2;

/// Stands for the lasting credits, in place of an expiry.
const LASTING: u64 = 0;

/// A counter's expiring credits. Times of expiry are in seconds since the UNIX epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expiring {
    /// The credits that were left after the latest top-up.
    at_top_up: u64,
    /// The hits that the pools have paid.
    spent: u64,
    /// The expired credits of the pools that are gone.
    dropped: u64,
    /// The latest expiry that has passed.
    passed: u64,
    /// The earliest first.
    pools: Vec<Pool>,
    /// Which credits have paid the latest hits, oldest first.
    runs: Vec<Run>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Pool {
    expires: u64,
    left: u64,
}

/// Consecutive hits that the same credits have paid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    since: Wall,
    /// A pool's expiry, or [`LASTING`].
    payer: u64,
    hits: u64,
}

impl Expiring {
    /// Reads the form that a counter stores; `None` for other bytes.
    pub fn unpack(mut bytes: &[u8]) -> Option<Self> {
        let mut next = || read(&mut bytes);
        let (left, at_top_up, spent, dropped, passed) =
            (next()?, next()?, next()?, next()?, next()?);
        let mut all = Self { at_top_up, spent, dropped, passed, ..Self::default() };
        let (mut expires, mut since) = (0_u64, 0_u64);
        for _ in 0..next().filter(|count| *count <= EXPIRIES_MAX as u64)? {
            expires = expires.checked_add(next().filter(|step| *step > 0)?)?;
            all.pools.push(Pool { expires, left: next()? });
        }
        for _ in 0..next().filter(|count| *count <= RUNS_MAX as u64)? {
            since = since.wrapping_add(next()?);
            let payer = match usize::try_from(next()?).ok()?.checked_sub(1) {
                Some(pool) => all.pools.get(pool)?.expires,
                None => LASTING,
            };
            all.runs.push(Run { since: Wall::from_nanos(since), payer, hits: next()? });
        }
        (bytes.is_empty() && all.left() == left).then_some(all)
    }

    /// The credits that are left, in front so that a charge can read them alone. Times are the
    /// difference to the one before, and a run has the number of its pool.
    pub(super) fn pack(&self) -> Arc<[u8]> {
        let mut bytes = Vec::with_capacity(128);
        let mut put = |numbers: &[u64]| numbers.iter().for_each(|it| write(*it, &mut bytes));
        put(&[self.left(), self.at_top_up, self.spent, self.dropped, self.passed]);
        put(&[self.pools.len() as u64]);
        let (mut expires, mut since) = (0, 0);
        for pool in &self.pools {
            put(&[pool.expires - std::mem::replace(&mut expires, pool.expires), pool.left]);
        }
        put(&[self.runs.len() as u64]);
        for run in &self.runs {
            let at = run.since.as_nanos();
            let pool = self.position(run.payer).map_or(0, |at| at as u64 + 1);
            put(&[at.wrapping_sub(std::mem::replace(&mut since, at)), pool, run.hits]);
        }
        bytes.into()
    }

    /// The hits that these credits have paid.
    pub const fn spent(&self) -> u64 {
        self.spent
    }

    /// The credits that have expired unspent.
    pub fn expired(&self) -> u64 {
        let passed = self.pools.iter().filter(|pool| pool.expires <= self.passed);
        passed.map(|pool| pool.left).fold(self.dropped, u64::saturating_add)
    }

    /// Each future expiry that has credits left, with their number.
    pub fn upcoming(&self) -> impl Iterator<Item = (Wall, u64)> {
        let pools = self.pools.iter().filter(|pool| pool.expires > self.passed && pool.left > 0);
        pools.map(|pool| {
            (Wall::from_nanos(pool.expires.saturating_mul(NANOS_PER_SECOND)), pool.left)
        })
    }

    /// The credits that can be spent.
    fn left(&self) -> u64 {
        self.upcoming().map(|(_, left)| left).fold(0, u64::saturating_add)
    }

    fn position(&self, expires: u64) -> Result<usize, usize> {
        self.pools.binary_search_by_key(&expires, |pool| pool.expires)
    }

    fn expire(&mut self, now: Wall) {
        let passed = self.pools.iter().rfind(|pool| pool.expires <= seconds(now));
        self.passed = passed.map_or(0, |pool| pool.expires);
    }

    /// Takes up to `hits`, and returns each pool's expiry with its part.
    fn take(&mut self, mut hits: u64) -> Vec<(u64, u64)> {
        let mut parts = Vec::new();
        for pool in self.pools.iter_mut().filter(|pool| pool.expires > self.passed) {
            let taken = hits.min(pool.left);
            (pool.left, hits) = (pool.left - taken, hits - taken);
            parts.extend((taken > 0).then_some((pool.expires, taken)));
        }
        parts
    }

    /// Undoes the latest `hits` up to `charged_at`, and returns each pool's expiry with its part.
    pub(super) fn refund(&mut self, mut hits: u64, charged_at: Wall) -> Vec<(u64, u64)> {
        let mut parts = Vec::new();
        for run in self.runs.iter_mut().rev().filter(|run| run.since <= charged_at) {
            let back = hits.min(run.hits);
            (run.hits, hits) = (run.hits - back, hits - back);
            if let Some(pool) = self.pools.iter_mut().find(|pool| pool.expires == run.payer) {
                pool.left = pool.left.saturating_add(back);
                self.spent = self.spent.saturating_sub(back);
                parts.extend((back > 0).then_some((pool.expires, back)));
            }
        }
        parts
    }

    /// Adds each part to the pool with its expiry, as credits that were never used.
    pub(super) fn restore(&mut self, parts: &[(u64, u64)]) {
        let before = self.left();
        for &(expires, hits) in parts {
            self.edit_pool(expires, |left| left.saturating_add(hits));
        }
        self.at_top_up = self.at_top_up.saturating_add(self.left() - before);
    }

    /// Lets the hits after `charged_at` spend the credits in `parts`, if they would have taken those
    /// first. `parts` then has the expiring credits that remain free.
    pub(super) fn respend(&mut self, parts: &mut Vec<(u64, u64)>, charged_at: Wall) {
        let mut free = BTreeMap::<u64, u64>::new();
        parts.drain(..).for_each(|(expires, hits)| *free.entry(expires).or_default() += hits);
        for run in std::mem::take(&mut self.runs) {
            let is_first = |expires: u64| {
                seconds(run.since) < expires && (run.payer == LASTING || expires < run.payer)
            };
            let mut moved = 0;
            for (&payer, left) in free.iter_mut().filter(|_| run.since > charged_at) {
                let hits = (run.hits - moved).min(*left);
                if hits > 0
                    && is_first(payer)
                    && self.edit_pool(payer, |it| it.saturating_sub(hits))
                {
                    (*left, moved) = (*left - hits, moved + hits);
                    self.runs.push(Run { payer, hits, ..run });
                }
            }
            if moved == 0 || moved < run.hits {
                self.runs.push(Run { hits: run.hits - moved, ..run });
            }
            if moved > 0 && self.edit_pool(run.payer, |left| left.saturating_add(moved)) {
                *free.entry(run.payer).or_default() += moved;
            } else {
                self.spent = self.spent.saturating_add(moved);
            }
        }
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX));
        parts.extend(free);
    }

    /// Changes the credits that a pool has left, and returns whether it exists.
    fn edit_pool(&mut self, expires: u64, change: impl FnOnce(u64) -> u64) -> bool {
        let pool = self.position(expires).ok().and_then(|at| self.pools.get_mut(at));
        pool.map(|pool| pool.left = change(pool.left)).is_some()
    }

    /// Notes who has paid a charge. If several have, later hits start a new run, so that a refund
    /// of this charge finds only its own. So do those after the expiry `passed`.
    fn add_runs(&mut self, parts: &[(u64, u64)], since: Wall, passed: u64) {
        let is_divided =
            self.runs.pop_if(|run| run.since > since && run.hits == 0).is_some() || parts.len() > 1;
        for &(payer, hits) in parts {
            match self.runs.last_mut() {
                Some(last) if last.payer == payer && seconds(last.since) >= passed => {
                    last.hits = last.hits.saturating_add(hits);
                }
                _ => self.runs.push(Run { since, payer, hits }),
            }
        }
        if let Some(&last) = self.runs.last().filter(|_| is_divided) {
            self.runs.push(Run { since: since.plus(Duration::from_nanos(1)), hits: 0, ..last });
        }
        self.runs.drain(..self.runs.len().saturating_sub(RUNS_MAX));
    }

    /// Forgets the pools and runs that ended long ago, and makes room for one more pool if it can.
    fn prune(&mut self, now: Wall) {
        let is_old = |run: &&Run| run.since.plus(KEPT_MIN) <= now;
        self.runs.drain(..self.runs.iter().skip(1).take_while(is_old).count());
        while let Some(at) = self.pools.iter().position(|pool| {
            let is_done = pool.expires <= self.passed || pool.left == 0;
            pool.expires.saturating_add(KEPT_MIN.as_secs()) <= seconds(now)
                || is_done && self.pools.len() >= EXPIRIES_MAX
        }) {
            let pool = self.pools.remove(at);
            self.dropped = self.dropped.saturating_add(pool.left);
            self.runs.retain(|run| run.payer != pool.expires);
        }
    }
}

impl Account {
    /// The credits that expire, as of the latest charge or call of [`Self::expire`].
    pub fn expiring(&self) -> Expiring {
        self.expiring.as_deref().and_then(Expiring::unpack).unwrap_or_default()
    }

    /// Lets the credits expire that are due at `now`, and returns whether the balance has changed.
    pub fn expire(&mut self, now: Wall) -> bool {
        let before = self.expiring_left();
        self.edit_expiring(|all| all.expire(now));
        let has_changed = self.expiring_left() != before;
        if has_changed {
            self.pay_debt();
        }
        has_changed
    }

    /// The expiring credits that can be spent.
    pub(super) fn expiring_left(&self) -> u64 {
        self.expiring.as_deref().and_then(|mut bytes| read(&mut bytes)).unwrap_or(0)
    }

    /// The expiring credits that were spent or have expired since the latest top-up.
    pub(super) fn expiring_used(&self) -> u64 {
        let used = |mut bytes: &[u8]| {
            let left = read(&mut bytes)?;
            read(&mut bytes)?.checked_sub(left)
        };
        self.expiring.as_deref().and_then(used).unwrap_or(0)
    }

    /// Changes the credits that expire at this time, and returns the part of a removal that they
    /// lack. `None` if there is no room for another expiry.
    pub(super) fn add_expiring(&mut self, expires: Wall, hits: i64, now: Wall) -> Option<i64> {
        let (mut all, expires) = (self.expiring(), seconds(expires).max(LASTING + 1));
        if all.position(expires).is_err() {
            all.prune(now);
        }
        let at = match all.position(expires) {
            Ok(at) => at,
            Err(_) if hits < 0 => return Some(hits),
            Err(_) if all.pools.len() >= EXPIRIES_MAX => return None,
            Err(at) => {
                all.pools.insert(at, Pool { expires, left: 0 });
                at
            }
        };
        let pool = all.pools.get_mut(at)?;
        let lacking = hits.saturating_add_unsigned(pool.left).min(0);
        pool.left = pool.left.saturating_add_signed(hits);
        all.expire(now);
        self.expiring = Some(all.pack());
        Some(lacking)
    }

    /// Measures the use of the expiring credits from now on.
    pub(super) fn mark_top_up(&mut self) {
        self.edit_expiring(|all| all.at_top_up = all.left());
    }

    /// Spends expiring credits, and returns the hits that the lasting ones must pay.
    pub(super) fn pay_from_expiring(&mut self, hits: u64, now: Wall) -> u64 {
        let (mut rest, is_exact) = (hits, self.has_exact_refunds);
        self.edit_expiring(|all| {
            let mut parts = all.take(hits);
            rest -= sum(&parts);
            all.spent = all.spent.saturating_add(hits - rest);
            parts.extend((rest > 0).then_some((LASTING, rest)));
            all.add_runs(&parts, now, if is_exact { all.passed } else { 0 });
        });
        rest
    }

    /// Returns hits to the credits that had paid last at `charged_at`, even if those have expired
    /// since. Returns the part of the lasting credits.
    pub(super) fn refund_expiring(&mut self, hits: u64, charged_at: Wall) -> u64 {
        let (mut parts, is_exact) = (Vec::new(), self.has_exact_refunds);
        self.edit_expiring(|all| {
            parts = all.refund(hits, charged_at);
            if is_exact {
                all.respend(&mut parts, charged_at);
            }
        });
        hits - sum(&parts)
    }

    /// Starts a new run after a refund, so that a rollback finds the hits that it has left. Joins
    /// the runs that are older than all marks, so that frequent refunds need no more room.
    pub(super) fn end_run(&mut self, now: Wall, marks_age: Duration) {
        self.edit_expiring(|Expiring { runs, pools, .. }| {
            runs.dedup_by(|next, run| {
                let between = seconds(run.since) + 1..=seconds(next.since);
                let is_joined = next.payer == run.payer
                    && now.since(next.since) >= marks_age
                    && !pools.iter().any(|pool| between.contains(&pool.expires));
                run.hits = run.hits.saturating_add(if is_joined { next.hits } else { 0 });
                is_joined
            });
            let since = now.plus(Duration::from_nanos(1));
            runs.extend(runs.last().map(|&last| Run { since, hits: 0, ..last }));
            runs.drain(..runs.len().saturating_sub(RUNS_MAX));
        });
    }

    /// Takes back the credits that a charge from before a reset has freed. Returns the later hits
    /// that they now pay in place of the lasting ones.
    pub(super) fn restore_expiring(&mut self, mut parts: Vec<(u64, u64)>, charged_at: Wall) -> u64 {
        let (freed, is_exact) = (sum(&parts), self.has_exact_refunds);
        self.edit_expiring(|all| {
            all.restore(&parts);
            if is_exact {
                all.respend(&mut parts, charged_at);
            }
        });
        freed - sum(&parts)
    }

    /// Lets the expiring credits pay any debt, which would otherwise outlast them.
    pub(super) fn pay_debt(&mut self) {
        let debt = self.lasting_balance(0).min(0).unsigned_abs();
        let paid = debt.min(self.expiring_left());
        if paid > 0 {
            self.granted = self.granted.saturating_add_unsigned(paid);
            self.edit_expiring(|all| {
                all.take(paid);
                all.at_top_up = all.at_top_up.saturating_sub(paid);
            });
        }
    }

    /// Keeps only the credits that can still be spent.
    pub(super) fn reset_expiring(&mut self) {
        self.edit_expiring(|all| {
            all.pools.retain(|pool| pool.expires > all.passed);
            let (at_top_up, pools) = (all.left(), std::mem::take(&mut all.pools));
            *all = Expiring { at_top_up, pools, ..Expiring::default() };
        });
    }

    fn edit_expiring(&mut self, edit: impl FnOnce(&mut Expiring)) {
        if self.expiring.is_some() {
            let mut all = self.expiring();
            edit(&mut all);
            self.expiring = Some(all.pack());
        }
    }
}

/// The hits of all pools' parts.
pub(super) fn sum(parts: &[(u64, u64)]) -> u64 {
    parts.iter().map(|(_, hits)| hits).sum()
}

const fn seconds(at: Wall) -> u64 {
    at.as_nanos() / NANOS_PER_SECOND
}
