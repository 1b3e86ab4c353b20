//! Clients, calendar quotas, credits, usage history and webhooks.

mod backend;
mod backups;
mod clocks;
mod invoices;
mod late_charges;
mod months;
mod overflow;
mod plans;
pub(crate) mod receiver;
mod records;
mod renames;
mod repeats;
mod reports;
mod single_node;
mod stranded;
mod webhooks;

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};
use tollgate_tests::http::{HttpResponse, post};

const TIMEOUT: Duration = Duration::from_secs(30);

/// The arguments of a command line without quotes.
fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Calls the decision API on a client's counter.
async fn call(
    http: SocketAddr,
    path: &str,
    [limit, client]: [&str; 2],
    hits: u64,
    headers: &[(&str, &str)],
) -> anyhow::Result<HttpResponse> {
    let body =
        json!({"subject": {"limit": {"name": limit, "values": {"client": client}}}, "hits": hits});
    post(http, path, headers, body.to_string()).await
}

/// The status of a check.
async fn check(http: SocketAddr, counter: [&str; 2], hits: u64) -> anyhow::Result<u16> {
    Ok(call(http, "/v1/check", counter, hits, &[]).await?.status.as_u16())
}

fn items<'a>(response: &'a Value, field: &str) -> anyhow::Result<&'a Vec<Value>> {
    response[field].as_array().with_context(|| format!("no `{field}` in {response}"))
}

/// The sum of an export's totals and corrections.
pub(crate) fn used(export: &Value) -> anyhow::Result<u64> {
    let sum: i64 = items(export, "totals")?.iter().filter_map(|row| row["used"].as_i64()).sum();
    Ok(sum.try_into()?)
}
