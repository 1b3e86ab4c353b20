//! Exports the totals of metered counters.

use std::collections::BTreeSet;
use std::ops::Range;

use time::Date;
use time::macros::{date, format_description};
use time::util::days_in_year;
use tollgate_admin_api::view::{UsageHistory, UsageTotal};
use tollgate_config::excerpt;
use tollgate_core::bucket::{Account, DAYS_MAX, WINDOWS_MAX, WindowTotal};
use tollgate_core::descriptor::Entry;
use tollgate_core::limit::Day;
use tollgate_core::plan::Label;
use tollgate_core::store::DurableCounter;
use tollgate_core::time::Wall;
use tollgate_service::decide::DecideError;
use tollgate_service::ledger::{AccountCursor, CounterName, Groups, LedgerError};
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format::rfc3339;

use super::ClientHandler;
use crate::counters::format_entries;
use crate::error::{ApiError, ApiResult};
use crate::request::Query;
use crate::warnings;

/// In seconds.
const HOUR: u64 = 3_600;

/// Rows of a CSV response, which has no pages.
const CSV_ROWS_MAX: usize = 50_000;

/// Counters that are exported before the thread offers its core to others, on average.
const COUNTERS_PER_TURN: u64 = 16;

/// The parameters of `GET /v1/usage/history`.
pub(crate) struct HistoryQuery {
    /// `None` for all that is kept.
    period: Option<Range<Day>>,
    is_by_day: bool,
    client: Option<String>,
    name: Option<String>,
    after: AccountCursor,
    rows: usize,
    pub(crate) is_csv: bool,
}

impl HistoryQuery {
    pub(crate) fn parse(query: &str) -> ApiResult<Self> {
        let query =
            Query::parse(query, &["period", "by", "client", "name", "format", "after", "limit"])?;
        let is = |name, [default, other]: [&str; 2]| match query.text(name) {
            Some(found) if found != default && found != other => Err(ApiError::bad_request(
                format!("`{name}` must be `{default}` or `{other}`, found `{found}`"),
            )),
            found => Ok(found == Some(other)),
        };
        let (is_by_day, is_csv) = (is("by", ["window", "day"])?, is("format", ["json", "csv"])?);
        if is_csv && query.text("limit").is_some() {
            let message =
                "`limit` is the size of a page, and CSV has none; select a limit with `name`";
            return Err(ApiError::bad_request(message));
        }
        let invalid =
            || ApiError::bad_request("invalid `after`: pass the `next` value of the previous page");
        let after = query.text("after").map(|it| AccountCursor::parse(it).ok_or_else(invalid));
        Ok(Self {
            period: query.text("period").filter(|it| *it != "all").map(parse_period).transpose()?,
            is_by_day,
            client: query.text("client").map(str::to_owned),
            name: query.text("name").map(str::to_owned),
            after: after.transpose()?.unwrap_or_default(),
            rows: if is_csv { CSV_ROWS_MAX } else { query.page_size()? },
            is_csv,
        })
    }

    fn is_wanted(&self, counter: &DurableCounter) -> bool {
        // Most labels fail the cheap test, which runs under a lock.
        let has = |value: &String| counter.text.contains(value);
        let may_match = self.name.iter().all(has)
            && (self.client.iter().all(has) || Label::is_truncated(&counter.text));
        may_match
            && counter.account().is_some_and(|it| it.window.hits > 0 || it.past.is_some())
            && CounterName::parse(&counter.text).is_some_and(|name| {
                self.client
                    .as_deref()
                    .is_none_or(|client| name.client().map_or(name.is_truncated, |it| it == client))
                    && self.name.as_deref().is_none_or(|limit| name.limit == limit)
            })
    }

    /// The first value of all wanted counters, which chooses their group. Nothing says by what a
    /// retired or removed limit has counted.
    fn first_entry(&self, active: &ActiveConfig) -> Option<Entry<'_>> {
        let first = Entry { key: "client", value: self.client.as_deref()? };
        let is_selected = |limit: &str| self.name.as_deref().is_none_or(|name| name == limit);
        let mut is_known = false;
        for limit in active.authorization.named.iter().filter(|it| is_selected(&it.name)) {
            let is_later = limit.by.iter().skip(1).any(|(key, _)| **key == *first.key);
            if is_later && limit.quota.is_some_and(|quota| quota.is_durable()) {
                return None;
            }
            is_known = true;
        }
        let is_retired = active.authorization.retired_limits.iter().any(|it| is_selected(it));
        (is_known && !is_retired).then_some(first)
    }

    fn includes(&self, day: Day) -> bool {
        self.period.as_ref().is_none_or(|period| period.contains(&day))
    }

    /// Whether a counter with these closed windows may have forgotten one of the period.
    fn precedes(&self, closed: &[WindowTotal]) -> bool {
        let (Some(period), Some(oldest)) = (&self.period, closed.first()) else { return false };
        // Daylight saving time shortens a window by up to two hours, and no month has under 28 days.
        let days = (oldest.ends.since(oldest.starts).as_secs() + 2 * HOUR) / (24 * HOUR);
        let previous = Day(oldest.first_day.0.saturating_sub(days.min(28) as u16));
        closed.len() >= WINDOWS_MAX && previous >= period.start
    }
}

impl ClientHandler<'_> {
    /// One page of totals. It ends after a whole counter, so it may exceed its size by one's rows.
    pub(crate) async fn history(&self, query: &HistoryQuery) -> ApiResult<UsageHistory> {
        let (ledger, active) = (self.decider.ledger(), self.decider.snapshot());
        let after = ledger.resume_at(query.after).ok_or_else(|| {
            let message = "invalid `after`: the order of the counters has changed; start again";
            ApiError::bad_request(message)
        })?;
        let (groups, skipped) = self.catch_up(query, &active).await.map_err(DecideError::from)?;
        let now = self.decider.now().epoch;
        let mut export = Export {
            query,
            active: &active,
            now,
            totals: Vec::new(),
            cut: BTreeSet::new(),
            has_truncated: false,
        };
        let (mut accounts, mut cursor, mut page) =
            (ledger.accounts(groups), Some(after), Vec::new());
        while let Some(from) = cursor.filter(|_| export.totals.len() < query.rows) {
            let read = accounts.read(from, |counter| query.is_wanted(counter), &mut page);
            cursor = read.await.map_err(DecideError::from)?;
            for (key, counter) in page.drain(..) {
                export.now = accounts.time();
                export.add(&counter);
                // On a machine with few cores, a worker may be waiting for this one.
                if key.low().is_multiple_of(COUNTERS_PER_TURN) {
                    std::thread::yield_now();
                }
                if export.totals.len() >= query.rows {
                    cursor = Some(from.after(key));
                    break;
                }
            }
            tokio::task::yield_now().await;
        }
        let warnings = export.warnings().into_iter().chain(skipped).collect();
        let totals = export.totals;
        if query.is_csv {
            let message = "the CSV would be too long; set `client`, or run `tollgate usage --period PERIOD -o csv`";
            cursor.map_or(Ok(()), |_| Err(ApiError::bad_request(message)))?;
        }
        Ok(UsageHistory { totals, next: cursor.map(|it| it.to_string()), warnings })
    }

    /// The groups to read, all up to date, and a warning if those are only the client's.
    async fn catch_up(
        &self,
        query: &HistoryQuery,
        active: &ActiveConfig,
    ) -> Result<(Groups, Option<String>), LedgerError> {
        let ledger = self.decider.ledger();
        match (ledger.catch_up(Groups::ALL).await, query.first_entry(active)) {
            (Err(LedgerError::Unreadable(lost)), Some(first)) => {
                let own = Groups::from_iter([ledger.group_of(first)]);
                ledger.catch_up(own).await?;
                let warning = format!(
                    "Raft group {lost} is unavailable, so only this client's group was read; it has \
                     all of the client's totals for the configured limits"
                );
                Ok((own, Some(warning)))
            }
            (result, _) => result.map(|()| (Groups::ALL, None)),
        }
    }
}

/// The rows of one page.
struct Export<'a> {
    query: &'a HistoryQuery,
    active: &'a ActiveConfig,
    now: Wall,
    totals: Vec<UsageTotal>,
    /// The limits with a counter whose windows do not reach back to the period.
    cut: BTreeSet<String>,
    /// Whether a counter was left out whose truncated label may be the client's.
    has_truncated: bool,
}

impl Export<'_> {
    fn add(&mut self, counter: &DurableCounter) {
        let (Some(account), Some(name)) = (counter.account(), CounterName::parse(&counter.text))
        else {
            return;
        };
        if name.is_truncated && name.client().is_none() && self.query.client.is_some() {
            self.has_truncated = true;
            return;
        }
        let record = name.client().and_then(|client| self.active.authorization.client(client));
        let others = name.values.iter().filter(|entry| entry.key != "client");
        let of = match name.is_truncated {
            true => Label::printable(&counter.text),
            false => format_entries(others),
        };
        let total = |day: Day, used, closed| UsageTotal {
            client: name.client().map(str::to_owned),
            limit: name.limit.to_owned(),
            of: of.clone(),
            date: date(day),
            used,
            closed,
            tier: record.as_ref().and_then(|record| record.tier.clone()).map(String::from),
            labels: record.as_ref().map(|record| record.labels.clone()).unwrap_or_default(),
            ..UsageTotal::default()
        };
        let (history, query, now) = (account.history(), self.query, self.now);
        if query.is_by_day {
            let days = history.days.into_iter().filter(|(day, _)| query.includes(*day));
            return self
                .totals
                .extend(days.map(|(day, used)| total(day, used, is_closed(account, day, now))));
        }
        let windows = history.windows.iter().filter(|window| query.includes(window.first_day));
        self.totals.extend(windows.map(|it| UsageTotal {
            start: Some(rfc3339(it.starts)),
            end: Some(rfc3339(it.ends)),
            ..total(it.first_day, it.hits, it.ends <= now)
        }));
        let running = usize::from(account.window.hits > 0);
        if query.precedes(&history.windows[..history.windows.len() - running])
            && !self.cut.contains(name.limit)
        {
            self.cut.insert(name.limit.to_owned());
        }
    }

    fn warnings(&self) -> Vec<String> {
        let HistoryQuery { period, is_by_day, name, .. } = self.query;
        let cut = |name| {
            format!(
                "totals of `{name}` are missing, because a counter keeps its last {WINDOWS_MAX} windows; for recent days, use `--by day`"
            )
        };
        let mut warnings: Vec<_> = self.cut.iter().map(cut).collect();
        if self.has_truncated {
            let message = "counters with truncated labels may be this client's; export all clients";
            warnings.push(message.to_owned());
        }
        let oldest = Day(Day::at(self.now, 0).0.saturating_sub(DAYS_MAX));
        if *is_by_day && period.as_ref().is_some_and(|period| period.start < oldest) {
            warnings.push(format!(
                "days before {} may be missing, because a counter keeps its last {DAYS_MAX} days",
                date(oldest)
            ));
        }
        let mut metered = self
            .active
            .authorization
            .named
            .iter()
            .filter(|it| it.quota.is_some_and(|it| it.is_metered));
        match name {
            Some(name) if !metered.any(|limit| *limit.name == **name) => {
                let unmetered = || {
                    format!("limit `{}` is not metered; set `metered: true` on it", excerpt(name))
                };
                warnings.push(warnings::limit_name(self.active, name).unwrap_or_else(unmetered));
            }
            None if metered.next().is_none() => {
                warnings
                    .push("no limit keeps a usage history; set `metered: true` on one".to_owned());
            }
            _ => {}
        }
        warnings
    }
}

/// Whether a day's total is final. A refund can lower any day of the running window. Windows that are
/// shorter than a day do not say when it ends, so the latest stays open until it has in every zone.
fn is_closed(account: &Account, day: Day, now: Wall) -> bool {
    let window = &account.window;
    let is_latest = day >= account.day && now < Day(day.0.saturating_add(2)).utc_start();
    let is_short = window.ends.since(window.starts).as_secs() < 23 * HOUR;
    !(is_short && is_latest) && (day < window.first_day || window.ends <= now)
}

fn date(day: Day) -> String {
    let mut text = rfc3339(day.utc_start());
    text.truncate("2026-11-01".len());
    text
}

fn parse_period(text: &str) -> ApiResult<Range<Day>> {
    days_of(text).ok_or_else(|| {
        ApiError::bad_request(format!(
            "invalid period `{}`: expected a year, month or day, such as `2026-11`, or `all`",
            excerpt(text)
        ))
    })
}

/// The days of `2026`, `2026-11` or `2026-11-05`.
fn days_of(period: &str) -> Option<Range<Day>> {
    let (rest, length): (_, fn(Date) -> u16) = match period.len() {
        4 => ("-01-01", |first| days_in_year(first.year())),
        7 => ("-01", |first| first.month().length(first.year()).into()),
        _ => ("", |_| 1),
    };
    let format = format_description!("[year]-[month]-[day]");
    let first = Date::parse(&format!("{period}{rest}"), format).ok()?;
    let start = u16::try_from((first - date!(1970 - 01 - 01)).whole_days()).ok()?;
    Some(Day(start)..Day(start.saturating_add(length(first))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn period_covers_its_days() {
        for (text, first, count) in [
            ("2024", "2024-01-01", 366),
            ("2026-02", "2026-02-01", 28),
            ("2026-11-05", "2026-11-05", 1),
        ] {
            let days = parse_period(text).unwrap();
            assert_eq!((&*date(days.start), days.end.0 - days.start.0), (first, count));
        }
        for text in
            ["2026-13", "2026-02-30", "2026-1", "202", "2026/11", "last", "9999", "2026-11-0x"]
        {
            assert!(parse_period(text).is_err(), "{text}");
        }
    }
}
