//! The books of one client as the manual describes them. This file uses no code of Tollgate.

use std::collections::BTreeMap;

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
}

/// The exported totals and the credit balances.
#[derive(Debug, PartialEq)]
pub(super) struct Books {
    /// The used and the estimated hits, by limit, first day, tier and quota.
    pub(super) totals: BTreeMap<(String, String, String, u64), [u64; 2]>,
    pub(super) balance: i64,
    pub(super) bought: u64,
}

#[derive(Default)]
pub(super) struct Reference {
    pub(super) file: File,
    pub(super) is_pro: bool,
    pub(super) billing_day: u64,
    pub(super) day: u64,
    pub(super) running: Vec<Request>,
    charges: Vec<Charge>,
    payments: BTreeMap<u64, u64>,
    /// The credits that a starting balance has paid.
    covered: u64,
    /// The credits that were spent after the last of those.
    spent_since: u64,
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
    /// Returns the status of a new request.
    pub(super) fn start(&mut self, kind: Kind) -> u16 {
        let used: u64 =
            self.charges.iter().filter(|it| it.month == self.month()).map(|it| it.hits).sum();
        let quota = self.file.monthly(self.is_pro).saturating_sub(used);
        let credits = self.balance(self.file.credits(self.is_pro)).max(0) as u64;
        let holding = self.running.iter().filter(|request| request.expired.is_none());
        let held: u64 = holding.map(|request| request.kind.estimate()).sum();
        match kind.estimate() {
            hits if hits <= quota && hits > credits => return 402,
            hits if hits + held > quota.min(credits) => return 429,
            _ => {}
        }
        self.running.push(Request { kind, file: self.file, is_pro: self.is_pro, expired: None });
        200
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
        let kept = cost.min(self.charges[earlier].hits);
        let refund = std::mem::replace(&mut self.charges[earlier].hits, kept) - kept;
        self.charges[earlier].is_estimated = is_estimated;
        let to_bought = refund.min(self.spent_since);
        self.spent_since -= to_bought;
        self.covered = self.covered.saturating_sub(refund - to_bought);
        self.charge(request, cost - kept, is_estimated);
    }

    /// Lets all holds expire, and then the days pass.
    pub(super) fn wait(&mut self, days: u64) {
        for (index, request) in self.running.clone().into_iter().enumerate() {
            if request.expired.is_none() {
                let charge = self.charge(request, request.kind.estimate(), true);
                self.running[index].expired = Some((self.day, charge));
            }
        }
        self.day += days;
    }

    /// Returns the balance; `None` if the ID had another amount.
    pub(super) fn top_up(&mut self, id: u64, amount: u64) -> Option<i64> {
        let start = self.file.credits(self.is_pro);
        if !self.payments.contains_key(&id) {
            self.cover(start, 0);
        }
        (*self.payments.entry(id).or_insert(amount) == amount).then(|| self.balance(start))
    }

    pub(super) fn books(&self) -> Books {
        let mut totals = BTreeMap::<_, [u64; 2]>::new();
        for &Charge { request, month, hits, is_estimated } in
            self.charges.iter().filter(|it| it.hits > 0)
        {
            let (year, number) = (2026 + month.div_ceil(12), (month + 11) % 12 + 1);
            let date = format!("{year}-{number:02}-{:02}", self.billing_day.min(MONTHS[month]));
            let (tier, quota) =
                (self.file.tier(request.is_pro), request.file.monthly(request.is_pro));
            let total = totals.entry((self.file.name("monthly"), date, tier, quota)).or_default();
            total[0] += hits;
            total[1] += if is_estimated { hits } else { 0 };
        }
        let balance = self.balance(self.file.credits(self.is_pro));
        Books { totals, balance, bought: self.balance(0).max(0) as u64 }
    }

    fn charge(&mut self, request: Request, hits: u64, is_estimated: bool) -> usize {
        self.charges.push(Charge { request, month: self.month(), hits, is_estimated });
        if hits > 0 {
            self.cover(request.file.credits(request.is_pro), hits);
        }
        self.charges.len() - 1
    }

    /// The starting balance pays new hits and debts, one credit after the other.
    fn cover(&mut self, start: u64, hits: u64) {
        self.spent_since += hits;
        let mut due = hits.max(self.balance(0).min(0).unsigned_abs());
        while due > 0 && self.covered < start {
            due -= 1;
            self.covered += 1;
            self.spent_since = self.spent_since.min(due);
        }
    }

    fn spent(&self) -> u64 {
        self.charges.iter().map(|charge| charge.hits).sum()
    }

    fn balance(&self, start: u64) -> i64 {
        let granted = start.max(self.covered) + self.payments.values().sum::<u64>();
        granted as i64 - self.spent() as i64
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
