//! Pages through durable counters, for the exports of totals and of balances.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::header::CONTENT_TYPE;
use http::{HeaderValue, StatusCode};
use tollgate_admin_api::op;
use tollgate_admin_api::usage_csv::Reader;
use tollgate_auth::{Aliases, Client};
use tollgate_core::bucket::Account;
use tollgate_core::descriptor::Entry;
use tollgate_core::key::Key;
use tollgate_core::plan::Label;
use tollgate_core::store::DurableCounter;
use tollgate_core::time::Wall;
use tollgate_service::decide::DecideError;
use tollgate_service::ledger::{AccountCursor, CounterName, Groups, LedgerError};
use tollgate_service::respond::{self, FullResponse};
use tollgate_service::snapshot::ActiveConfig;

use super::ClientHandler;
use crate::counters::format_entries;
use crate::error::{ApiError, ApiResult};
use crate::request::ROWS_DEFAULT;

/// Rows of a CSV response, which has no pages.
const CSV_ROWS_MAX: usize = 50_000;

/// Counters that are exported before the thread offers its core to others, on average.
const COUNTERS_PER_TURN: u64 = 16;

/// The parameters that every export has.
pub(super) struct ExportQuery {
    pub(super) client: Option<String>,
    pub(super) name: Option<String>,
    after: AccountCursor,
    rows: usize,
    pub(super) is_csv: bool,
}

/// A selected counter.
pub(super) struct Exported<'a> {
    pub(super) key: Key,
    pub(super) text: &'a str,
    pub(super) account: &'a Account,
    /// The time up to which it is complete.
    pub(super) now: Wall,
    pub(super) limit: String,
    pub(super) client: Option<String>,
    /// The other values.
    pub(super) of: String,
    pub(super) record: Option<Arc<Client>>,
}

/// One page of an export.
pub(super) struct Page<R> {
    pub(super) rows: Vec<R>,
    pub(super) next: Option<String>,
    pub(super) warnings: Vec<String>,
}

impl ExportQuery {
    /// The export of balances has no other parameters.
    pub(super) fn new(op: op::Balances) -> ApiResult<Self> {
        let op::Balances { client, name, format, after, limit } = op;
        let is_csv = Reader::of_format(format.as_deref()).is_some();
        let rows = page_size(is_csv, limit)?;
        let invalid =
            || ApiError::bad_request("invalid `after`: pass the `next` value of the previous page");
        let after = after.map(|it| AccountCursor::parse(&it).ok_or_else(invalid));
        Ok(Self { client, name, after: after.transpose()?.unwrap_or_default(), rows, is_csv })
    }

    fn is_wanted(&self, counter: &DurableCounter, limits: &Aliases) -> bool {
        // Most labels fail the cheap test, which runs under a lock.
        let has = |value: &String| counter.text.contains(value);
        let may_match = self.name.iter().all(|name| has(name) || !limits.is_empty())
            && (self.client.iter().all(has) || Label::is_truncated(&counter.text));
        may_match
            && CounterName::parse(&counter.text).is_some_and(|name| {
                self.client
                    .as_deref()
                    .is_none_or(|client| name.client().map_or(name.is_truncated, |it| it == client))
                    && self
                        .name
                        .as_deref()
                        .is_none_or(|limit| limits.stored(name.limit) == limits.stored(limit))
            })
    }

    /// The first value of all wanted counters, which chooses their group. Nothing says by what a
    /// retired or removed limit has counted.
    fn first_entry(&self, active: &ActiveConfig) -> Option<Entry<'_>> {
        let first = Entry { key: "client", value: self.client.as_deref()? };
        let limits = &active.authorization.renames.limits;
        let is_selected = |limit: &str| {
            self.name.as_deref().is_none_or(|name| limits.stored(name) == limits.stored(limit))
        };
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
}

impl<'a> Exported<'a> {
    fn new(
        key: Key,
        counter: &'a DurableCounter,
        active: &ActiveConfig,
        now: Wall,
    ) -> Option<Self> {
        let name = CounterName::parse(&counter.text)?;
        let of = match name.is_truncated {
            true => Label::printable(&counter.text),
            false => format_entries(name.values.iter().filter(|entry| entry.key != "client")),
        };
        Some(Self {
            key,
            text: &counter.text,
            account: counter.account()?,
            now,
            limit: active.authorization.renames.limits.current(name.limit).to_owned(),
            client: name.client().map(str::to_owned),
            of,
            record: name.client().and_then(|client| active.authorization.client(client)),
        })
    }

    pub(super) fn labels(&self) -> BTreeMap<String, String> {
        self.record.as_ref().map(|record| record.labels.clone()).unwrap_or_default()
    }
}

impl ClientHandler<'_> {
    /// One page. It ends after a whole counter, so it may exceed its size by one's rows.
    pub(super) async fn export<R>(
        &self,
        query: &ExportQuery,
        active: &ActiveConfig,
        has_rows: fn(&Account) -> bool,
        mut rows_of: impl FnMut(Exported<'_>) -> ApiResult<Vec<R>>,
    ) -> ApiResult<Page<R>> {
        let ledger = self.decider.ledger();
        let after = ledger.resume_at(query.after).ok_or_else(|| {
            let message = "invalid `after`: the order of the counters has changed; start again";
            ApiError::bad_request(message)
        })?;
        let (groups, skipped) = self.catch_up(query, active).await.map_err(DecideError::from)?;
        let limits = &active.authorization.renames.limits;
        let is_wanted =
            |it: &DurableCounter| it.account().is_some_and(has_rows) && query.is_wanted(it, limits);
        let (mut accounts, mut cursor) = (ledger.accounts(groups), Some(after));
        let (mut counters, mut rows, mut has_truncated) = (Vec::new(), Vec::new(), false);
        while let Some(from) = cursor.filter(|_| rows.len() < query.rows) {
            cursor =
                accounts.read(from, is_wanted, &mut counters).await.map_err(DecideError::from)?;
            for (key, counter) in counters.drain(..) {
                let Some(counter) = Exported::new(key, &counter, active, accounts.time()) else {
                    continue;
                };
                if query.client.is_some() && counter.client != query.client {
                    has_truncated = true;
                    continue;
                }
                rows.extend(rows_of(counter)?);
                // On a machine with few cores, a worker may be waiting for this one.
                if key.low().is_multiple_of(COUNTERS_PER_TURN) {
                    std::thread::yield_now();
                }
                if rows.len() >= query.rows {
                    cursor = Some(from.after(key));
                    break;
                }
            }
            tokio::task::yield_now().await;
        }
        if query.is_csv && cursor.is_some() {
            return Err(csv_too_long());
        }
        let truncated = "counters with truncated labels may be this client's; export all clients";
        let warnings = has_truncated.then(|| truncated.to_owned()).into_iter().chain(skipped);
        Ok(Page { rows, next: cursor.map(|it| it.to_string()), warnings: warnings.collect() })
    }

    /// The groups to read, all up to date, and a warning if those are only the client's.
    async fn catch_up(
        &self,
        query: &ExportQuery,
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

/// The size of a page, for the parameter `limit`.
pub(super) fn page_size(is_csv: bool, limit: usize) -> ApiResult<usize> {
    match limit {
        0 if is_csv => Ok(CSV_ROWS_MAX),
        0 => Ok(ROWS_DEFAULT),
        _ if is_csv => Err(ApiError::bad_request(
            "`limit` is the size of a page, and CSV has none; select a limit with `name`",
        )),
        _ => Ok(limit),
    }
}

pub(super) fn csv_too_long() -> ApiError {
    ApiError::bad_request(
        "the CSV would be too long; set `client`, or run `tollgate usage` with `-o csv`",
    )
}

pub(super) fn csv(text: String, warnings: &[String]) -> FullResponse {
    let mut response = respond::text(StatusCode::OK, text);
    for warning in warnings {
        let printable = warning.replace(|c: char| !c.is_ascii_graphic(), " ");
        if let Ok(value) = HeaderValue::try_from(printable) {
            response.headers_mut().append("tollgate-warning", value);
        }
    }
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/csv; charset=utf-8"));
    response
}
