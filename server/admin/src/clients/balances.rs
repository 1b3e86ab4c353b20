//! Exports the balances of credit counters.

use std::collections::BTreeMap;

use tollgate_admin_api::op;
use tollgate_admin_api::usage_csv::{self, Reader};
use tollgate_admin_api::view::{CreditBalance, CreditBalances, CreditGrant};
use tollgate_core::bucket::{Account, Grant};
use tollgate_core::limit::{Quota, Window};
use tollgate_service::respond::FullResponse;
use tollgate_service::snapshot::ActiveConfig;
use tollgate_telemetry::time_format::rfc3339;

use super::ClientHandler;
use super::credits::credit_limit;
use super::export::{ExportQuery, Exported, csv};
use crate::error::ApiResult;
use crate::request::{Call, Handle, json};

/// One page of balances.
impl Handle<op::Balances> for ClientHandler<'_> {
    async fn handle(self, op: op::Balances, _: &Call) -> ApiResult<CreditBalances> {
        let query = &ExportQuery::new(op)?;
        let active = self.decider.snapshot();
        let has_grants = query.client.is_some() && !query.is_csv;
        let row = |counter: Exported<'_>| Ok(vec![balance(&active, counter, has_grants)]);
        let mut page = self.export(query, &active, |account| account.is_endless, row).await?;
        page.warnings
            .extend(query.name.as_ref().and_then(|name| credit_limit(&active, name).err()));
        Ok(CreditBalances { balances: page.rows, next: page.next, warnings: page.warnings })
    }

    fn encoder(op: &op::Balances) -> fn(&CreditBalances) -> FullResponse {
        fn write(page: &CreditBalances, reader: Reader) -> FullResponse {
            csv(usage_csv::write_balances(&page.balances, reader), &page.warnings)
        }
        match Reader::of_format(op.format.as_deref()) {
            Some(Reader::Program) => |page| write(page, Reader::Program),
            Some(Reader::Spreadsheet) => |page| write(page, Reader::Spreadsheet),
            None => json,
        }
    }
}

fn balance(active: &ActiveConfig, counter: Exported<'_>, has_grants: bool) -> CreditBalance {
    let account = counter.account;
    let quota = active.with_operation_at(counter.key, counter.text, counter.now, |operation| {
        let quota = active.current_quota(operation, account.applied_quota());
        // An unlimited tier has no balance, so show the one that the client has without it.
        let own = active.named_limit_of(operation).and_then(|limit| limit.quota);
        own.filter(|_| quota.is_unlimited()).unwrap_or(quota)
    });
    // The starting balance has paid for the first hits, also in a counter with plain totals.
    let mut migrated = account.clone();
    migrated.open_books(&quota.unwrap_or(Quota::per_window(0, Window::ENDLESS)));
    migrated.expire(counter.now);
    let is_migrated = account.itemizes_totals || quota.is_some_and(|quota| quota.itemizes_totals());
    let account = if is_migrated { &migrated } else { account };
    let balance = account.balance(quota.map(|quota| quota.limit).or(account.limit).unwrap_or(0));
    CreditBalance {
        labels: counter.labels(),
        client: counter.client,
        limit: counter.limit,
        of: counter.of,
        balance,
        bought: migrated.bought().min(balance.try_into().unwrap_or(0)),
        spent: account.spent(),
        expired: account.expiring.is_some().then(|| account.expiring().expired()),
        grants: if has_grants { grants(account) } else { Vec::new() },
    }
}

/// The top-ups that have their IDs. Of those with the same expiry, the oldest are spent first.
fn grants(account: &Account) -> Vec<CreditGrant> {
    let mut left: BTreeMap<_, _> = account.expiring().upcoming().collect();
    let grant = |Grant { name, hits, at, expires, .. }| {
        let remaining = expires.filter(|_| hits > 0).map(|expires| {
            let left = left.entry(expires).or_default();
            let own = hits.unsigned_abs().min(*left);
            *left -= own;
            own
        });
        let (id, at, expires_at) = (String::from(name), rfc3339(at), expires.map(rfc3339));
        CreditGrant { id, amount: hits, at, expires_at, remaining }
    };
    let named = account.grants().into_iter().rev().filter(|grant| !grant.name.is_empty());
    let mut all: Vec<_> = named.map(grant).collect();
    all.reverse();
    all
}
