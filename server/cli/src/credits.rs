//! `tollgate credits`: changes and lists the top-ups of a limit with `window: never`.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use tollgate_admin_api::op;
use tollgate_admin_api::view::{CreditBalances, CreditsChanged};
use tollgate_core::text::counted;

use super::client::{AdminClient, Watch};
use super::clients::parse_pair;
use super::error::{CliError, CliResult, next};
use super::exit::{Cause, Exit};
use super::output::{Style, Table, cell, print_warnings, sanitize};

const AFTER_HELP: &str = "\
Credits are the hits of a limit with `window: never`. A change with the same
`--id` is applied once, so a command that failed is safe to repeat.
`tollgate usage --client NAME` shows the balance.

Examples:
  tollgate credits add tokens 50000 --client acme --id invoice-1042
  tollgate credits remove tokens 50000 --client acme --id chargeback-1042
  tollgate credits list --client acme";

const ADD_HELP: &str = "\
Credits that expire are spent before all others, the earliest first.

Examples:
  tollgate credits add tokens 50000 --client acme --id invoice-1042
  tollgate credits add tokens 1000 --client acme --id trial --expires 30d
  tollgate credits add tokens 100 --value user=ann --id welcome";

const REMOVE_HELP: &str = "\
The balance can become negative. Later top-ups then pay that debt first. To take
back credits that expire, give `--expires` the time that `credits list` shows.

Examples:
  tollgate credits remove tokens 50000 --client acme --id chargeback-1042";

const LIST_HELP: &str = "\
It lists the last 256 top-ups of each counter, oldest first.

Examples:
  tollgate credits list --client acme";

/// Arguments of `tollgate credits`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct CreditsArgs {
    #[command(subcommand)]
    command: CreditsCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum CreditsCommand {
    /// Add credits
    #[command(after_help = ADD_HELP)]
    Add(Change),
    /// Remove credits
    #[command(after_help = REMOVE_HELP)]
    Remove(Change),
    /// List a client's top-ups
    #[command(after_help = LIST_HELP)]
    List {
        /// Name of a limit with `window: never` [default: all]
        limit: Option<String>,
        /// Client that owns the credits
        #[arg(long)]
        client: String,
    },
}

#[derive(Clone, Debug, Args)]
struct Change {
    /// Name of a limit with `window: never`
    limit: String,
    /// Number of credits
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    amount: i64,
    /// Client that owns the credits
    #[arg(long, default_value = "", hide_default_value = true)]
    client: String,
    /// Value of another key in the limit's `by`; repeatable
    #[arg(long = "value", value_name = "KEY=VALUE", value_parser = parse_pair)]
    values: Vec<(String, String)>,
    /// Unique name of this change, such as a payment's ID
    #[arg(long)]
    id: String,
    /// When unspent credits expire: `90d`, `2027-12-31` or an RFC 3339 time [default: never]
    #[arg(long, value_name = "TIME")]
    expires: Option<String>,
    /// Print the change without applying it
    #[arg(long)]
    dry_run: bool,
}

impl CreditsArgs {
    pub(super) fn run(&self) -> CliResult {
        let (Change { limit, amount, client, values, id, expires, dry_run }, sign) =
            match &self.command {
                CreditsCommand::Add(change) => (change.clone(), 1),
                CreditsCommand::Remove(change) => (change.clone(), -1),
                CreditsCommand::List { limit, client } => {
                    return self.list(limit.clone(), client.clone());
                }
            };
        let (given, mut values) = (values, BTreeMap::new());
        let is_repeated =
            |(key, it): &&(String, String)| values.insert(key.clone(), it.clone()).is_some();
        if let Some((key, _)) = given.iter().find(is_repeated) {
            let message = format!("`--value {}` is given twice; remove one", sanitize(key));
            return Err(CliError::new(Cause::Usage, message, next::OWN_HELP));
        }
        let body = op::CreditsRequest { limit, client, values, amount: sign * amount, id, expires };
        let response = self.reach.call(&op::ChangeCredits { dry_run, body })?;
        print_warnings(&response.read()?.warnings);
        self.reach.print(&response, |it: &CreditsChanged| vec![it.key.clone()], text)?;
        Ok(Exit::Success)
    }

    fn list(&self, name: Option<String>, client: String) -> CliResult {
        let op = op::Balances { client: Some(client), name, format: None, after: None, limit: 0 };
        let ids = |all: &CreditBalances| {
            all.balances.iter().flat_map(|it| &it.grants).map(|it| it.id.clone()).collect()
        };
        self.reach.list(Watch::default(), &op, "", ids, table)?;
        Ok(Exit::Success)
    }
}

fn table(all: &CreditBalances, style: &Style) -> String {
    let mut balances: Vec<_> = all.balances.iter().collect();
    balances.sort_unstable();
    let scope = if balances.iter().all(|it| it.of.is_empty()) { "+SCOPE" } else { "SCOPE" };
    let mut table =
        Table::new(&["LIMIT", scope, "ID", ">AMOUNT", ">REMAINING", "EXPIRES", "ADDED"]);
    for balance in balances {
        for grant in &balance.grants {
            table.row([
                balance.limit.clone(),
                cell(Some(&balance.of).filter(|of| !of.is_empty())),
                grant.id.clone(),
                grant.amount.to_string(),
                cell(grant.remaining),
                grant.expires_at.clone().unwrap_or_else(|| "never".to_owned()),
                grant.at.clone(),
            ]);
        }
    }
    table.text(style, "No credits were added")
}

fn text(changed: &CreditsChanged, _: &Style) -> String {
    let CreditsChanged { limit, of, amount, balance, repeated, dry_run, .. } = changed;
    let verb = match (*repeated, *dry_run, *amount > 0) {
        (true, _, true) => "Already added",
        (true, _, false) => "Already removed",
        (_, true, true) => "Would add",
        (_, true, false) => "Would remove",
        (_, _, true) => "Added",
        (_, _, false) => "Removed",
    };
    let credits = counted(usize::try_from(amount.unsigned_abs()).unwrap_or(usize::MAX), "credit");
    let counter = format!("{limit} {of}");
    let until = changed.expires_at.as_ref().map(|at| format!(" until {at}")).unwrap_or_default();
    sanitize(&format!("{verb} {credits}{until}: {} has a balance of {balance}", counter.trim_end()))
        + "\n"
}
