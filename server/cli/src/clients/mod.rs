//! `tollgate clients`: the records of customers.

pub(super) mod render;

use clap::{Args, Subcommand};
use tollgate_admin_api::op::{self, ClientStatus};
use tollgate_admin_api::view::{ClientChanged, ClientRow, Clients};
use tollgate_config::KeyQuotaText;

use super::client::{AdminClient, Reply, Watch, rows};
use super::confirm::{ConfirmArgs, RunMode};
use super::error::{CliError, CliResult};
use super::exit::Exit;
use super::output::{print_warnings, sanitize};

const AFTER_HELP: &str = "\
A client is the customer that API keys and JWTs name. Its record is optional,
and applies to all of them within a second. The default subcommand is `list`.

Examples:
  tollgate clients create acme --tier free --label account=cus_1042
  tollgate clients set acme --tier pro
  tollgate clients show acme
  tollgate clients suspend acme";

const CREATE_HELP: &str = "\
Credentials of a provider that the record does not list get 403. Without
`--provider`, it lists the API key providers, or else the only provider.

Examples:
  tollgate clients create acme --tier pro --billing-day 15
  tollgate clients create acme --provider keys --provider users";

const SET_HELP: &str = "\
Only the given settings change. An empty value removes one. Hits that were
counted stay counted, also under a new tier or billing day.

Examples:
  tollgate clients set acme --tier pro
  tollgate clients set acme --limit monthly=250000 --limit rate=50/s
  tollgate clients set acme --limit monthly= --label account=";

const LIST_HELP: &str = "\
Examples:
  tollgate clients list --tier pro
  tollgate clients list --contains account=cus_1042";

const SHOW_HELP: &str = "\
Examples:
  tollgate clients show acme    the record, its plans and its audit trail
  tollgate usage --client acme  its quotas";

const SUSPEND_HELP: &str = "\
Routes return 403, and limits by `client` deny, until `tollgate clients resume`.

Examples:
  tollgate clients suspend acme";

const RESUME_HELP: &str = "\
Examples:
  tollgate clients resume acme";

const DELETE_HELP: &str = "\
The client's API keys are revoked for good. Its JWTs and certificates are denied
until you create the client again. To keep its access and only remove its terms,
use `tollgate clients set`. Its credits and history stay; `tollgate counters
purge` deletes them. Exports keep its last labels, so remove private ones first.

Examples:
  tollgate clients delete acme --yes";

/// Arguments of `tollgate clients`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct ClientsArgs {
    #[command(subcommand)]
    command: ClientsCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Clone, Debug, Subcommand)]
enum ClientsCommand {
    /// Create a client's record
    #[command(after_help = CREATE_HELP)]
    Create {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        settings: Settings,
    },
    /// Change a client's tier, quotas, billing day, labels or providers
    #[command(after_help = SET_HELP, mut_group("Settings", |it| it.required(true)))]
    Set {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        settings: Settings,
        /// Create the record if the client has none
        #[arg(long)]
        create: bool,
    },
    /// List the clients that have a record
    #[command(after_help = LIST_HELP)]
    List {
        /// Only clients with this text in their name or labels
        #[arg(long, value_name = "TEXT")]
        contains: Option<String>,
        /// Only clients of this tier
        #[arg(long)]
        tier: Option<String>,
        /// Only `active` or `suspended` clients
        #[arg(long, value_parser = ["active", "suspended"], hide_possible_values = true)]
        status: Option<String>,
        /// Maximum number of rows, from 1 to 1000 [default: all]
        #[arg(short, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
        n: Option<u32>,
        /// Continue after this name from the previous page
        #[arg(long, value_name = "NAME")]
        after: Option<String>,
    },
    /// Show one client, its plans and its audit trail
    #[command(after_help = SHOW_HELP)]
    Show {
        /// Name of the client
        name: String,
    },
    /// Deny all requests of a client
    #[command(after_help = SUSPEND_HELP)]
    Suspend(Target),
    /// End a client's suspension
    #[command(after_help = RESUME_HELP)]
    Resume(Target),
    /// Delete a client, and revoke its API keys
    #[command(after_help = DELETE_HELP)]
    Delete {
        /// Name of the client
        name: String,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
}

#[derive(Clone, Debug, Args)]
struct Target {
    /// Name of the client, as in its API keys and JWTs
    name: String,
    /// Print the change without applying it
    #[arg(long)]
    dry_run: bool,
}

#[derive(Clone, Debug, Args)]
struct Settings {
    /// Tier of all its API keys and JWTs
    #[arg(long)]
    tier: Option<String>,
    /// Own quota for a limit by `client`, such as `monthly=250000`; repeatable
    #[arg(long = "limit", value_name = "LIMIT=QUOTA", value_parser = parse_quota)]
    limits: Vec<(String, String)>,
    /// Day on which its months start, from 1 to 31 [default: 1]
    #[arg(long, value_name = "DAY", value_parser = parse_day)]
    billing_day: Option<u8>,
    /// Note that the usage export and webhooks repeat; repeatable
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_pair)]
    labels: Vec<(String, String)>,
    /// Provider whose credentials may name the client; repeatable, and replaces all
    #[arg(long = "provider", value_name = "NAME", value_delimiter = ',')]
    providers: Vec<String>,
}

impl Settings {
    /// An empty value sets nothing.
    fn into_new(self, name: String) -> op::CreateClientRequest {
        let is_set = |(_, value): &(String, String)| !value.is_empty();
        op::CreateClientRequest {
            name,
            providers: self.providers(),
            tier: self.tier.unwrap_or_default(),
            limits: self.limits.into_iter().filter(is_set).collect(),
            billing_day: self.billing_day.map_or(0, u64::from),
            labels: self.labels.into_iter().filter(is_set).collect(),
        }
    }

    /// An empty value removes its setting.
    fn into_change(self) -> op::UpdateClientRequest {
        let entry = |(name, value): (String, String)| (name, (!value.is_empty()).then_some(value));
        op::UpdateClientRequest {
            providers: self.providers(),
            tier: self.tier,
            limits: self.limits.into_iter().map(entry).collect(),
            billing_day: self.billing_day.map(u64::from),
            labels: self.labels.into_iter().map(entry).collect(),
            status: None,
        }
    }

    fn providers(&self) -> Option<Vec<String>> {
        let named = self.providers.iter().filter(|name| !name.is_empty());
        (!self.providers.is_empty()).then(|| named.cloned().collect())
    }
}

/// Parses `NAME=VALUE`.
pub(super) fn parse_pair(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    pair.map(|(name, value)| (name.to_owned(), value.to_owned()))
        .ok_or_else(|| "expected `NAME=VALUE`".to_owned())
}

fn parse_quota(text: &str) -> Result<(String, String), String> {
    let (name, quota) = parse_pair(text)?;
    if !quota.is_empty() {
        quota.parse::<KeyQuotaText>()?;
    }
    Ok((name, quota))
}

fn parse_day(text: &str) -> Result<u8, &'static str> {
    let day = text.parse().ok().filter(|day| (1..=31).contains(day));
    day.or(text.is_empty().then_some(0)).ok_or("expected a day of the month, from 1 to 31")
}

impl ClientsArgs {
    pub(super) fn run(&self) -> CliResult {
        let node = &self.reach;
        let change =
            |Target { name, dry_run }, body| node.call(&op::ChangeClient { name, dry_run, body });
        let status = |it| op::UpdateClientRequest { status: Some(it), ..Default::default() };
        let response = match self.command.clone() {
            ClientsCommand::List { contains, tier, status, n, after } => {
                let op = op::ListClients { contains, tier, status, after, limit: rows(n) };
                let names = |all: &Clients| all.clients.iter().map(|it| it.name.clone()).collect();
                node.list(Watch::default(), &op, "", names, render::list)?;
                return Ok(Exit::Success);
            }
            ClientsCommand::Show { name } => {
                let response = node.call(&op::ShowClient { name })?;
                print_warnings(&response.read()?.warnings);
                node.print(&response, |it: &ClientRow| vec![it.name.clone()], render::detail)?;
                return Ok(Exit::Success);
            }
            ClientsCommand::Create { target: Target { name, dry_run }, settings } => {
                node.call(&op::CreateClient { dry_run, body: settings.into_new(name) })
            }
            ClientsCommand::Set { target: Target { name, dry_run }, settings, create: true } => {
                node.call(&op::UpsertClient { name, dry_run, body: settings.into_change() })
            }
            ClientsCommand::Set { target, settings, .. } => change(target, settings.into_change()),
            ClientsCommand::Suspend(target) => change(target, status(ClientStatus::Suspended)),
            ClientsCommand::Resume(target) => change(target, status(ClientStatus::Active)),
            ClientsCommand::Delete { name, consent } => {
                let command = format!("tollgate clients delete {:?}", sanitize(&name));
                let change = format!("delete client `{name}` and revoke its API keys");
                let dry_run = consent.confirm(&change, &name, &command)? == RunMode::DryRun;
                node.call(&op::DeleteClient { name, dry_run })
            }
        };
        self.print_change(&response?)?;
        Ok(Exit::Success)
    }

    fn print_change(&self, response: &Reply<ClientChanged>) -> Result<(), CliError> {
        response.read()?.after.iter().for_each(|row| print_warnings(&row.warnings));
        let name = |it: &ClientChanged| {
            it.after.iter().chain(&it.before).take(1).map(|it| it.name.clone()).collect()
        };
        self.reach.print(response, name, render::change)
    }
}
