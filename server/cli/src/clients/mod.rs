//! `tollgate clients`: the records of customers.

mod render;

use clap::{Args, Subcommand};
use serde_json::{Map, Value, json};
use tollgate_admin_api::query::encode;
use tollgate_admin_api::view::{ClientChanged, ClientRow, Clients};
use tollgate_config::KeyQuotaText;

use super::client::{AdminClient, ListRequest, Watch};
use super::confirm::{ConfirmArgs, RunMode};
use super::error::{CliError, CliResult};
use super::exit::Exit;
use super::output::{JsonOutput, print_warnings, sanitize};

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
  tollgate clients show acme    the record and its audit trail
  tollgate usage --client acme  its quotas";

const SUSPEND_HELP: &str = "\
Routes return 403, and limits by `client` deny, until `tollgate clients resume`.

Examples:
  tollgate clients suspend acme";

const RESUME_HELP: &str = "\
Examples:
  tollgate clients resume acme";

const DELETE_HELP: &str = "\
The client's API keys and JWTs keep working, with their own tiers, even if it
was suspended. Its credits and history stay; `tollgate counters purge` deletes
them.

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

#[derive(Debug, Subcommand)]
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
    #[command(after_help = SET_HELP, alias = "update", mut_group("Settings", |it| it.required(true)))]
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
    /// Show one client and its audit trail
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
    /// Delete a client's record
    #[command(after_help = DELETE_HELP)]
    Delete {
        /// Name of the client
        name: String,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
}

#[derive(Debug, Args)]
struct Target {
    /// Name of the client, as in its API keys and JWTs
    name: String,
    /// Print the change without applying it
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Args)]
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
    /// The fields that were given. An empty value becomes null if it `removes`, and is else left out.
    fn body(&self, removes: bool) -> Value {
        let map = |pairs: &[(String, String)]| {
            let kept = pairs.iter().filter(|(_, value)| removes || !value.is_empty());
            let pair = |(name, value): &(String, String)| {
                (name.clone(), json!(Some(value).filter(|it| !it.is_empty())))
            };
            kept.map(pair).collect::<Map<_, _>>()
        };
        let mut body = json!({"limits": map(&self.limits), "labels": map(&self.labels)});
        self.tier.iter().for_each(|tier| body["tier"] = json!(tier));
        self.billing_day.iter().for_each(|day| body["billing_day"] = json!(day));
        if !self.providers.is_empty() {
            body["providers"] =
                self.providers.iter().filter(|it| !it.is_empty()).cloned().collect();
        }
        body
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
        let path =
            |name: &str, dry_run: bool| format!("/v1/clients/{}?dry_run={dry_run}", encode(name));
        let change = |Target { name, dry_run }: &Target, body: Value| {
            node.patch(&path(name, *dry_run), &body.to_string())
        };
        let response = match &self.command {
            ClientsCommand::List { contains, tier, status, n, after } => {
                let [contains, tier, status] =
                    [contains, tier, status].map(|it| encode(it.as_deref().unwrap_or_default()));
                let target = format!("/v1/clients?contains={contains}&tier={tier}&status={status}");
                let names = |all: &Clients| all.clients.iter().map(|it| it.name.clone()).collect();
                node.list(
                    Watch::default(),
                    &ListRequest::paged(target, "clients", *n, after.as_deref()),
                    names,
                    render::list,
                )?;
                return Ok(Exit::Success);
            }
            ClientsCommand::Show { name } => {
                let response = node.get(&format!("/v1/clients/{}", encode(name)))?;
                print_warnings(&response.read::<ClientRow>()?.warnings);
                node.print(&response, |it: &ClientRow| vec![it.name.clone()], render::detail)?;
                return Ok(Exit::Success);
            }
            ClientsCommand::Create { target: Target { name, dry_run }, settings } => {
                let mut body = settings.body(false);
                body["name"] = json!(name);
                node.post(&format!("/v1/clients?dry_run={dry_run}"), &body.to_string())
            }
            ClientsCommand::Set { target, settings, create: true } => {
                node.put(&path(&target.name, target.dry_run), &settings.body(true).to_string())
            }
            ClientsCommand::Set { target, settings, .. } => change(target, settings.body(true)),
            ClientsCommand::Suspend(target) => change(target, json!({"status": "suspended"})),
            ClientsCommand::Resume(target) => change(target, json!({"status": "active"})),
            ClientsCommand::Delete { name, consent } => {
                let command = format!("tollgate clients delete {:?}", sanitize(name));
                let mode = consent.confirm(
                    &format!("delete the record of client `{name}`"),
                    name,
                    &command,
                )?;
                node.delete(&path(name, mode == RunMode::DryRun))
            }
        };
        self.print_change(&response?)?;
        Ok(Exit::Success)
    }

    fn print_change(&self, response: &JsonOutput) -> Result<(), CliError> {
        response
            .read::<ClientChanged>()?
            .after
            .iter()
            .for_each(|row| print_warnings(&row.warnings));
        let name = |it: &ClientChanged| {
            it.after.iter().chain(&it.before).take(1).map(|it| it.name.clone()).collect()
        };
        self.reach.print(response, name, render::change)
    }
}
