//! Exports the totals of metered counters.

use std::collections::BTreeSet;
use std::ops::Range;

use time::Date;
use time::macros::{date, format_description};
use time::util::days_in_year;
use tollgate_admin_api::view::{UsageHistory, UsageTotal};
use tollgate_admin_api::{op, usage_csv};
use tollgate_config::excerpt;
use tollgate_core::bucket::{Account, DAYS_MAX, Line, Span, Terms, WINDOWS_MAX, WindowTotal};
use tollgate_core::limit::Day;
use tollgate_core::time::Wall;
use tollgate_service::respond::FullResponse;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format::rfc3339;

use super::ClientHandler;
use super::export::{ExportQuery, Exported, csv};
use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle, json};
use crate::warnings;

/// In seconds.
const HOUR: u64 = 3_600;

/// The parameters of `GET /v1/usage/history`.
struct HistoryQuery {
    /// `None` for all that is kept.
    period: Option<Range<Day>>,
    is_by_day: bool,
    /// Whether a window has a row for each tier and quota.
    is_by_tier: bool,
    export: ExportQuery,
}

impl HistoryQuery {
    fn new(op: op::UsageHistory) -> ApiResult<Self> {
        let op::UsageHistory { period, by, client, name, format, after, limit } = op;
        Ok(Self {
            period: period.as_deref().filter(|it| *it != "all").map(parse_period).transpose()?,
            is_by_day: by.as_deref() == Some("day"),
            is_by_tier: by.as_deref() == Some("tier"),
            export: ExportQuery::new(op::Balances { client, name, format, after, limit })?,
        })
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

/// One page of totals.
impl Handle<op::UsageHistory> for ClientHandler<'_> {
    async fn handle(self, op: op::UsageHistory, _: &Call) -> ApiResult<UsageHistory> {
        let query = &HistoryQuery::new(op)?;
        let active = self.decider.snapshot();
        let now = self.decider.now().epoch;
        let mut export =
            Export { query, active: &active, now, cut: BTreeSet::new(), has_current_tiers: false };
        let has_totals = |it: &Account| it.window.hits > 0 || it.past.is_some();
        let page = self
            .export(&query.export, &active, has_totals, |counter| export.rows(&counter))
            .await?;
        let warnings = export.warnings().into_iter().chain(page.warnings).collect();
        Ok(UsageHistory { totals: page.rows, next: page.next, warnings })
    }

    fn encoder(op: &op::UsageHistory) -> fn(&UsageHistory) -> FullResponse {
        match op.format.as_deref() {
            Some("csv") => |page| csv(usage_csv::write(&page.totals), &page.warnings),
            _ => json,
        }
    }
}

/// The rows of one page.
struct Export<'a> {
    query: &'a HistoryQuery,
    active: &'a ActiveConfig,
    now: Wall,
    /// The limits with a counter whose windows do not reach back to the period.
    cut: BTreeSet<String>,
    /// Whether a closed window has the tier of its client's record, for lack of its own.
    has_current_tiers: bool,
}

impl Export<'_> {
    fn rows(&mut self, counter: &Exported<'_>) -> Vec<UsageTotal> {
        let Exported { account, now, .. } = *counter;
        let (history, lines, query) = (account.history(), account.all_lines(), self.query);
        let running = usize::from(account.window.hits > 0);
        if !query.is_by_day && query.precedes(&history.windows[..history.windows.len() - running]) {
            self.cut.insert(counter.limit.clone());
        }
        let total = |day: Day, Line { terms, hits, estimated, .. }, closed| UsageTotal {
            client: counter.client.clone(),
            limit: counter.limit.clone(),
            of: counter.of.clone(),
            date: date(day),
            used: hits,
            estimated,
            closed,
            quota: terms.as_ref().and_then(|terms| terms.quota),
            tier: match &terms {
                Some(terms) => terms.tier.as_deref(),
                None => counter.record.as_ref().and_then(|record| record.tier.as_deref()),
            }
            .map(|tier| self.active.authorization.renames.tiers.current(tier).to_owned()),
            labels: counter.labels(),
            ..UsageTotal::default()
        };
        if query.is_by_day {
            let days = history.days.into_iter().filter(|(day, _)| query.includes(*day));
            let row = |(day, hits)| {
                total(day, Line::sum(&lines, Span::Day(day), hits), is_closed(account, day, now))
            };
            return days.map(row).collect();
        }
        let mut rows = Vec::new();
        for window in history.windows.iter().filter(|window| query.includes(window.first_day)) {
            let span = Span::window(window.starts);
            let parts = match query.is_by_tier {
                true => Line::of_total(&lines, span, window.hits),
                false => vec![Line::sum(&lines, span, window.hits)],
            };
            let is_split = parts.len() > 1;
            for mut line in parts {
                // Beside known tiers, the record's tier would be a misleading guess.
                line.terms = line.terms.or(is_split.then_some(Terms { tier: None, quota: None }));
                let has_tier = counter.record.as_ref().is_some_and(|record| record.tier.is_some());
                self.has_current_tiers |= has_tier && line.terms.is_none() && window.ends <= now;
                rows.push(UsageTotal {
                    start: Some(rfc3339(window.starts)),
                    end: Some(rfc3339(window.ends)),
                    ..total(window.first_day, line, window.ends <= now)
                });
            }
        }
        rows
    }

    fn warnings(&self) -> Vec<String> {
        let HistoryQuery { period, is_by_day, export: ExportQuery { name, .. }, .. } = self.query;
        let cut = |name| {
            format!(
                "totals of `{name}` are missing, because a counter keeps its last {WINDOWS_MAX} windows; for recent days, use `--by day`"
            )
        };
        let mut warnings: Vec<_> = self.cut.iter().map(cut).collect();
        if self.has_current_tiers {
            let message = "totals from before feature level 16 show the client's current tier; \
                           `tollgate clients show` lists its changes";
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
            Some(name) if !metered.any(|limit| limit.has_name(name)) => {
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
