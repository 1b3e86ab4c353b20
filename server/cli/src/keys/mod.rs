//! `tollgate keys`: manages API keys.

mod import;
#[cfg(test)]
mod json_output_tests;
mod render;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};
use tollgate_api::keys::ROTATION_OVERLAP_MAX;
use tollgate_api::query::encode;
use tollgate_api::view::{KeyChanged, KeyIssued, KeyRow, Keys};

use self::import::ImportKeysArgs;
use super::client::AdminClient;
use super::confirm::{ConfirmArgs, RunMode};
use super::duration;
use super::error::{CliError, CliResult};
use super::exit::Exit;
use super::output::{print_err, sanitize};

const AFTER_HELP: &str = "\
A route takes API keys where its `require` names a provider with `api_key: {}`.

Examples:
  tollgate keys create --client acme --tier pro    the key is shown this once
  tollgate keys list --client acme
  tollgate keys rotate ID                          a new secret; the old one counts for a day
  tollgate keys revoke ID --yes                    refused from now on, on every node";

const CREATE_HELP: &str = "\
Examples:
  tollgate keys create --client acme --tier pro
  tollgate keys create --client acme --scope orders:read --expires 90d
  tollgate keys create --client acme --limit plan=500/m
        a number of its own, whatever its tier
  tollgate keys create --client acme -o name > key";

const LIST_HELP: &str = "\
Examples:
  tollgate keys list
  tollgate keys list --client acme -o json | jq '.keys[].id'
  tollgate keys list --status suspended";

const SHOW_HELP: &str = "\
Examples:
  tollgate keys show ID";

const UPDATE_HELP: &str = "\
What is given takes the place of what was there; what is not given stays.

Examples:
  tollgate keys update ID --tier enterprise
  tollgate keys update ID --limit plan=500/m --limit writes=20/m
  tollgate keys update ID --no-limits
  tollgate keys update ID --expires 30d --dry-run";

const ROTATE_HELP: &str = "\
Examples:
  tollgate keys rotate ID                   the secret before counts for a day
  tollgate keys rotate ID --overlap 0s      it is known to others: end it now";

const SUSPEND_HELP: &str = "\
Examples:
  tollgate keys suspend ID --yes            refused until `tollgate keys resume ID`";

const RESUME_HELP: &str = "\
Examples:
  tollgate keys resume ID";

const REVOKE_HELP: &str = "\
Examples:
  tollgate keys revoke ID --dry-run         whose is it?
  tollgate keys revoke ID --yes             refused for ever; its owner is told so";

const FORGET_HELP: &str = "\
Examples:
  tollgate keys forget ID --yes             as if it had never been there";

const IMPORT_HELP: &str = "\
A CSV file has a line of headings: `key` and `client`, and any of `name`,
`user`, `tier`, `roles`, `scopes` (with spaces between them) and
`expires_seconds`. Of Kong's declarative configuration the consumers with their
`keyauth_credentials` are taken; what is not taken over is told. A placeholder
that nobody has replaced, such as `$KEY`, is an error. Nothing is imported
unless all of the file is right.

Keys of others are kept under a pepper only: see
`authorization.api_keys.peppers`.

Examples:
  tollgate keys import keys.csv --dry-run   how many are new?
  tollgate keys import keys.csv
  tollgate keys import kong.yaml --tier free";

/// Arguments of `tollgate keys`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct KeysArgs {
    #[command(subcommand)]
    command: KeysCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Debug, Subcommand)]
enum KeysCommand {
    /// Make a key and print it; it is never shown again
    #[command(after_help = CREATE_HELP)]
    Create {
        /// The application or customer that it is for; keys of one client share its limits
        #[arg(long)]
        client: String,
        /// The user, if it belongs to one
        #[arg(long, default_value = "")]
        user: String,
        #[command(flatten)]
        known: KeyAttributes,
        /// Only print what would be made
        #[arg(long)]
        dry_run: bool,
    },
    /// List keys, without their secrets
    #[command(after_help = LIST_HELP)]
    List {
        /// Only those of this client
        #[arg(long, default_value = "")]
        client: String,
        /// Only those whose client or name has this text
        #[arg(long, value_name = "TEXT", default_value = "")]
        contains: String,
        /// Only those
        #[arg(long)]
        status: Option<Status>,
        /// Rows at most
        #[arg(short, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
        n: u32,
        /// Go on behind this ID
        #[arg(long, value_name = "ID", default_value = "")]
        after: String,
    },
    /// Show one key, without its secret
    #[command(after_help = SHOW_HELP)]
    Show {
        /// Its ID: the ten digits before the last `_` of its text
        id: String,
    },
    /// Change the tier, the numbers, the scopes or the end of a key; it acts at once
    #[command(after_help = UPDATE_HELP)]
    Update {
        /// Its ID
        id: String,
        #[command(flatten)]
        known: KeyAttributes,
        /// Take its own numbers away: its tier's count again
        #[arg(long, conflicts_with = "limits")]
        no_limits: bool,
        /// Only print what would change
        #[arg(long)]
        dry_run: bool,
    },
    /// Give a key a new secret, which is shown this once
    #[command(after_help = ROTATE_HELP)]
    Rotate {
        /// Its ID
        id: String,
        /// How long the secret before counts beside the new one, such as 0s or 7d
        #[arg(long, value_name = "TIME", default_value = "1d", value_parser = overlap)]
        overlap: Duration,
        /// Only print which key would get one
        #[arg(long)]
        dry_run: bool,
    },
    /// Refuse a key until it is resumed
    #[command(after_help = SUSPEND_HELP)]
    Suspend(ConfirmedKeyArgs),
    /// Let a suspended key count again
    #[command(after_help = RESUME_HELP)]
    Resume {
        /// Its ID
        id: String,
    },
    /// Refuse a key for ever
    #[command(after_help = REVOKE_HELP)]
    Revoke(ConfirmedKeyArgs),
    /// Forget a key altogether
    #[command(after_help = FORGET_HELP)]
    Forget(ConfirmedKeyArgs),
    /// Take over keys that another software made
    #[command(after_help = IMPORT_HELP)]
    Import(ImportKeysArgs),
}

/// A key that is to be changed for the worse of its owner.
#[derive(Debug, Args)]
struct ConfirmedKeyArgs {
    /// Its ID: the ten digits before the last `_` of its text
    id: String,
    #[command(flatten)]
    consent: ConfirmArgs,
}

/// What is known of a key.
#[derive(Debug, Args)]
struct KeyAttributes {
    /// What to call it in lists and audit events
    #[arg(long)]
    name: Option<String>,
    /// What decides how much its client may; empty for none
    #[arg(long)]
    tier: Option<String>,
    /// A role for policies; repeat it for several
    #[arg(long = "role", value_name = "ROLE")]
    roles: Vec<String>,
    /// What it is given for; repeat it for several
    #[arg(long = "scope", value_name = "SCOPE")]
    scopes: Vec<String>,
    /// A number of its own for a limit that counts by `client` or `user`; repeat it for several
    #[arg(long = "limit", value_name = "LIMIT=RATE", value_parser = parse_quota)]
    limits: Vec<(String, String)>,
    /// How long it counts from now on, such as 12h or 90d, or never to let it count for ever
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    expires: Option<Duration>,
}

/// Whether a key counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Status {
    /// It counts
    Active,
    /// It does not count now
    Suspended,
    /// It never counts again
    Revoked,
}

impl Status {
    const fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Suspended => "suspended",
            Self::Revoked => "revoked",
        }
    }
}

impl KeyAttributes {
    /// The fields of a body, without those that are not given.
    fn fields(&self) -> Value {
        let mut fields = json!({});
        let limits: BTreeMap<_, _> = self.limits.iter().cloned().collect();
        for (name, value, is_given) in [
            ("name", json!(self.name), self.name.is_some()),
            ("tier", json!(self.tier), self.tier.is_some()),
            ("roles", json!(self.roles), !self.roles.is_empty()),
            ("scopes", json!(self.scopes), !self.scopes.is_empty()),
            ("limits", json!(limits), !limits.is_empty()),
            (
                "expires_seconds",
                json!(self.expires.map(|ttl| ttl.as_secs())),
                self.expires.is_some(),
            ),
        ] {
            if is_given {
                fields[name] = value;
            }
        }
        fields
    }
}

fn parse_quota(text: &str) -> Result<(String, String), String> {
    let (limit, rate) = text.split_once('=').ok_or("expected LIMIT=RATE, such as plan=500/m")?;
    Ok((limit.to_owned(), rate.to_owned()))
}

fn overlap(text: &str) -> Result<Duration, String> {
    duration::parse_within(text, Duration::ZERO..=ROTATION_OVERLAP_MAX)
}

/// The longest finite key lifetime.
const TTL_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// Zero means unlimited.
fn parse_ttl(text: &str) -> Result<Duration, String> {
    if text == "never" {
        return Ok(Duration::ZERO);
    }
    let ttl = duration::parse_within(text, Duration::from_secs(1)..=TTL_MAX);
    ttl.map_err(|error| format!("never, or {error}"))
}

impl KeysArgs {
    /// Runs the command.
    pub(super) fn run(&self) -> CliResult {
        let admin = &self.reach;
        match &self.command {
            KeysCommand::Create { client, user, known, dry_run } => {
                let mut body = known.fields();
                body["client"] = json!(client);
                body["user"] = json!(user);
                let target = format!("/v1/keys?dry_run={dry_run}");
                self.issue(&target, &body)?;
            }
            KeysCommand::List { client, contains, status, n, after } => {
                let [client, contains, after] = [client, contains, after].map(|text| encode(text));
                let status = status.map_or("", Status::name);
                let target = format!(
                    "/v1/keys?client={client}&contains={contains}&status={status}&limit={n}&after={after}"
                );
                let ids = |page: &Keys| page.keys.iter().map(|key| key.id.clone()).collect();
                admin.print(&admin.get(&target)?, ids, render::list)?;
            }
            KeysCommand::Show { .. } => {
                let id = |key: &KeyRow| vec![key.id.clone()];
                admin.print(&admin.get(&self.target("", false))?, id, render::detail)?;
            }
            KeysCommand::Update { known, no_limits, dry_run, .. } => {
                let mut body = known.fields();
                if *no_limits {
                    body["limits"] = json!({});
                }
                self.print_change(&admin.patch(&self.target("", *dry_run), &body.to_string())?)?;
            }
            KeysCommand::Rotate { overlap, dry_run, .. } => {
                let body = json!({"overlap_seconds": overlap.as_secs()});
                self.issue(&self.target("/rotate", *dry_run), &body)?;
            }
            KeysCommand::Suspend(changed) => self.set_status(changed, "suspended")?,
            KeysCommand::Resume { .. } => {
                let body = json!({"status": "active"}).to_string();
                self.print_change(&admin.patch(&self.target("", false), &body)?)?;
            }
            KeysCommand::Revoke(changed) => self.set_status(changed, "revoked")?,
            KeysCommand::Forget(ConfirmedKeyArgs { id, consent }) => {
                let change = format!("forgets the key {id}, which is unknown from then on");
                let command_line = format!("tollgate keys forget {}", sanitize(id));
                let dry_run = consent.confirm(&change, id, &command_line)? == RunMode::DryRun;
                self.print_change(&admin.delete(&self.target("", dry_run))?)?;
            }
            KeysCommand::Import(import) => import::import(admin, import)?,
        }
        Ok(Exit::Success)
    }

    /// The URL path of this command's key.
    fn target(&self, suffix: &str, dry_run: bool) -> String {
        let id = match &self.command {
            KeysCommand::Show { id }
            | KeysCommand::Update { id, .. }
            | KeysCommand::Rotate { id, .. }
            | KeysCommand::Resume { id }
            | KeysCommand::Suspend(ConfirmedKeyArgs { id, .. })
            | KeysCommand::Revoke(ConfirmedKeyArgs { id, .. })
            | KeysCommand::Forget(ConfirmedKeyArgs { id, .. }) => encode(id),
            KeysCommand::Create { .. } | KeysCommand::List { .. } | KeysCommand::Import(_) => {
                String::new()
            }
        };
        let query = if dry_run { "?dry_run=true" } else { "" };
        format!("/v1/keys/{id}{suffix}{query}")
    }

    fn set_status(
        &self,
        ConfirmedKeyArgs { id, consent }: &ConfirmedKeyArgs,
        status: &str,
    ) -> Result<(), CliError> {
        let change = format!("makes the key {id} {status}, so that it is refused on every node");
        let verb = if status == "revoked" { "revoke" } else { "suspend" };
        let command_line = format!("tollgate keys {verb} {}", sanitize(id));
        let dry_run = consent.confirm(&change, id, &command_line)? == RunMode::DryRun;
        let body = json!({"status": status}).to_string();
        self.print_change(&self.reach.patch(&self.target("", dry_run), &body)?)
    }

    fn issue(&self, target: &str, body: &Value) -> Result<(), CliError> {
        let response = self.reach.post(target, &body.to_string())?;
        warn(&response.read::<KeyIssued>()?.issued);
        // Print the key rather than its ID: it cannot be retrieved later.
        let key = |issued: &KeyIssued| issued.key.iter().cloned().collect();
        self.reach.print(&response, key, render::issued)
    }

    fn print_change(&self, response: &super::output::JsonOutput) -> Result<(), CliError> {
        response.read::<KeyChanged>()?.after.iter().for_each(warn);
        let id = |changed: &KeyChanged| vec![changed.before.id.clone()];
        self.reach.print(response, id, render::changed)
    }
}

/// Prints a key's warnings.
fn warn(key: &KeyRow) {
    key.warnings.iter().for_each(|warning| print_err(&format!("warning: {}", sanitize(warning))));
}
