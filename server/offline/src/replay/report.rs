//! The result of a replay, as `-o json` prints it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tollgate_core::text::counted;

/// What a configuration would have done to the requests of some logs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Report {
    /// The lines that are not empty.
    pub lines: u64,
    /// The requests that were replayed.
    pub requests: u64,
    /// The requests that were denied, for any reason.
    pub denied: u64,
    /// The time of the first request.
    pub first: String,
    /// The time of the last.
    pub last: String,
    /// The requests by the format of their lines.
    pub formats: BTreeMap<String, u64>,
    /// The requests that were earlier than the line before them, and were sorted.
    pub unordered: u64,
    /// The other lines.
    pub skipped: Vec<SkippedLines>,
    /// The denials by their reason.
    pub reasons: BTreeMap<String, u64>,
    /// The routes that got requests.
    pub routes: Vec<RouteReport>,
    /// Each limit that counted a request, once for each of its quotas.
    pub limits: Vec<LimitReport>,
    /// The limits that need something which the log lacks.
    pub unevaluated: Vec<UnevaluatedReport>,
    /// The differences from the file of `--against`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<Changes>,
    /// The verdicts that differ from those in Tollgate's own log.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub differs_from_log: Option<LogDifferences>,
    /// The requests over time.
    pub timeline: Timeline,
    /// Reasons to doubt the result.
    pub warnings: Vec<String>,
}

/// The lines that were skipped for one reason.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SkippedLines {
    /// The reason, in words.
    pub reason: String,
    /// The number of skipped lines.
    pub lines: u64,
    /// The first of them, as `FILE:LINE`.
    pub first: String,
}

/// The requests of one route.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RouteReport {
    /// The route's ID.
    pub route: String,
    /// The route's requests.
    pub requests: u64,
    /// The requests that were denied.
    pub denied: u64,
    /// The most requests in one minute of the clock.
    pub peak_per_minute: u64,
}

/// The counters that have one quota of a limit. Each counts as one caller.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LimitReport {
    /// The limit's name.
    pub limit: String,
    /// Whose quota this is, unless it is the limit's: `tier NAME`, or `own` for those of clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota_of: Option<String>,
    /// The quota's number; absent if it is unlimited, or differs between callers.
    pub number: Option<u64>,
    /// What that number counts, such as `per 1m` or `in flight`.
    pub unit: String,
    /// Whether the limit only counts. `denied` then has the requests that it would deny.
    pub shadow: bool,
    /// Whether it is a token bucket whose needed numbers are both its rate and its burst.
    pub moves_burst: bool,
    /// The requests that it counted.
    pub requests: u64,
    /// The requests that the limit denied.
    pub denied: u64,
    /// The limit's callers.
    pub callers: u64,
    /// The callers with a denial.
    pub denied_callers: u64,
    /// The callers' most hits in one window.
    pub peaks: Peaks,
    /// The smallest numbers that would deny few callers.
    pub needed: Needed,
    /// The callers with the most denials, and then with the highest peaks.
    pub top: Vec<CallerReport>,
}

/// The distribution of the callers' peaks.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Peaks {
    /// The median.
    pub median: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The highest.
    pub max: u64,
}

/// The smallest numbers at which at most a share of the callers gets a denial. One is absent if a
/// token bucket's `burst` is too small at any rate.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Needed {
    /// For 1 %.
    pub deny_1_percent: Option<u64>,
    /// For 0.1 %.
    pub deny_1_permille: Option<u64>,
    /// For none.
    pub deny_none: Option<u64>,
}

/// One counter of a limit.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CallerReport {
    /// Its values, such as `ip=203.0.113.7`; empty for a shared counter.
    pub caller: String,
    /// The caller's requests.
    pub requests: u64,
    /// The requests that the limit denied.
    pub denied: u64,
    /// The caller's most hits in one window.
    pub peak: u64,
    /// The smallest number that would deny it nothing.
    pub needed: Option<u64>,
}

/// A limit that could not be evaluated for some requests.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnevaluatedReport {
    /// The limit's name.
    pub limit: String,
    /// The values that the log lacks.
    pub missing: String,
    /// The requests that the limit did not count.
    pub left_out: u64,
    /// Those that it counted with the values and costs which the log has for it.
    pub as_logged: u64,
}

/// The requests whose outcome differs between two files.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    /// The totals.
    #[serde(flatten)]
    pub counts: ChangeCounts,
    /// The callers that have such a request.
    pub callers: u64,
    /// Each kind of change, the most frequent first.
    pub outcomes: Vec<ChangedOutcome>,
    /// The callers with the most changes.
    pub top: Vec<ChangedCaller>,
}

/// Numbers of changed requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChangeCounts {
    /// Allowed before, and denied now.
    pub newly_denied: u64,
    /// Denied before, and allowed now.
    pub newly_allowed: u64,
    /// With the same verdict, but another route or reason.
    pub other: u64,
}

/// One kind of change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangedOutcome {
    /// The outcome under the file of `--against`.
    pub before: String,
    /// The outcome under the file of `--config`.
    pub after: String,
    /// The number of requests.
    pub requests: u64,
}

/// The changes of one client, user or address.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ChangedCaller {
    /// Such as `client=acme`.
    pub caller: String,
    /// The caller's changed requests.
    #[serde(flatten)]
    pub counts: ChangeCounts,
}

/// The requests whose verdict is not the logged one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LogDifferences {
    /// The number of requests that differ.
    pub requests: u64,
    /// The first of them, as `FILE:LINE`.
    pub first: Vec<String>,
}

/// Requests in intervals of equal length.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Timeline {
    /// The start of the first interval, in seconds since 1970.
    pub start: u64,
    /// The length of each.
    pub step_seconds: u64,
    /// The allowed requests of each.
    pub allowed: Vec<u64>,
    /// The denied ones.
    pub denied: Vec<u64>,
}

impl Report {
    /// The unevaluated limits and the warnings, in words.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for UnevaluatedReport { limit, missing, left_out, as_logged } in &self.unevaluated {
            let cause = format!("the log has no {missing}, so the limit `{limit}`");
            if *left_out > 0 {
                notes.push(format!("{cause} was left out for {}", counted(left_out, "request")));
            }
            if *as_logged > 0 {
                let requests = counted(as_logged, "request");
                notes.push(format!("{cause} took the logged values and costs for {requests}"));
            }
        }
        notes.extend(self.warnings.iter().cloned());
        notes
    }

    /// Shortens each list of callers.
    pub fn truncate(&mut self, callers: usize) {
        self.limits.iter_mut().for_each(|limit| limit.top.truncate(callers));
        self.changes.iter_mut().for_each(|changes| changes.top.truncate(callers));
    }
}

impl Changes {
    /// The totals in a sentence.
    pub fn summary(&self) -> String {
        let ChangeCounts { newly_denied, newly_allowed, other } = self.counts;
        if self.callers == 0 {
            return "no request has another outcome".to_owned();
        }
        format!(
            "{} of {}: {newly_denied} newly denied, {newly_allowed} newly allowed, {other} with \
             another route or reason",
            counted(newly_denied + newly_allowed + other, "request"),
            counted(self.callers, "caller")
        )
    }
}

impl LimitReport {
    /// The limit's name, and what sets this quota apart.
    pub fn title(&self) -> String {
        let notes = self.quota_of.iter().map(String::as_str).chain(self.shadow.then_some("shadow"));
        match Vec::from_iter(notes).join(", ") {
            notes if notes.is_empty() => self.limit.clone(),
            notes => format!("{} ({notes})", self.limit),
        }
    }

    /// Such as `60 per 1m`.
    pub fn quota(&self) -> String {
        match (self.number, self.quota_of.as_deref()) {
            (Some(number), _) => format!("{number} {}", self.unit),
            (None, Some(OWN_QUOTAS)) => format!("various {}", self.unit),
            (None, _) => "unlimited".to_owned(),
        }
    }
}

/// The `quota_of` of the quotas that clients have for themselves.
pub(super) const OWN_QUOTAS: &str = "own";
