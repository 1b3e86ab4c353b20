//! `tollgate credits`: changes the balance of a limit with `window: never`.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use tollgate_admin_api::op;
use tollgate_admin_api::view::CreditsChanged;
use tollgate_core::text::counted;

use super::client::AdminClient;
use super::clients::parse_pair;
use super::error::{CliError, CliResult, next};
use super::exit::{Cause, Exit};
use super::output::{Style, print_warnings, sanitize};

const AFTER_HELP: &str = "\
Credits are the hits of a limit with `window: never`. A change with the same
`--id` is applied once, so a command that failed is safe to repeat.
`tollgate usage --client NAME` shows the balance.

Examples:
  tollgate credits add tokens 50000 --client acme --id invoice-1042
  tollgate credits remove tokens 50000 --client acme --id chargeback-1042";

const ADD_HELP: &str = "\
Examples:
  tollgate credits add tokens 50000 --client acme --id invoice-1042
  tollgate credits add tokens 100 --value user=ann --id welcome";

const REMOVE_HELP: &str = "\
The balance can become negative. Later top-ups then pay that debt first.

Examples:
  tollgate credits remove tokens 50000 --client acme --id chargeback-1042";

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
    /// Print the change without applying it
    #[arg(long)]
    dry_run: bool,
}

impl CreditsArgs {
    pub(super) fn run(&self) -> CliResult {
        let (Change { limit, amount, client, values, id, dry_run }, sign) = match &self.command {
            CreditsCommand::Add(change) => (change.clone(), 1),
            CreditsCommand::Remove(change) => (change.clone(), -1),
        };
        let (given, mut values) = (values, BTreeMap::new());
        let is_repeated =
            |(key, it): &&(String, String)| values.insert(key.clone(), it.clone()).is_some();
        if let Some((key, _)) = given.iter().find(is_repeated) {
            let message = format!("`--value {}` is given twice; remove one", sanitize(key));
            return Err(CliError::new(Cause::Usage, message, next::OWN_HELP));
        }
        let body = op::CreditsRequest { limit, client, values, amount: sign * amount, id };
        let response = self.reach.call(&op::ChangeCredits { dry_run, body })?;
        print_warnings(&response.read()?.warnings);
        self.reach.print(&response, |it: &CreditsChanged| vec![it.key.clone()], text)?;
        Ok(Exit::Success)
    }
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
    sanitize(&format!("{verb} {credits}: {} has a balance of {balance}", counter.trim_end())) + "\n"
}
