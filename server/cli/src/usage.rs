//! `tollgate usage`: a client's or user's spent and remaining quota.

use clap::Args;
use tollgate_admin_api::op;
use tollgate_admin_api::view::{Usage, UsageRow};

use super::client::{AdminClient, Watch};
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Cell, Style, Table, Tone, cell, countdown, sanitize, window};
use super::usage_history::HistoryArgs;

const AFTER_HELP: &str = "\
Without `--client` or `--user`, the command lists all clients and users that
have their own counter. It shows only limits by `client`, `user` or `key`.

A limit by `client` counts a user under the client of the user's API key, or as
`user:NAME` if the credential names no client. For a JWT that names one, use
`--client`.

`REMAINING` excludes hits that reservations and leases hold. `-o wide` shows
them, and the burst. A limit with `(shadow)` denies nothing.

`IN FLIGHT` has the taken slots of a concurrency limit. For a cost from the
response, `HELD` has the estimates of running requests, and `USED` the settled
costs. `DEBT` is the part of `USED` beyond the quota.

With `--period`, it prints the totals of metered limits instead: one row for
each window that starts in the period, in the limit's time zone. A closed row
never changes; a late refund adds a row with negative hits. The command fails if
some totals of the period are no longer kept.

Examples:
  tollgate usage --period 2026-11 -o csv   November's totals, for invoices
  tollgate usage --balances -o csv         All balances of credits
  tollgate usage --plans -o csv            Each client's plans, with their times
  tollgate usage --period kept --by day --client acme
  tollgate usage --client acme             every limit that applies to acme
  tollgate usage --user ann --watch
  tollgate usage
  tollgate usage --client acme --tier pro  preview another tier";

/// Arguments of `tollgate usage`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct UsageArgs {
    /// Application or customer to show
    #[arg(long, conflicts_with = "user")]
    client: Option<String>,
    /// User to show
    #[arg(long)]
    user: Option<String>,
    /// Use this tier's quotas instead of the client's or its newest API key's
    #[arg(long, default_value = "")]
    tier: String,
    /// Continue after this key from an earlier, incomplete list
    #[arg(long, value_name = "KEY", value_parser = super::counters::key)]
    after: Option<String>,
    #[command(flatten)]
    history: HistoryArgs,
    #[command(flatten)]
    watch: Watch,
    #[command(flatten)]
    reach: AdminClient,
}

impl UsageArgs {
    pub(super) fn run(&self) -> CliResult {
        if let Some(result) = self.history.run(&self.reach, self.client.as_deref()) {
            return result;
        }
        let op = op::Usage {
            client: self.client.clone(),
            user: self.user.clone(),
            tier: Some(self.tier.clone()),
            after: self.after.clone(),
        };
        let names = |usage: &Usage| usage.limits.iter().map(|row| row.limit.clone()).collect();
        // JSON is printed unread, but a list that does not say whether it is cut must not succeed.
        self.reach.list(self.watch, &op, "", names, text)?.read()?;
        Ok(Exit::Success)
    }
}

fn text(usage: &Usage, style: &Style) -> String {
    let (title, owner) = match (&usage.client, &usage.user) {
        (Some(client), _) => (format!("Client {client}"), format!("client {client}")),
        (None, Some(user)) => (format!("User {user}"), format!("user {user}")),
        (None, None) => ("All clients".to_owned(), "any client or user".to_owned()),
    };
    if usage.limits.is_empty() {
        return format!("No active counters for {}\n", sanitize(&owner));
    }
    // For one client or user, the column has only the counter's other entries, such as its route.
    let entries = match usage.client.as_ref().or(usage.user.as_ref()) {
        None => "CLIENT",
        Some(_) if usage.limits.iter().all(|row| row.of.is_empty()) => "+SCOPE",
        Some(_) => "SCOPE",
    };
    let tier = usage.tier.as_ref().map_or(String::new(), |tier| format!(", tier {tier}"));
    let any = |has: fn(&UsageRow) -> bool| usage.limits.iter().any(has);
    let mut table = Table::new(&[
        "LIMIT",
        entries,
        ">QUOTA",
        ">WINDOW",
        "+>BURST",
        ">USED",
        if any(|row| row.response_cost) { ">HELD" } else { "+>HELD" },
        if any(|row| row.concurrent) { ">IN FLIGHT" } else { "" },
        if any(|row| row.debt > 0) { ">DEBT" } else { "" },
        ">REMAINING",
        ">RESET",
    ]);
    for row in &usage.limits {
        let over = (row.remaining == 0 && !row.shadow).then_some(Tone::Bad);
        let shadow = if row.shadow { " (shadow)" } else { "" };
        let windowed = |text: String| Cell::from(cell((!row.concurrent).then_some(text)));
        table.row([
            Cell::from(format!("{}{shadow}", row.limit)),
            cell(Some(&row.of).filter(|entries| !entries.is_empty())).into(),
            if row.unlimited { "unlimited".to_owned() } else { row.number.to_string() }.into(),
            windowed(window(row.window.as_ref(), row.window_seconds)),
            windowed(cell(row.burst.filter(|_| !row.unlimited))),
            windowed(row.hits.to_string()),
            windowed(row.held.to_string()),
            cell(row.concurrent.then_some(row.held)).into(),
            windowed(row.debt.to_string()),
            Cell::toned(cell((!row.unlimited).then_some(row.remaining)), over),
            windowed(if row.window.as_deref() == Some("never") {
                "never".to_owned()
            } else {
                countdown(row.reset_after_seconds)
            }),
        ]);
    }
    format!("{}\n{}", sanitize(&format!("{title}{tier}")), table.text(style, ""))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::output::JsonOutput;

    #[test]
    fn columns_follow_the_kinds_of_limit() {
        let plain =
            UsageRow { limit: "a".into(), number: 8, window_seconds: 60.0, ..UsageRow::default() };
        for (row, expected) in [
            (plain.clone(), "USED REMAINING RESET a 8 1m 0 0 0s"),
            (
                UsageRow { concurrent: true, held: 8, ..plain.clone() },
                "USED IN FLIGHT REMAINING RESET a 8 - - 8 0 -",
            ),
            (
                UsageRow { response_cost: true, hits: 9, held: 2, debt: 1, ..plain },
                "USED HELD DEBT REMAINING RESET a 8 1m 9 2 1 0 0s",
            ),
        ] {
            let usage = Usage { client: Some("c".into()), limits: vec![row], ..Usage::default() };
            let text = text(&usage, &Style::default());
            assert!(
                Vec::from_iter(text.split_whitespace()).join(" ").ends_with(expected),
                "{text}"
            );
        }
    }

    #[test]
    fn list_without_is_cut_is_refused() {
        let read = |json| JsonOutput::from_value(&json).unwrap().read::<Usage>();
        assert!(read(json!({"limits": [], "is_cut": true})).unwrap().is_cut);
        assert!(read(json!({"limits": []})).is_err());
    }
}
