//! `tollgate revocations`: JWT revocations.

use std::time::Duration;

use clap::{Args, Subcommand};
use tollgate_admin_api::op;
use tollgate_admin_api::view::{RevocationChanged, Revocations};

use super::client::{AdminClient, Watch, rows};
use super::confirm::{ConfirmArgs, RunMode};
use super::duration;
use super::error::CliResult;
use super::exit::Exit;
use super::output::{Cell, Style, Table, cell, print_warnings, sanitize};

const AFTER_HELP: &str = "\
Revocations are stored and replicated like API keys. The default subcommand is
`list`.

Examples:
  tollgate revocations create --issuer https://idp.example.com --token JTI
  tollgate revocations list
  tollgate revocations remove ID --yes";

const CREATE_HELP: &str = "\
`--user` revokes the JWTs issued so far; JWTs issued later are valid. Set
`--expires` no shorter than the JWTs' remaining lifetime, or they become valid
again.

`--issuer` must equal the JWTs' `iss` exactly. The command fails if no provider
has that issuer, and warns if `--issued-before` is in the future.

A node that is cut off from its cluster rejects all JWTs after
`authorization.max_staleness`, unless the provider has
`strict_revocation: false`.

Examples:
  tollgate revocations create --issuer https://idp.example.com --token JTI
        revoke one JWT
  tollgate revocations create --issuer https://idp.example.com --user ann
        revoke all JWTs issued to ann so far";

const LIST_HELP: &str = "\
Examples:
  tollgate revocations list --user ann";

const REMOVE_HELP: &str = "\
Examples:
  tollgate revocations remove ID --dry-run  show the revocation first
  tollgate revocations remove ID --yes";

/// Arguments of `tollgate revocations`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub(super) struct RevocationsArgs {
    #[command(subcommand)]
    command: RevocationsCommand,
    #[command(flatten)]
    reach: AdminClient,
}

#[derive(Clone, Debug, Subcommand)]
enum RevocationsCommand {
    /// Revoke one JWT, or all JWTs of a user
    #[command(after_help = CREATE_HELP)]
    Create {
        #[command(flatten)]
        tokens: TokenSelector,
        /// With `--user`, revoke only JWTs issued before this Unix time, in seconds [default: now]
        #[arg(long, value_name = "SECONDS", requires = "user")]
        issued_before: Option<u64>,
        /// Delete the revocation after this time, from `1s` to `3650d` [default: never]
        #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
        expires: Option<Duration>,
        /// Print the change without applying it
        #[arg(long)]
        dry_run: bool,
    },
    /// List revocations
    #[command(after_help = LIST_HELP)]
    List {
        /// Only revocations for this issuer
        #[arg(long, default_value = "")]
        issuer: String,
        /// Only revocations for this `sub`
        #[arg(long, default_value = "")]
        user: String,
        /// Maximum number of rows, from 1 to 1000 [default: all]
        #[arg(short, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
        n: Option<u32>,
        /// Continue after this ID from the previous page
        #[arg(long, value_name = "ID")]
        after: Option<String>,
    },
    /// Remove a revocation, so that its JWTs are accepted again
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// Revocation ID, as `revocations list` prints it
        id: String,
        #[command(flatten)]
        consent: ConfirmArgs,
    },
}

/// Selects the JWTs to revoke.
#[derive(Clone, Debug, Args)]
struct TokenSelector {
    /// Issuer of the JWTs (`iss`), or `none` for providers without `issuer`
    #[arg(long)]
    issuer: String,
    /// Revoke the JWT with this `jti`
    #[arg(long, value_name = "JTI", required_unless_present = "user", conflicts_with = "user")]
    token: Option<String>,
    /// Revoke all JWTs with this `sub`
    #[arg(long, value_name = "SUB")]
    user: Option<String>,
}

fn parse_ttl(text: &str) -> Result<Duration, String> {
    duration::parse_within(
        text,
        Duration::from_secs(1)..=Duration::from_secs(10 * 365 * 24 * 60 * 60),
    )
}

impl RevocationsArgs {
    pub(super) fn run(&self) -> CliResult {
        let client = &self.reach;
        match self.command.clone() {
            RevocationsCommand::Create { tokens, issued_before, expires, dry_run } => {
                let body = op::RevokeRequest {
                    issuer: tokens.issuer,
                    token: tokens.token.unwrap_or_default(),
                    user: tokens.user.unwrap_or_default(),
                    issued_before,
                    expires_seconds: expires.map_or(0, |ttl| ttl.as_secs()),
                };
                let text = |changed: &RevocationChanged, _: &Style| {
                    changed_text(changed, "Revoked", "Would revoke")
                };
                let response = client.call(&op::Revoke { dry_run, body })?;
                print_warnings(&response.read()?.warnings);
                client.print(&response, names, text)?;
            }
            RevocationsCommand::List { issuer, user, n, after } => {
                let [issuer, user] = [issuer, user].map(Some);
                let op = op::ListRevocations { issuer, token: None, user, after, limit: rows(n) };
                let remedy = "narrow the list with `--issuer` or `--user`";
                let names =
                    |all: &Revocations| all.revocations.iter().map(|row| row.id.clone()).collect();
                client.list(Watch::default(), &op, remedy, names, list)?;
            }
            RevocationsCommand::Remove { id, consent } => {
                let change = format!("remove revocation `{id}` and accept its JWTs again");
                let command_line = format!("tollgate revocations remove {}", sanitize(&id));
                let dry_run = consent.confirm(&change, &id, &command_line)? == RunMode::DryRun;
                let text = |changed: &RevocationChanged, _: &Style| {
                    changed_text(
                        changed,
                        "Removed the revocation of",
                        "Would remove the revocation of",
                    )
                };
                client.print(&client.call(&op::Unrevoke { id, dry_run })?, names, text)?;
            }
        }
        Ok(Exit::Success)
    }
}

fn names(changed: &RevocationChanged) -> Vec<String> {
    vec![changed.revocation.id.clone()]
}

fn changed_text(changed: &RevocationChanged, done: &str, would: &str) -> String {
    let RevocationChanged { revocation: row, dry_run, .. } = changed;
    let what = if *dry_run { would } else { done };
    let which = match (&row.token, &row.user) {
        (Some(token), _) => format!("JWT {token}"),
        (None, user) => {
            let before = row.issued_before.as_deref().unwrap_or_default();
            format!("all JWTs of user {} issued before {before}", cell(user.clone()))
        }
    };
    let [which, issuer, id] = [&which, &row.issuer, &row.id].map(|text| sanitize(text));
    format!("{what} {which}\n  issuer      {issuer}\n  revocation  {id}\n")
}

fn list(all: &Revocations, style: &Style) -> String {
    let mut table =
        Table::new(&["=ID", "ISSUER", "JTI", "USER", "ISSUED BEFORE", "+CREATED", "EXPIRES"]);
    for row in &all.revocations {
        table.row([
            Cell::from(row.id.clone()),
            row.issuer.clone().into(),
            cell(row.token.clone()).into(),
            cell(row.user.clone()).into(),
            cell(row.issued_before.clone()).into(),
            row.created_at.clone().into(),
            row.ends_at.clone().unwrap_or_else(|| "never".to_owned()).into(),
        ]);
    }
    table.text(style, "No matching revocations")
}
