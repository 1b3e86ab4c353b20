//! The books of one client as the manual describes them. This file uses no code of Tollgate.

use std::collections::BTreeMap;

use super::credits::{Credits, Payer};

/// The tokens of every prompt, and of a stream until its client leaves.
pub(super) const PROMPT: u64 = 6;
pub(super) const SEEN: u64 = 2;

/// The lengths of the months, from December 2026. Day 0 is 1 January 2027.
const MONTHS: [u64; 14] = [31, 31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31, 31];

/// The kind of a route's cost.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Fixed,
    Response,
    Usage,
}

/// The rows of the table of charges. A request whose holder dies just never ends.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Ending {
    NotSent,
    Complete(u64),
    UpstreamFails,
    ClientLeaves,
    NoValues,
}

/// The versions of the configuration.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct File {
    pub(super) is_renamed: bool,
    /// Lower quotas and a higher price.
    pub(super) is_strict: bool,
    /// Whether credits pay only beyond the monthly quota, of which half can roll over.
    pub(super) overflows: bool,
}

/// The exported totals and the credit balances.
#[derive(Debug, PartialEq)]
pub(super) struct Books {
    /// The used and the estimated hits, by limit, first day, tier and quota.
    pub(super) totals: BTreeMap<(String, String, String, u64), [u64; 2]>,
    pub(super) balance: i64,
    pub(super) bought: u64,
    pub(super) expired: u64,
}

#[derive(Default)]
pub(super) struct Reference {
    pub(super) file: File,
    pub(super) is_pro: bool,
    pub(super) billing_day: u64,
    pub(super) day: u64,
    pub(super) running: Vec<Request>,
    charges: Vec<Charge>,
    credits: Credits,
    /// The monthly quota of the latest hit.
    latest_quota: u64,
    /// What the previous month has left, and the most of it that rolls over.
    unused: i64,
    cap: u64,
    /// The months without hits since the latest with one, and their quotas as of that hit.
    idle: [u64; 2],
    has_hits: bool,
    /// Whether one limit may have fallen below its holds. The other's room then still counts.
    pub(super) is_disturbed: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Request {
    kind: Kind,
    file: File,
    is_pro: bool,
    /// The day on which its hold expired, and the charge of its estimate.
    expired: Option<(u64, usize)>,
}

struct Charge {
    request: Request,
    month: usize,
    /// The hits of the monthly quota.
    hits: u64,
    is_estimated: bool,
}

impl File {
    pub(super) fn monthly(self, is_pro: bool) -> u64 {
        (if is_pro { 300 } else { 70 }) - if self.is_strict { 20 } else { 0 }
    }

    pub(super) fn credits(self, is_pro: bool) -> u64 {
        (if is_pro { 110 } else { 40 }) - if self.is_strict { 30 } else { 0 }
    }

    pub(super) fn price(self) -> u64 {
        if self.is_strict { 3 } else { 1 }
    }

    /// The name that this file has for a limit or a tier.
    pub(super) fn name(self, first: &str) -> String {
        format!("{}{first}", if self.is_renamed { "new-" } else { "" })
    }

    pub(super) fn tier(self, is_pro: bool) -> String {
        if is_pro { self.name("pro") } else { "free".to_owned() }
    }
}

impl Kind {
    pub(super) fn estimate(self) -> u64 {
        match self {
            Self::Fixed => 3,
            Self::Response => 10,
            Self::Usage => 20,
        }
    }
}

impl Request {
    /// The hits, and whether they are estimated.
    fn cost(self, ending: Ending) -> (u64, bool) {
        let (price, estimate) = (self.file.price(), self.kind.estimate());
        match (ending, self.kind) {
            (Ending::NotSent, _) => (0, false),
            (_, Kind::Fixed) => (estimate, false),
            (Ending::Complete(value), _) => (price * value, false),
            (Ending::UpstreamFails, _) => (0, false),
            (_, Kind::Response) => (estimate, true),
            (Ending::ClientLeaves, Kind::Usage) => (price * (PROMPT + SEEN), true),
            (Ending::NoValues, Kind::Usage) => (estimate.max(price * (PROMPT + SEEN)), true),
        }
    }
}

impl Reference {
    /// Starts a request that got this status, and returns whether the status is right.
    pub(super) fn start(&mut self, kind: Kind, status: u16) -> bool {
        let quota = self.allowance(self.file.monthly(self.is_pro));
        let credits = self.credits.balance(self.file.credits(self.is_pro), self.day).max(0) as u64;
        let holding = self.running.iter().filter(|request| request.expired.is_none());
        let held: u64 = holding.map(|request| request.kind.estimate()).sum();
        self.is_disturbed &= held > 0;
        let expected: &[u16] = match (kind.estimate(), self.file.overflows) {
            (hits, false) if hits <= quota && hits > credits => &[402],
            (hits, false) if hits + held > quota.min(credits) => &[429],
            (hits, true) if hits > quota + credits => &[402],
            (hits, true) if hits + held > quota + credits && self.is_disturbed => &[200, 429],
            (hits, true) if hits + held > quota + credits => &[429],
            _ => &[200],
        };
        let request = Request { kind, file: self.file, is_pro: self.is_pro, expired: None };
        self.running.extend((status == 200).then_some(request));
        expected.contains(&status)
    }

    /// Whether a running request may be charged under a higher quota than its own. That depends on
    /// the limit that holds its estimate, which this ledger does not track.
    pub(super) fn may_follow_upgrade(&self) -> bool {
        let holding = || self.running.iter().filter(|it| it.expired.is_none());
        let quotas = || holding().map(|it| it.file.monthly(it.is_pro));
        let held: u64 = holding().map(|it| it.kind.estimate()).sum();
        let highest = quotas().fold(self.latest_quota, u64::max);
        self.file.overflows && quotas().any(|it| it < highest && self.left(it) < held as i64)
    }

    pub(super) fn end(&mut self, index: usize, ending: Ending) {
        let request = self.running.remove(index);
        let (cost, is_estimated) = request.cost(ending);
        let earlier = match request.expired {
            Some((day, _)) if self.day >= day + 7 => return,
            Some((_, charge)) => charge,
            None if request.kind == Kind::Fixed => {
                self.charge(request, request.kind.estimate(), false)
            }
            None => self.charge(request, 0, false),
        };
        let (month, charge) = (self.month(), &mut self.charges[earlier]);
        let kept = cost.min(charge.hits);
        let refund = std::mem::replace(&mut charge.hits, kept) - kept;
        charge.is_estimated = is_estimated;
        self.unused += if charge.month < month { refund as i64 } else { 0 };
        // Rollover starts with the first hit that stays.
        if self.charges.iter().all(|charge| charge.hits == 0 || charge.month == month) {
            (self.unused, self.idle) = (0, [0, 0]);
        }
        let rest = if request.file.overflows { cost - kept } else { cost };
        let paid = self.credits.hits_of(earlier);
        self.credits.refund(earlier, paid.saturating_sub(rest), self.day);
        self.charge(request, rest.saturating_sub(paid), is_estimated);
        // A counter without hits is not stored.
        if self.charges.iter().all(|charge| charge.hits == 0) && self.rolled_over(u64::MAX) == 0 {
            self.latest_quota = 0;
        }
    }

    /// Lets all holds expire, and then the days pass.
    pub(super) fn wait(&mut self, days: u64) {
        for (index, request) in self.running.clone().into_iter().enumerate() {
            if request.expired.is_none() {
                let charge = self.charge(request, request.kind.estimate(), true);
                self.running[index].expired = Some((self.day, charge));
            }
        }
        for _ in 0..days {
            let (month, left) = (self.month(), self.left(self.latest_quota));
            self.day += 1;
            if self.month() > month && self.file.overflows {
                if std::mem::take(&mut self.has_hits) {
                    (self.unused, self.idle) = (left, [0, 0]);
                } else {
                    self.idle = [self.idle[0] + 1, self.idle[1] + self.latest_quota];
                }
                self.cap = self.latest_quota.div_ceil(2);
            }
        }
    }

    /// Returns the balance; `None` if the ID had another payment.
    pub(super) fn top_up(&mut self, id: u64, amount: u64, expires: Payer) -> Option<i64> {
        let start = self.file.credits(self.is_pro);
        self.credits
            .add(id, amount, expires, start, self.day)
            .then(|| self.credits.balance(start, self.day))
    }

    pub(super) fn books(&self) -> Books {
        let mut totals = BTreeMap::<_, [u64; 2]>::new();
        for &Charge { request, month, hits, is_estimated } in
            self.charges.iter().filter(|it| it.hits > 0)
        {
            let date = self.start_of(month);
            let (tier, quota) =
                (self.file.tier(request.is_pro), request.file.monthly(request.is_pro));
            let total = totals.entry((self.file.name("monthly"), date, tier, quota)).or_default();
            total[0] += hits;
            total[1] += if is_estimated { hits } else { 0 };
        }
        let balance = |start| self.credits.balance(start, self.day);
        let (bought, expired) = (balance(0).max(0) as u64, self.credits.expired(self.day));
        Books { totals, balance: balance(self.file.credits(self.is_pro)), bought, expired }
    }

    fn charge(&mut self, request: Request, cost: u64, is_estimated: bool) -> usize {
        let (quota, start) =
            (request.file.monthly(request.is_pro), request.file.credits(request.is_pro));
        let hits = if request.file.overflows { cost.min(self.allowance(quota)) } else { cost };
        let rest = if request.file.overflows { cost - hits } else { cost };
        self.credits.spend(self.charges.len(), rest, start, self.day);
        self.has_hits |= hits > 0;
        self.latest_quota = if hits > 0 { quota } else { self.latest_quota };
        self.charges.push(Charge { request, month: self.month(), hits, is_estimated });
        self.charges.len() - 1
    }

    fn rolled_over(&self, quota: u64) -> u64 {
        let idle = self.idle[1].min(self.idle[0].saturating_mul(quota));
        self.cap.min(self.unused.max(0) as u64 + idle)
    }

    /// The hits that the running window has left under a quota; negative after an overrun.
    fn left(&self, quota: u64) -> i64 {
        let used: u64 =
            self.charges.iter().filter(|it| it.month == self.month()).map(|it| it.hits).sum();
        (quota + self.rolled_over(quota)) as i64 - used as i64
    }

    fn allowance(&self, quota: u64) -> u64 {
        self.left(quota).max(0) as u64
    }

    /// The date on which a bill says that a month's window starts.
    fn start_of(&self, month: usize) -> String {
        // The client is created on this day, and no window reaches back into an ended month.
        if month == 0 {
            return "2027-01-01".to_owned();
        }
        let year = 2026 + month.div_ceil(12);
        let number = (month + 11) % 12 + 1;
        format!("{year}-{number:02}-{:02}", self.billing_day.min(MONTHS[month]))
    }

    /// The month in which the running window started.
    fn month(&self) -> usize {
        let (mut month, mut day) = (1, self.day + 1);
        while day > MONTHS[month] {
            day -= MONTHS[month];
            month += 1;
        }
        month - usize::from(day < self.billing_day.min(MONTHS[month]))
    }
}
