//! Counters over gRPC: converts messages to and from the JSON API's types.

use std::time::Duration;

use tollgate_admin_api::query::parse_key;
use tollgate_admin_api::view::{CounterRow, Counters, LimitRow};
use tollgate_core::key::Key;
use tollgate_proto::large::split;
use tollgate_proto::v1::{
    self, Counter, FieldError, FieldErrorKind, GetCounterRequest, ListCountersRequest,
    ListCountersResponse, ResetCounterRequest, TopCountersRequest, top_counters_request,
};
use tollgate_service::decision_api::DecisionApiError;

use super::{RpcResult, count};
use crate::api::Api;
use crate::counters::{Search, SortBy};
use crate::request::{Call, ROWS_DEFAULT, TOP_ROWS_DEFAULT, non_empty};

pub(super) async fn list(
    api: &Api,
    _: &Call,
    message: ListCountersRequest,
) -> RpcResult<ListCountersResponse> {
    let ListCountersRequest { domain, contains, over, page_size, page_token } = message;
    let after = non_empty(page_token).map(|token| key(&token, "page_token")).transpose()?;
    let limit = count(page_size, ROWS_DEFAULT, "page_size")?;
    let (domain, contains) = (non_empty(domain), non_empty(contains));
    let search = Search { domain, contains, over, after, limit, ..Search::default() };
    Ok(page(api.find_counters(search).await?))
}

pub(super) async fn top(
    api: &Api,
    _: &Call,
    message: TopCountersRequest,
) -> RpcResult<ListCountersResponse> {
    use top_counters_request::By as WireBy;
    let by = match WireBy::try_from(message.by) {
        Ok(WireBy::Unspecified | WireBy::Hits) => SortBy::Hits,
        Ok(WireBy::Fill) => SortBy::Fill,
        Err(_) => return Err(FieldErrorKind::UnknownOrder(message.by).at("by").into()),
    };
    let count = count(message.count, TOP_ROWS_DEFAULT, "count")?;
    Ok(page(api.counters().top(by, count).await?))
}

pub(super) async fn show(api: &Api, _: &Call, message: GetCounterRequest) -> RpcResult<Counter> {
    let row = api.counters().show(key(&message.key, "key")?).await?;
    row.map(counter).ok_or(DecisionApiError::NoCounter(message.key))
}

pub(super) async fn reset(
    api: &Api,
    call: &Call,
    message: ResetCounterRequest,
) -> RpcResult<Counter> {
    let key = key(&message.key, "key")?;
    let row = api.counters().reset(call.write(message.dry_run), key).await?;
    row.map(counter).ok_or(DecisionApiError::NoCounter(message.key))
}

fn key(text: &str, field: &str) -> Result<Key, FieldError> {
    parse_key(text).ok_or_else(|| FieldErrorKind::InvalidCounter.at(field))
}

fn page(page: Counters) -> ListCountersResponse {
    let Counters { counters, next, more, warnings } = page;
    let counters = counters.into_iter().map(counter).collect();
    ListCountersResponse { counters, next_page_token: next.unwrap_or_default(), more, warnings }
}

fn counter(row: CounterRow) -> Counter {
    let seconds = row.reset_after_seconds;
    let reset_after = seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let (limit, limit_64) = row.limit.as_ref().and_then(|limit| limit.limit).map(split).unzip();
    let (remaining, remaining_64) = row.remaining.map(split).unzip();
    Counter {
        key: row.key,
        label: row.label,
        domain: row.domain.unwrap_or_default(),
        limit,
        limit_64: limit_64.unwrap_or(0),
        concurrent: row.limit.as_ref().is_some_and(LimitRow::is_concurrent),
        limit_path: row.limit.map(|limit| limit.path).unwrap_or_default(),
        hits: row.hits,
        remaining,
        remaining_64: remaining_64.unwrap_or(0),
        requests: row.requests,
        debt: row.debt,
        reset_after: reset_after.map(v1::to_duration),
        fill_percent: row.fill_percent.into(),
        held: row.held,
        reservations: row.reservations,
        more_reservations: row.more_reservations,
        leased: row.leased,
        shadow: row.shadow,
        denied_recently: row.denied_recently,
    }
}
