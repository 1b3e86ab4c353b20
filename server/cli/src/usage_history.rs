//! `tollgate usage --period`, `--balances` and `--plans`: the exports for invoices.

use std::collections::BTreeSet;

use clap::Args;
use tollgate_admin_api::op;
use tollgate_admin_api::usage_csv::{self, Reader};
use tollgate_admin_api::view::{CreditBalance, CreditBalances, Plans, UsageHistory, UsageTotal};

use super::client::{AdminClient, Watch};
use super::clients::render;
use super::error::{CliError, CliResult, next};
use super::exit::{Cause, Exit};
use super::output::{Style, Table, cell, print_out, print_warnings};

/// The lowest priority.
const NICENESS: i32 = 19;

/// The flags of `tollgate usage` that select the history.
#[derive(Debug, Args)]
pub(super) struct HistoryArgs {
    /// Print the totals of this year, month or day, such as `2026-11`, or `all`, or those still `kept`
    #[arg(long, group = "export", conflicts_with_all = ["user", "tier", "after", "watch"])]
    period: Option<String>,
    /// Print the balances of credits
    #[arg(long, group = "export", conflicts_with_all = ["user", "tier", "after", "watch", "by"])]
    balances: bool,
    /// Print the plans that clients and API keys have had, with their times
    #[arg(long, group = "export")]
    #[arg(conflicts_with_all = ["user", "tier", "after", "watch", "by", "limit"])]
    plans: bool,
    /// With `-o csv`, put `'` before names that a spreadsheet would turn into numbers or dates
    #[arg(long, requires = "export")]
    spreadsheet: bool,
    /// With `--period`, one row for each `window`, `day`, or `tier` of a window [default: window]
    #[arg(long, value_name = "UNIT", requires = "period", value_parser = ["window", "day", "tier"])]
    #[arg(hide_possible_values = true)]
    by: Option<String>,
    /// With `--period` or `--balances`, only the limit with this name
    #[arg(long, value_name = "NAME", requires = "export")]
    limit: Option<String>,
}

impl HistoryArgs {
    /// Prints the history, if it was asked for.
    pub(super) fn run(&self, node: &AdminClient, client: Option<&str>) -> Option<CliResult> {
        let (period, name) = (self.period.as_deref(), self.limit.as_deref());
        if period.is_none() && !self.balances && !self.plans {
            return None;
        }
        // An unset shell variable must not export everything.
        let filters = [("period", period), ("limit", name), ("client", client)];
        if let Some((flag, _)) = filters.into_iter().find(|(_, value)| *value == Some("")) {
            let message = format!("`--{flag}` is empty; give it a value");
            return Some(Err(CliError::new(Cause::Usage, message, next::OWN_HELP)));
        }
        let (is_csv, node) = node.without_csv();
        if self.spreadsheet && !is_csv {
            let message = "`--spreadsheet` changes only CSV; add `-o csv`";
            return Some(Err(CliError::new(Cause::Usage, message, next::OWN_HELP)));
        }
        let reader = if self.spreadsheet { Reader::Spreadsheet } else { Reader::Program };
        let csv = is_csv.then_some(reader);
        let [period, by, name, client] =
            [period, self.by.as_deref(), name, client].map(|it| it.map(str::to_owned));
        // An export often runs beside its node, whose requests must not wait for a core.
        let _ = rustix::process::nice(NICENESS);
        if self.plans {
            let op = op::Plans { client, format: None, after: None, limit: 0 };
            return Some(print_plans(&node, &op, csv));
        }
        if self.balances {
            let op = op::Balances { client, name, format: None, after: None, limit: 0 };
            return Some(print_balances(&node, &op, csv));
        }
        let op = op::UsageHistory { period, by, client, name, format: None, after: None, limit: 0 };
        Some(print(&node, &op, csv))
    }
}

fn print(node: &AdminClient, op: &op::UsageHistory, csv: Option<Reader>) -> CliResult {
    if let Some(reader) = csv {
        let (mut totals, mut warnings) = (Vec::new(), BTreeSet::new());
        node.read_pages(op, |page| {
            let mut page = page.json.read_with(UsageHistory::from_json)?;
            totals.append(&mut page.totals);
            warnings.extend(page.warnings);
            Ok(page.next)
        })?;
        print_warnings(&warnings);
        print_out(&usage_csv::write(&totals, reader))?;
    } else {
        let names =
            |all: &UsageHistory| all.totals.iter().filter_map(|it| it.client.clone()).collect();
        node.list(Watch::default(), op, "", names, table)?;
    }
    Ok(Exit::Success)
}

fn table(history: &UsageHistory, style: &Style) -> String {
    let mut totals: Vec<_> = history.totals.iter().collect();
    totals.sort_unstable();
    let scope = if totals.iter().all(|total| total.of.is_empty()) { "+SCOPE" } else { "SCOPE" };
    let estimated =
        if totals.iter().all(|it| it.estimated == 0) { "+>ESTIMATED" } else { ">ESTIMATED" };
    let corrected =
        if totals.iter().all(|it| it.corrected_at.is_none()) { "" } else { "CORRECTED" };
    let mut table = Table::new(&[
        "CLIENT", "LIMIT", scope, "DATE", "+START", "+END", ">USED", "STATE", "TIER", "+>QUOTA",
        estimated, corrected,
    ]);
    for total in totals {
        let UsageTotal { client, limit, of, date, start, end, used, closed, tier, .. } = total;
        let state = if *closed { "closed" } else { "open" };
        table.row([
            cell(client.as_ref()),
            limit.clone(),
            cell(Some(of).filter(|of| !of.is_empty())),
            date.clone(),
            cell(start.as_ref()),
            cell(end.as_ref()),
            used.to_string(),
            state.to_owned(),
            cell(tier.as_ref()),
            cell(total.quota),
            total.estimated.to_string(),
            cell(total.corrected_at.as_ref()),
        ]);
    }
    table.text(style, "No metered usage in this period")
}

fn print_balances(node: &AdminClient, op: &op::Balances, csv: Option<Reader>) -> CliResult {
    if let Some(reader) = csv {
        let (mut balances, mut warnings) = (Vec::new(), BTreeSet::new());
        node.read_pages(op, |page| {
            let mut page = page.read()?;
            balances.append(&mut page.balances);
            warnings.extend(page.warnings);
            Ok(page.next)
        })?;
        print_warnings(&warnings);
        print_out(&usage_csv::write_balances(&balances, reader))?;
    } else {
        let names =
            |all: &CreditBalances| all.balances.iter().filter_map(|it| it.client.clone()).collect();
        node.list(Watch::default(), op, "", names, balance_table)?;
    }
    Ok(Exit::Success)
}

fn balance_table(all: &CreditBalances, style: &Style) -> String {
    let mut balances: Vec<_> = all.balances.iter().collect();
    balances.sort_unstable();
    let scope = if balances.iter().all(|it| it.of.is_empty()) { "+SCOPE" } else { "SCOPE" };
    let expired =
        if balances.iter().all(|it| it.expired.is_none()) { "+>EXPIRED" } else { ">EXPIRED" };
    let mut table =
        Table::new(&["CLIENT", "LIMIT", scope, ">BALANCE", ">BOUGHT", ">SPENT", expired]);
    for CreditBalance { client, limit, of, balance, bought, spent, expired, .. } in balances {
        table.row([
            cell(client.as_ref()),
            limit.clone(),
            cell(Some(of).filter(|of| !of.is_empty())),
            balance.to_string(),
            bought.to_string(),
            spent.to_string(),
            expired.unwrap_or(0).to_string(),
        ]);
    }
    table.text(style, "No credits were spent or added")
}

fn print_plans(node: &AdminClient, op: &op::Plans, csv: Option<Reader>) -> CliResult {
    if let Some(reader) = csv {
        let all = node.fetch_list(op)?.read()?;
        print_warnings(&BTreeSet::from_iter(all.warnings));
        print_out(&usage_csv::write_plans(&all.plans, reader))?;
    } else {
        let names = |all: &Plans| all.plans.iter().map(|it| it.client.clone()).collect();
        node.list(Watch::default(), op, "", names, |all, style| render::plans(&all.plans, style))?;
    }
    Ok(Exit::Success)
}
