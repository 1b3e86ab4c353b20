//! `tollgate keys`: manages API keys.

mod help;
mod import;
#[cfg(test)]
mod json_output_tests;
mod render;

use std::collections::BTreeMap;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};
use tollgate_admin_api::keys::{ROTATION_OVERLAP_MAX, UNUSED_MAX};
use tollgate_admin_api::op::{self, RequestedStatus, UpdateKeyRequest};
use tollgate_admin_api::view::{KeyChanged, KeyIssued, KeyRow, Keys};
use tollgate_config::KeyQuotaText;

use self::help::{
    AFTER_HELP, CREATE_HELP, DELETE_HELP, IMPORT_HELP, LIST_HELP, RESUME_HELP, REVOKE_HELP,
    ROTATE_HELP, SHOW_HELP, SUSPEND_HELP, UPDATE_HELP,
};
use self::import::ImportKeysArgs;
use super::client::{AdminClient, Reply, Watch, rows};
use super::clients::parse_pair;
use super::confirm::{ConfirmArgs, RunMode};
use super::duration;
use super::error::{CliError, CliResult};
use super::exit::{Cause, Exit};
use super::output::{print_warnings, sanitize};

/// Arguments of `tollgate keys`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct KeysArgs {
    #[command(subcommand)]
    command: KeysCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Clone, Debug, Subcommand)]
enum KeysCommand {
    /// Create an API key and print it once
    #[command(after_help = CREATE_HELP)]
    Create {
        /// Application or customer that owns the key; keys of one client share its limits
        #[arg(long)]
        client: String,
        /// User that the key belongs to, if any
        #[arg(long, default_value = "")]
        user: String,
        #[command(flatten)]
        known: KeyAttributes,
        /// Random text, such as a UUID; a repeat with it prints the same secret
        #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
        idempotency_key: Option<String>,
        /// Print the result without creating a key
        #[arg(long)]
        dry_run: bool,
    },
    /// List API keys without their secrets
    #[command(after_help = LIST_HELP)]
    List {
        /// Only keys of this client
        #[arg(long, default_value = "")]
        client: String,
        /// Only keys whose client, name or label contains this text
        #[arg(long, value_name = "TEXT", default_value = "")]
        contains: String,
        /// Only keys with this status
        #[arg(long)]
        status: Option<Status>,
        /// Only keys that are known to be unused for this long, such as `90d`
        #[arg(long, value_name = "TIME", value_parser = unused)]
        unused: Option<Duration>,
        /// Only keys that would stop working without the peppers after the first
        #[arg(long)]
        old_pepper: bool,
        /// Maximum number of rows, from 1 to 1000 [default: all]
        #[arg(short, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
        n: Option<u32>,
        /// Continue after this ID from the previous page
        #[arg(long, value_name = "ID", default_value = "")]
        after: String,
    },
    /// Show one API key without its secret
    #[command(after_help = SHOW_HELP)]
    Show {
        /// Key ID: the ten characters before the last `_` of the key
        id: String,
    },
    /// Change a key's name, tier, roles, scopes, limits, labels, networks or expiry
    #[command(after_help = UPDATE_HELP)]
    Update {
        /// Key ID: the ten characters before the last `_` of the key
        id: String,
        #[command(flatten)]
        known: KeyAttributes,
        /// Remove the key's `--limit` overrides
        #[arg(long, conflicts_with = "limits")]
        no_limits: bool,
        /// Remove the key's `--allow-from` networks
        #[arg(long, conflicts_with = "allow_from")]
        allow_anywhere: bool,
        /// Print the change without applying it
        #[arg(long)]
        dry_run: bool,
    },
    /// Issue a new secret for a key and print it once
    #[command(after_help = ROTATE_HELP)]
    Rotate {
        /// Key ID: the ten characters before the last `_` of the key
        id: String,
        /// Time for which the previous secret stays valid, from `0s` to `365d`
        #[arg(long, value_name = "TIME", default_value = "1d", value_parser = overlap)]
        overlap: Duration,
        /// Random text, such as a UUID; a repeat with it prints the same secret
        #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
        idempotency_key: Option<String>,
        /// Print the key without rotating it
        #[arg(long)]
        dry_run: bool,
    },
    /// Reject a key until it is resumed
    #[command(after_help = SUSPEND_HELP)]
    Suspend(ConfirmedKeyArgs),
    /// Reactivate a suspended key
    #[command(after_help = RESUME_HELP)]
    Resume {
        /// Key ID: the ten characters before the last `_` of the key
        id: String,
    },
    /// Reject a key permanently
    #[command(after_help = REVOKE_HELP)]
    Revoke(ConfirmedKeyArgs),
    /// Delete a key
    #[command(after_help = DELETE_HELP)]
    Delete(ConfirmedKeyArgs),
    /// Import API keys from a CSV file or from Kong
    #[command(after_help = IMPORT_HELP)]
    Import(ImportKeysArgs),
}

/// A key whose change needs confirmation.
#[derive(Clone, Debug, Args)]
struct ConfirmedKeyArgs {
    /// Key ID: the ten characters before the last `_` of the key
    id: String,
    #[command(flatten)]
    consent: ConfirmArgs,
}

/// The attributes that `create` and `update` set.
#[derive(Clone, Debug, Args)]
struct KeyAttributes {
    /// Name for lists and audit events
    #[arg(long)]
    name: Option<String>,
    /// Tier that sets the client's quota; empty for none
    #[arg(long)]
    tier: Option<String>,
    /// Role for policies (`identity.roles`); repeatable
    #[arg(long = "role", value_name = "ROLE")]
    roles: Vec<String>,
    /// Scope that routes can require; repeatable
    #[arg(long = "scope", value_name = "SCOPE")]
    scopes: Vec<String>,
    /// Quota for a limit keyed by `client`, `user` or `key`: `plan=500/m`,
    /// `plan=500/m,burst=50`, `plan=unlimited`, or `streams=16` for a concurrency limit; repeatable
    #[arg(long = "limit", value_name = "LIMIT=RATE", value_parser = parse_quota)]
    limits: Vec<(String, String)>,
    /// Note for operators and policies (`identity.labels`); repeatable, and an empty value removes it
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = parse_pair)]
    labels: Vec<(String, String)>,
    /// Address or network from which the key is accepted, such as `192.0.2.0/24`; repeatable
    #[arg(long, value_name = "NETWORK", value_delimiter = ',')]
    allow_from: Vec<String>,
    /// Lifetime from now, such as `12h` or `90d`, or `never`
    #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
    expires: Option<Duration>,
}

tollgate_core::named_enum! {
    /// The status of a key.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
    enum Status {
        /// Accepted
        Active = "active",
        /// Rejected until resumed
        Suspended = "suspended",
        /// Rejected permanently
        Revoked = "revoked",
    }
}

impl KeyAttributes {
    /// The attributes of a new key, without its owner.
    fn into_new(self) -> Result<op::CreateKeyRequest, CliError> {
        let given = self.into_change()?;
        Ok(op::CreateKeyRequest {
            name: given.name.unwrap_or_default(),
            tier: given.tier.unwrap_or_default(),
            roles: given.roles.unwrap_or_default(),
            scopes: given.scopes.unwrap_or_default(),
            limits: given.limits.unwrap_or_default(),
            labels: given
                .labels
                .into_iter()
                .filter_map(|(name, value)| Some((name, value?)))
                .collect(),
            allow_from: given.allow_from.unwrap_or_default(),
            expires_seconds: given.expires_seconds.unwrap_or_default(),
            ..op::CreateKeyRequest::default()
        })
    }

    /// The fields of a body, without those that are not given.
    fn into_change(self) -> Result<UpdateKeyRequest, CliError> {
        // Not in `parse_quota`: the released exit code of an invalid rate is 1, not 2.
        if let Some(error) =
            self.limits.iter().find_map(|(_, rate)| rate.parse::<KeyQuotaText>().err())
        {
            let message = format!("invalid `--limit`: {error}");
            return Err(CliError::new(Cause::Other, message, "tollgate limits list"));
        }
        Ok(UpdateKeyRequest {
            name: self.name,
            tier: self.tier,
            roles: Some(self.roles).filter(|roles| !roles.is_empty()),
            scopes: Some(self.scopes).filter(|scopes| !scopes.is_empty()),
            limits: Some(BTreeMap::from_iter(self.limits)).filter(|limits| !limits.is_empty()),
            labels: self.labels.into_iter().map(|(name, value)| (name, Some(value))).collect(),
            allow_from: Some(self.allow_from).filter(|networks| !networks.is_empty()),
            expires_seconds: self.expires.map(|ttl| ttl.as_secs()),
            status: None,
        })
    }
}

pub(super) fn parse_quota(text: &str) -> Result<(String, String), String> {
    let (limit, rate) =
        text.split_once('=').ok_or("expected LIMIT=RATE, such as `plan=500/m` or `streams=16`")?;
    Ok((limit.to_owned(), rate.to_owned()))
}

fn overlap(text: &str) -> Result<Duration, String> {
    duration::parse_within(text, Duration::ZERO..=ROTATION_OVERLAP_MAX)
}

fn unused(text: &str) -> Result<Duration, String> {
    duration::parse_within(text, Duration::from_secs(1)..=UNUSED_MAX)
}

/// The longest finite key lifetime.
const TTL_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);

/// Zero means unlimited.
fn parse_ttl(text: &str) -> Result<Duration, String> {
    duration::parse_lifetime(text, TTL_MAX).map(Option::unwrap_or_default)
}

impl KeysArgs {
    pub(super) fn run(&self) -> CliResult {
        let admin = &self.reach;
        match self.command.clone() {
            KeysCommand::Create { client, user, known, idempotency_key, dry_run } => {
                let idempotency_key = idempotency_key.unwrap_or_default();
                let body =
                    op::CreateKeyRequest { client, user, idempotency_key, ..known.into_new()? };
                let verb = if dry_run { "Would create" } else { "Created" };
                self.print_issued(&admin.call(&op::CreateKey { dry_run, body })?, verb)?;
            }
            KeysCommand::List { client, contains, status, unused, old_pepper, n, after } => {
                let [client, contains, after] = [client, contains, after].map(Some);
                let status = status.map(|status| status.name().to_owned());
                let unused_seconds = unused.map_or(0, |length| length.as_secs() as usize);
                let op = op::ListKeys {
                    client,
                    contains,
                    status,
                    unused_seconds,
                    old_pepper,
                    after,
                    limit: rows(n),
                };
                let ids = |page: &Keys| page.keys.iter().map(|key| key.id.clone()).collect();
                admin.list(Watch::default(), &op, "", ids, render::list)?;
            }
            KeysCommand::Show { id } => {
                let ids = |key: &KeyRow| vec![key.id.clone()];
                admin.print(&admin.call(&op::ShowKey { id })?, ids, render::detail)?;
            }
            KeysCommand::Update { id, known, no_limits, allow_anywhere, dry_run } => {
                let mut body = known.into_change()?;
                if no_limits {
                    body.limits = Some(BTreeMap::new());
                }
                if allow_anywhere {
                    body.allow_from = Some(Vec::new());
                }
                self.print_change(&admin.call(&op::ChangeKey { id, dry_run, body })?)?;
            }
            KeysCommand::Rotate { id, overlap, idempotency_key, dry_run } => {
                let body = op::RotateKeyRequest {
                    overlap_seconds: Some(overlap.as_secs()),
                    idempotency_key: idempotency_key.unwrap_or_default(),
                };
                let verb = if dry_run { "Would rotate" } else { "Rotated" };
                self.print_issued(&admin.call(&op::RotateKey { id, dry_run, body })?, verb)?;
            }
            KeysCommand::Suspend(key) => self.disable(key, RequestedStatus::Suspended)?,
            KeysCommand::Resume { id } => self.set_status(id, RequestedStatus::Active, false)?,
            KeysCommand::Revoke(key) => self.disable(key, RequestedStatus::Revoked)?,
            KeysCommand::Delete(ConfirmedKeyArgs { id, consent }) => {
                let change = format!("permanently delete API key `{id}`");
                let command_line = format!("tollgate keys delete {}", sanitize(&id));
                let dry_run = consent.confirm(&change, &id, &command_line)? == RunMode::DryRun;
                self.print_change(&admin.call(&op::ForgetKey { id, dry_run })?)?;
            }
            KeysCommand::Import(import) => import::import(admin, &import)?,
        }
        Ok(Exit::Success)
    }

    fn disable(&self, key: ConfirmedKeyArgs, status: RequestedStatus) -> Result<(), CliError> {
        let ConfirmedKeyArgs { id, consent } = key;
        let verb = if status == RequestedStatus::Revoked { "revoke" } else { "suspend" };
        let change = format!("{verb} API key `{id}` on all nodes");
        let command_line = format!("tollgate keys {verb} {}", sanitize(&id));
        let dry_run = consent.confirm(&change, &id, &command_line)? == RunMode::DryRun;
        self.set_status(id, status, dry_run)
    }

    fn set_status(&self, id: String, to: RequestedStatus, dry_run: bool) -> Result<(), CliError> {
        let body = UpdateKeyRequest { status: Some(to), ..UpdateKeyRequest::default() };
        self.print_change(&self.reach.call(&op::ChangeKey { id, dry_run, body })?)
    }

    fn print_issued(&self, response: &Reply<KeyIssued>, verb: &str) -> Result<(), CliError> {
        print_warnings(&response.read()?.issued.warnings);
        // Print the key rather than its ID: it cannot be retrieved later.
        let key = |issued: &KeyIssued| issued.key.iter().cloned().collect();
        self.reach.print(response, key, |issued, _| render::issued(issued, verb))
    }

    fn print_change(&self, response: &Reply<KeyChanged>) -> Result<(), CliError> {
        print_warnings(response.read()?.after.iter().flat_map(|key| &key.warnings));
        let id = |changed: &KeyChanged| vec![changed.before.id.clone()];
        self.reach.print(response, id, render::changed)
    }
}
