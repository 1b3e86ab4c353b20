//! Exports the totals of metered counters and their corrections, completely or not at all.

use std::collections::BTreeSet;

use tollgate_admin_api::op;
use tollgate_admin_api::usage_csv::{self, Reader};
use tollgate_admin_api::view::{UsageHistory, UsageTotal};
use tollgate_auth::LimitAttribute;
use tollgate_config::excerpt;
use tollgate_core::bucket::{Account, Entry, Line, Span, Terms, WindowTotal, kept_days};
use tollgate_core::limit::Day;
use tollgate_core::time::Wall;
use tollgate_service::respond::FullResponse;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format::rfc3339;

use super::ClientHandler;
use super::export::{ExportQuery, Exported, csv};
use super::period::{Period, date};
use crate::error::{ApiError, ApiResult};
use crate::request::{Call, Handle, json};
use crate::{codes, warnings};

const DAY_SECONDS: u64 = 86_400;

/// The parameters of `GET /v1/usage/history`.
struct HistoryQuery {
    period: Period,
    is_by_day: bool,
    /// Whether a window has a row for each tier and quota.
    is_by_tier: bool,
    export: ExportQuery,
}

impl HistoryQuery {
    fn new(op: op::UsageHistory) -> ApiResult<Self> {
        let op::UsageHistory { period, by, client, name, format, after, limit } = op;
        Ok(Self {
            period: Period::parse(period.as_deref())?,
            is_by_day: by.as_deref() == Some("day"),
            is_by_tier: by.as_deref() == Some("tier"),
            export: ExportQuery::new(op::Balances { client, name, format, after, limit })?,
        })
    }

    /// Refuses a period so old that the counters of idle clients may be gone, which leave no trace.
    fn refuse_expired(&self, active: &ActiveConfig, today: Day) -> ApiResult<()> {
        let Period::Days(days) = &self.period else { return Ok(()) };
        for limit in &active.authorization.named {
            let Some(quota) = limit.quota.filter(|quota| quota.is_metered) else { continue };
            let is_selected = self.export.name.as_ref().is_none_or(|name| limit.has_name(name));
            let kept = kept_days(quota.window);
            let oldest = Day(today.0.saturating_sub(kept - 1));
            if is_selected && days.start < oldest {
                return Err(incomplete(&format!(
                    "limit `{}` keeps its totals for {kept} days; export a period from {} on",
                    limit.name,
                    date(oldest)
                )));
            }
        }
        Ok(())
    }
}

/// One page of totals.
impl Handle<op::UsageHistory> for ClientHandler<'_> {
    async fn handle(self, op: op::UsageHistory, _: &Call) -> ApiResult<UsageHistory> {
        let query = &HistoryQuery::new(op)?;
        let active = self.decider.snapshot();
        query.refuse_expired(&active, Day::at(self.decider.now().epoch, 0))?;
        let mut export =
            Export { query, active: &active, cut: BTreeSet::new(), has_current_tiers: false };
        let has_totals = |it: &Account| it.window.hits > 0 || it.past.is_some();
        let page = self
            .export(&query.export, &active, has_totals, |counter| export.rows(&counter))
            .await?;
        let warnings = export.warnings().into_iter().chain(page.warnings).collect();
        Ok(UsageHistory { totals: page.rows, next: page.next, warnings })
    }

    fn encoder(op: &op::UsageHistory) -> fn(&UsageHistory) -> FullResponse {
        fn write(page: &UsageHistory, reader: Reader) -> FullResponse {
            csv(usage_csv::write(&page.totals, reader), &page.warnings)
        }
        match Reader::of_format(op.format.as_deref()) {
            Some(Reader::Program) => |page| write(page, Reader::Program),
            Some(Reader::Spreadsheet) => |page| write(page, Reader::Spreadsheet),
            None => json,
        }
    }
}

/// The rows of one page.
struct Export<'a> {
    query: &'a HistoryQuery,
    active: &'a ActiveConfig,
    /// The limits with a counter that has dropped totals.
    cut: BTreeSet<String>,
    /// Whether a closed window has the tier of its client's record, for lack of its own.
    has_current_tiers: bool,
}

impl Export<'_> {
    fn rows(&mut self, counter: &Exported<'_>) -> ApiResult<Vec<UsageTotal>> {
        if self.query.is_by_day { self.day_rows(counter) } else { self.window_rows(counter) }
    }

    fn day_rows(&mut self, counter: &Exported<'_>) -> ApiResult<Vec<UsageTotal>> {
        let account = counter.account;
        let period = &self.query.period;
        let lost = account.lost_day();
        if let Some(lost) = lost {
            self.check_loss(counter, lost, "")?;
        }
        let is_wanted = |day| period.includes(day) && lost < Some(day);
        let lines = account.all_lines();
        let mut rows = Vec::new();
        for (day, hits) in account.history().days.into_iter().filter(|(day, _)| is_wanted(*day)) {
            let row = self.row(counter, day, &Line::sum(&lines, Span::Day(day), hits));
            rows.push(UsageTotal { closed: self.is_closed(counter, day), ..row });
        }
        for (correction, closed) in corrections(account) {
            if let [line @ Line { span: Span::Day(day), .. }] = &correction.lines[..]
                && is_wanted(*day)
            {
                rows.push(as_correction(self.row(counter, *day, line), correction.at, closed));
            }
        }
        Ok(rows)
    }

    fn window_rows(&mut self, counter: &Exported<'_>) -> ApiResult<Vec<UsageTotal>> {
        let account = counter.account;
        let period = &self.query.period;
        let lost = account.lost_window();
        if let Some(lost) = lost {
            let has_days = account.lost_day().is_none_or(|day| !period.needs(day));
            let by_day = if has_days { ", or the sums of its dates with `--by day`" } else { "" };
            self.check_loss(counter, lost.first_day, by_day)?;
        }
        let is_wanted = |window: WindowTotal| {
            period.includes(window.first_day) && lost.is_none_or(|lost| lost.ends <= window.starts)
        };
        let has_tier = counter.record.as_ref().is_some_and(|record| record.tier.is_some());
        let mut rows = Vec::new();
        for Entry { window, lines, .. } in account.window_totals() {
            if !is_wanted(window) {
                continue;
            }
            let span = Span::window(window.starts);
            let parts = match self.query.is_by_tier {
                true => Line::of_total(&lines, span, window.hits),
                false => vec![Line::sum(&lines, span, window.hits)],
            };
            let is_split = parts.len() > 1;
            let closed = window.ends <= counter.now;
            for mut line in parts {
                // Beside known tiers, the record's tier would be a misleading guess.
                line.terms = line.terms.or(is_split.then_some(Terms { tier: None, quota: None }));
                self.has_current_tiers |= has_tier && line.terms.is_none() && closed;
                rows.push(UsageTotal { closed, ..self.window_row(counter, window, &line) });
            }
        }
        for (correction, closed) in corrections(account).filter(|(it, _)| is_wanted(it.window)) {
            for line in &correction.lines {
                let row = self.window_row(counter, correction.window, line);
                rows.push(as_correction(row, correction.at, closed));
            }
        }
        Ok(rows)
    }

    /// Fails if the period needs the totals that a counter has dropped, which reach to `lost`.
    fn check_loss(&mut self, counter: &Exported<'_>, lost: Day, remedy: &str) -> ApiResult<()> {
        if matches!(self.query.period, Period::Kept) {
            self.cut.insert(counter.limit.clone());
        }
        if !self.query.period.needs(lost) {
            return Ok(());
        }
        Err(incomplete(&format!(
            "limit `{}` no longer has all totals of `{}` up to {}; export a period from {} on{remedy}",
            counter.limit,
            excerpt(counter.client.as_deref().unwrap_or(&counter.of)),
            date(lost),
            date(Day(lost.0.saturating_add(1))),
        )))
    }

    fn window_row(&self, counter: &Exported<'_>, window: WindowTotal, line: &Line) -> UsageTotal {
        UsageTotal {
            start: Some(rfc3339(window.starts)),
            end: Some(rfc3339(window.ends)),
            ..self.row(counter, window.first_day, line)
        }
    }

    fn row(&self, counter: &Exported<'_>, day: Day, line: &Line) -> UsageTotal {
        let tier = match &line.terms {
            Some(terms) => terms.tier.as_deref(),
            None => counter.record.as_ref().and_then(|record| record.tier.as_deref()),
        };
        UsageTotal {
            client: counter.client.clone(),
            limit: counter.limit.clone(),
            of: counter.of.clone(),
            date: date(day),
            used: 0_i64.saturating_add_unsigned(line.hits),
            estimated: 0_i64.saturating_add_unsigned(line.estimated),
            quota: line.terms.as_ref().and_then(|terms| terms.quota),
            tier: tier.map(|tier| self.active.authorization.renames.tiers.current(tier).to_owned()),
            labels: counter.labels(),
            ..UsageTotal::default()
        }
    }

    /// Whether a day's total is final. A refund can lower any day of the running window. Unless
    /// windows end at midnight, the next one adds to the latest day, until that is over in every zone.
    fn is_closed(&self, counter: &Exported<'_>, day: Day) -> bool {
        let window = &counter.account.window;
        let quota = self.active.authorization.named_limit(&counter.limit).and_then(|it| it.quota);
        let ends_at_midnight = quota.is_none_or(|quota| {
            quota.window.name().is_some()
                || window.ends.since(window.starts).as_secs().is_multiple_of(DAY_SECONDS)
        });
        let is_latest =
            day >= counter.account.day && counter.now < Day(day.0.saturating_add(2)).utc_start();
        (ends_at_midnight || !is_latest) && (day < window.first_day || window.ends <= counter.now)
    }

    /// A warning for each selected limit whose totals an export of one client cannot have.
    fn limits_without_client(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        for limit in &self.active.authorization.named {
            let is_selected = self.query.export.name.as_ref().is_none_or(|it| limit.has_name(it));
            let is_metered = limit.quota.is_some_and(|quota| quota.is_metered);
            if is_selected && is_metered && !limit.is_keyed_by(&LimitAttribute::Client) {
                warnings.push(format!(
                    "limit `{}` does not count by `client`, so this export lacks its totals; export \
                     all clients",
                    limit.name
                ));
            }
        }
        warnings
    }

    fn warnings(&self) -> Vec<String> {
        let cut = |name| format!("the oldest totals of `{name}` are no longer kept");
        let mut warnings: Vec<_> = self.cut.iter().map(cut).collect();
        if self.has_current_tiers {
            let message = "totals from before feature level 16 show the client's current tier; \
                           `tollgate clients show` lists its changes";
            warnings.push(message.to_owned());
        }
        if self.query.export.client.is_some() {
            warnings.extend(self.limits_without_client());
        }
        let mut metered = self
            .active
            .authorization
            .named
            .iter()
            .filter(|it| it.quota.is_some_and(|it| it.is_metered));
        match &self.query.export.name {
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

/// Each correction of a counter, and whether it is final.
fn corrections(account: &Account) -> impl Iterator<Item = (Entry, bool)> {
    account.archive.iter().flat_map(|archive| {
        let closed = archive.corrections.iter().map(|correction| (correction, true));
        closed.chain(archive.open_corrections.iter().map(|correction| (correction, false)))
    })
}

fn as_correction(row: UsageTotal, at: Wall, closed: bool) -> UsageTotal {
    let corrected_at = Some(rfc3339(at));
    UsageTotal { corrected_at, used: -row.used, estimated: -row.estimated, closed, ..row }
}

fn incomplete(reason: &str) -> ApiError {
    let message = format!(
        "the export would be incomplete: {reason}, or another limit with `--limit`, or all that \
         is left with `--period kept`"
    );
    ApiError::new(codes::INCOMPLETE_EXPORT, message)
}
